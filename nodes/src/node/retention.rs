//! Copies closed segments to the archive, and removes those that exceed the configured age or size, or the disk's
//! capacity. Runs only if an operator has configured an archive.

use super::blocking::blocking;
use crate::config::NodeConfig;
use crate::shared_projector::SharedProjector;
use crate::telemetry::measures::Measures;
use events::log::keys::SegmentKeys;
use events::time::Timestamp;
use nodes_api::ArchiveView;
use nodes_storage::config::RetentionConfig;
use nodes_storage::disk::Disk;
use nodes_storage::error::{Corruption, StorageError};
use nodes_storage::gaps::GapTracker;
use nodes_storage::retention::{AcceptedLoss, ArchiveIdentity, Holdings, RemovableSegment, Retention};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

/// The index of the fetched history in [`RetentionTask::logs`].
const FETCHED: usize = 0;
/// All headers of a healthy archive are read once in this many passes.
const LOOKS_PER_CHECK: u64 = 60;

/// The logs of one node, oldest history first, each with its archive.
pub struct RetentionTask {
    pub config: RetentionConfig,
    /// The history that was fetched to fill gaps, then the node's own log.
    pub logs: Vec<Arc<Retention>>,
    pub identity: ArchiveIdentity,
    /// How many fetched entries no checkpoint covers yet. They may be set aside again, so they are not archived.
    pub unproven: watch::Receiver<u64>,
    pub disk: Arc<dyn Disk>,
    /// The data directory, and the bytes that must stay free there.
    pub data: (PathBuf, u64),
    /// Ages count in log time, which does not follow a distrusted clock.
    pub projector: SharedProjector,
    pub measures: Arc<Measures>,
}

impl RetentionTask {
    /// `None` unless an operator configured it.
    pub(super) fn of(
        config: &NodeConfig,
        keys: &SegmentKeys,
        disk: &Arc<dyn Disk>,
        projector: &SharedProjector,
        measures: &Arc<Measures>,
        gaps: &Arc<GapTracker>,
    ) -> Option<Self> {
        let kept = config.retention.clone()?;
        let (data, identity) =
            (&config.data_directory, ArchiveIdentity::of(&config.storage(), disk.clone())?);
        let [own, fetched] = identity.logs(&config.storage(), keys);
        let fetched = Arc::new(fetched);
        let logs = vec![fetched.clone(), Arc::new(own.with_fetched(fetched))];
        let unproven = gaps.unproven();
        Some(RetentionTask {
            config: kept,
            logs,
            identity,
            unproven,
            disk: disk.clone(),
            data: (data.clone(), config.limits.disk_reserve_bytes),
            projector: projector.clone(),
            measures: measures.clone(),
        })
    }

    pub(super) async fn run(self, archive_lock: Arc<tokio::sync::Mutex<()>>) {
        let mut due = tokio::time::interval(Duration::from_secs(self.config.check_seconds));
        due.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        let mut report = ArchiveView::default();
        for looks in (0..LOOKS_PER_CHECK).cycle() {
            due.tick().await;
            let _without_expiry = archive_lock.lock().await;
            let mut waiting_segments = 0;
            let failure = self.look(&mut waiting_segments).await.err();
            if looks == 0 || report.failure.is_some() || report.mixed.is_some() {
                let (logs, identity) = (self.logs.clone(), self.identity.clone());
                report =
                    tokio::task::spawn_blocking(move || check(&logs, &identity)).await.unwrap_or_default();
            }
            report.waiting_segments = waiting_segments;
            report.failure = failure.or(report.failure);
            if report.failure.is_some() || report.mixed.is_some() {
                self.measures.archive_failures.inc();
            }
            *self.measures.archive.lock() = Some(report.clone());
        }
    }

