//! The station's journal: one line with a checksum per step, synced before the station takes the step.
//!
//! ```text
//! 5f3c9a10 {"number":3,"at":1795374203042,"step":{"burning":{"unit":1}}}
//! └ CRC-32C of what follows the space, in hex
//! ```
//!
//! Invariants:
//! - Lines are numbered from 1 without a gap, and never changed.
//! - A power cut can damage only the last line. A damaged line before an intact one is refused.
//! - After a failed write or fsync the contents of the disk are unknown, so the journal refuses everything until it
//!   is opened again.

use super::ledger::{Ledger, LedgerError};
use super::medium::Medium;
use super::step::{Line, Step};
use super::summary::Summary;
use events::time::Timestamp;
use std::io;
use std::path::{Path, PathBuf};

/// A new summary is written after this many lines.
const LINES_UNSUMMED_MAX: u64 = 4_000;

/// An error from reading or writing the journal.
#[derive(Debug, thiserror::Error)]
pub enum JournalError {
    #[error(
        "{path}: line {line} is damaged although later lines are not: the disk is failing. Keep the file, stop this station, and have its terminals checked with `muster station verify`"
    )]
    Damaged { path: PathBuf, line: usize },
    #[error("{path}: line {line} {source}: the file was edited manually; restore it from a backup")]
    Contradiction { path: PathBuf, line: u64, source: LedgerError },
    #[error(transparent)]
    OutOfOrder(#[from] LedgerError),
    #[error(
        "{path}: an earlier write failed, so the contents of the disk are unknown: open the station again"
    )]
    Poisoned { path: PathBuf },
    #[error("could not {doing} {path}: {source}: open the station again when the disk works")]
    Io { doing: &'static str, path: PathBuf, source: io::Error },
}

/// The journal, and the ledger that results from replaying it.
pub struct Journal {
    medium: Box<dyn Medium>,
    ledger: Ledger,
    lines: u64,
    poisoned: bool,
    /// The ledger came from a summary, so it lacks manifest entries.
    lacks_entries: bool,
}

impl Journal {
    /// Reads all lines, removes a damaged tail, and builds the ledger.
    pub fn open(mut medium: Box<dyn Medium>) -> Result<Self, JournalError> {
        let path = medium.path();
        let failed = |doing, source| JournalError::Io { doing, path: path.clone(), source };
        // Lines that were read may not be durable yet, if an earlier process ended before its fsync.
        medium.sync().map_err(|e| failed("fsync", e))?;
        let bytes = medium.read().map_err(|e| failed("read", e))?;
        let known = medium.summary().and_then(|text| Summary::decode(&text, &bytes));
        let lacks_entries = known.is_some();
        let known = known.unwrap_or(Summary { bytes: 0, lines: 0, ledger: Ledger::default() });
        let summed = known.lines;
        let (Summary { bytes: sound, lines, ledger }, whole) = (add_up(&path, &bytes, known)?, bytes.len());
        if sound < whole {
            medium.cut(sound as u64).map_err(|e| failed("remove the damaged end of", e))?;
        }
        if lines - summed >= LINES_UNSUMMED_MAX
            && let Some(text) = Summary::encode(&bytes[..sound], lines, &ledger)
        {
            medium.keep_summary(&text);
        }
        Ok(Journal { medium, ledger, lines, poisoned: false, lacks_entries })
    }

    /// The ledger with the manifest entry of every unit.
    pub fn ledger_with_entries(&mut self) -> Result<&Ledger, JournalError> {
        if self.lacks_entries {
            let path = self.medium.path();
            let failed = |source| JournalError::Io { doing: "read", path: path.clone(), source };
            let bytes = self.medium.read().map_err(failed)?;
            let nothing = Summary { bytes: 0, lines: 0, ledger: Ledger::default() };
            self.ledger = add_up(&path, &bytes, nothing)?.ledger;
            self.lacks_entries = false;
        }
        Ok(&self.ledger)
    }

    /// Writes one step and returns when it is on disk. It refuses a step that the ledger does not allow.
    pub fn record(&mut self, now: Timestamp, step: Step) -> Result<(), JournalError> {
        self.record_all(now, &[step])
    }

    /// Writes several steps with one fsync. After a power cut only the first ones may be there.
    pub fn record_all(&mut self, at: Timestamp, steps: &[Step]) -> Result<(), JournalError> {
        let path = self.medium.path();
        if self.poisoned {
            return Err(JournalError::Poisoned { path });
        }
        if let Some(first) = steps.first() {
            self.ledger.check(first)?;
        }
        let numbered = (self.lines + 1..).zip(steps);
        let text: String =
            numbered.map(|(number, step)| Line { number, at, step: step.clone() }.encode()).collect();
        // Until everything is written, the contents of the disk are unknown.
        self.poisoned = true;
        let failed = |doing| move |source| JournalError::Io { doing, path, source };
        self.medium.append(text.as_bytes()).map_err(failed.clone()("write"))?;
        self.medium.sync().map_err(failed("fsync"))?;
        steps.iter().try_for_each(|step| self.ledger.apply(at, step))?;
        self.lines += steps.len() as u64;
        self.poisoned = false;
        Ok(())
    }

