//! A list whose items keep their numbers when others are removed. Copies share its parts (copy on write).
//!
//! Until an item is removed, its digest equals that of [`Pages`](super::pages::Pages), and so does its encoding below
//! feature level 13.

use super::cached_digest::{CachedDigest, EncodeError};
use super::level::Since;
use serde::ser::SerializeSeq;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use std::collections::BTreeMap;
use triomphe::Arc;

const PART: u32 = u64::BITS;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SparseList<T> {
    /// No part is empty.
    parts: BTreeMap<u32, Part<T>>,
    next: u32,
}

#[derive(Clone, Debug)]
struct Part<T> {
    /// One bit for each number that has an item.
    present: u64,
    items: Arc<Vec<T>>,
    digest: CachedDigest,
}

/// The next number, and the bits of each part. `None` if nothing was removed.
#[derive(Serialize, Deserialize)]
struct Layout(#[serde(with = "Since::<13>")] Option<(u32, Vec<(u32, u64)>)>);

impl<T: PartialEq> PartialEq for Part<T> {
    fn eq(&self, other: &Self) -> bool {
        self.present == other.present && self.items == other.items
    }
}

impl<T: Eq> Eq for Part<T> {}

impl<T> Part<T> {
    fn position(&self, number: u32) -> Option<usize> {
        let bit = 1 << (number % PART);
        (self.present & bit != 0).then(|| (self.present & (bit - 1)).count_ones() as usize)
    }
}

impl<T> Default for SparseList<T> {
    fn default() -> Self {
        SparseList { parts: BTreeMap::new(), next: 0 }
    }
}

impl<T> SparseList<T> {
    /// How many items were ever added.
    pub(crate) fn next_number(&self) -> u32 {
        self.next
    }

    pub(crate) fn count(&self) -> usize {
        self.parts.values().map(|part| part.items.len()).sum()
    }

    pub(crate) fn get(&self, number: u32) -> Option<&T> {
        let part = self.parts.get(&(number / PART))?;
        part.items.get(part.position(number)?)
    }

    pub(crate) fn iter(&self) -> impl DoubleEndedIterator<Item = &T> + '_ {
        self.parts.values().flat_map(|part| part.items.iter())
    }

    pub(crate) fn numbered(&self) -> impl Iterator<Item = (u32, &T)> + '_ {
        self.numbered_from(0)
    }

    pub(crate) fn numbered_from(&self, first: u32) -> impl Iterator<Item = (u32, &T)> + '_ {
        let all = self
            .parts
            .range(first / PART..)
            .flat_map(|(at, part)| numbers(*at, part.present).zip(part.items.iter()));
        all.skip_while(move |(number, _)| *number < first)
    }

    /// The number below which `is_before` is true of all items, in a list that is ordered by it.
    pub(crate) fn partition_point(&self, is_before: impl Fn(&T) -> bool) -> u32 {
        let (mut low, mut high) = (0, self.next);
        while low < high {
            let middle = low.midpoint(high);
            match self.numbered_from(middle).next().is_some_and(|(_, item)| is_before(item)) {
                true => low = middle + 1,
                false => high = middle,
            }
        }
        low
    }

    /// The items with this key, in a list that is ordered by `key_of`.
    pub(crate) fn with_key<K: Ord>(&self, key: K, key_of: impl Fn(&T) -> K) -> impl Iterator<Item = &T> {
        let first = self.partition_point(|item| key_of(item) < key);
        self.numbered_from(first).map_while(move |(_, item)| (key_of(item) == key).then_some(item))
    }

    fn layout(&self) -> Layout {
        let bits = self.parts.iter().map(|(at, part)| (*at, part.present));
        Layout((self.count() != self.next as usize).then(|| (self.next, bits.collect())))
    }
}

fn numbers(part: u32, present: u64) -> impl Iterator<Item = u32> {
    (0..PART)
        .filter(move |bit| present >> bit & 1 == 1)
        .map(move |bit| part.saturating_mul(PART).saturating_add(bit))
}

