//! Determines what a damaged log contains, and what the node may have acknowledged.
//!
//! Reading continues past damaged regions ("holes"). After a hole:
//! - Every later header and entry shows how far the log had advanced. Each frame that no later record accounts for is
//!   counted as one entry. The last hole may have ended with a jump to a purge floor past the last entry. The jump's
//!   target is unknown and not needed: the skipped entries arrived as a snapshot of committed state, so they did not
//!   depend on this node's acknowledgement, and Raft sets the floor again from the snapshot.
//! - For a segment without a header, the frame headers are read instead. They are not encrypted, and the generation is
//!   the only unknown input to their checksums. If nothing is left of the log's last segment, its contents are unknown.
//! - The last vote is known if a later header or vote contains it, or if the hole had exactly as many frames as there
//!   are missing entries. A hole never has entries on both sides of a jump to a purge floor, since a segment ends
//!   there, except in segments from older versions.

use super::plan::RepairPlan;
use crate::disk::Disk;
use crate::error::{Corruption, CorruptionKind, StorageError};
use crate::files::{length_of, open_if_there};
use crate::newest_segment::NewestSegment;
use crate::recover::{SegmentEnd, recover_before};
use crate::retention::RetiredSegments;
use crate::salvage::{Salvage, SalvagedPiece, frames_at_most};
use crate::segment_file::{Owner, SegmentFile, last_segment, segment_number_of, segment_path};
use crate::unreadable::read_readable;
use events::ids::LogIndex;
use events::log::frame::next_intact;
use events::log::record::{EntryBody, PurgeFloor, Record, RecordPreview, VoteRecord};
use events::log::segment::{HEADER_BYTES, SegmentHeader, SegmentIdentity};
use std::cmp::Ordering;
use std::path::Path;

/// How many generations after the last known one are tried for a segment without a header.
const GENERATIONS_TRIED: u64 = 16;

