//! Expires old history.
//!
//! ```text
//!   agreement.rs   a majority replays its own log to the next horizon, and stores the same snapshot
//!                  the leader signs the Merkle root, and logs `HorizonAdvanced`
//!   adoption.rs    each node verifies its own copy, records the horizon, and only then deletes
//! ```
//!
//! Every step can be repeated. After any failure the data stays, and a health issue gives the reason.

mod adoption;
mod agreement;

pub(super) use agreement::Preparation;

use super::history_start::HistoryStartService;
use crate::leader::checkpoint_signer::CheckpointSigner;
use crate::peers::{PeerTransport, Roster};
use crate::raft::MusterRaft;
use crate::raft::snapshot::SnapshotStore;
use crate::shared_projector::SharedProjector;
use crate::telemetry::measures::Measures;
use events::span::in_words;
use events::vocabulary::retention::RESTORE_HOLD;
use nodes_api::health_issues::{EXPIRY_BLOCKED, EXPIRY_SCHEDULED};
use nodes_storage::backfill::BackfillLocation;
use nodes_storage::config::StorageConfig;
use nodes_storage::horizon::HorizonStore;
use nodes_storage::log::{DurableLog, LogOptions};
use platform::ticks;
use std::sync::Arc;
use std::time::Duration;

const CHECK_EVERY: Duration = Duration::from_secs(1);

type Failure = Box<dyn std::error::Error + Send + Sync>;

pub(super) struct ExpiryTask {
    pub config: StorageConfig,
    pub store: HorizonStore,
    pub history: Arc<HistoryStartService>,
    pub log: Arc<DurableLog>,
    pub log_options: LogOptions,
    pub backfill: BackfillLocation,
    pub snapshots: Arc<SnapshotStore>,
    /// Excludes archiving.
    pub archive_lock: Arc<tokio::sync::Mutex<()>>,
    pub raft: MusterRaft,
    pub projector: SharedProjector,
    pub signer: Arc<CheckpointSigner>,
    pub transport: Arc<dyn PeerTransport>,
    pub roster: Arc<Roster>,
    pub measures: Arc<Measures>,
}

impl ExpiryTask {
    pub async fn run(self) {
        let task = Arc::new(self);
        let (mut adoption, mut proposal) = (task.resume().await, agreement::Proposal::default());
        loop {
            let adopted = task.adopt(&mut adoption).await;
            task.prepare_for_leader().await;
            let proposed = task.propose(&mut proposal).await;
            let (scheduled, is_restored) = task.projector.read(|state| {
                (state.retention().scheduled, state.retention().holds.contains_key(RESTORE_HOLD))
            });
            let restored = is_restored
                .then(|| "a restore has suspended expiry, because it may have lost a legal hold".to_owned());
            let failure = adopted.and(proposed).err().map(|error| error.to_string());
            task.measures.health_issues.set(&EXPIRY_BLOCKED, failure.or(restored));
            let notice = scheduled.map(|(age, _)| {
                format!("history older than {} is scheduled to be deleted", in_words(age / 1_000))
            });
            task.measures.health_issues.set(&EXPIRY_SCHEDULED, notice);
            ticks::next(CHECK_EVERY).await;
        }
    }

    async fn blocking<T: Send + 'static>(
        self: &Arc<Self>,
        work: impl FnOnce(&Self) -> Result<T, Failure> + Send + 'static,
    ) -> Result<T, Failure> {
        let task = self.clone();
        tokio::task::spawn_blocking(move || work(&task)).await?
    }
}
