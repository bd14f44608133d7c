//! Reports to the cluster why a download is stalled, and when it recovers. Such a *note* is a report without a failure,
//! so it does not stop a rollout. It is not persisted, and is sent only a few times.

use super::Worker;
use crate::platform::boot_clock::Instant;
use crate::update::updater::UpdateEffect;
use events::limits::UPDATE_WORDS_BYTES_MAX;
use protocol::envelope::UpdateReport;
use protocol::update::{CANNOT_DOWNLOAD, DOWNLOAD_WORKS};
use std::time::Duration;

/// A fault is reported once it has lasted this multiple of the first retry pause, capped by the next constant. Each
/// further note waits twice as long, so that a flapping link causes few notes.
const FIRST_AFTER_PAUSES: u32 = 10;
const FIRST_AFTER_MAX: Duration = Duration::from_secs(10);
/// A note may be lost, so it is resent on this many verdicts.
const REPEATS: u8 = 3;
/// The acknowledgement of a note comes within this time.
const ACKNOWLEDGED_WITHIN: Duration = Duration::from_secs(5);

#[derive(Default)]
pub(super) struct DownloadNotes {
    /// The fault that was last reported to the cluster.
    noted: Option<String>,
    count: u32,
    /// When the next note is made.
    pub due: Option<Instant>,
    /// The last note, and its remaining retransmissions.
    repeated: Option<(UpdateReport, u8)>,
    sent: Option<Instant>,
}

impl DownloadNotes {
    /// The state for a download that began before this start, when any fault may already have been reported.
    pub fn after_restart() -> Self {
        DownloadNotes { noted: Some(String::new()), ..DownloadNotes::default() }
    }

    /// A report of a result replaces the last note.
    pub fn stop_repeating(&mut self) {
        self.repeated = None;
    }

    /// Whether an acknowledgment could be for a note. Acknowledgments do not identify their report.
    pub fn may_be_acknowledged(&self) -> bool {
        self.sent.is_some_and(|sent| sent.elapsed() < ACKNOWLEDGED_WITHIN)
    }
}

impl Worker {
    /// Handles a change of the download's fault. `None` means that it has recovered.
    pub(super) fn fault_changed(&mut self, fault: Option<String>) {
        let first = self.config.retry_first().saturating_mul(FIRST_AFTER_PAUSES).min(FIRST_AFTER_MAX);
        let due = self.notes.due.unwrap_or_else(|| Instant::now() + first * (1 << self.notes.count.min(12)));
        self.notes.due = (fault != self.notes.noted).then_some(due);
    }

    /// Reports the current fault, unless the cluster already knows it.
    pub(super) fn note(&mut self, fault: Option<String>) {
        self.notes.due = None;
        if fault == self.notes.noted {
            return;
        }
        let words = fault.as_deref().map_or_else(|| DOWNLOAD_WORKS.to_owned(), words_of);
        self.notes.repeated = self.new_report(0, &words).map(|note| (note, 1 + REPEATS));
        (self.notes.noted, self.notes.count) = (fault, self.notes.count.saturating_add(1));
        self.send_note();
    }

    pub(super) fn send_note(&mut self) {
        if let Some((note, left @ 1..)) = &mut self.notes.repeated {
            *left -= 1;
            let _full = self.wants.try_send(UpdateEffect::Report(note.clone()));
            self.notes.sent = Some(Instant::now());
        }
    }
}

/// The report text for a fault. Long text is truncated at the end.
pub(super) fn words_of(fault: &str) -> String {
    let mut words = format!("{CANNOT_DOWNLOAD} {fault}");
    words.truncate(words.floor_char_boundary(UPDATE_WORDS_BYTES_MAX));
    words
}