/// The survey's findings so far.
#[derive(Default)]
struct Findings {
    newest: Option<NewestSegment>,
    birth: Option<u64>,
    generation: u64,
    /// The index after the last entry that was read or mentioned.
    next: LogIndex,
    /// The number of frames in holes that may have been entries from `next` on.
    unaccounted: u64,
    /// Nothing was read of the last segment.
    tail_is_lost: bool,
    vote: Option<VoteRecord>,
    vote_is_known: VoteCertainty,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum VoteCertainty {
    #[default]
    Known,
    /// `frames` frames are missing, and `next` was the next expected entry before them.
    InDoubt {
        frames: u64,
        next: LogIndex,
    },
    Unknown,
}

pub(super) fn survey(
    disk: &dyn Disk,
    dir: &Path,
    owner: &Owner,
    damage: &Corruption,
) -> Result<RepairPlan, StorageError> {
    let lost = || StorageError::Corrupt(damage.clone());
    let mut from_segment = segment_number_of(&damage.path).ok_or_else(lost)?;
    let before = loop {
        match whole_before(disk, dir, owner, from_segment) {
            Ok(before) => break before,
            Err(StorageError::Corrupt(earlier)) => {
                let segment = segment_number_of(&earlier.path).ok_or_else(lost)?;
                if segment >= from_segment {
                    return Err(StorageError::Corrupt(earlier));
                }
                from_segment = segment;
            }
            Err(other) => return Err(other),
        }
    };
    let newest = NewestSegment::read(disk, dir, owner)?;
    let mut known =
        Findings { newest, birth: before.birth, generation: before.generation, ..Findings::default() };
    known.heard_of(&before.standing);
    let last = last_segment(disk, dir)?.max(newest.map_or(0, |newest| newest.segment));
    for segment in from_segment..=last {
        known.look_into(disk, dir, owner, segment)?;
    }
    let generation = known.generation.max(newest.map_or(0, |newest| newest.generation));
    // Without the bootstrap mark, no segment of this log can be written, so the node id can no longer be used.
    let birth = known.birth.or(newest.and_then(|newest| newest.birth)).ok_or_else(lost)?;
    Ok(RepairPlan {
        cluster: owner.cluster.ok_or_else(lost)?,
        node: owner.node.ok_or_else(lost)?,
        file: damage.path.display().to_string(),
        offset: damage.offset,
        what: damage.what.to_string(),
        from_segment,
        generation: generation + 1,
        birth,
        acknowledged: (known.next + known.unaccounted).checked_sub(1),
        tail_is_lost: known.tail_is_lost,
        vote: known.vote.map(|vote| (vote.term, vote.node, vote.committed)),
        vote_is_known: known.vote_is_known == VoteCertainty::Known,
        rebuilt_through: None,
    })
}

/// The log's state before `segment`. The earlier segments that an open needs must be intact. These may be more than
/// the last open needed, since a damaged purge floor is not written again.
fn whole_before(
    disk: &dyn Disk,
    dir: &Path,
    owner: &Owner,
    segment: u64,
) -> Result<SegmentEnd, StorageError> {
    let before = recover_before(disk, dir, owner, segment)?;
    let floor = before.standing.floor.map(|floor| floor.index);
    let (mut number, mut beginning) = (segment.saturating_sub(1), before.beginning);
    let retired = RetiredSegments::read(disk, dir, owner)?.map_or(0, |retired| retired.through);
    while number > retired && beginning.0.last.map(|last| last.index) > floor {
        let earlier = recover_before(disk, dir, owner, number)?;
        if (earlier.standing, earlier.previous_length) != beginning {
            return Err(StorageError::corrupt(
                &segment_path(dir, (number - 1).max(1)),
                0,
                CorruptionKind::Standpoint,
            ));
        }
        (number, beginning) = (number - 1, earlier.beginning);
    }
    Ok(before)
}

impl Findings {
    fn look_into(
        &mut self,
        disk: &dyn Disk,
        dir: &Path,
        owner: &Owner,
        segment: u64,
    ) -> Result<(), StorageError> {
        let path = segment_path(dir, segment);
        let Some(file) = open_if_there(disk, &path)? else {
            self.lose();
            return Ok(());
        };
        match SegmentFile::open(path.clone(), file.clone(), segment, owner) {
            Ok(Ok((opened, header))) => {
                self.believe(&header);
                let bytes = opened.read_readable()?;
                opened.salvage(&bytes).for_each(|piece| self.take(piece));
                let length = opened.length()?;
                match self.newest.map_or(0, |newest| newest.lacks(segment, length)) {
                    0 => {}
                    lacks => self.take(SalvagedPiece::Hole { frames: frames_at_most(lacks as usize) }),
                }
                if self.newest.is_some_and(|newest| newest.check(&header).is_err()) {
                    self.lose();
                }
            }
            // The file belongs to another segment, so it says nothing of the missing one.
            Err(StorageError::Corrupt(Corruption { what: CorruptionKind::Misplaced { .. }, .. })) => {
                self.lose();
            }
            Ok(Err(_)) | Err(StorageError::Corrupt(_)) => {
                let reading = StorageError::io("reading", &path);
                let length = length_of(&*file, &path)?;
                let readable = read_readable(&*file, 0, length as usize).map_err(reading)?;
                self.take_headless(owner, segment, &readable.bytes);
            }
            Err(other) => return Err(other),
        }
        Ok(())
    }

    /// Records that a segment is completely unreadable.
    fn lose(&mut self) {
        self.vote_is_known = VoteCertainty::Unknown;
        self.tail_is_lost = true;
    }

    /// Processes the remains of a segment that has no header.
    fn take_headless(&mut self, owner: &Owner, segment: u64, bytes: &[u8]) {
        let (Some(cluster), Some(node)) = (owner.cluster, owner.node) else { return self.lose() };
        let named = self.newest.filter(|newest| newest.segment == segment).map(|newest| newest.generation);
        let tried = self.generation..=self.generation + GENERATIONS_TRIED;
        let mut identities = named.into_iter().chain(tried).map(|generation| SegmentIdentity {
            cluster,
            node,
            segment,
            generation,
        });
        let has_frames = |identity: &_| next_intact(identity, bytes, HEADER_BYTES as u32 - 1).is_some();
        let Some(identity) = identities.find(has_frames) else { return self.lose() };
        self.generation = self.generation.max(identity.generation);
        let mut salvage = Salvage::new(identity, bytes);
        while let Some(piece) = salvage.step(|frame| Some(frame.preview())) {
            let record = match piece {
                SalvagedPiece::Hole { frames } => {
                    self.take(SalvagedPiece::Hole { frames });
                    continue;
                }
                SalvagedPiece::Record(RecordPreview::Entry(at)) => {
                    Record::Entry { at, body: EntryBody::Blank }
                }
                SalvagedPiece::Record(RecordPreview::Committed(at)) => Record::Committed(at),
                SalvagedPiece::Record(RecordPreview::PurgeFloor(floor)) => {
                    Record::PurgeFloor(PurgeFloor { floor, history_through: None })
                }
                SalvagedPiece::Record(RecordPreview::Vote { .. }) => {
                    // It is unknown which candidate this vote was for.
                    self.vote_is_known = VoteCertainty::Unknown;
                    continue;
                }
                SalvagedPiece::Record(RecordPreview::Other) => continue,
            };
            self.take(SalvagedPiece::Record(record));
        }
    }

