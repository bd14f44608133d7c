//! A hash index over the items of a list by a key that each item contains. It needs a little over four bytes per
//! item, and mostly one memory access.
//!
//! It is never iterated, so its order affects neither state nor digest nor effects. Its hash function is fixed. Only
//! a station could cause hash collisions, within its quota; all other keys are digests.

use super::pages::Position;
use events::ids::{CodeDigest, DeviceId, RecordDigest, StationId};
use hashbrown::HashTable;
use std::marker::PhantomData;

/// A full table doubles in size and rehashes every item. Small tables do this quickly, whereas a single table for a
/// million devices would stall the log. The number of tables is not a power of two, so that fleets with round sizes do
/// not land just above the tables' capacity.
const PARTS: usize = 160;

/// The key of an item.
pub(crate) trait Key: Copy + Eq {
    /// The key in two words; equal keys give equal words.
    fn words(&self) -> [u64; 2];
}

/// Invariant: each item is in the table and at the hash of its key, and no key occurs twice.
#[derive(Clone)]
pub(crate) struct HashIndex<K, P = u32> {
    parts: Vec<HashTable<P>>,
    keys: PhantomData<K>,
}

impl<K, P: Position> Default for HashIndex<K, P> {
    fn default() -> Self {
        HashIndex { parts: vec![HashTable::new(); PARTS], keys: PhantomData }
    }
}

impl<K, P: Position> HashIndex<K, P> {
    pub(crate) fn len(&self) -> usize {
        self.parts.iter().map(HashTable::len).sum()
    }

    /// The indices of all items, ascending.
    fn sorted(&self) -> Vec<P> {
        let mut all: Vec<P> = self.parts.iter().flatten().copied().collect();
        all.sort_unstable();
        all
    }
}

/// Equal if they contain the same items.
impl<K, P: Position> PartialEq for HashIndex<K, P> {
    fn eq(&self, other: &Self) -> bool {
        self.sorted() == other.sorted()
    }
}

impl<K, P: Position> Eq for HashIndex<K, P> {}

impl<K, P: Position> std::fmt::Debug for HashIndex<K, P> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Finder({} items)", self.len())
    }
}

impl<K: Key, P: Position> HashIndex<K, P> {
    /// Builds the index of the first `items`; of items with the same key only the first is kept.
    pub(crate) fn of(items: usize, key_of: impl Fn(P) -> Option<K>) -> Self {
        let parts = (0..PARTS).map(|_| HashTable::with_capacity(items / PARTS)).collect();
        let mut finder = HashIndex { parts, keys: PhantomData };
        (0..items).map(P::at).for_each(|at| {
            finder.insert(at, &key_of);
        });
        finder
    }

    /// The index of the item with this key; `key_of` reads an item's key.
    pub(crate) fn find(&self, key: &K, key_of: impl Fn(P) -> Option<K>) -> Option<P> {
        let hash = hash(key);
        self.parts[part(hash)].find(hash, |&at| key_of(at).as_ref() == Some(key)).copied()
    }

    /// Adds an item. Returns false without a change if another item has the same key.
    pub(crate) fn insert(&mut self, at: P, key_of: impl Fn(P) -> Option<K>) -> bool {
        let Some(key) = key_of(at) else { return false };
        if self.find(&key, &key_of).is_some() {
            return false;
        }
        let hash_of = |&at: &P| key_of(at).as_ref().map_or(0, self::hash);
        let hash = self::hash(&key);
        self.parts[part(hash)].insert_unique(hash, at, hash_of);
        true
    }
}

/// Mixed so that each bit of the key affects the whole hash (the last steps are those of SplitMix64).
fn hash<K: Key>(key: &K) -> u64 {
    let [one, two] = key.words();
    let mixed = one.wrapping_mul(0x9e37_79b9_7f4a_7c15).rotate_left(32) ^ two;
    let mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    mixed ^ (mixed >> 31)
}

/// Selects the table from the middle bits of the hash, because the tables themselves use the highest and lowest bits.
fn part(hash: u64) -> usize {
    ((hash >> 24) as u32 as usize * PARTS) >> 32
}

fn words(bytes: &[u8; 16]) -> [u64; 2] {
    let both = u128::from_le_bytes(*bytes);
    [both as u64, (both >> 64) as u64]
}

impl Key for DeviceId {
    fn words(&self) -> [u64; 2] {
        words(self.as_bytes())
    }
}

impl Key for RecordDigest {
    fn words(&self) -> [u64; 2] {
        words(self.as_bytes())
    }
}

impl Key for CodeDigest {
    fn words(&self) -> [u64; 2] {
        words(self.as_bytes())
    }
}

/// A station and the number that it gave a unit.
impl Key for (StationId, u32) {
    fn words(&self) -> [u64; 2] {
        [u64::from(u32::from_le_bytes(*self.0.as_bytes())), u64::from(self.1)]
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::collections::BTreeMap;

    proptest! {
        #[test]
        fn lookups_match_an_ordered_map(
            units in prop::collection::vec((0u8..3, prop_oneof![0u32..300, any::<u32>()]), 0..2000),
        ) {
            let mut items: Vec<(StationId, u32)> = Vec::new();
            let (mut finder, mut model) = (HashIndex::default(), BTreeMap::new());
            for (station, unit) in units {
                let key = (StationId::from_bytes([station; 4]), unit);
                let at = items.len() as u32;
                items.push(key);
                prop_assert_eq!(
                    finder.insert(at, |at| items.get(at as usize).copied()),
                    !model.contains_key(&key)
                );
                model.entry(key).or_insert(at);
                prop_assert_eq!(finder.len(), model.len());
            }
            let key_of = |at| items.get(at as usize).copied();
            for key in &items {
                prop_assert_eq!(finder.find(key, key_of), model.get(key).copied());
                let (station, unit) = *key;
                let other = (station, unit ^ 0x5000_0000);
                prop_assert_eq!(finder.find(&other, key_of), model.get(&other).copied());
            }
        }
    }

    #[test]
    fn sequential_unit_numbers_are_evenly_distributed_over_shards_and_hashes() {
        let station = StationId::from_bytes([7; 4]);
        let hashes: Vec<u64> = (0..160_000).map(|unit| hash(&(station, unit))).collect();
        let mut counts = vec![0_u32; PARTS];
        hashes.iter().for_each(|&hash| counts[part(hash)] += 1);
        assert!(counts.iter().all(|count| (800..1200).contains(count)), "{counts:?}");
        let mut low: Vec<u64> = hashes.iter().map(|hash| hash % 65_536).collect();
        low.sort_unstable();
        low.dedup();
        assert!(low.len() > 55_000, "{} of 65,536 values, where chance gives 59,800", low.len());
    }
}
