//! A map from subjects to values with a deadline. A rule may keep an entry for each of a million devices, so entries are
//! stored encoded, in sorted runs that copies of the state share.

use super::level::{VERSION, in_snapshot_of, is_digest};
use crate::rules::rule::limits::PLACES_MAX;
use crate::vocabulary::subject::FlagSubject;
use events::time::Timestamp;
use serde::de::{DeserializeOwned, MapAccess, Visitor};
use serde::ser::SerializeMap as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use sha2::{Digest as _, Sha256};
use std::collections::{BTreeMap, BTreeSet};
use std::marker::PhantomData;
use std::sync::Arc;

/// A longer run is split, unless it has one entry.
const RUN_BYTES_MAX: usize = 1_536;
/// The two index entries of a run, in trees whose nodes are partly empty, and its allocation.
const RUN_OVERHEAD_BYTES: usize = 200;
/// Initial capacities: an entry without its value, and the entries of a run.
const ENTRY_BYTES_USUAL: usize = 32;
const RUN_ENTRIES_USUAL: usize = RUN_BYTES_MAX / ENTRY_BYTES_USUAL;

#[derive(Clone, Debug)]
pub(crate) struct ExpiringMap<T> {
    /// By their first subject. No run is empty.
    runs: BTreeMap<FlagSubject, Arc<[u8]>>,
    /// The earliest entry of each run.
    order: BTreeSet<(Timestamp, FlagSubject)>,
    len: usize,
    bytes: usize,
    /// The sum of the entries' hashes, which does not depend on how they are divided into runs.
    checksum: u128,
    values: PhantomData<T>,
}

/// A run stores an entry as `key length ‖ subject ‖ deadline ‖ value length ‖ value`, so that a search decodes no subject.
struct Entry<'a> {
    /// The encoded subject.
    key: &'a [u8],
    until: Timestamp,
    value: &'a [u8],
    /// All three, as they are hashed.
    encoded: &'a [u8],
    /// The same with the key's length.
    stored: &'a [u8],
}

impl Entry<'_> {
    fn hash(&self) -> u128 {
        let hash = Sha256::digest(self.encoded);
        u128::from_le_bytes(std::array::from_fn(|at| hash[at]))
    }

    fn subject(&self) -> Option<FlagSubject> {
        postcard::from_bytes(self.key).ok()
    }

    fn decode<T: DeserializeOwned>(&self) -> Option<(Timestamp, T)> {
        Some((self.until, in_snapshot_of(VERSION, || postcard::from_bytes(self.value)).ok()?))
    }
}

fn entries(mut run: &[u8]) -> impl Iterator<Item = Entry<'_>> {
    std::iter::from_fn(move || {
        let (key_bytes, from_key) = postcard::take_from_bytes(run).ok()?;
        let (key, after_key) = from_key.split_at_checked(key_bytes)?;
        let ((until, value), rest) = postcard::take_from_bytes(after_key).ok()?;
        let (encoded, stored) = (&from_key[..from_key.len() - rest.len()], &run[..run.len() - rest.len()]);
        run = rest;
        Some(Entry { key, until, value, encoded, stored })
    })
}

