//! Makes a proof from an entry and the roots of subtrees.

use super::checkpoint::Checkpoint;
use super::leaf::{entry_leaf, item_with_path};
use super::merkle::{TreeHash, leaf_hash};
use super::proof::{consistency_ranges, inclusion_ranges, is_consistent, root_by_inclusion};
use super::proof_file::{EntryProof, ProofFile};
use super::record::EntryBody;
use crate::batch::{BatchError, access, split_stamp};
use crate::ids::LogIndex;
use std::ops::Range;

/// What to prove.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProofRequest {
    Entry(LogIndex),
    /// One item of the entry's batch.
    Item(LogIndex, u32),
    /// A consistency proof: the log has only been appended to since it had this many entries.
    Growth(u64),
}

/// Why a proof could not be built.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ProverError {
    #[error("the checkpoint covers {size} entries, and entry {index} is not among them")]
    NotCovered { index: LogIndex, size: u64 },
    #[error("the older checkpoint covers {old} entries, but the newer one covers {size}")]
    NotOlder { old: u64, size: u64 },
    #[error("expected entry {expected}, got entry {got}")]
    OutOfOrder { expected: LogIndex, got: LogIndex },
    #[error("entry {index}: {source}")]
    Entry { index: LogIndex, source: BatchError },
    #[error("entry {index} has no item {number}: it carries {count}")]
    NoItem { index: LogIndex, number: u32, count: usize },
    #[error(
        "item {number} of entry {index} contains the text of an erased customer, which a proof would show"
    )]
    Erased { index: LogIndex, number: u32 },
    #[error("the log ends after {got} entries, but the checkpoint covers {size}")]
    TooShort { got: u64, size: u64 },
    #[error("these entries are not those that the checkpoint covers: their root hash differs")]
    OtherRoot,
    #[error(transparent)]
    Expired(#[from] super::horizon::Expired),
}

/// An item's bytes, and its path to the batch's root.
type ItemWithPath = (Vec<u8>, Vec<TreeHash>);

impl ProofRequest {
    /// The subtrees whose roots are the proof's path in a tree of `size` leaves.
    pub fn subtrees(self, size: u64) -> Result<Vec<Range<u64>>, ProverError> {
        match self {
            ProofRequest::Entry(index) | ProofRequest::Item(index, _) => {
                inclusion_ranges(index, size).ok_or(ProverError::NotCovered { index, size })
            }
            ProofRequest::Growth(old) => {
                consistency_ranges(old, size).ok_or(ProverError::NotOlder { old, size })
            }
        }
    }
}

/// The proof against `head`, with `note` as its checkpoint. `entry` is the term and the body of the requested entry.
/// Whatever `root_of` returns for a subtree, a proof is made only if it leads to the root of `head`.
pub fn prove<B: AsRef<[u8]>, E: From<ProverError>>(
    request: ProofRequest,
    head: Checkpoint,
    note: &str,
    entry: Option<(u64, &EntryBody<B>)>,
    mut root_of: impl FnMut(Range<u64>) -> Result<TreeHash, E>,
) -> Result<ProofFile, E> {
    let path = request.subtrees(head.size)?.into_iter().map(&mut root_of).collect::<Result<Vec<_>, E>>()?;
    let note = note.to_owned();
    let index = match request {
        ProofRequest::Entry(index) | ProofRequest::Item(index, _) => index,
        ProofRequest::Growth(since) => {
            return match is_consistent((since, root_of(0..since)?), (head.size, head.root), &path) {
                true => Ok(ProofFile::Growth { since, path, note }),
                false => Err(ProverError::OtherRoot.into()),
            };
        }
    };
    let (term, body) = entry.ok_or(ProverError::TooShort { got: index, size: head.size })?;
    let unreadable = |source| ProverError::Entry { index, source };
    let leaf = entry_leaf(term, body).map_err(unreadable)?;
    if root_by_inclusion(leaf_hash(&leaf), index, head.size, &path) != Some(head.root) {
        return Err(ProverError::OtherRoot.into());
    }
    let entry = EntryProof { leaf, index, path, note };
    let ProofRequest::Item(_, number) = request else { return Ok(ProofFile::Entry(entry)) };
    let found = item_of(body, number).map_err(unreadable)?;
    let (item, path) = found.map_err(|count| ProverError::NoItem { index, number, count })?;
    Ok(ProofFile::Item { number, item, path, entry })
}

