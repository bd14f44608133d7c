//! The state that is derived from the log. Only `apply` changes it.
//!
//! ```text
//!   Row (hot, by slot) ── Record (cold, by slot) ── Session: epochs and forks
//!        │                     │      └── Story
//!        └── Source            ├── License ── Code ── CodeBatchView
//!   Lot ── Station             └── directives ── operations ── flags
//! ```

mod accounts;
pub(crate) mod api_token;
pub(crate) mod audit;
pub(crate) mod awaited;
pub(crate) mod bans;
pub(crate) mod batches;
pub(crate) mod billing;
pub(crate) mod breaker;
mod bucket;
pub(crate) mod bulk_change;
pub(crate) mod cached_digest;
pub(crate) mod case;
mod census;
pub(crate) mod charts;
pub(crate) mod checkpoints;
pub(crate) mod command;
mod cool_downs;
pub(crate) mod counts;
pub(crate) mod detection;
pub(crate) mod device;
mod device_facts;
pub(crate) mod device_history;
pub(crate) mod doubted_jump;
pub(crate) mod erasures;
pub(crate) mod escalation;
mod expiring_map;
pub(crate) mod factory;
pub(crate) mod flag;
pub(crate) mod handle;
pub(crate) mod hardware_key;
mod hash_index;
pub(crate) mod holder;
pub(crate) mod incidents;
pub(crate) mod index;
mod inline_list;
mod keyed_writes;
pub(crate) mod keys;
pub(crate) mod last_changes;
pub(crate) mod ledger;
mod legacy;
pub(crate) mod level;
pub(crate) mod license;
mod log_times;
pub(crate) mod members;
pub(crate) mod moves;
pub(crate) mod names;
pub(crate) mod networks;
mod numbers;
pub(crate) mod observations;
mod octets;
pub(crate) mod packed_list;
pub(crate) mod pages;
mod quota;
mod rare_list;
mod requests;
pub(crate) mod restore;
pub(crate) mod retention;
pub(crate) mod rollout_progress;
pub(crate) mod row;
pub(crate) mod secret;
pub(crate) mod service_addresses;
pub(crate) mod session;
pub(crate) mod silence;
mod sorted_set;
pub(crate) mod source;
mod sparse_list;
pub(crate) mod subscription;
pub(crate) mod tenure;
pub(crate) mod timers;
pub(crate) mod update;
pub(crate) mod usage;
pub(crate) mod window;

use crate::vocabulary::subject::FlagSubject;
use accounts::Accounts;
use audit::AuditTrail;
use bans::Bans;
use batches::Batches;
use breaker::Breaker;
use bucket::Buckets;
use bulk_change::BulkChanges;
use case::Case;
use census::Census;
use charts::Charts;
use checkpoints::Checkpoints;
use command::Command;
use detection::Detection;
use device::Records;
use escalation::Reactions;
use events::ids::{ClusterId, DeviceId, Generation, LogIndex, LotId, Slot, StationId};
use events::time::Timestamp;
use events::vocabulary::shared::Legitimacy;
use events::vocabulary::signal::CustomerKey;
use factory::{Lot, Station};
use flag::Flag;
use handle::DeviceHandle;
use holder::Challenge;
use keyed_writes::KeyedWrites;
use last_changes::LastChanges;
use level::Since;
use license::{Code, CodeBatch, License, LicenseChange};
use log_times::LogTimes;
use members::Members;
use moves::Moves;
use names::Names;
use pages::Pages;
use requests::Requests;
use restore::Restores;
use row::Row;
use serde::{Deserialize, Serialize};
use silence::Round;
use source::Source;
use sparse_list::SparseList;
use std::collections::BTreeMap;
use subscription::CodeHistory;
use timers::Timers;
use update::Rollout;
use usage::AuthorizerKeyNumbers;

/// Everything that is derived from the log. Equal logs give equal states, byte for byte.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct State {
    pub applied: LogIndex,
    /// The highest timestamp so far: time never goes back.
    pub stamp: Timestamp,
    pub cluster: Option<ClusterId>,
    pub generation: Generation,
    /// Until then no bucket counts, since failures are normal after a restore (protocol.md rule 7).
    pub quiet_until: Timestamp,
    pub heartbeat_millis: u32,
    /// Heartbeats committed.
    pub heartbeats: u64,
    pub rows: Pages<Row, Slot>,
    pub records: Records,
    pub lots: BTreeMap<LotId, Lot>,
    pub stations: BTreeMap<StationId, Station>,
    pub code_batches: Pages<CodeBatch>,
    pub codes: Pages<Code>,
    pub licenses: Pages<License>,
    pub sources: Pages<Source>,
    pub flags: SparseList<Flag>,
    /// In the order in which they were issued.
    pub operations: SparseList<Command>,
    pub buckets: Buckets,
    pub timers: Timers,
    pub batches: Batches,
    pub breaker: Breaker,
    /// Operators' changes to licenses.
    pub moves: SparseList<LicenseChange>,
    pub requests: Requests,
    pub keyed_writes: KeyedWrites,
    /// In the order in which they were created.
    pub rollouts: Pages<Rollout>,
    pub checkpoints: Checkpoints,
    pub members: Members,
    pub detection: Detection,
    /// The labels on the units' enclosures, by slot.
    pub labels: Names<Slot>,
    /// References of codes, by their index.
    pub references: Names,
    pub charts: Charts,
    pub reactions: Reactions,
    /// In the order in which they were opened.
    pub cases: SparseList<Case>,
    /// Named groups of devices, each ascending.
    pub groups: BTreeMap<String, Vec<DeviceId>>,
    pub bans: Bans,
    /// Devices that moved between regions just now.
    pub moves_seen: Moves,
    /// The progress of the scan for silent devices.
    pub round: Round,
    pub additions: Additions,
}

