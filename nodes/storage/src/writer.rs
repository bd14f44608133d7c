//! The log's single writer thread.
//!
//! It uses group commit: it takes everything that is queued, writes once, syncs once, and only then runs the callbacks.
//! The next group accumulates during the sync. Records that no caller waits for are delayed briefly, so that they are
//! written together with others, and only in their latest version. After the first failure, it writes nothing more.

use super::error::{PoisonError, StorageError};
use super::poison::Poison;
use super::segment_file::FrameLocation;
use super::segment_writer::SegmentWriter;
use super::view::{LogView, Ticket};
use bytes::Bytes;
use events::log::record::Record;
use parking_lot::RwLock;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::time::{Duration, Instant};

/// Called once, from the writer's thread, when the change is durable or failed.
pub type Completion = Box<dyn FnOnce(Result<(), PoisonError>) + Send>;

/// Records that belong together.
pub(crate) struct Request {
    pub(crate) records: Vec<Record<Bytes>>,
    pub(crate) ticket: Ticket,
    pub(crate) durability: Durability,
    pub(crate) done: Completion,
}

/// When a request counts as done.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Durability {
    /// Once it survives a power cut.
    Synced,
    /// Once it is written; it becomes durable with whatever is synced next.
    Written,
}

/// Records that nobody waits for are written after this time, if no others come before.
const LINGER: Duration = Duration::from_millis(20);

/// A group holds about this many bytes at most, so that the first request in it does not wait too long.
const GROUP_BYTES_MAX: usize = 8 * 1024 * 1024;

pub(crate) struct Writer {
    pub(crate) segments: SegmentWriter,
    pub(crate) view: Arc<RwLock<LogView>>,
    pub(crate) poison: Poison,
}

impl Writer {
    /// Serves requests until all senders are gone, then closes the segment.
    pub(crate) fn run(mut self, requests: &Receiver<Request>) {
        let _guard = PanicGuard(self.poison.clone());
        while let Ok(first) = requests.recv() {
            let mut group = gather(first, requests);
            linger(&mut group, requests);
            keep_last_committed(&mut group);
            if let Err(error) = self.write(&group) {
                self.fail(&error, group, requests);
                return;
            }
            group.into_iter().for_each(|request| (request.done)(Ok(())));
        }
        if let Err(error) = self.segments.close() {
            self.poison.set(&error.to_string());
        }
    }

    fn write(&mut self, group: &[Request]) -> Result<(), StorageError> {
        let mut placed = Vec::new();
        for request in group {
            for record in &request.records {
                let place = self.segments.push(record)?;
                if let Record::Entry { at, .. } = record {
                    placed.push((at.index, request.ticket, place));
                }
            }
        }
        self.segments.write()?;
        self.place(placed);
        if group.iter().any(|request| request.durability == Durability::Synced) {
            self.segments.sync()?;
        }
        Ok(())
    }

    fn place(&self, placed: Vec<(u64, Ticket, FrameLocation)>) {
        let mut view = self.view.write();
        placed.into_iter().for_each(|(index, ticket, place)| view.placed(index, ticket, place));
    }

    fn fail(&self, error: &StorageError, group: Vec<Request>, requests: &Receiver<Request>) {
        let poisoned = self.poison.set(&error.to_string());
        for request in group.into_iter().chain(requests.iter()) {
            (request.done)(Err(poisoned.clone()));
        }
    }
}

fn gather(first: Request, requests: &Receiver<Request>) -> Vec<Request> {
    let mut bytes = first.bytes();
    let mut group = vec![first];
    while bytes < GROUP_BYTES_MAX
        && let Ok(request) = requests.try_recv()
    {
        bytes += request.bytes();
        group.push(request);
    }
    group
}

/// Waits a little for an urgent request, if there is none in the group yet.
fn linger(group: &mut Vec<Request>, requests: &Receiver<Request>) {
    let until = Instant::now() + LINGER;
    while group.iter().all(|request| request.durability == Durability::Written) {
        match requests.recv_timeout(until.saturating_duration_since(Instant::now())) {
            Ok(next) => group.extend(gather(next, requests)),
            Err(RecvTimeoutError::Timeout | RecvTimeoutError::Disconnected) => return,
        }
    }
}

/// Keeps only the last of several committed indices in one group.
fn keep_last_committed(group: &mut [Request]) {
    let mut is_last = true;
    for request in group.iter_mut().rev() {
        if matches!(request.records[..], [Record::Committed(_)]) && !std::mem::take(&mut is_last) {
            request.records.clear();
        }
    }
}

impl Request {
    fn bytes(&self) -> usize {
        self.records.iter().map(Record::body_length).sum()
    }
}

/// After a panic of the writer, the log's state is as unknown as after a failed write.
struct PanicGuard(Poison);

impl Drop for PanicGuard {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.0.set("the log writer panicked");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use events::log::record::LogPosition;

    fn request(record: Record<Bytes>) -> Request {
        let (ticket, durability, done) = (Ticket::MIN, Durability::Written, Box::new(|_| ()));
        Request { records: vec![record], ticket, durability, done }
    }

    fn at(index: u64) -> LogPosition {
        LogPosition { term: 1, index }
    }

    #[test]
    fn only_the_last_of_several_committed_indices_is_written() {
        let vote = || Record::Vote(events::log::record::VoteRecord { term: 1, node: 1, committed: true });
        let mut group: Vec<_> =
            [Record::Committed(at(1)), vote(), Record::Committed(at(2)), Record::Committed(at(3)), vote()]
                .into_iter()
                .map(request)
                .collect();
        keep_last_committed(&mut group);
        let left: Vec<_> = group.iter().map(|request| request.records.first()).collect();
        assert_eq!(left, [None, Some(&vote()), None, Some(&Record::Committed(at(3))), Some(&vote())]);
    }
}