impl<T: Clone> SparseList<T> {
    pub(crate) fn get_mut(&mut self, number: u32) -> Option<&mut T> {
        let part = self.parts.get_mut(&(number / PART))?;
        let position = part.position(number)?;
        part.digest.invalidate();
        Arc::make_mut(&mut part.items).get_mut(position)
    }

    pub(crate) fn push(&mut self, item: T) -> u32 {
        let number = self.next;
        let part = self.parts.entry(number / PART).or_insert_with(|| Part {
            present: 0,
            items: Arc::default(),
            digest: CachedDigest::default(),
        });
        Arc::make_mut(&mut part.items).push(item);
        part.present |= 1 << (number % PART);
        part.digest.invalidate();
        self.next += 1;
        number
    }

    pub(crate) fn remove(&mut self, number: u32) -> Option<T> {
        let part = self.parts.get_mut(&(number / PART))?;
        let position = part.position(number)?;
        let items = Arc::make_mut(&mut part.items);
        let item = items.remove(position);
        items.shrink_to(items.len().next_power_of_two());
        part.present &= !(1 << (number % PART));
        part.digest.invalidate();
        if part.present == 0 {
            self.parts.remove(&(number / PART));
        }
        Some(item)
    }
}

impl<T: Serialize> SparseList<T> {
    pub(crate) fn digest(&self) -> Result<[u8; 32], EncodeError> {
        let mut all = Sha256::new_with_prefix(u64::from(self.next).to_le_bytes());
        for part in self.parts.values() {
            all.update(part.digest.get_or_hash(|| &*part.items)?);
        }
        all.update(postcard::to_vec(&self.layout())?);
        Ok(all.finalize().into())
    }
}

impl<T: Serialize> Serialize for SparseList<T> {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        struct Items<'a, T>(&'a SparseList<T>);
        impl<T: Serialize> Serialize for Items<'_, T> {
            fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                let mut list = serializer.serialize_seq(Some(self.0.count()))?;
                self.0.iter().try_for_each(|item| list.serialize_element(item))?;
                list.end()
            }
        }
        (Items(self), self.layout()).serialize(serializer)
    }
}

impl<'de, T: Deserialize<'de> + Clone> Deserialize<'de> for SparseList<T> {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let (items, Layout(layout)): (Vec<T>, _) = Deserialize::deserialize(deserializer)?;
        let mut list = SparseList::default();
        let Some((next, parts)) = layout else {
            items.into_iter().for_each(|item| _ = list.push(item));
            return Ok(list);
        };
        let all: Vec<_> = parts.into_iter().flat_map(|(at, present)| numbers(at, present)).collect();
        if all.len() != items.len() || !all.iter().chain([&next]).is_sorted_by(|one, later| one < later) {
            return Err(serde::de::Error::custom("the numbers of a list do not match its items"));
        }
        for (number, item) in all.into_iter().zip(items) {
            list.next = number;
            list.push(item);
        }
        Ok(SparseList { next, ..list })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::level::{VERSION, in_snapshot_of};
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn it_behaves_like_a_map_and_survives_a_snapshot(removed in prop::collection::vec(0..200u32, 0..600), limit in 0..200u32) {
            let (mut list, mut model) = (SparseList::default(), BTreeMap::new());
            model.extend((0..200u32).map(|item| (list.push(item), item)));
            list.digest().unwrap();
            for number in removed {
                prop_assert_eq!(list.remove(number), model.remove(&number));
            }
            let later = list.numbered_from(list.partition_point(|item| *item < limit));
            prop_assert!(later.eq(model.range(limit..).map(|(number, item)| (*number, item))));
            let mut read: SparseList<u32> = in_snapshot_of(VERSION, || postcard::from_bytes(&postcard::to_vec(&list).unwrap())).unwrap();
            prop_assert_eq!((read.digest(), read.push(0)), (list.digest(), 200));
        }
    }
}