fn earliest(entries: &[Entry<'_>]) -> Option<(Timestamp, FlagSubject)> {
    let entry = entries.iter().min_by_key(|entry| entry.until)?;
    Some((entry.until, entry.subject()?))
}

impl<T> ExpiringMap<T> {
    pub(crate) fn len(&self) -> usize {
        self.len
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        self.bytes + self.runs.len() * RUN_OVERHEAD_BYTES
    }

    pub(crate) fn next_due(&self) -> Option<Timestamp> {
        self.order.first().map(|(until, _)| *until)
    }

    fn entries(&self) -> impl Iterator<Item = Entry<'_>> {
        self.runs.values().flat_map(|run| entries(run))
    }

    fn run_of(&self, subject: &FlagSubject) -> Option<&Arc<[u8]>> {
        self.runs.range(..=subject).next_back().or(self.runs.first_key_value()).map(|(_, run)| run)
    }

    /// Replaces the subject's entry, or removes it if `stored` is empty.
    fn replace(&mut self, subject: &FlagSubject, stored: &[u8]) {
        let run = self.run_of(subject).cloned().unwrap_or_default();
        let mut all = Vec::with_capacity(RUN_ENTRIES_USUAL);
        all.extend(entries(&run));
        let key = key_of(subject);
        let found = all.iter().position(|entry| entry.key == key);
        if found.map_or(&[][..], |at| all[at].stored) == stored {
            return;
        }
        if let Some((first, earliest)) = all.first().and_then(Entry::subject).zip(earliest(&all)) {
            self.runs.remove(&first);
            self.order.remove(&earliest);
        }
        if let Some(old) = found.map(|at| all.remove(at)) {
            self.checksum = self.checksum.wrapping_sub(old.hash());
            self.bytes -= old.stored.len();
            self.len -= 1;
        }
        if let Some(new) = entries(stored).next() {
            self.count(&new);
            let is_before = |entry: &Entry<'_>| entry.subject().as_ref() < Some(subject);
            all.insert(found.unwrap_or_else(|| all.partition_point(is_before)), new);
        }
        self.store(&all);
    }

    fn count(&mut self, new: &Entry<'_>) {
        self.checksum = self.checksum.wrapping_add(new.hash());
        self.bytes += new.stored.len();
        self.len += 1;
    }

    fn store(&mut self, entries: &[Entry<'_>]) {
        let run = Vec::from_iter(entries.iter().map(|entry| entry.stored)).concat();
        if run.len() > RUN_BYTES_MAX && entries.len() > 1 {
            let (low, high) = entries.split_at(entries.len() / 2);
            self.store(low);
            self.store(high);
        } else if let Some(first) = entries.first().and_then(Entry::subject) {
            self.runs.insert(first, run.into());
            self.order.extend(earliest(entries));
        }
    }
}

fn encode<T: Serialize>(subject: &FlagSubject, until: Timestamp, value: &T) -> Vec<u8> {
    let value = in_snapshot_of(VERSION, || postcard::to_vec(value)).unwrap_or_default();
    let capacity = ENTRY_BYTES_USUAL + value.len();
    encode_with_capacity(&(key_of(subject), until, value), capacity)
}

fn key_of(subject: &FlagSubject) -> Vec<u8> {
    encode_with_capacity(subject, ENTRY_BYTES_USUAL)
}

fn encode_with_capacity(value: &impl Serialize, capacity: usize) -> Vec<u8> {
    postcard::serialize_with_flavor(value, Vec::with_capacity(capacity)).unwrap_or_default()
}

impl<T: Serialize + DeserializeOwned> ExpiringMap<T> {
    pub(crate) fn get(&self, subject: &FlagSubject) -> Option<(Timestamp, T)> {
        let (run, key) = (self.run_of(subject)?, key_of(subject));
        entries(run).find(|entry| entry.key == key)?.decode()
    }

    pub(crate) fn insert(&mut self, subject: &FlagSubject, until: Timestamp, value: &T) {
        self.replace(subject, &encode(subject, until, value));
    }

    pub(crate) fn remove(&mut self, subject: &FlagSubject) -> Option<(Timestamp, T)> {
        self.get(subject).inspect(|_| self.replace(subject, &[]))
    }

    /// Removes the entry with the earliest deadline. Of several, it is the one with the lowest subject.
    pub(crate) fn take_earliest(&mut self) -> Option<(Timestamp, T)> {
        let (_, subject) = self.order.first()?.clone();
        self.remove(&subject)
    }

    pub(crate) fn take_due(&mut self, now: Timestamp) -> Option<T> {
        self.next_due().filter(|until| *until <= now)?;
        self.take_earliest().map(|(_, value)| value)
    }

    pub(crate) fn values(&self) -> impl Iterator<Item = T> {
        self.entries().filter_map(|entry| Some(entry.decode()?.1))
    }

    /// Changes the values whose encoding contains these bytes.
    pub(crate) fn change_containing(&mut self, bytes: &[u8], change: impl Fn(&mut T)) {
        let runs = self.runs.values().filter(|run| memchr::memmem::find(run, bytes).is_some());
        for run in Vec::from_iter(runs.cloned()) {
            for entry in entries(&run).filter(|entry| memchr::memmem::find(entry.value, bytes).is_some()) {
                if let Some((subject, (until, mut value))) = entry.subject().zip(entry.decode()) {
                    change(&mut value);
                    self.insert(&subject, until, &value);
                }
            }
        }
    }
}

impl<T> Default for ExpiringMap<T> {
    fn default() -> Self {
        ExpiringMap {
            runs: BTreeMap::new(),
            order: BTreeSet::new(),
            len: 0,
            bytes: 0,
            checksum: 0,
            values: PhantomData,
        }
    }
}

impl<T> PartialEq for ExpiringMap<T> {
    fn eq(&self, other: &Self) -> bool {
        self.entries().map(|entry| entry.encoded).eq(other.entries().map(|entry| entry.encoded))
    }
}

impl<T> Eq for ExpiringMap<T> {}

/// It is stored like a map from subjects to pairs.
impl<T: Serialize + DeserializeOwned> Serialize for ExpiringMap<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        // A digest blocks the projector. No map had this size before feature level 14.
        if is_digest() && self.len > PLACES_MAX {
            return (self.len, self.checksum).serialize(serializer);
        }
        let mut map = serializer.serialize_map(Some(self.len))?;
        for entry in self.entries() {
            let decoded = entry.subject().zip(entry.decode::<T>());
            let (subject, pair) = decoded.ok_or_else(|| serde::ser::Error::custom("an unreadable entry"))?;
            map.serialize_entry(&subject, &pair)?;
        }
        map.end()
    }
}

