//! The fold of the log: pure and deterministic. The same log gives the same bytes of state on every node.
//!
//! ```text
//!   committed entry ──▶ apply/ ──▶ state/ ──▶ read, judgement ──▶ ingress, operators
//!   (stamp ‖ batch)       │  ▲
//!                         │  ├── detect/  what the protocol proves     decide/  what policy does about it
//!                         │  └── signal/ ─▶ scenario/  what rules count
//!                         ▼
//!                 outcomes (what to answer) and effects (what else the shell must do)
//! ```
//!
//! [`Projector`] is its interface: `apply` entries in order, carry out the effects, and read the state. `snapshot`
//! and `digest` serialise and compare states; `invariants` checks them.
//!
//! `policy` holds the rules for `decide` once a log adopted some; `case` holds decisions of people.
//!
//! This crate is pure: no clock, entropy, file or network; time is the leader's stamp in each entry. Nothing iterates
//! in hash order.

mod apply;
mod case;
pub mod changes;
mod decide;
mod detect;
mod device_view;
mod digest;
pub mod effects;
pub mod find;
mod frozen;
pub mod invariants;
pub mod judgement;
pub mod names;
mod near;
pub mod outcome;
mod parallel;
pub mod policy;
mod projector;
mod read;
mod read_updates;
pub mod reasons;
mod rule_file;
pub mod scenario;
pub mod settings;
pub mod signal;
mod snapshot;
mod state;
mod subject;
mod text;
mod typing_errors;
pub mod view;
mod whole_story;

pub use case::{ApprovalView, AskView, CaseStanding, CaseView, DecisionView};
pub use changes::Change;
pub use decide::held::HeldStep;
pub use decide::hits::StepHits;
pub use decide::parts::{FleetPart, PartView};
pub use decide::preview::{AdoptionPreview, NextStep, StepStart, TrialCopy};
pub use decide::view::{LadderStep, LadderView, PoliciesView};
pub use device_view::{DeviceView, EpochStanding, EpochView};
pub use digest::StateDigest;
pub use effects::{AppliedEntry, Effect, Notice, WantBan, WantOperation};
pub use frozen::{FrozenState, RegionTerminals, WrappedCounts};
pub use judgement::{CLONE_EVIDENCE_ENOUGH, Judgement};
pub use outcome::{
    Decline, DirectiveView, Grant, HeartbeatOutcome, HeartbeatOutcomes, HeartbeatStatus, LicenseGrant,
    Outcome, Outcomes,
};
pub use parallel::{DoAll, Work};
pub use projector::{ApplyError, Projector};
pub use read_updates::OfferedUpdate;
pub use rule_file::RuleError;
pub use snapshot::{
    LEVEL_BYTES as SNAPSHOT_LEVEL_BYTES, SnapshotError, VERSION as SNAPSHOT_VERSION, snapshot_level,
};
pub use state::factory::{Lot, Station};
pub use state::row::{HOT_ROW_BYTES, HeardHeader};
pub use whole_story::WholeStory;