    /// Archives segments, then removes those beyond the limits. Damage and lack of space are reported after that.
    async fn look(&self, waiting_segments: &mut u64) -> Result<(), String> {
        let identity = self.identity.clone();
        blocking(move || identity.check()).await.map_err(|e| e.to_string())?;
        let mut holdings = Vec::new();
        // The node's own log is processed first, since it moves an earlier history aside on behalf of both logs.
        for (number, log) in self.logs.iter().enumerate().rev() {
            let (log, waits) = (log.clone(), number == FETCHED && *self.unproven.borrow() > 0);
            holdings.insert(
                0,
                blocking(move || if waits { log.archived() } else { log.archive() })
                    .await
                    .map_err(|e| e.to_string())?,
            );
        }
        self.tell(&holdings);
        *waiting_segments = holdings.last().map_or(0, |own| own.waiting_segments);
        let (disk, (data, reserve_bytes)) = (self.disk.clone(), self.data.clone());
        // If the free space is unknown, only the configured limits count.
        let free_bytes =
            tokio::task::spawn_blocking(move || disk.free_bytes(&data).ok()).await.ok().flatten();
        let limits = within_disk(&self.config, &holdings, free_bytes.unwrap_or(u64::MAX), reserve_bytes);
        let going = too_much(&holdings, &limits, self.projector.read(projector::Projector::stamp));
        for (log, through) in self.logs.iter().zip(going) {
            let Some(through) = through else { continue };
            let log = log.clone();
            if let Some(through) = blocking(move || log.retire(through)).await.map_err(|e| e.to_string())? {
                tracing::info!(through, "removed archived segments from this node");
            }
        }
        holdings.into_iter().find_map(|held| held.unfinished).map_or(Ok(()), Err)
    }

    fn tell(&self, holdings: &[Holdings]) {
        let bytes = holdings.iter().map(|held| held.archived_bytes).sum::<u64>();
        let segments = holdings.iter().map(|held| held.archived_segments).sum::<u64>();
        let through = holdings.last().and_then(|own| own.archived_through).unwrap_or(0);
        self.measures.archived_bytes.set(i64::try_from(bytes).unwrap_or(i64::MAX));
        self.measures.archived_segments.set(i64::try_from(segments).unwrap_or(i64::MAX));
        self.measures.archived_through.set(i64::try_from(through).unwrap_or(i64::MAX));
    }
}

/// Reads the headers of the archives. Blocks.
fn check(logs: &[Arc<Retention>], identity: &ArchiveIdentity) -> ArchiveView {
    let mut report = ArchiveView::default();
    let AcceptedLoss { own, fetched } = identity.check().ok().flatten().unwrap_or_default();
    for (log, accepted) in logs.iter().zip([fetched, own]) {
        let earlier = log.earlier_histories().unwrap_or_default();
        report.earlier_histories.extend(earlier.iter().map(|folder| folder.display().to_string()));
        match log.check().and_then(|()| log.absent_segments()?.check_manifest(accepted)) {
            Ok(()) => {}
            Err(mixed @ StorageError::MixedArchive { .. }) => report.mixed = Some(mixed.to_string()),
            Err(StorageError::Corrupt(Corruption { path, what, .. })) => {
                report.failure =
                    Some(format!("{} is damaged: {what}; replace it with an intact copy", path.display()));
            }
            Err(error) => report.failure = Some(error.to_string()),
        }
    }
    report
}

/// The configured limits, plus one more with `make_room`: the log leaves a tenth of its available space free, for
/// snapshots and to give an operator time to fix a failing archive.
fn within_disk(config: &RetentionConfig, holdings: &[Holdings], free: u64, reserve: u64) -> RetentionConfig {
    if !config.make_room {
        return config.clone();
    }
    let log_bytes: u64 = holdings.iter().map(|held| held.log_bytes).sum();
    let fits = log_bytes.saturating_add(free).saturating_sub(reserve) / 10 * 9;
    RetentionConfig { bytes_max: Some(config.bytes_max.map_or(fits, |max| max.min(fits))), ..config.clone() }
}

