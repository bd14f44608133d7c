//! Tells the cluster why a download does not get on, and when it works again. Such a note is a report without a
//! failure, so it stops no rollout. It is not written to flash, and it is sent a few times only.

use super::Worker;
use crate::update::updater::UpdateEffect;
use events::envelope::UpdateReport;
use events::limits::UPDATE_WORDS_BYTES_MAX;
use events::update::{CANNOT_DOWNLOAD, DOWNLOAD_WORKS};
use std::time::Duration;
use tokio::time::Instant;

/// A fault is noted after it lasted this many first pauses of a download, and at most after the next value. Each
/// further note waits twice as long, so that a link that comes and goes causes few.
const FIRST_AFTER_PAUSES: u32 = 10;
const FIRST_AFTER_MAX: Duration = Duration::from_secs(10);
/// A note is sent again with so many verdicts, because it may be lost.
const REPEATS: u8 = 3;
/// The acknowledgement of a note comes within this time.
const ACKNOWLEDGED_WITHIN: Duration = Duration::from_secs(5);

#[derive(Default)]
pub(super) struct DownloadNotes {
    /// The fault that the cluster was told last.
    noted: Option<String>,
    count: u32,
    /// When the next note is made.
    pub due: Option<Instant>,
    /// The last note, and how often it is still sent.
    repeated: Option<(UpdateReport, u8)>,
    sent: Option<Instant>,
}

impl DownloadNotes {
    /// For a download that began before this start, when the cluster may have been told any fault.
    pub fn after_restart() -> Self {
        DownloadNotes { noted: Some(String::new()), ..DownloadNotes::default() }
    }

    /// A report of a result replaces the last note.
    pub fn stop_repeating(&mut self) {
        self.repeated = None;
    }

    /// Whether an acknowledgement may be that of a note. It does not name its report.
    pub fn may_be_acknowledged(&self) -> bool {
        self.sent.is_some_and(|sent| sent.elapsed() < ACKNOWLEDGED_WITHIN)
    }
}

impl Worker {
    /// The download has another fault now, or none.
    pub(super) fn fault_changed(&mut self, fault: Option<String>) {
        let first = self.config.retry_first().saturating_mul(FIRST_AFTER_PAUSES).min(FIRST_AFTER_MAX);
        let due = self.notes.due.unwrap_or_else(|| Instant::now() + first * (1 << self.notes.count.min(12)));
        self.notes.due = (fault != self.notes.noted).then_some(due);
    }

    /// Tells the cluster the present fault, unless it knows it.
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

/// The words of a report about a fault. Of a long text the beginning is kept.
pub(super) fn words_of(fault: &str) -> String {
    let mut words = format!("{CANNOT_DOWNLOAD} {fault}");
    words.truncate(words.floor_char_boundary(UPDATE_WORDS_BYTES_MAX));
    words
}
