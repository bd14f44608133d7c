//! The metrics that a node's components record as they run.

use super::disk_calls::DiskCalls;
use super::heartbeat_rate::HeartbeatRate;
use crate::authorizers::AuthorizerRegistry;
use crate::certificate_ends::SeenCertificates;
use crate::health_board::HealthBoard;
use nodes_api::ArchiveView;
use nodes_storage::disk::{Disk, DiskFile, DiskLock};
use parking_lot::Mutex;
use projector::Change;
use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Instant;

/// The metrics of one node. `api::monitoring::metrics` describes those that it exports.
#[derive(Debug)]
pub struct Measures {
    /// The health issues that the node's components detected.
    pub health_issues: HealthBoard,
    pub disk_calls: DiskCalls,
    pub certificates: SeenCertificates,
    /// `None` without NATS auth callout.
    pub ticket_keys: Mutex<Option<nodes_api::TicketKeyUse>>,
    pub authorizers: Arc<AuthorizerRegistry>,
    pub fsync_seconds: Histogram,
    pub written_bytes: Counter,
    pub apply_seconds: Histogram,
    pub entries: Counter,
    pub events: Counter,
    pub heartbeats: Counter,
    pub heartbeat_rate: Mutex<HeartbeatRate>,
    pub operations: Family<OperationLabels, Counter>,
    pub verdict_seconds: Histogram,
    /// The number of verdicts that took longer than a second.
    pub slow_verdicts: Counter,
    pub elections: Counter,
    pub archived_segments: Gauge,
    pub archived_bytes: Gauge,
    pub archived_through: Gauge,
    pub damaged_segments: Gauge,
    pub archive_failures: Counter,
    /// The result of the last archive check; `None` without retention.
    pub archive: Mutex<Option<ArchiveView>>,
    /// The last horizon whose files this process has deleted.
    pub deleted_through: Mutex<Option<events::ids::LogIndex>>,
    /// None if no backup of this node was recorded.
    pub backup_age_seconds: Mutex<Option<u64>>,
    /// No current backup of this node was uploaded, or written to another disk.
    pub lacks_off_disk_backup: AtomicBool,
    /// The generation of the last new ticket that another cluster issued, and when a terminal presented it here.
    pub foreign_ticket: Mutex<Option<(events::ids::Generation, tokio::time::Instant)>>,
    pub snapshots_skipped: Counter,
    pub histories_disbelieved: Counter,
}

/// Labels: the kind of command, and either `ordered` or how it completed.
#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
pub struct OperationLabels {
    kind: String,
    became: String,
}

impl Measures {
    pub fn note_verdict(&self, after_millis: u64) {
        self.verdict_seconds.observe(after_millis as f64 / 1000.0);
        if after_millis > 1_000 {
            self.slow_verdicts.inc();
        }
    }

    /// Counts what an applied entry did to operations.
    pub fn note_operations(&self, changes: &[Change]) {
        for change in changes {
            let (kind, became) = match change {
                Change::OperationOrdered { directive, .. } => (directive.kind, "ordered".to_owned()),
                Change::OperationSettled { kind, settlement, .. } => (*kind, settlement.to_string()),
                _ => continue,
            };
            self.operations.get_or_create(&OperationLabels { kind: kind.to_string(), became }).inc();
        }
    }
}

impl Default for Measures {
    fn default() -> Self {
        Measures {
            health_issues: HealthBoard::default(),
            disk_calls: DiskCalls::default(),
            certificates: SeenCertificates::default(),
            authorizers: Arc::default(),
            // 50 microseconds to 1.6 seconds.
            fsync_seconds: Histogram::new(exponential_buckets(0.000_05, 2.0, 16)),
            written_bytes: Counter::default(),
            // 10 microseconds to 80 milliseconds.
            apply_seconds: Histogram::new(exponential_buckets(0.000_01, 2.0, 14)),
            entries: Counter::default(),
            events: Counter::default(),
            heartbeats: Counter::default(),
            heartbeat_rate: Mutex::default(),
            operations: Family::default(),
            // 1 millisecond to 32 seconds.
            verdict_seconds: Histogram::new(exponential_buckets(0.001, 2.0, 16)),
            slow_verdicts: Counter::default(),
            elections: Counter::default(),
            archived_segments: Gauge::default(),
            archived_bytes: Gauge::default(),
            archived_through: Gauge::default(),
            damaged_segments: Gauge::default(),
            archive_failures: Counter::default(),
            archive: Mutex::default(),
            deleted_through: Mutex::default(),
            ticket_keys: Mutex::default(),
            backup_age_seconds: Mutex::default(),
            lacks_off_disk_backup: AtomicBool::default(),
            foreign_ticket: Mutex::default(),
            snapshots_skipped: Counter::default(),
            histories_disbelieved: Counter::default(),
        }
    }
}

