//! Splits a damaged segment into intact parts and holes, and reconstructs the records that the holes must have
//! contained.
//!
//! The next header contains the log's state at the segment's end. Any state that no intact record or entry accounts for
//! (a vote, a committed index, a purge floor) must have been in the last hole. The hole's remaining bytes belonged to
//! records with no lasting effect. They are padded with no-op records: the committed index again (56 bytes), a
//! truncation to the last entry (57), or the vote again (65).

use crate::salvage::{Salvage, SalvagedPiece};
use crate::segment_file::SegmentFile;
use crate::view::LogEntry;
use bytes::Bytes;
use events::ids::LogIndex;
use events::log::frame::frame_length;
use events::log::hard_state::HardState;
use events::log::record::{LogPosition, PurgeFloor, Record};
use events::log::segment::HEADER_BYTES;

pub(super) enum Piece {
    Intact(Record<Bytes>),
    Hole(Hole),
}

pub(super) struct Hole {
    bytes: u64,
    /// The indices of the missing entries, and those that were fetched.
    first: LogIndex,
    count: u64,
    pub(super) entries: Vec<LogEntry>,
    /// The entry just before the hole. The first fetched entry must equal it.
    after: Option<LogPosition>,
}

impl Hole {
    pub(super) fn missing_from(&self) -> Option<LogIndex> {
        let held = self.entries.len() as u64;
        (held < self.count).then_some(self.first + held)
    }

    /// The fetched entries of the hole; none if they do not follow the one before it.
    fn own(&self) -> Option<&[LogEntry]> {
        match self.after {
            None => Some(&self.entries),
            Some(after) => {
                self.entries.split_first().filter(|(first, _)| first.at == after).map(|(_, own)| own)
            }
        }
    }
}

/// The pieces of a damaged segment; none if a hole's entries are unknown.
pub(super) fn take_apart(
    file: &SegmentFile,
    bytes: &[u8],
    standing: HardState,
    end: (HardState, u64),
) -> Option<Vec<Piece>> {
    let mut pieces = Vec::new();
    let mut last: Option<LogPosition> = standing.last;
    let mut hole: Option<(u64, u64)> = None;
    let fill = |hole: Option<(u64, u64)>, last: Option<LogPosition>, next: LogIndex| {
        let (from, to) = hole?;
        let first = last.map_or(0, |last| last.index + 1);
        let count = next.checked_sub(first)?;
        Some(Piece::Hole(Hole { bytes: to - from, first, count, entries: Vec::new(), after: None }))
    };
    let mut waiting: Vec<Record<Bytes>> = Vec::new();
    let mut salvage = Salvage::new(*file.cipher.identity(), bytes);
    loop {
        let from = u64::from(salvage.offset);
        match salvage.step(|frame| file.cipher.open(frame).ok()) {
            // Two holes without an entry between them: it is unknown which missing entry belongs to which.
            Some(SalvagedPiece::Hole { .. }) if hole.is_some() => return None,
            Some(SalvagedPiece::Hole { .. }) => hole = Some((from, u64::from(salvage.offset))),
            Some(SalvagedPiece::Record(record)) => {
                let record = record.map_body(Bytes::from);
                let at = match &record {
                    Record::Entry { at, .. } => Some(*at),
                    Record::Truncation { keep } if hole.is_none() => {
                        last = *keep;
                        None
                    }
                    _ => None,
                };
                if let Some(at) = at {
                    if hole.is_some() {
                        pieces.push(fill(hole.take(), last, at.index)?);
                        pieces.extend(waiting.drain(..).map(Piece::Intact));
                    }
                    last = Some(at);
                }
                match hole {
                    Some(_) => waiting.push(record),
                    None => pieces.push(Piece::Intact(record)),
                }
            }
            None => break,
        }
    }
    // A truncated file is missing its end.
    let lacks = end.1.checked_sub(bytes.len().max(HEADER_BYTES) as u64)?;
    if lacks > 0 {
        match &mut hole {
            Some((_, to)) if waiting.is_empty() => *to += lacks,
            Some(_) => return None,
            None => hole = Some((bytes.len().max(HEADER_BYTES) as u64, end.1)),
        }
    }
    if hole.is_some() {
        let next = end.0.last.map_or(0, |last| last.index + 1);
        pieces.push(fill(hole, last, next)?);
        pieces.extend(waiting.drain(..).map(Piece::Intact));
    }
    Some(pieces)
}

/// A completely lost segment as one hole; none if it replaced entries of an earlier one.
pub(super) fn all_missing(begin: HardState, end: (HardState, u64)) -> Option<Vec<Piece>> {
    // Entries that were not known to be committed may have been replaced here; then the peers' entry differs.
    let after = begin.last.filter(|last| begin.committed < Some(*last));
    let first = after.map_or(begin.last.map_or(0, |last| last.index + 1), |after| after.index);
    let next = end.0.last.map_or(0, |last| last.index + 1);
    let bytes = end.1.checked_sub(HEADER_BYTES as u64)?;
    let hole = Hole { bytes, first, count: next.checked_sub(first)?, entries: Vec::new(), after };
    Some(vec![Piece::Hole(hole)])
}

