//! Read models for the API, the console and commands. They are separate types derived from the state, and are shared by
//! the server and clients of the operator API. A new field here changes no snapshot and no digest.

mod audit;
pub(crate) mod back_test;
pub(crate) mod breaker;
pub(crate) mod case;
mod case_words;
mod charts;
mod codes;
pub(crate) mod device;
mod explanation;
pub mod find;
mod findings;
mod from_stored;
mod harmful_rules;
pub(crate) mod held;
mod held_steps;
pub(crate) mod hits;
mod impact;
pub(crate) mod ladder;
mod large_change;
mod licenses;
mod month_report;
pub(crate) mod preview;
pub(crate) mod reactions;
mod read;
pub mod reasons;
mod restore;
mod scenario;
pub(crate) mod scenario_test;
mod shapes;
mod story;
mod undo;
mod unknown_names;
pub(crate) mod updates;
mod usage;
mod usage_site;
pub(crate) mod whole_story;

pub use crate::apply::changes::{LicenseMoveView, LicenseOperation, PlanChange};
pub use crate::state::audit::CHANGES_KEPT_PER_NAME;
pub use crate::state::checkpoints::CheckpointView;
pub use crate::vocabulary::subject::FlagSubject;
pub use crate::vocabulary::{
    BreakerPeriod, CodeKind, LargeChangeStanding, LicenseMove, LicenseState, LostPeriod, RolloutEnding,
    RolloutStanding, SessionStart,
};
pub use audit::{AuditCopy, AuditEntry, AuditFilter, LoginView};
pub use breaker::{BreakerCount, BreakerView};
pub use charts::{ChartBar, Charts, RegionBar};
pub use codes::{CodeUse, ResellerView};
pub use device::authorization::Authorization;
pub use device::service::{BannedDevices, PLAYS, Service};
pub use events::service::{CustomerAction, ServiceReason};
pub use explanation::{
    Explanation, HardwareKeyView, HolderView, KeyRefusalView, NextAction, NextActionKind, RefusedView,
    UnfinishedUpdate, UnusedCode, UsageView,
};
pub use impact::{Impact, ImpactEffect};
pub use large_change::{LargeChangeStep, LargeChangeView};
pub use month_report::{Delays, FindingCounts, MonthReport, ReportRow};
pub use restore::RestoreProgress;
pub use scenario::{AdoptionView, AllowanceView, Member, ScenarioFinding};
pub use shapes::*;
pub use story::StoryLine;
pub use usage::{CROWD_MIN, SessionSeen, SessionSurvey};