/// An item and its path, or the number of items if there is no such item.
fn item_of<B: AsRef<[u8]>>(
    body: &EntryBody<B>,
    number: u32,
) -> Result<Result<ItemWithPath, usize>, BatchError> {
    let EntryBody::Batch(payload) = body else { return Ok(Err(0)) };
    let (_, bytes) = split_stamp(payload.as_ref())?;
    let batch = access(bytes)?;
    Ok(item_with_path(batch, number).ok_or(batch.events.len() + batch.heartbeats.len()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::batch::{Batch, BatchId, stamped};
    use crate::identity::key::SigningKey;
    use crate::ids::{ClusterId, Generation};
    use crate::log::checkpoint::CheckpointError;
    use crate::log::leaf::{Item, entry_leaf_hash};
    use crate::log::merkle::Frontier;
    use crate::log::proof_file::{ProofError, ProvenClaim};
    use crate::time::Timestamp;
    use crate::vocabulary::{CheckpointSigned, Event, Tick};

    fn body(index: u64) -> EntryBody<Vec<u8>> {
        if index.is_multiple_of(3) {
            return EntryBody::Blank;
        }
        let mut batch = Batch::new(BatchId { node: 1, boot: 1, counter: index });
        batch.push(&Tick {}.into()).unwrap();
        batch.push(&event(index)).unwrap();
        EntryBody::Batch(stamped(Timestamp::from_millis(index), &batch.encode().unwrap()))
    }

    fn event(index: u64) -> Event {
        CheckpointSigned { generation: Generation(1), size: index, root: [0; 32], signature: vec![] }.into()
    }

    fn key() -> SigningKey {
        SigningKey::from_bytes(&[3; 48]).unwrap()
    }

    fn head(size: u64) -> Checkpoint {
        let root = root_of(0..size);
        Checkpoint { cluster: ClusterId::from_bytes([7; 16]), generation: Some(Generation(1)), size, root }
    }

    fn root_of(entries: Range<u64>) -> TreeHash {
        entries.map(|index| entry_leaf_hash(1, &body(index)).unwrap()).collect::<Frontier>().root()
    }

    fn prove(ask: ProofRequest, head: Checkpoint) -> Result<ProofFile, ProverError> {
        let (ProofRequest::Entry(index) | ProofRequest::Item(index, _) | ProofRequest::Growth(index)) = ask;
        super::prove(ask, head, &head.sign(&key()), Some((1, &body(index))), |entries| Ok(root_of(entries)))
    }

    #[test]
    fn a_proof_round_trips_through_its_file_and_verifies_with_the_public_key_alone() {
        let head = head(23);
        for ask in [
            ProofRequest::Entry(0),
            ProofRequest::Entry(22),
            ProofRequest::Item(7, 0),
            ProofRequest::Item(22, 1),
            ProofRequest::Growth(11),
        ] {
            let proof = prove(ask, head).unwrap();
            let read = ProofFile::parse(&proof.write()).unwrap();
            assert_eq!(read, proof);
            let older = self::head(11);
            let shown = read.check(&key().public(), Some(&older)).unwrap();
            match (ask, shown) {
                (ProofRequest::Entry(asked), ProvenClaim::Entry { index, head: of, .. }) => {
                    assert_eq!((index, of), (asked, head));
                }
                (ProofRequest::Item(asked, number), ProvenClaim::Item { index, number: shown, item, .. }) => {
                    assert_eq!((index, shown), (asked, number));
                    let expected = if number == 0 { Tick {}.into() } else { event(asked) };
                    assert_eq!(item, Item::Event(Box::new(expected)));
                }
                (ProofRequest::Growth(size), ProvenClaim::Growth { since, head: of }) => {
                    assert_eq!((since, of), (size, head));
                }
                (ask, shown) => panic!("{ask:?} shows {shown:?}"),
            }
            let stranger = SigningKey::from_bytes(&[4; 48]).unwrap();
            assert!(read.check(&stranger.public(), Some(&older)).is_err());
        }
    }

    #[test]
    fn every_changed_line_of_a_proof_breaks_it() {
        let older = head(11);
        for ask in [ProofRequest::Entry(7), ProofRequest::Item(7, 1), ProofRequest::Growth(11)] {
            let text = prove(ask, head(23)).unwrap().write();
            for (at, byte) in text.bytes().enumerate() {
                let mut changed = text.clone().into_bytes();
                changed[at] = if byte == b'1' { b'2' } else { b'1' };
                let Ok(changed) = String::from_utf8(changed) else { continue };
                let shown =
                    ProofFile::parse(&changed).map(|proof| proof.check(&key().public(), Some(&older)));
                assert!(!matches!(shown, Some(Ok(_))), "byte {at} of\n{text}");
            }
        }
    }

    #[test]
    fn a_proof_with_a_missing_line_is_reported_as_damaged_and_not_as_invalid() {
        let older = head(11);
        for ask in [ProofRequest::Entry(7), ProofRequest::Item(7, 1), ProofRequest::Growth(11)] {
            let text = prove(ask, head(23)).unwrap().write();
            let lines: Vec<_> = text.lines().collect();
            // The generation line is optional, so removing it gives a different checkpoint text.
            for at in (0..lines.len()).filter(|at| !lines[*at].starts_with("generation")) {
                let short = [&lines[..at], &lines[at + 1..], &[""]].concat().join("\n");
                let shown = ProofFile::parse(&short).map(|proof| proof.check(&key().public(), Some(&older)));
                let is_damaged = matches!(
                    shown,
                    None | Some(Err(
                        ProofError::Malformed | ProofError::Checkpoint(CheckpointError::Malformed)
                    ))
                );
                assert!(is_damaged, "{shown:?} without line {at} of\n{text}");
            }
        }
    }

    #[test]
    fn a_consistency_proof_verifies_only_against_its_own_older_checkpoint() {
        let proof = prove(ProofRequest::Growth(11), head(23)).unwrap();
        assert_eq!(proof.check(&key().public(), None), Err(ProofError::NoOlder));
        let other = Checkpoint { root: [9; 32], ..head(11) };
        assert_eq!(proof.check(&key().public(), Some(&other)), Err(ProofError::NotGrown));
        assert_eq!(proof.check(&key().public(), Some(&head(12))), Err(ProofError::NotGrown));
    }

    #[test]
    fn an_impossible_proof_request_is_rejected_with_the_reason() {
        let refused = |ask, head| prove(ask, head).unwrap_err();
        let not_covered = ProverError::NotCovered { index: 23, size: 23 };
        assert_eq!(refused(ProofRequest::Entry(23), head(23)), not_covered);
        assert_eq!(refused(ProofRequest::Growth(24), head(23)), ProverError::NotOlder { old: 24, size: 23 });
        let other = Checkpoint { root: [9; 32], ..head(23) };
        assert_eq!(refused(ProofRequest::Entry(2), other), ProverError::OtherRoot);
        let no_item = ProverError::NoItem { index: 7, number: 2, count: 2 };
        assert_eq!(refused(ProofRequest::Item(7, 2), head(23)), no_item);
        let no_item = ProverError::NoItem { index: 6, number: 0, count: 0 };
        assert_eq!(refused(ProofRequest::Item(6, 0), head(23)), no_item);
        assert_eq!(refused(ProofRequest::Growth(11), other), ProverError::OtherRoot);
    }
}