impl<'de, T: Serialize + DeserializeOwned> Deserialize<'de> for ExpiringMap<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(ExpiringMap::default())
    }
}

impl<'de, T: Serialize + DeserializeOwned> Visitor<'de> for ExpiringMap<T> {
    type Value = Self;

    fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str("a map with ascending subjects")
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut map: A) -> Result<Self, A::Error> {
        let mut run = Vec::new();
        let mut last = None;
        let mut flush = |run: Vec<u8>| {
            let all = Vec::from_iter(entries(&run));
            all.iter().for_each(|entry| self.count(entry));
            self.store(&all);
        };
        while let Some((subject, (until, value))) = map.next_entry::<FlagSubject, (Timestamp, T)>()? {
            let encoded = encode(&subject, until, &value);
            if last.replace(subject) >= last {
                return Err(serde::de::Error::custom("the subjects do not ascend"));
            }
            if run.len() + encoded.len() > RUN_BYTES_MAX {
                flush(std::mem::take(&mut run));
            }
            run.extend(encoded);
        }
        flush(run);
        Ok(self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(40))]

        #[test]
        fn it_behaves_and_is_stored_like_an_ordered_map(
            steps in prop::collection::vec((0..5_u8, 0..60_u32, 0..9_u64, 0..400_usize), 0..200),
        ) {
            let mut map = ExpiringMap::default();
            let mut model = BTreeMap::<FlagSubject, (Timestamp, String)>::new();
            for (action, key, until, length) in steps {
                let subject = FlagSubject::Asn(key);
                match action {
                    0 => prop_assert_eq!(map.remove(&subject), model.remove(&subject)),
                    1 => {
                        let first = model.iter().min_by_key(|(_, (until, _))| *until).map(|(key, _)| key.clone());
                        prop_assert_eq!(map.take_earliest(), first.and_then(|key| model.remove(&key)));
                    }
                    _ => {
                        map.insert(&subject, Timestamp::from_millis(until), &"x".repeat(length));
                        model.insert(subject, (Timestamp::from_millis(until), "x".repeat(length)));
                    }
                }
            }
            let stored = postcard::to_vec(&map).unwrap();
            prop_assert_eq!(&stored, &postcard::to_vec(&model).unwrap());
            let read: ExpiringMap<String> = postcard::from_bytes(&stored).unwrap();
            prop_assert_eq!((read.checksum, read.bytes, read.next_due()), (map.checksum, map.bytes, map.next_due()));
            prop_assert_eq!(&read, &map);
            // Digests of released versions contain this sum.
            let hash = |(subject, (until, text)): (&FlagSubject, &(Timestamp, String))| {
                let hashed = postcard::to_vec(&(subject, until, postcard::to_vec(text).unwrap())).unwrap();
                u128::from_le_bytes(Sha256::digest(hashed)[..16].try_into().unwrap())
            };
            prop_assert_eq!(map.checksum, model.iter().map(hash).fold(0, u128::wrapping_add));
        }
    }
}
