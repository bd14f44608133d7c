//! The state that is derived from the log. Only `apply` changes it.
//!
//! ```text
//!   Row (hot, by slot) ── Record (cold, by slot) ── Session: epochs and forks
//!        │                     │      └── Story
//!        └── Source            ├── License ── Code ── CodeBatchView
//!   Lot ── Station             └── directives ── operations ── flags
//! ```

pub(crate) mod bans;
pub(crate) mod batches;
pub(crate) mod charts;
pub(crate) mod checkpoints;
pub(crate) mod cool_downs;
pub(crate) mod device;
pub(crate) mod factory;
pub(crate) mod finder;
pub(crate) mod grant;
pub(crate) mod holder;
pub(crate) mod incidents;
pub(crate) mod index;
pub(crate) mod inline_list;
pub(crate) mod kept;
pub(crate) mod keyed_writes;
pub(crate) mod license;
pub(crate) mod members;
pub(crate) mod names;
pub(crate) mod numbers;
pub(crate) mod octets;
pub(crate) mod packed;
pub(crate) mod pages;
pub(crate) mod places;
pub(crate) mod rare_list;
pub(crate) mod requests;
pub(crate) mod row;
pub(crate) mod session;
pub(crate) mod sorted;
pub(crate) mod source;
pub(crate) mod steering;
pub(crate) mod story;
pub(crate) mod timers;
pub(crate) mod update;
pub(crate) mod window;

use crate::apply::moved::Moves;
use crate::apply::silence::Round;
use crate::case::Case;
use crate::decide::breaker::Breaker;
use crate::decide::climb::Reactions;
use crate::detect::bucket::Buckets;
use crate::scenario::adopted::Detection;
use crate::scenario::known::Trial;
use crate::settings::Settings;
use crate::view::{CodeBatchView, FlagView, LicenseMoveView, OperationView};
use bans::Bans;
use batches::Batches;
use charts::Charts;
use checkpoints::Checkpoints;
use device::Records;
use events::ids::{ClusterId, DeviceId, Generation, LogIndex, LotId, StationId};
use events::time::Timestamp;
use factory::{Lot, Station};
use index::Index;
use keyed_writes::KeyedWrites;
use license::{Code, License};
use members::Members;
use names::Names;
use pages::Pages;
use requests::Requests;
use row::Row;
use serde::{Deserialize, Serialize};
use source::Source;
use std::collections::BTreeMap;
use timers::Timers;
use update::Rollout;

/// Everything that is derived from the log. Equal logs give equal states, byte for byte.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct State {
    pub applied: LogIndex,
    /// The highest stamp so far: time never goes back.
    pub stamp: Timestamp,
    pub cluster: Option<ClusterId>,
    pub generation: Generation,
    /// The level of the last `LevelRaised`; 0 before the first. New behaviour of the fold asks [`State::has_level`].
    pub raised_level: u16,
    /// Until then no bucket counts, since failures are normal after a restore (protocol.md rule 7).
    pub quiet_until: Timestamp,
    pub heartbeat_millis: u32,
    /// Heartbeats committed.
    pub heartbeats: u64,
    pub rows: Pages<Row>,
    pub records: Records,
    pub lots: BTreeMap<LotId, Lot>,
    pub stations: BTreeMap<StationId, Station>,
    pub code_batches: Pages<CodeBatchView>,
    pub codes: Pages<Code>,
    pub licenses: Pages<License>,
    pub sources: Pages<Source>,
    pub flags: Pages<FlagView>,
    /// In the order in which they were ordered.
    pub operations: Pages<OperationView>,
    pub buckets: Buckets,
    pub timers: Timers,
    pub batches: Batches,
    pub breaker: Breaker,
    /// What people did to licenses.
    pub moves: Pages<LicenseMoveView>,
    pub requests: Requests,
    pub keyed_writes: KeyedWrites,
    /// In the order in which they were created.
    pub rollouts: Pages<Rollout>,
    pub checkpoints: Checkpoints,
    pub members: Members,
    pub detection: Detection,
    /// Labels on the cases of units, by slot.
    pub labels: Names,
    /// References of codes, by their index.
    pub references: Names,
    pub charts: Charts,
    pub reactions: Reactions,
    /// In the order in which they were opened.
    pub cases: Pages<Case>,
    /// Named groups of devices, each ascending.
    pub groups: BTreeMap<String, Vec<DeviceId>>,
    pub bans: Bans,
    /// Devices that moved between regions just now.
    pub moves_seen: Moves,
    /// How far the search for silent devices is.
    pub round: Round,
    /// Derived from the above.
    #[serde(skip)]
    pub index: Index,
    /// Not part of the state: the defaults on every node; others only in what-if replays.
    #[serde(skip)]
    pub settings: Settings,
    /// Not part of the state: whether all signals are kept.
    #[serde(skip)]
    pub keeps_signals: bool,
    /// Not part of the state: set if this fold is a back-test that gets notes instead of a log.
    #[serde(skip)]
    pub trial: Option<Box<Trial>>,
}

impl State {
    /// Logs begin with the rules of level 10.
    pub(crate) fn level_in_force(&self) -> u16 {
        self.raised_level.max(10)
    }

    /// Whether the rules of this level are in force.
    pub(crate) fn has_level(&self, level: u16) -> bool {
        level <= self.level_in_force()
    }
}