/// All records, in order; none if they do not fill the holes exactly.
pub(super) fn records(pieces: &[Piece], begin: HardState, end: HardState) -> Option<Vec<Record<Bytes>>> {
    let mut parts = Vec::new();
    for piece in pieces {
        match piece {
            Piece::Intact(record) => parts.push(Part::Record(record.clone())),
            Piece::Hole(hole) => {
                let mut left = hole.bytes;
                for LogEntry { at, body } in hole.own()? {
                    let record = Record::Entry { at: *at, body: body.clone() };
                    left = left.checked_sub(length(&record)?)?;
                    parts.push(Part::Record(record));
                }
                parts.push(Part::Space(left));
            }
        }
    }
    let said = unsaid(&parts, begin, end)?;
    let last_space = parts.iter().rposition(|part| matches!(part, Part::Space(_)))?;
    let (mut records, mut standing) = (Vec::new(), begin);
    let mut add = |record: Record<Bytes>| {
        standing.follow(&record).ok()?;
        records.push(record);
        Some(standing)
    };
    let mut here = begin;
    for (position, part) in parts.into_iter().enumerate() {
        let mut left = match part {
            Part::Record(record) => {
                here = add(record)?;
                continue;
            }
            Part::Space(space) => space,
        };
        for record in said.iter().filter(|_| position == last_space) {
            left = left.checked_sub(length(record)?)?;
            here = add(record.clone())?;
        }
        for record in padding(left, &here)? {
            add(record)?;
        }
    }
    Some(records)
}

enum Part {
    Record(Record<Bytes>),
    /// Bytes that belong to records other than entries.
    Space(u64),
}

/// The parts of the final state that no intact record and no entry explains.
fn unsaid(parts: &[Part], begin: HardState, end: HardState) -> Option<Vec<Record<Bytes>>> {
    let mut standing = begin;
    for part in parts {
        if let Part::Record(record) = part {
            standing.follow(record).ok()?;
        }
    }
    let vote = end.vote.filter(|_| standing.vote != end.vote).map(Record::Vote);
    let committed = end.committed.filter(|_| standing.committed != end.committed).map(Record::Committed);
    let floor = end.floor.filter(|_| standing.floor != end.floor);
    // At this point, all entries up to the purge floor are present.
    let floor = floor.map(|floor| PurgeFloor { floor, history_through: Some(floor.index) });
    Some(vote.into_iter().chain(committed).chain(floor.map(Record::PurgeFloor)).collect())
}

/// Records that do not change the log's state, with this total size.
fn padding(bytes: u64, standing: &HardState) -> Option<Vec<Record<Bytes>>> {
    let again = standing.committed.map_or(Record::Closed, Record::Committed);
    let truncation = Record::Truncation { keep: standing.last };
    let vote = standing.vote.map(Record::Vote);
    let (bare, cut, voted) = (length(&again)?, length(&truncation)?, vote.as_ref().map_or(Some(0), length)?);
    let votes = if vote.is_some() { bare } else { 1 };
    let mixed = (0..votes).flat_map(|votes| (0..bare).map(move |cuts| (votes, cuts)));
    let odd = |(votes, cuts): &(u64, u64)| votes * voted + cuts * cut;
    let fits = |mix: &(u64, u64)| bytes.checked_sub(odd(mix)).is_some_and(|left| left % bare == 0);
    let (votes, cuts) = mixed.filter(fits).min_by_key(odd)?;
    let times = |record: &Record<Bytes>, times: u64| std::iter::repeat_n(record.clone(), times as usize);
    let all = times(&again, (bytes - odd(&(votes, cuts))) / bare).chain(times(&truncation, cuts));
    Some(all.chain(vote.iter().flat_map(|vote| times(vote, votes))).collect())
}

fn length(record: &Record<Bytes>) -> Option<u64> {
    Some(u64::from(frame_length(record).ok()?.0))
}

#[cfg(test)]
mod tests {
    use super::*;
    use events::log::record::VoteRecord;

    const AT: LogPosition = LogPosition { term: 2, index: 7 };

    #[test]
    fn every_possible_length_can_be_padded_with_no_op_records() {
        let vote = VoteRecord { term: 2, node: 1, committed: false };
        let standing = HardState { vote: Some(vote), last: Some(AT), committed: Some(AT), floor: None };
        for (bare, cuts, votes) in [(0, 0, 0), (3, 0, 0), (0, 2, 0), (1, 1, 1), (0, 0, 2), (40, 3, 5)] {
            let bytes = 56 * bare + 57 * cuts + 65 * votes;
            let made = padding(bytes, &standing).unwrap();
            assert_eq!(made.iter().map(|record| length(record).unwrap()).sum::<u64>(), bytes);
            let mut after = standing;
            made.iter().for_each(|record| after.follow(record).unwrap());
            assert_eq!(after, standing);
        }
        assert!(
            (3200..4000).all(|bytes| padding(bytes, &HardState::default()).is_some()),
            "long ones always"
        );
        assert!(padding(100, &standing).is_none());
    }
}
