//! The projector: a pure, deterministic state machine that derives all state from the log. The same log produces the
//! same state on every node, byte for byte.
//!
//! Each layer uses only the layers below it:
//!
//! ```text
//!   view      read models for nodes, the API and commands, with their own types
//!   history   snapshots, digests, invariants; back-tests of other rules on past events
//!   apply     the state transition for one committed entry; returns outcomes (replies) and effects (other actions)
//!               detect/  raises flags from protocol proofs and rules      decide/  runs policies
//!   state     the stored state and its index
//!   rules     parsers and types for rules (detection rules), policies and settings
//!
//!   features, vocabulary, text, parallel: small utilities that all layers use
//! ```
//!
//! [`Projector`] is the interface: `apply` entries in order, carry out the effects, and read the state.
//!
//! This crate uses no clock, entropy, files or network. Its only time is the leader's timestamp in each entry. Nothing
//! iterates in hash order.

mod apply;
pub mod features;
mod history;
mod parallel;
mod rules;
mod state;
mod text;
pub mod view;
mod vocabulary;

pub use apply::changes::Change;
pub use apply::effects::{AppliedEntry, DeviceChanges, Effect, Notice, WantBan, WantOperation};
pub use apply::outcome;
pub use apply::outcome::{
    Decline, Grant, HeartbeatOutcome, HeartbeatOutcomes, HeartbeatStatus, LicenseGrant, Outcome, Outcomes,
};
pub use apply::projector::{ApplyError, Projector};
pub use apply::sessions::judgement::{CLONE_EVIDENCE_ENOUGH, Judgement};
pub use history::digest::StateDigest;
pub use history::frozen::{FrozenState, RegionTerminals, WrappedCounts};
pub use history::invariants;
pub use history::snapshot::{LEVEL_BYTES as SNAPSHOT_LEVEL_BYTES, SnapshotError, snapshot_level};
pub use parallel::{DoAll, Work};
pub use rules::field_names::{standard_name, with_released_names, with_standard_names};
pub use rules::file::RuleError;
pub use rules::{policy, released, settings, signal};
pub use state::bans::Ban;
pub use state::command::{Command, CommandResult};
pub use state::factory::{Lot, Station};
pub use state::flag::{Flag, Participant, Review, RuleMatch};
pub use state::keys::KeyRotation;
pub use state::level::{LEVELS as SNAPSHOT_LEVELS, VERSION as SNAPSHOT_VERSION};
pub use state::observations::Observation;
pub use state::retention::{RETENTION_HOLDS_MAX, Retention, RetentionHold};
pub use state::row::{HOT_ROW_BYTES, HeardHeader};
pub use state::usage::AuthorizerKeyNumbers;
pub use text::names;
pub use view::breaker::PartView;
pub use view::case::{ApprovalView, AskView, CaseStatus, CaseView, DecisionView};
pub use view::device::{DeviceView, EpochStatus, EpochView};
pub use view::escalation::{EscalationStepView, EscalationView, PoliciesView};
pub use view::full_history::FullHistory;
pub use view::held::HeldStep;
pub use view::hits::StepHits;
pub use view::preview::{AdoptionPreview, NextStep, StepStart, TrialCopy};
pub use view::updates::OfferedUpdate;
pub use view::{find, reasons};
pub use vocabulary::{DirectiveView, FleetPart};

/// The limits of bulk changes.
pub mod bulk_change {
    pub use crate::state::bulk_change::{FEW, HELD_EVENTS_MAX, KEPT, WAITING_MAX, WAITING_OF_AUTHOR_MAX};
}

/// Rules, their test cases, and back-tests.
pub mod rule {
    pub use crate::apply::detect::notes::{Note, OrderNote, ProofNote};
    pub use crate::apply::detect::trial::{DeviceFacts, Fleet, Tally};
    pub use crate::history::fleet::FleetWatch;
    pub use crate::rules::rule::alteration::Alteration;
    pub use crate::rules::rule::shipped::{SHIPPED, ShippedFile, shipped};
    pub use crate::rules::rule::titles::{default_summary, default_title};
    pub use crate::rules::rule::{
        AvailableFacts, Conditions, OtherSignal, Rule, RuleSet, Status, cases, limits,
    };
    pub use crate::view::back_test::{
        BackTest, BackTestReport, RaisedFlag, RuleHits, TrialRules, TrialStart,
    };
    pub use crate::view::reactions::{Comparison, Hit, Reactions};
    pub use crate::view::rule_facts::RuleMemory;
    pub use crate::view::rule_test::CaseResult;
    pub use crate::vocabulary::FlagClass;
}
