//! The identity of a log's history, and the signed statement that one history replaces others.
//!
//! A restore branches the log: the restored cluster starts a new generation, and reuses the indices after its recovery
//! point. A generation therefore names a history. The original history is generation 1.
//!
//! ```text
//! signed   "muster v1 takeover\0" │ cluster id 16 │ branch count u64 │ branches │ replaced generations, u32 each
//! branch   generation u32 │ after u64 │ start u64
//! ```
//!
//! A statement replaces only lower generations, so two clusters can never fence each other.

use crate::identity::key::{PublicKey, Signature, SigningKey};
use crate::ids::{ClusterId, Generation, LogIndex};
use crate::keyring::{TicketKey, hmac_sha384_mac};
use hmac::Mac as _;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// With these limits, two statements fit into one NATS message. The oldest entries are dropped.
pub const BRANCHES_MAX: usize = 16;
pub const REPLACED_MAX: usize = 64;

/// Where a generation branched off its parent. The indices are 0 if that part of the log is not available.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Branch {
    pub generation: Generation,
    /// The last entry that it shares with its parent.
    pub after: LogIndex,
    /// The entry that started it.
    pub start: LogIndex,
}

impl Branch {
    #[must_use]
    pub fn at_unknown_index(generation: Generation) -> Self {
        Branch { generation, after: 0, start: 0 }
    }
}

/// The generations of a history after the first, in ascending order.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lineage(Vec<Branch>);

impl Lineage {
    #[must_use]
    pub fn generation(&self) -> Generation {
        self.last().map_or(Generation::FIRST, |branch| branch.generation)
    }

    #[must_use]
    pub fn last(&self) -> Option<&Branch> {
        self.0.last()
    }

    /// The history's own generation and those of its ancestors, in ascending order.
    pub fn generations(&self) -> impl DoubleEndedIterator<Item = Generation> + '_ {
        std::iter::once(Generation::FIRST).chain(self.0.iter().map(|branch| branch.generation))
    }

    #[must_use]
    pub fn contains(&self, generation: Generation) -> bool {
        self.generations().any(|own| own == generation)
    }

    /// Ignores a generation that is not above the current one, as the projector does.
    pub fn push(&mut self, branch: Branch) {
        if branch.generation > self.generation() {
            self.0.push(branch);
            self.0.drain(..self.0.len().saturating_sub(BRANCHES_MAX));
        }
    }

    /// The lineage of the log up to and including `last`.
    #[must_use]
    pub fn through(&self, last: LogIndex) -> Lineage {
        Lineage(self.0.iter().copied().filter(|branch| branch.start <= last).collect())
    }

    /// The last entry that both histories contain, or `None` if they are the same history.
    #[must_use]
    pub fn last_shared_with(&self, other: &Lineage) -> Option<LogIndex> {
        let common = self.generations().rfind(|generation| other.contains(*generation))?;
        let next = |lineage: &Lineage| lineage.0.iter().find(|it| it.generation > common).map(|it| it.after);
        next(self).into_iter().chain(next(other)).min()
    }
}

/// The claim that a history replaces others.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Takeover {
    pub lineage: Lineage,
    pub replaces: BTreeSet<Generation>,
}

impl Takeover {
    /// Replaces the history's ancestors, and the lower generations among `others`.
    #[must_use]
    pub fn new(lineage: Lineage, others: impl IntoIterator<Item = Generation>) -> Self {
        let all: BTreeSet<_> = lineage.generations().chain(others).collect();
        let replaces =
            all.range(Generation::FIRST..lineage.generation()).rev().take(REPLACED_MAX).copied().collect();
        Takeover { lineage, replaces }
    }

    #[must_use]
    pub fn generation(&self) -> Generation {
        self.lineage.generation()
    }

    #[must_use]
    pub fn sign(self, checkpoint_key: &SigningKey, cluster: ClusterId) -> TakeoverStatement {
        let signature = checkpoint_key.sign(&self.signed(cluster));
        TakeoverStatement { takeover: self, signature: data_encoding::BASE64.encode(signature.as_bytes()) }
    }

    fn signed(&self, cluster: ClusterId) -> Vec<u8> {
        let mut bytes = [&b"muster v1 takeover\0"[..], cluster.as_bytes()].concat();
        bytes.extend((self.lineage.0.len() as u64).to_le_bytes());
        for Branch { generation, after, start } in &self.lineage.0 {
            bytes.extend(
                [&generation.0.to_le_bytes()[..], &after.to_le_bytes(), &start.to_le_bytes()].concat(),
            );
        }
        bytes.extend(self.replaces.iter().flat_map(|generation| generation.0.to_le_bytes()));
        bytes
    }
}

/// A [`Takeover`], signed with the checkpoint key. It stays true, so replaying it is harmless.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TakeoverStatement {
    pub takeover: Takeover,
    signature: String,
}

impl TakeoverStatement {
    #[must_use]
    pub fn verifies(&self, checkpoint_key: &PublicKey, cluster: ClusterId) -> bool {
        let bytes = data_encoding::BASE64.decode(self.signature.as_bytes()).ok();
        let Some(signature) = bytes.and_then(|bytes| bytes.try_into().ok()) else { return false };
        self.takeover.replaces.last().is_some_and(|highest| *highest < self.takeover.generation())
            && checkpoint_key
                .verify(&self.takeover.signed(cluster), &Signature::from_bytes(signature))
                .is_ok()
    }
}

const PROBE_LABEL: &[u8] = b"muster v1 history probe";
const PROBE_MAC_BYTES: usize = 16;

/// Appends the MAC to a message in which nodes exchange their history over NATS.
#[must_use]
pub fn seal_probe(key: &TicketKey, body: &[u8]) -> Vec<u8> {
    let mac = hmac_sha384_mac(key.as_bytes(), &[PROBE_LABEL, body]).finalize().into_bytes();
    [body, &mac[..PROBE_MAC_BYTES]].concat()
}

/// Returns the body of a message from [`seal_probe`], if its MAC is valid.
#[must_use]
pub fn open_probe<'a>(key: &TicketKey, message: &'a [u8]) -> Option<&'a [u8]> {
    let (body, mac) = message.split_last_chunk::<PROBE_MAC_BYTES>()?;
    hmac_sha384_mac(key.as_bytes(), &[PROBE_LABEL, body]).verify_truncated_left(mac).ok().map(|()| body)
}
