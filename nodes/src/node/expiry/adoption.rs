//! Keeps a verified copy of the horizon on this node, and deletes what precedes it.

use super::{ExpiryTask, Failure};
use crate::node::history_start::horizon_state;
use events::ids::LogIndex;
use events::log::horizon::Horizon;
use events::vocabulary::HorizonAdvanced;
use nodes_api::health_issues::HORIZON_DAMAGED;
use nodes_storage::SIGNALS_FOLDER;
use nodes_storage::gaps::BACKFILL_FOLDER;
use nodes_storage::horizon::read_record;
use nodes_storage::retention::{ArchiveIdentity, expire_earlier_histories, expire_segments};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// The snapshot is scrubbed again after this many times the duration of the last scrub, within the limits below.
const SCRUB_REST_RATIO: u32 = 1_000;
const SCRUB_EVERY_MIN: Duration = Duration::from_secs(2);
const SCRUB_EVERY_MAX: Duration = Duration::from_hours(1);

#[derive(Default)]
pub(super) struct Adoption {
    /// The horizon in this node's files.
    adopted: Option<Horizon>,
    /// The last horizon that was checked, when to check it again, and the result.
    checked: Option<(LogIndex, Instant, Result<(), String>)>,
}

impl ExpiryTask {
    pub(super) async fn resume(self: &Arc<Self>) -> Adoption {
        let adopted =
            self.blocking(|task| Ok(read_record(&*task.store.disk, &task.config.data_directory)?)).await;
        Adoption { adopted: adopted.ok().flatten(), checked: None }
    }

    pub(super) async fn adopt(self: &Arc<Self>, progress: &mut Adoption) -> Result<(), Failure> {
        let logged = self.projector.read(|state| state.retention().horizon.clone());
        let Some(horizon) = progress.adopted.iter().chain(&logged).max_by_key(|it| it.index).cloned() else {
            return Ok(());
        };
        self.history.gaps.expire(horizon.tree());
        let (generation, is_held) =
            self.projector.read(|state| (state.generation(), !state.retention().holds.is_empty()));
        // A node that is catching up, fenced or being restored may not know of a hold.
        let is_current = *self.signer.serving.borrow() && !self.signer.proposer.fence().is_restoring();
        let is_logged = logged.as_ref() == Some(&horizon);
        if !is_logged && is_current && horizon.generation < generation {
            self.signer
                .proposer
                .propose_events(&[HorizonAdvanced { horizon: horizon.clone() }.into()])
                .await?;
        }
        if let Some((_, _, result)) = progress
            .checked
            .as_ref()
            .filter(|(index, again, _)| *index == horizon.index && Instant::now() < *again)
        {
            return Ok(result.clone()?);
        }
        if !is_current || !self.release_from_raft(horizon.index).await? {
            return Ok(());
        }
        let began = Instant::now();
        let mut result = self.secure(&horizon).await;
        if result.is_ok() {
            progress.adopted = Some(horizon.clone());
        }
        if result.is_ok() && is_logged {
            let (_archive, horizon) = (self.archive_lock.lock().await, horizon.clone());
            result = self.blocking(move |task| task.delete(&horizon)).await;
        }
        let is_settled =
            result.is_ok() && (is_held || *self.measures.deleted_through.lock() == Some(horizon.index));
        let pause = (began.elapsed() * if is_settled { SCRUB_REST_RATIO } else { 10 })
            .clamp(SCRUB_EVERY_MIN, SCRUB_EVERY_MAX);
        progress.checked = Some((
            horizon.index,
            Instant::now() + pause,
            result.as_ref().map_err(ToString::to_string).copied(),
        ));
        result
    }

    /// Makes Raft snapshot and purge the expired entries, which only a nearly idle cluster has not done long ago.
    async fn release_from_raft(self: &Arc<Self>, horizon: LogIndex) -> Result<bool, Failure> {
        let newest =
            self.blocking(|task| Ok(task.snapshots.newest()?.and_then(|it| it.meta.last_log_id))).await?;
        if newest.is_none_or(|newest| newest.index < horizon) {
            self.raft.trigger().snapshot().await?;
        } else if self.log.standing().floor.is_none_or(|floor| floor.index < horizon) {
            self.raft.trigger().purge_log(horizon).await?;
        } else {
            return Ok(true);
        }
        Ok(false)
    }

    /// Verifies or replaces each copy of the snapshot, and then records the horizon.
    async fn secure(self: &Arc<Self>, horizon: &Horizon) -> Result<(), Failure> {
        let own = horizon.clone();
        let lacking: Vec<PathBuf> = self
            .blocking(move |task| {
                task.archive().map(|archive| archive.check()).transpose()?;
                Ok(task
                    .store
                    .dirs
                    .iter()
                    .filter(|dir| task.store.verify(dir, &own).is_err())
                    .cloned()
                    .collect())
            })
            .await?;
        let mut state = Some(Vec::new());
        if !lacking.is_empty() {
            state =
                horizon_state(&self.history.points, &*self.transport, &self.roster.peers(), horizon).await;
        }
        if state.is_none() {
            let replayed = self.compute((horizon.index, horizon.stamp)).await.ok().flatten();
            state = replayed.filter(|(it, _)| it.digest == horizon.digest).map(|(_, state)| state);
        }
        let cause = format!(
            "neither it nor a reachable peer has an intact snapshot of the horizon at log index {}",
            horizon.index
        );
        self.measures.health_issues.set(&HORIZON_DAMAGED, state.is_none().then(|| cause.clone()));
        let (state, horizon) = (state.ok_or(cause)?, horizon.clone());
        self.blocking(move |task| {
            for dir in &lacking {
                task.store.save(dir, &horizon, &state)?;
                if read_record(&*task.store.disk, dir).ok().flatten().as_ref() == Some(&horizon) {
                    tracing::warn!(dir = %dir.display(), "replaced a damaged or missing snapshot of the horizon");
                }
            }
            Ok(task.store.adopt(&horizon)?)
        })
        .await
    }

    fn archive(&self) -> Option<ArchiveIdentity> {
        ArchiveIdentity::of(&self.config, self.store.disk.clone())
    }

    fn delete(&self, horizon: &Horizon) -> Result<(), Failure> {
        if !self.projector.read(|state| state.retention().holds.is_empty()) {
            return Ok(());
        }
        let (disk, index) = (&*self.store.disk, horizon.index);
        if *self.measures.deleted_through.lock() != Some(index) {
            let archive = self.archive().map(|it| it.archive);
            let fetched = archive.as_ref().map(|it| it.join(BACKFILL_FOLDER));
            let is_log_done = expire_segments(disk, &self.log_options, archive.as_deref(), index)?;
            if !is_log_done {
                self.log.roll();
            }
            let is_done = is_log_done
                & self.backfill.seal(&self.history.gaps)?
                & expire_segments(disk, self.backfill.options(), fetched.as_deref(), index)?;
            self.store.remove(|earlier| earlier < index)?;
            self.snapshots.0.remove_before(index)?;
            self.history.points.expire(index)?;
            let signals = self.config.data_directory.join(SIGNALS_FOLDER);
            for dir in [signals.join("state"), signals] {
                disk.list(&dir)
                    .unwrap_or_default()
                    .iter()
                    .try_for_each(|name| disk.remove(&dir.join(name)))?;
            }
            if is_done {
                tracing::info!(through = index, until = %horizon.stamp, "deleted expired history");
                *self.measures.deleted_through.lock() = Some(index);
            }
        }
        let Some(archive) = self.archive() else { return Ok(()) };
        Ok(expire_earlier_histories(disk, &archive.archive, horizon.stamp)?)
    }
}