/// The last segment of each log to remove: those that are too old, and the oldest ones until the total size fits.
fn too_much(holdings: &[Holdings], config: &RetentionConfig, now: Timestamp) -> Vec<Option<u64>> {
    let oldest = config.age_millis_max.map(|age| Timestamp::from_millis(now.as_millis().saturating_sub(age)));
    let is_old =
        |it: &&RemovableSegment| oldest.is_some_and(|oldest| it.last_stamp.is_none_or(|last| last < oldest));
    let total: u64 = holdings.iter().map(|held| held.log_bytes).sum();
    let mut left_over = config.bytes_max.map_or(0, |max| total.saturating_sub(max));
    let going = holdings.iter().map(|held| {
        let too_old = held.removable.iter().take_while(is_old).count();
        let mut going = 0;
        for removable in &held.removable {
            if going >= too_old && left_over == 0 {
                break;
            }
            left_over = left_over.saturating_sub(removable.bytes);
            going += 1;
        }
        going.checked_sub(1).map(|last| held.removable[last].segment)
    });
    going.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config(age_millis_max: Option<u64>, bytes_max: Option<u64>) -> RetentionConfig {
        RetentionConfig {
            archive_directory: "/archive".into(),
            age_millis_max,
            bytes_max,
            make_room: true,
            check_seconds: 60,
        }
    }

    /// Segments of 100 bytes, the first of which was last written at 1000, each after it 1000 later; two are not
    /// archived yet.
    fn holdings(count: u64) -> Holdings {
        let removable = (1..=count).map(|segment| RemovableSegment {
            segment,
            bytes: 100,
            last_stamp: Some(Timestamp::from_millis(1000 * segment)),
        });
        Holdings { log_bytes: 100 * (count + 2), removable: removable.collect(), ..Holdings::default() }
    }

    fn at(millis: u64) -> Timestamp {
        Timestamp::from_millis(millis)
    }

    #[test]
    fn without_limits_nothing_is_removed() {
        let (held, only_archive) =
            ([holdings(9)], RetentionConfig { make_room: false, ..config(None, None) });
        assert_eq!(too_much(&held, &within_disk(&only_archive, &held, 0, 100), at(1_000_000)), [None]);
    }

    #[test]
    fn archived_segments_are_removed_before_the_disk_fills_regardless_of_the_limits() {
        let going = |bytes_max, free| {
            let held = [holdings(9)];
            too_much(&held, &within_disk(&config(None, bytes_max), &held, free, 100), at(0))
        };
        assert_eq!(going(None, u64::MAX), [None]);
        assert_eq!(going(None, 230), [None]);
        assert_eq!(going(None, 200), [Some(1)]);
        assert_eq!(going(Some(5000), 0), [Some(2)]);
        assert_eq!(going(Some(850), u64::MAX), [Some(3)]);
    }

    #[test]
    fn older_segments_are_removed_and_one_exactly_at_the_limit_stays() {
        let config = config(Some(5000), None);
        assert_eq!(too_much(&[holdings(9)], &config, at(8000)), [Some(2)]);
        assert_eq!(too_much(&[holdings(9)], &config, at(6000)), [None]);
        assert_eq!(
            too_much(&[holdings(9)], &config, at(3)),
            [None],
            "a clock before the log removes nothing"
        );
        assert_eq!(too_much(&[holdings(9)], &config, at(1_000_000)), [Some(9)]);
    }

    #[test]
    fn the_oldest_are_removed_until_the_size_fits() {
        assert_eq!(too_much(&[holdings(9)], &config(None, Some(1100)), at(0)), [None]);
        assert_eq!(too_much(&[holdings(9)], &config(None, Some(1099)), at(0)), [Some(1)]);
        assert_eq!(too_much(&[holdings(9)], &config(None, Some(850)), at(0)), [Some(3)]);
        assert_eq!(
            too_much(&[holdings(9)], &config(None, Some(0)), at(0)),
            [Some(9)],
            "never what is not archived"
        );
    }

    #[test]
    fn of_two_logs_the_one_with_the_older_history_is_shortened_first() {
        let both = [holdings(2), holdings(9)];
        assert_eq!(too_much(&both, &config(None, Some(1450)), at(0)), [Some(1), None]);
        assert_eq!(too_much(&both, &config(None, Some(1250)), at(0)), [Some(2), Some(1)]);
    }
}
