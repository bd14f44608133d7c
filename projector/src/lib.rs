//! The projector of the log: pure and deterministic. The same log gives the same bytes of state on every node.
//!
//! Each layer knows only those below it:
//!
//! ```text
//!   view      what nodes, the API and commands are told: types of their own, made from the state
//!   history   snapshots, digests, invariants; folds that try other rules on notes of the past
//!   apply     one committed entry changes the state, and gives outcomes (what to answer) and effects (what else to do)
//!               detect/  what the protocol proves and scenarios count      decide/  what policy does about it
//!   state     what is stored, and its index
//!   rules     what people write: scenarios, policies and settings, as text and as values
//!
//!   features, vocabulary, text, parallel: small things that all of them use
//! ```
//!
//! [`Projector`] is the interface: `apply` entries in order, carry out the effects, and read the state.
//!
//! This crate is pure: no clock, entropy, file or network; time is the leader's stamp in each entry. Nothing iterates
//! in hash order.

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
pub use apply::judgement::{CLONE_EVIDENCE_ENOUGH, Judgement};
pub use apply::outcome;
pub use apply::outcome::{
    Decline, Grant, HeartbeatOutcome, HeartbeatOutcomes, HeartbeatStatus, LicenseGrant, Outcome, Outcomes,
};
pub use apply::projector::{ApplyError, Projector};
pub use history::digest::StateDigest;
pub use history::frozen::{FrozenState, RegionTerminals, WrappedCounts};
pub use history::invariants;
pub use history::snapshot::{LEVEL_BYTES as SNAPSHOT_LEVEL_BYTES, SnapshotError, snapshot_level};
pub use parallel::{DoAll, Work};
pub use rules::file::RuleError;
pub use rules::{policy, settings, signal};
pub use state::bans::Ban;
pub use state::factory::{Lot, Station};
pub use state::flag::{Flag, Participant, Review, ScenarioMatch};
pub use state::level::{LEVELS as SNAPSHOT_LEVELS, VERSION as SNAPSHOT_VERSION};
pub use state::order::{Order, OrderResult};
pub use state::row::{HOT_ROW_BYTES, HeardHeader};
pub use state::usage::AuthorizerKeyNumbers;
pub use text::names;
pub use view::breaker::PartView;
pub use view::case::{ApprovalView, AskView, CaseStanding, CaseView, DecisionView};
pub use view::device::{DeviceView, EpochStanding, EpochView};
pub use view::held::HeldStep;
pub use view::hits::StepHits;
pub use view::ladder::{LadderStep, LadderView, PoliciesView};
pub use view::preview::{AdoptionPreview, NextStep, StepStart, TrialCopy};
pub use view::updates::OfferedUpdate;
pub use view::whole_story::WholeStory;
pub use view::{find, reasons};
pub use vocabulary::{DirectiveView, FleetPart};

/// The limits of bulk changes.
pub mod large_change {
    pub use crate::state::large_change::{FEW, HELD_EVENTS_MAX, KEPT, WAITING_MAX, WAITING_OF_AUTHOR_MAX};
}

/// Scenarios, their test cases, and back-tests.
pub mod scenario {
    pub use crate::apply::notes::{Note, OrderNote, ProofNote};
    pub use crate::apply::trial::{DeviceFacts, Fleet, Tally};
    pub use crate::history::fleet::FleetWatch;
    pub use crate::rules::scenario::alteration::Alteration;
    pub use crate::rules::scenario::shipped::{SHIPPED, ShippedFile, shipped};
    pub use crate::rules::scenario::{Conditions, OtherSignal, Scenario, ScenarioSet, Status, cases, limits};
    pub use crate::view::back_test::{
        BackTest, BackTestReport, RaisedFlag, ScenarioHits, TrialRules, TrialStart,
    };
    pub use crate::view::reactions::{Comparison, Hit, Reactions};
    pub use crate::view::scenario_test::CaseResult;
}