    fn believe(&mut self, header: &SegmentHeader) {
        self.birth = self.birth.or(Some(header.birth));
        self.generation = self.generation.max(header.identity.generation);
        self.heard_of(&header.standing);
        self.unaccounted = 0;
        self.tail_is_lost = false;
        self.vote_is_known = VoteCertainty::Known;
    }

    fn heard_of(&mut self, standing: &events::log::hard_state::HardState) {
        let positions = [standing.last, standing.committed, standing.floor];
        let highest = positions.into_iter().flatten().map(|at| at.index + 1).max();
        self.next = self.next.max(highest.unwrap_or(0));
        self.heard_vote(standing.vote);
    }

    fn heard_vote(&mut self, vote: Option<VoteRecord>) {
        let order = |vote: &VoteRecord| (vote.term, vote.committed);
        if let Some(vote) = vote
            && self.vote.as_ref().is_none_or(|held| order(held) <= order(&vote))
        {
            self.vote = Some(vote);
        }
    }

    fn take(&mut self, piece: SalvagedPiece) {
        match piece {
            SalvagedPiece::Hole { frames } => {
                self.unaccounted += frames;
                self.vote_is_known = match self.vote_is_known {
                    VoteCertainty::Known => VoteCertainty::InDoubt { frames, next: self.next },
                    VoteCertainty::InDoubt { .. } | VoteCertainty::Unknown => VoteCertainty::Unknown,
                };
            }
            SalvagedPiece::Record(Record::Entry { at, .. }) => {
                self.settle(at.index, true);
                self.next = self.next.max(at.index + 1);
                self.unaccounted = 0;
            }
            SalvagedPiece::Record(Record::Committed(at)) => {
                self.settle(at.index + 1, false);
                self.next = self.next.max(at.index + 1);
            }
            SalvagedPiece::Record(Record::PurgeFloor(purge)) => {
                self.next = self.next.max(purge.floor.index + 1)
            }
            SalvagedPiece::Record(Record::Vote(vote)) => {
                self.heard_vote(Some(vote));
                self.vote_is_known = VoteCertainty::Known;
            }
            // These records are rare, and the next segment's header contains the resulting state.
            SalvagedPiece::Record(Record::Truncation { .. } | Record::Closed) => {}
        }
    }

    /// Given that all entries below `next` are known to exist, checks whether they account for all missing frames.
    fn settle(&mut self, next: LogIndex, is_last_word: bool) {
        if let VoteCertainty::InDoubt { frames, next: expected } = self.vote_is_known {
            match next.saturating_sub(expected).cmp(&frames) {
                Ordering::Equal => self.vote_is_known = VoteCertainty::Known,
                Ordering::Less if !is_last_word => {}
                // More entries than frames are missing, so the log jumped to a purge floor. The hole may have contained
                // both that record and a vote.
                Ordering::Less | Ordering::Greater => self.vote_is_known = VoteCertainty::Unknown,
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use events::log::record::LogPosition;

    /// After entry 10, this many frames are missing, and this entry is the next intact one.
    fn known_after(frames: u64, index: LogIndex) -> bool {
        let mut known = Findings { next: 11, ..Findings::default() };
        known.take(SalvagedPiece::Hole { frames });
        let at = LogPosition { term: 1, index };
        known.take(SalvagedPiece::Record(Record::Entry { at, body: EntryBody::Blank }));
        known.vote_is_known == VoteCertainty::Known
    }

    #[test]
    fn a_hole_held_no_vote_only_if_it_had_exactly_as_many_frames_as_entries_are_missing() {
        assert!(known_after(2, 13), "entries 11 and 12");
        assert!(!known_after(2, 12), "one entry, and something else");
        assert!(
            !known_after(2, 101),
            "the log jumped to a purge floor in the hole: another frame may have been a vote"
        );
    }
}
