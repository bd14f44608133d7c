//! Idempotency keys of writes, so that a repetition within a day is not applied again.
//!
//! Each caller has a limit of its own, so that busy callers do not displace the keys of others. Keys are stored in
//! parts, which copies of the state share. Parts are dropped as a whole: the oldest first, after a day or when there
//! are too many keys.

use super::cached_digest::EncodeError;
use events::ids::LogIndex;
use events::time::Timestamp;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use std::collections::{BTreeMap, VecDeque};
use triomphe::Arc;

/// How long a key is remembered, in milliseconds of log time.
pub(crate) const KEPT_MILLIS: u64 = 24 * 60 * 60 * 1_000;
/// The most keys of one caller: 1.5 writes a second for a day.
pub(crate) const KEYS_PER_CALLER_MAX: usize = 131_072;
/// The most keys of all callers: about 100 MB.
pub(crate) const KEYS_MAX: usize = 1_048_576;
/// A new part begins after this many keys, or after this time.
const PART_KEYS: usize = 4_096;
const PART_MILLIS: u64 = 60 * 60 * 1_000;

/// Digest of a caller's name.
pub(crate) type CallerDigest = [u8; 8];
/// For each key the digest of its request, and the entry that applied it. Derived.
pub(crate) type KnownWrites = BTreeMap<[u8; 16], ([u8; 16], LogIndex)>;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct KeyedWrites {
    callers: BTreeMap<CallerDigest, VecDeque<Part>>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Part {
    began: Timestamp,
    last: Timestamp,
    /// A digest of all its keys in order, so that a digest of the state need not read them.
    sum: [u8; 32],
    #[serde(with = "shared")]
    writes: Arc<Vec<KeyedWrite>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct KeyedWrite {
    key: [u8; 16],
    content: [u8; 16],
    index: LogIndex,
}

impl KeyedWrites {
    /// Builds the map of all keys.
    pub(crate) fn known(&self) -> KnownWrites {
        let writes = self.callers.values().flatten().flat_map(|part| part.writes.iter());
        writes.map(|written| (written.key, (written.content, written.index))).collect()
    }

    /// Remembers a new key, and forgets those that are too old or too many.
    pub(crate) fn remember(
        &mut self,
        caller: CallerDigest,
        (key, content, index): ([u8; 16], [u8; 16], LogIndex),
        now: Timestamp,
        known: &mut KnownWrites,
    ) {
        let written = KeyedWrite { key, content, index };
        let parts = self.callers.entry(caller).or_default();
        match parts.back_mut().filter(|part| part.takes_more(now)) {
            Some(part) => part.push(written, now),
            None => {
                parts.push_back(Part::beginning_with(written, now));
                self.forget_old(now, known);
            }
        }
        known.insert(key, (content, index));
        while self.count_of(&caller) > KEYS_PER_CALLER_MAX {
            self.forget_part(&caller, known);
        }
        while known.len() > KEYS_MAX {
            let most = self.callers.keys().copied().max_by_key(|caller| self.count_of(caller));
            let Some(most) = most else { return };
            self.forget_part(&most, known);
        }
    }

    fn forget_old(&mut self, now: Timestamp, known: &mut KnownWrites) {
        let is_old = |part: &Part| part.last.plus_millis(KEPT_MILLIS) < now;
        let callers: Vec<_> = self.callers.keys().copied().collect();
        for caller in callers {
            while self.callers.get(&caller).and_then(VecDeque::front).is_some_and(is_old) {
                self.forget_part(&caller, known);
            }
        }
    }

    /// Forgets the oldest part of a caller.
    fn forget_part(&mut self, caller: &CallerDigest, known: &mut KnownWrites) {
        let Some(parts) = self.callers.get_mut(caller) else { return };
        let oldest = parts.pop_front();
        if parts.is_empty() {
            self.callers.remove(caller);
        }
        for written in oldest.iter().flat_map(|part| part.writes.iter()) {
            known.remove(&written.key);
        }
    }

    fn count_of(&self, caller: &CallerDigest) -> usize {
        self.callers.get(caller).into_iter().flatten().map(|part| part.writes.len()).sum()
    }

    /// This structure's contribution to the state digest.
    pub(crate) fn digest(&self) -> Result<[u8; 32], EncodeError> {
        let parts = |parts: &VecDeque<Part>| -> Vec<_> {
            parts.iter().map(|part| (part.began, part.last, part.sum)).collect()
        };
        let all: Vec<_> = self.callers.iter().map(|(caller, of)| (*caller, parts(of))).collect();
        Ok(Sha256::digest(postcard::to_vec(&all)?).into())
    }

    /// Checks that each key occurs once, no part is empty, and each sum matches its part's keys.
    pub(crate) fn is_sound(&self, known: &KnownWrites) -> bool {
        let parts = || self.callers.values().flatten();
        let count: usize = parts().map(|part| part.writes.len()).sum();
        let adds_up = |part: &Part| {
            !part.writes.is_empty() && part.writes.iter().fold([0; 32], |sum, one| add(&sum, one)) == part.sum
        };
        count == known.len() && self.callers.values().all(|parts| !parts.is_empty()) && parts().all(adds_up)
    }
}

impl Part {
    fn beginning_with(written: KeyedWrite, now: Timestamp) -> Self {
        Part { began: now, last: now, sum: add(&[0; 32], &written), writes: Arc::new(vec![written]) }
    }

    fn takes_more(&self, now: Timestamp) -> bool {
        self.writes.len() < PART_KEYS && now.millis_since(self.began) < PART_MILLIS
    }

    fn push(&mut self, written: KeyedWrite, now: Timestamp) {
        self.last = now;
        self.sum = add(&self.sum, &written);
        Arc::make_mut(&mut self.writes).push(written);
    }
}

fn add(sum: &[u8; 32], KeyedWrite { key, content, index }: &KeyedWrite) -> [u8; 32] {
    let hash = Sha256::new().chain_update(sum).chain_update(key).chain_update(content);
    hash.chain_update(index.to_le_bytes()).finalize().into()
}

/// Serializes a shared list as a plain one.
mod shared {
    use super::{Arc, KeyedWrite};
    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    pub(crate) fn serialize<S: Serializer>(
        writes: &Arc<Vec<KeyedWrite>>,
        serializer: S,
    ) -> Result<S::Ok, S::Error> {
        writes.as_slice().serialize(serializer)
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(
        deserializer: D,
    ) -> Result<Arc<Vec<KeyedWrite>>, D::Error> {
        Vec::deserialize(deserializer).map(Arc::new)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    struct Bench {
        writes: KeyedWrites,
        known: KnownWrites,
        count: u128,
    }

    impl Bench {
        fn write(&mut self, caller: u8, now: u64) -> [u8; 16] {
            self.count += 1;
            let key = self.count.to_le_bytes();
            let now = Timestamp::from_millis(now);
            self.writes.remember([caller; 8], (key, [1; 16], self.count as u64), now, &mut self.known);
            key
        }
    }

    fn a_bench() -> Bench {
        Bench { writes: KeyedWrites::default(), known: KnownWrites::default(), count: 0 }
    }

    #[test]
    fn a_key_is_known_for_a_day_and_not_for_ever() {
        let mut bench = a_bench();
        let key = bench.write(1, 0);
        bench.write(1, KEPT_MILLIS);
        assert!(bench.known.contains_key(&key));
        bench.write(2, KEPT_MILLIS + 2 * PART_MILLIS);
        assert!(!bench.known.contains_key(&key), "also when another caller writes");
        assert!(bench.writes.is_sound(&bench.known));
    }

    #[test]
    fn a_busy_caller_loses_only_its_own_oldest_keys() {
        let mut bench = a_bench();
        let (other, first) = (bench.write(2, 0), bench.write(1, 0));
        let last = (0..KEYS_PER_CALLER_MAX).map(|_| bench.write(1, 1)).last().unwrap();
        let knows = [other, first, last].map(|key| bench.known.contains_key(&key));
        assert_eq!(knows, [true, false, true]);
        assert!(bench.writes.is_sound(&bench.known) && bench.known == bench.writes.known());
    }

    #[test]
    fn keyed_writes_round_trip_and_different_contents_have_different_digests() {
        let mut bench = a_bench();
        for n in 0..10 {
            bench.write(n % 3, u64::from(n));
        }
        let bytes = postcard::to_vec(&bench.writes).unwrap();
        let mut read: KeyedWrites = postcard::from_bytes(&bytes).unwrap();
        assert_eq!((&read, read.digest()), (&bench.writes, bench.writes.digest()));
        let mut known = read.known();
        read.remember([0; 8], ([9; 16], [1; 16], 9), Timestamp::from_millis(10), &mut known);
        assert_ne!(read.digest(), bench.writes.digest());
    }
}