/// A disk wrapper that records I/O metrics.
pub struct MeasuredDisk {
    pub disk: Arc<dyn Disk>,
    pub measures: Arc<Measures>,
}

struct MeasuredFile {
    file: Arc<dyn DiskFile>,
    path: Arc<Path>,
    measures: Arc<Measures>,
}

impl MeasuredDisk {
    fn call<T>(&self, path: &Path, call: impl FnOnce(&dyn Disk, &Path) -> T) -> T {
        self.measures.disk_calls.during(path, || call(&*self.disk, path))
    }

    fn file(&self, path: &Path, file: Arc<dyn DiskFile>) -> Arc<dyn DiskFile> {
        Arc::new(MeasuredFile { file, path: path.into(), measures: self.measures.clone() })
    }
}

impl Disk for MeasuredDisk {
    fn create_dir(&self, dir: &Path) -> io::Result<()> {
        self.call(dir, |disk, dir| disk.create_dir(dir))
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        self.call(dir, |disk, dir| disk.list(dir))
    }

    fn open_read(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        self.call(path, |disk, path| disk.open_read(path))
    }

    fn open_write(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        self.call(path, |disk, path| disk.open_write(path)).map(|file| self.file(path, file))
    }

    fn create_new(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        self.call(path, |disk, path| disk.create_new(path)).map(|file| self.file(path, file))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.call(to, |disk, to| disk.rename(from, to))
    }

    fn link(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.call(to, |disk, to| disk.link(from, to))
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.call(path, |disk, path| disk.remove(path))
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        self.call(dir, |disk, dir| disk.sync_dir(dir))
    }

    fn free_bytes(&self, dir: &Path) -> io::Result<u64> {
        self.disk.free_bytes(dir)
    }

    fn are_on_one(&self, dir: &Path, other: &Path) -> io::Result<bool> {
        self.disk.are_on_one(dir, other)
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn DiskLock>> {
        self.disk.lock(path)
    }
}

impl MeasuredFile {
    fn call<T>(&self, call: impl FnOnce() -> T) -> T {
        self.measures.disk_calls.during(self.path.clone(), call)
    }
}

impl DiskFile for MeasuredFile {
    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.call(|| self.file.write_at(offset, bytes))?;
        self.measures.written_bytes.inc_by(bytes.len() as u64);
        Ok(())
    }

    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<usize> {
        self.file.read_at(offset, buffer)
    }

    fn length(&self) -> io::Result<u64> {
        self.file.length()
    }

    fn truncate(&self, length: u64) -> io::Result<()> {
        self.call(|| self.file.truncate(length))
    }

    fn sync_data(&self) -> io::Result<()> {
        let began = Instant::now();
        let synced = self.call(|| self.file.sync_data());
        self.measures.fsync_seconds.observe(began.elapsed().as_secs_f64());
        synced
    }

    fn is_at(&self, path: &Path) -> io::Result<bool> {
        self.call(|| self.file.is_at(path))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use nodes_storage::disk::OsDisk;

    #[test]
    fn a_measured_disk_passes_on_what_its_disk_reports() {
        let dir = tempfile::tempdir().unwrap();
        let measured = MeasuredDisk { disk: Arc::new(OsDisk), measures: Arc::default() };
        assert!(measured.are_on_one(dir.path(), dir.path()).unwrap());
        assert!(measured.free_bytes(dir.path()).unwrap() < u64::MAX);
    }
}
