//! Reads a log in a separate thread, so that reading and decrypting use one core and the replay another.

use anyhow::{Context as _, Result};
use events::ids::LogIndex;
use nodes_storage::error::StorageError;
use nodes_storage::log_reader::{History, LogReader, LogReport};
use std::io;
use std::path::PathBuf;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};

/// Entries per chunk. Smaller chunks would add channel overhead, and larger ones would make the replay wait.
const PART: usize = 64;
/// The maximum number of chunks queued for replay.
const PARTS_AHEAD: usize = 16;

pub(super) struct ReadAhead {
    parts: Receiver<Part>,
    part: std::vec::IntoIter<Result<History, StorageError>>,
    report: LogReport,
    goes_on_to: Option<LogIndex>,
    /// The last part was received.
    ended: bool,
}

struct Part {
    history: Vec<Result<History, StorageError>>,
    /// This is the last part. If the thread ends without it, the log was not read to its end.
    is_last: bool,
    /// The report up to the end of this part.
    report: LogReport,
    /// See [`LogReader::goes_on_to`], if the log is damaged.
    goes_on_to: Option<LogIndex>,
}

impl ReadAhead {
    /// Starts the thread, which ends with the log, or soon after this is dropped.
    pub(super) fn of(reader: LogReader) -> Result<Self> {
        let report = reader.report();
        let (sender, parts) = sync_channel(PARTS_AHEAD);
        std::thread::Builder::new()
            .name("muster-reader".to_owned())
            .spawn(move || read(reader, &sender))
            .context("starting the read-ahead thread")?;
        Ok(ReadAhead { parts, part: Vec::new().into_iter(), report, goes_on_to: None, ended: false })
    }

    pub(super) fn next(&mut self) -> Option<Result<History, StorageError>> {
        if self.part.len() == 0 && !self.ended {
            let Ok(Part { history, is_last, report, goes_on_to }) = self.parts.recv() else {
                self.ended = true;
                return Some(Err(gone()));
            };
            (self.part, self.ended) = (history.into_iter(), is_last);
            (self.report, self.goes_on_to) = (report, goes_on_to);
        }
        self.part.next()
    }

    /// See [`LogReader::goes_on_to`].
    pub(super) fn goes_on_to(&self) -> Option<LogIndex> {
        self.goes_on_to
    }

    /// The report so far. Until the end of the log, it also covers some entries that have not been returned yet.
    pub(super) fn report(&self) -> LogReport {
        self.report.clone()
    }
}

fn gone() -> StorageError {
    let why = "the read-ahead thread stopped before the end of the log. This is a bug in muster; please report it \
     with the error above";
    StorageError::Io { doing: "reading", path: PathBuf::from("the log"), source: io::Error::other(why) }
}

fn read(mut reader: LogReader, sender: &SyncSender<Part>) {
    loop {
        let history: Vec<_> = reader.by_ref().take(PART).collect();
        let is_last = history.len() < PART;
        // The receiver is gone if the reader stopped early.
        let failed = history.last().is_some_and(Result::is_err);
        let goes_on_to = failed.then(|| reader.goes_on_to()).flatten();
        if sender.send(Part { history, is_last, report: reader.report(), goes_on_to }).is_err() || is_last {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reader_thread_that_exits_before_the_end_of_the_log_is_an_error() {
        let (sender, parts) = sync_channel(PARTS_AHEAD);
        let report = LogReport::default();
        let mut ahead =
            ReadAhead { parts, part: Vec::new().into_iter(), report, goes_on_to: None, ended: false };
        let gap = |from| Ok(History::Gap { from, through: from });
        let part =
            |history, is_last| Part { history, is_last, report: LogReport::default(), goes_on_to: None };
        let reads = std::thread::spawn(move || {
            sender.send(part(vec![gap(1), gap(2)], false)).is_ok().then(|| panic!("planted"))
        });
        assert!(reads.join().is_err());
        std::assert_matches!([ahead.next(), ahead.next()], [Some(Ok(_)), Some(Ok(_))]);
        std::assert_matches!(ahead.next(), Some(Err(StorageError::Io { .. })));
        assert!(ahead.next().is_none(), "it is said once");
    }
}