    #[must_use]
    pub fn ledger(&self) -> &Ledger {
        &self.ledger
    }
}

impl std::fmt::Debug for Journal {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Journal({}, {} lines)", self.medium.path().display(), self.lines)
    }
}

/// Adds the lines after `known` to the ledger, and stops at a damaged tail.
fn add_up(path: &Path, bytes: &[u8], known: Summary) -> Result<Summary, JournalError> {
    let Summary { bytes: mut sound, mut lines, mut ledger } = known;
    for text in bytes[sound..].split_inclusive(|&b| b == b'\n') {
        match Line::decode(text) {
            Some(line) if line.number == lines + 1 => {
                let wrong =
                    |source| JournalError::Contradiction { path: path.to_owned(), line: line.number, source };
                ledger.apply(line.at, &line.step).map_err(wrong)?;
                (sound, lines) = (sound + text.len(), line.number);
            }
            None if !holds_a_line(&bytes[sound..]) => break,
            // An intact line with the wrong number, or one that follows a damaged line, means that lines are missing.
            _ => return Err(JournalError::Damaged { path: path.to_owned(), line: lines as usize + 1 }),
        }
    }
    Ok(Summary { bytes: sound, lines, ledger })
}

/// Whether a possibly damaged tail contains an intact line, even if the preceding line has no line feed.
fn holds_a_line(tail: &[u8]) -> bool {
    tail.split_inclusive(|&b| b == b'\n').any(|text| {
        let starts = 0..text.len().saturating_sub(9);
        starts
            .filter(|&start| text[start + 8..].starts_with(b" {"))
            .any(|start| Line::decode(&text[start..]).is_some())
    })
}

#[cfg(test)]
mod tests {
    use super::super::medium::FileMedium;
    use super::super::step::VoidReason;
    use super::super::step::tests::planned;
    use super::*;
    use events::ids::{LotId, StationId};
    use proptest::prelude::*;
    use std::sync::{Arc, Mutex};

    const AT: Timestamp = Timestamp::from_millis(1_795_374_203_042);

    /// A disk in memory whose fsync fails after a number of calls.
    #[derive(Clone, Default)]
    struct MemoryMedium {
        bytes: Arc<Mutex<Vec<u8>>>,
        summary: Arc<Mutex<Option<Vec<u8>>>>,
        fsyncs_until_failure: Option<u32>,
    }

    impl MemoryMedium {
        fn with(bytes: &[u8]) -> Self {
            MemoryMedium { bytes: Arc::new(Mutex::new(bytes.to_vec())), ..MemoryMedium::default() }
        }

        fn bytes(&self) -> Vec<u8> {
            self.bytes.lock().unwrap().clone()
        }

        fn open(&self) -> Result<Journal, JournalError> {
            Journal::open(Box::new(self.clone()))
        }
    }

    impl Medium for MemoryMedium {
        fn read(&mut self) -> io::Result<Vec<u8>> {
            Ok(self.bytes())
        }

        fn append(&mut self, bytes: &[u8]) -> io::Result<()> {
            self.bytes.lock().unwrap().extend_from_slice(bytes);
            Ok(())
        }

        fn sync(&mut self) -> io::Result<()> {
            match &mut self.fsyncs_until_failure {
                Some(0) => Err(io::Error::other("bad block")),
                Some(left) => {
                    *left -= 1;
                    Ok(())
                }
                None => Ok(()),
            }
        }

        fn cut(&mut self, length: u64) -> io::Result<()> {
            self.bytes.lock().unwrap().truncate(length as usize);
            Ok(())
        }

        fn path(&self) -> PathBuf {
            "journal".into()
        }

        fn summary(&mut self) -> Option<Vec<u8>> {
            self.summary.lock().unwrap().clone()
        }

        fn keep_summary(&mut self, text: &[u8]) {
            *self.summary.lock().unwrap() = Some(text.to_vec());
        }
    }

    /// The steps of three units: one provisioned, one voided, one unfinished.
    fn steps() -> Vec<Step> {
        let opened = Step::Opened { station: StationId::from_bytes([1; 4]), lot: LotId::from_bytes([2; 4]) };
        let burn = |unit| vec![Step::Planned(planned(unit)), Step::Burning { unit }];
        let mut steps = vec![opened];
        steps.extend(burn(1));
        steps.extend([Step::ReadBack { unit: 1 }, Step::Burned { unit: 1 }]);
        steps.extend(burn(2));
        steps.push(Step::Voided { unit: 2, reason: VoidReason::Blank });
        steps.extend(burn(3));
        steps
    }

    /// A journal that contains all of those steps.
    fn written() -> Vec<u8> {
        let paper = MemoryMedium::default();
        let mut journal = paper.open().unwrap();
        for step in steps() {
            journal.record(AT, step).unwrap();
        }
        paper.bytes()
    }