/// The state that feature levels after 10 add. The digest automatically covers each field here.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Additions {
    /// The audit log. It is large, so it has its own digest.
    #[serde(with = "Since::<11>")]
    pub audit: AuditTrail,
    #[serde(with = "Since::<11>")]
    pub last_changes: LastChanges,
    /// The level of the last `LevelRaised` event, or 0 before the first. Read it through
    /// [`State::has_level`].
    #[serde(with = "Since::<11>")]
    pub raised_level: u16,
    #[serde(with = "Since::<11>")]
    pub large_changes: BulkChanges,
    #[serde(with = "Since::<11>")]
    pub log_times: LogTimes,
    #[serde(with = "Since::<11>")]
    pub census: Census,
    #[serde(with = "Since::<12>")]
    pub authorizer_keys: AuthorizerKeyNumbers,
    #[serde(with = "Since::<12>")]
    pub restores: Restores,
    #[serde(with = "Since::<12>")]
    pub accounts: Accounts,
    #[serde(with = "Since::<12>")]
    pub code_history: CodeHistory,
    #[serde(with = "Since::<12>")]
    pub interval_changes: silence::IntervalChanges,
    /// It is large, so it has its own digest.
    #[serde(with = "Since::<13>")]
    pub billing: billing::Billing,
    #[serde(with = "Since::<13>")]
    pub keys: keys::KeyRotation,
    #[serde(with = "Since::<13>")]
    pub retention: retention::Retention,
    /// By token ID.
    #[serde(with = "Since::<13>")]
    pub api_tokens: BTreeMap<String, api_token::ManagedToken>,
    /// By slot. It is large, so it has its own digest.
    #[serde(with = "Since::<14>")]
    pub device_facts: Pages<device_facts::StoredFacts, Slot>,
    #[serde(with = "Since::<14>")]
    pub customer_key: Option<CustomerKey>,
    /// An authorizer has reported a session.
    #[serde(with = "Since::<15>")]
    pub has_session_reports: bool,
    #[serde(with = "Since::<15>")]
    pub quotas: quota::Quotas,
    #[serde(with = "Since::<16>")]
    pub doubted_jump: doubted_jump::DoubtedJump,
    #[serde(with = "Since::<16>")]
    pub erasures: erasures::Erasures,
    #[serde(with = "Since::<16>")]
    pub repeats: restore::Repeats,
    #[serde(with = "Since::<16>")]
    pub tenures: tenure::Tenures,
}

impl State {
    pub(crate) fn device_at(&self, handle: DeviceHandle) -> DeviceId {
        self.record(handle).factory.device
    }

    /// The device that the license with this index names, if any.
    pub(crate) fn device_of_license(&self, at: u32) -> Option<DeviceId> {
        self.handle_of_license_at(at).map(|handle| self.device_at(handle))
    }

    pub(crate) fn subject_of(&self, flag: u32) -> Option<FlagSubject> {
        self.flags.get(flag).map(|flag| flag.subject.clone())
    }

    pub(crate) fn is_open(&self, flag: u32) -> bool {
        self.flags.get(flag).is_some_and(|flag| flag.cleared.is_none())
    }

    pub(crate) fn legitimacy_at(&self, handle: DeviceHandle) -> Legitimacy {
        self.row(handle).legitimacy
    }

    pub(crate) fn is_retired(&self, handle: DeviceHandle) -> bool {
        self.legitimacy_at(handle) == Legitimacy::Retired
    }

    /// The last challenge for a device's identity.
    pub(crate) fn challenge_at(&self, handle: DeviceHandle) -> Option<Challenge> {
        self.record(handle).incidents.dispute.challenge()
    }

    /// The code batch that a license was sold in.
    pub(crate) fn batch_of(&self, license: &License) -> Option<&CodeBatch> {
        self.code_batches.get(self.codes.get(license.code)?.batch)
    }

    /// The license that a device owns.
    pub(crate) fn license_at(&self, handle: DeviceHandle) -> Option<&License> {
        self.licenses.get(self.record(handle).license?)
    }
}
