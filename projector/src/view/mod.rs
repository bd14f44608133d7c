//! Read models for the API, the console and commands. They are separate types derived from the state, and are shared by
//! the server and clients of the operator API. A new field here changes no snapshot and no digest.

pub mod advice;
mod api_types;
mod audit;
pub(crate) mod back_test;
pub(crate) mod breaker;
mod bulk_change;
pub(crate) mod case;
mod case_words;
mod charts;
mod codes;
pub(crate) mod device;
mod device_history;
mod erased;
pub(crate) mod escalation;
mod explanation;
pub mod find;
mod findings;
mod flag_group;
mod from_stored;
pub(crate) mod full_history;
mod harmful_rules;
pub(crate) mod held;
mod held_steps;
pub(crate) mod hits;
mod impact;
mod legacy;
mod license_details;
mod license_timeline;
mod license_warnings;
mod licenses;
mod month_report;
pub(crate) mod preview;
pub(crate) mod reactions;
mod read;
pub mod reasons;
mod resellers;
mod restore;
mod retention;
mod rule;
pub(crate) mod rule_facts;
pub(crate) mod rule_test;
mod shop_warning;
mod undo;
mod unknown_names;
pub(crate) mod updates;
mod usage;
mod usage_site;
mod viewer;

pub use crate::apply::changes::{LicenseMoveView, PlanChange, TerminalLocation};
pub use crate::state::api_token::ManagedToken;
pub use crate::state::audit::CHANGES_KEPT_PER_NAME;
pub use crate::state::billing::CATALOG_PLANS_MAX;
pub use crate::state::checkpoints::CheckpointView;
pub use crate::state::ledger::LEDGER_ENTRIES_MAX;
pub use crate::vocabulary::subject::FlagSubject;
pub use crate::vocabulary::{
    BreakerPeriod, BulkChangeStatus, CodeKind, LicenseMove, LicenseOperation, LicenseState, LostPeriod,
    RolloutEnding, RolloutStatus, SessionStart,
};
pub use api_types::*;
pub use audit::{AuditCopy, AuditEntry, AuditFilter, LoginView};
pub use breaker::{BreakerCount, BreakerView, RuleBreakerView};
pub use bulk_change::{BulkChangeStep, BulkChangeView};
pub use charts::{ChartBar, Charts, RegionBar};
pub use codes::{CodeUse, ResellerView};
pub use device::authorization::Authorization;
pub use device::service::{BannedDevices, PLAYS, Service};
pub use device::trust::{EpochTrust, TerminalTrust, TrustCount};
pub use device_history::DeviceHistoryLine;
pub use events::service::{CustomerAction, ServiceReason};
pub use explanation::{
    Explanation, HardwareKeyView, HolderView, KeyRefusalView, NextAction, NextActionKind, RefusedView,
    UnfinishedUpdate, UnusedCode, UsageView,
};
pub use flag_group::{FlagGroup, FlagGroups};
pub use impact::{Impact, ImpactEffect, is_harmful_undo};
pub use license_details::{HoldView, LicenseDetails, LicenseTerm, PaymentView, PlanView};
pub use license_timeline::SegmentView;
pub use month_report::{Delays, FindingCounts, MonthReport, ReportRow};
pub use resellers::QuotaView;
pub use restore::RestoreProgress;
pub use retention::{CustomerRecords, ExpiryPreview};
pub use rule::{AdoptionView, AllowanceView, Member, ObservationView, RuleFinding};
pub use shop_warning::shop_advice;
pub use usage::{CROWD_MIN, SessionSeen, SessionSurvey};
pub use viewer::{Payer, Viewer};