    #[test]
    fn a_journal_reads_as_it_was_written() {
        let journal = MemoryMedium::with(&written()).open().unwrap();
        assert_eq!(journal.lines, steps().len() as u64);
        assert_eq!(journal.ledger().burned(), 1);
        assert_eq!(journal.ledger().unfinished().map(|(unit, _)| unit), Some(3));
        assert_eq!(journal.ledger().next_unit(), 4);
    }

    #[test]
    fn a_batched_write_equals_writing_the_steps_one_by_one() {
        let paper = MemoryMedium::default();
        paper.open().unwrap().record_all(AT, &steps()).unwrap();
        assert_eq!(paper.bytes(), written());
    }

    #[test]
    fn a_journal_truncated_anywhere_opens_with_its_complete_lines() {
        let whole = written();
        for length in 0..whole.len() {
            let paper = MemoryMedium::with(&whole[..length]);
            let lines = whole[..length].iter().filter(|&&b| b == b'\n').count();
            assert_eq!(paper.open().unwrap().lines, lines as u64);
            let kept = paper.bytes();
            assert!(whole.starts_with(&kept) && (kept.is_empty() || kept.ends_with(b"\n")));
        }
    }

    #[test]
    fn a_torn_tail_may_be_zeros_or_any_bytes() {
        let whole = written();
        for tail in [&[0; 512][..], b"garbage", b"garbage\nand\nmore\n", &whole[whole.len() - 20..]] {
            let paper = MemoryMedium::with(&[&whole, tail].concat());
            assert_eq!(paper.open().unwrap().lines, steps().len() as u64);
            assert_eq!(paper.bytes(), whole);
        }
    }

    #[test]
    fn a_long_journal_opens_from_its_summary_with_the_same_state() {
        let opened = Step::Opened { station: StationId::from_bytes([1; 4]), lot: LotId::from_bytes([2; 4]) };
        let units = (1..=LINES_UNSUMMED_MAX as u32 / 2).flat_map(|unit| {
            [Step::Planned(planned(unit)), Step::Voided { unit, reason: VoidReason::Blank }]
        });
        let paper = MemoryMedium::default();
        let steps: Vec<_> = std::iter::once(opened).chain(units).collect();
        paper.open().unwrap().record_all(AT, &steps).unwrap();
        let whole = paper.open().unwrap();
        assert!(!whole.lacks_entries && paper.summary.lock().unwrap().is_some());

        let mut summed = paper.open().unwrap();
        assert!(summed.lacks_entries);
        assert_eq!((summed.lines, summed.ledger().next_unit()), (whole.lines, whole.ledger().next_unit()));
        let next = whole.ledger().next_unit();
        summed.record(AT, Step::Planned(planned(next))).unwrap();
        let entries = summed.ledger_with_entries().unwrap().clone();
        assert_eq!(entries.units()[&1], whole.ledger().units()[&1]);
        assert_eq!(entries.unfinished().map(|(unit, _)| unit), Some(next));

        // Corruption in the part that the summary covers is detected too.
        paper.bytes.lock().unwrap()[20] ^= 1;
        std::assert_matches!(paper.open(), Err(JournalError::Damaged { line: 1, .. }));
    }

    #[test]
    fn a_missing_line_is_damage() {
        let whole = written();
        let second = whole.iter().position(|&b| b == b'\n').unwrap() + 1;
        let refused = MemoryMedium::with(&whole[second..]).open();
        std::assert_matches!(refused, Err(JournalError::Damaged { line: 1, .. }));
    }

    #[test]
    fn a_step_out_of_order_is_not_written() {
        let paper = MemoryMedium::with(&written());
        let mut journal = paper.open().unwrap();
        for step in [Step::Burning { unit: 1 }, Step::Planned(planned(1)), Step::Burned { unit: 2 }] {
            std::assert_matches!(journal.record(AT, step), Err(JournalError::OutOfOrder(_)));
        }
        assert_eq!(paper.bytes(), written());
    }

    #[test]
    fn a_second_process_finds_the_journal_locked() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("journal");
        let first = FileMedium::open(&path).unwrap();
        assert!(first.is_some() && FileMedium::open(&path).unwrap().is_none());
        drop(first);
        assert!(FileMedium::open(&path).unwrap().is_some());
    }

    #[test]
    fn after_a_failed_fsync_the_journal_refuses_everything() {
        let paper = MemoryMedium { fsyncs_until_failure: Some(1), ..MemoryMedium::default() };
        let mut journal = paper.open().unwrap();
        let opened = &steps()[0];
        std::assert_matches!(
            journal.record(AT, opened.clone()),
            Err(JournalError::Io { doing: "fsync", .. })
        );
        std::assert_matches!(journal.record(AT, opened.clone()), Err(JournalError::Poisoned { .. }));
    }

    proptest! {
        #[test]
        fn a_changed_byte_before_the_last_line_is_damage(at: prop::sample::Index, bit in 0u8..8) {
            let mut bytes = written();
            let last = bytes[..bytes.len() - 1].iter().rposition(|&b| b == b'\n').unwrap() + 1;
            bytes[at.index(last)] ^= 1 << bit;
            let refused = matches!(MemoryMedium::with(&bytes).open(), Err(JournalError::Damaged { .. }));
            prop_assert!(refused);
        }
    }
}
