//! A growing list with a cheap copy and a cheap digest.
//!
//! Items are stored in pages, which copies share until one side changes them (copy on write), so freezing a million
//! devices takes milliseconds. For the digest, items are hashed in parts, and only changed parts are hashed again.
//! All nodes must use the same parts; the page size matters only to the allocator.

use super::cached_digest::{CachedDigest, EncodeError};
use crate::parallel::{DoAll, in_parts};
use events::ids::Slot;
use serde::de::{SeqAccess, Visitor};
use serde::ser::SerializeSeq;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use std::marker::PhantomData;
use std::ops::Range;
use triomphe::Arc;

/// The number of items per page, unless they are large. With its reference count, a page is at most as large as 64
/// items, which matches the allocator's size classes. A full 64 items would need the next size class, which is a
/// quarter larger for rows.
const ITEMS: usize = 63;
/// The largest size that jemalloc allocates within a larger run. Larger allocations get memory pages of their own and
/// one more to vary their alignment, which wastes memory with huge pages.
pub(crate) const PAGE_BYTES_MAX: usize = 14 * 1024;
/// Items that are hashed as one part. This is a part of the digest's definition.
const PART: usize = 64;
/// Parts that are hashed as one piece of work.
const PARTS_AT_ONCE: usize = 128;

/// The type of a list's indices.
pub(crate) trait Position: Copy + Ord + From<u32> + Into<u32> + Send + Sync {
    #[inline]
    fn offset(self) -> usize {
        self.into() as usize
    }

    fn at(offset: usize) -> Self {
        u32::try_from(offset).unwrap_or(u32::MAX).into()
    }

    /// Up to `count` indices, from this one on, of a list with `length` items.
    fn take(self, count: u32, length: usize) -> impl Iterator<Item = Self> {
        (self.offset()..length).take(count as usize).map(Self::at)
    }
}

impl Position for u32 {}
impl Position for Slot {}

/// Items are added and changed, never removed, so an index always refers to the same item. A full page is one
/// allocation, so an item is found with one access to the list of pages.
#[derive(Clone, Debug)]
pub(crate) struct Pages<T, K = u32, const PAGE: usize = ITEMS> {
    full: Vec<Arc<[T; PAGE]>>,
    /// The items after the last full page; always fewer than a page.
    tail: Arc<Vec<T>>,
    /// The digests of full parts. They are derived, so they are neither compared nor stored. They are kept outside the
    /// pages, so that hashing does not copy shared pages.
    digests: Vec<CachedDigest>,
    key: PhantomData<K>,
}

impl<T, K, const PAGE: usize> Default for Pages<T, K, PAGE> {
    fn default() -> Self {
        Pages { full: Vec::new(), tail: Arc::default(), digests: Vec::new(), key: PhantomData }
    }
}

impl<T: PartialEq, K, const PAGE: usize> PartialEq for Pages<T, K, PAGE> {
    fn eq(&self, other: &Self) -> bool {
        self.full == other.full && self.tail == other.tail
    }
}

impl<T: Eq, K, const PAGE: usize> Eq for Pages<T, K, PAGE> {}

impl<T, K: Position, const PAGE: usize> Pages<T, K, PAGE> {
    pub(crate) fn len(&self) -> usize {
        self.full.len() * PAGE + self.tail.len()
    }

    /// The index of the next item.
    pub(crate) fn end(&self) -> K {
        K::at(self.len())
    }

    pub(crate) fn get(&self, index: K) -> Option<&T> {
        let (page, at) = Self::page_and_offset(index);
        match self.full.get(page) {
            Some(items) => Some(&items[at]),
            None if page == self.full.len() => self.tail.get(at),
            None => None,
        }
    }

    /// An item that must exist. A replica must not panic if it is missing, so only a debug build does.
    #[track_caller]
    pub(crate) fn existing(&self, index: K) -> Option<&T> {
        debug_assert!(index < self.end(), "the item {} does not exist", index.offset());
        self.get(index)
    }

    /// Like [`Pages::get`], but also reads the page's reference count and the part's digest, so that everything that
    /// [`Pages::get_mut`] needs is in the cache.
    #[inline]
    pub(crate) fn prefetch(&self, index: K) -> Option<(&T, bool)> {
        let (page, at) = Self::page_and_offset(index);
        let is_cached = self.digests.get(index.offset() / PART).is_some_and(CachedDigest::prefetch);
        match self.full.get(page) {
            Some(items) => Some((&items[at], items.is_unique() & !is_cached)),
            None => Some((self.get(index)?, self.tail.is_unique())),
        }
    }

    #[inline]
    fn page_and_offset(index: K) -> (usize, usize) {
        (index.offset() / PAGE, index.offset() % PAGE)
    }

    /// The items with this key, in a list that is ordered by `key_of`.
    pub(crate) fn with_key<S: Ord>(&self, key: S, key_of: impl Fn(&T) -> S) -> impl Iterator<Item = &T> {
        let (mut first, mut end) = (0, u32::try_from(self.len()).unwrap_or(u32::MAX));
        while first < end {
            let middle = first.midpoint(end);
            match self.get(middle.into()).is_some_and(|item| key_of(item) < key) {
                true => first = middle + 1,
                false => end = middle,
            }
        }
        (first..).map_while(move |at| self.get(at.into()).filter(|item| key_of(item) == key))
    }

    pub(crate) fn iter(&self) -> impl DoubleEndedIterator<Item = &T> + '_ {
        self.full.iter().flat_map(|page| page.iter()).chain(self.tail.iter())
    }

    /// Items with their indices.
    pub(crate) fn numbered(&self) -> impl DoubleEndedIterator<Item = (K, &T)> + '_ {
        (0..=self.full.len()).flat_map(|page| {
            let items = self.full.get(page).map_or(&self.tail[..], |items| &items[..]);
            let first = page * PAGE;
            let index = move |at| K::at(first + at);
            items.iter().enumerate().map(move |(at, item)| (index(at), item))
        })
    }
}

impl<T: Clone, K: Position, const PAGE: usize> Pages<T, K, PAGE> {
    #[inline]
    pub(crate) fn get_mut(&mut self, index: K) -> Option<&mut T> {
        let ((page, at), full) = (Self::page_and_offset(index), self.full.len());
        // Checked before the page is copied, so that a missing item costs no copy.
        let is_there = page < full || page == full && at < self.tail.len();
        if let Some(digest) = self.digests.get_mut(index.offset() / PART).filter(|_| is_there) {
            digest.invalidate();
        }
        match self.full.get_mut(page) {
            Some(items) => Some(&mut Arc::make_mut(items)[at]),
            None => is_there.then(|| Arc::make_mut(&mut self.tail).get_mut(at)).flatten(),
        }
    }

    /// See [`Pages::existing`].
    #[track_caller]
    pub(crate) fn existing_mut(&mut self, index: K) -> Option<&mut T> {
        debug_assert!(index < self.end(), "the item {} does not exist", index.offset());
        self.get_mut(index)
    }

    /// Adds an item and returns its index.
    pub(crate) fn push(&mut self, item: T) -> K {
        let index = self.len();
        let tail = Arc::make_mut(&mut self.tail);
        // Allocates a whole page at once, since growing lists would fragment the memory.
        tail.reserve_exact(PAGE - tail.len());
        tail.push(item);
        if tail.len() == PAGE {
            let items = std::mem::take(tail);
            self.full.extend(full_page(items));
        }
        if self.len().is_multiple_of(PART) {
            self.digests.push(CachedDigest::default());
        }
        K::at(index)
    }
}

/// None unless there are exactly as many items as in a page.
fn full_page<T, const PAGE: usize>(items: Vec<T>) -> Option<Arc<[T; PAGE]>> {
    let items: Box<[T; PAGE]> = items.into_boxed_slice().try_into().ok()?;
    Some(Arc::from(items))
}

impl<T: Serialize, K: Position, const PAGE: usize> Pages<T, K, PAGE> {
    /// SHA-256 over the number of items and the digests of the parts, each over its items' postcard bytes.
    pub(crate) fn digest(&self) -> Result<[u8; 32], EncodeError> {
        let mut all = Sha256::new();
        all.update((self.len() as u64).to_le_bytes());
        for part in 0..self.len().div_ceil(PART) {
            all.update(self.digest_of(part)?);
        }
        Ok(all.finalize().into())
    }

    /// Hashes every full part, so that the next digest need not.
    pub(crate) fn hash_all(&self, do_all: DoAll<'_>) -> Result<(), EncodeError>
    where
        T: Send + Sync,
    {
        let hash = |mut parts: Range<u32>| parts.try_for_each(|part| self.digest_of(part as usize).map(drop));
        in_parts(self.digests.len(), PARTS_AT_ONCE, do_all, hash).into_iter().collect()
    }

    fn digest_of(&self, part: usize) -> Result<[u8; 32], EncodeError> {
        let indices = part * PART..self.len().min((part + 1) * PART);
        let items = || Vec::from_iter(indices.filter_map(|index| self.get(K::at(index))));
        self.digests.get(part).unwrap_or(&CachedDigest::default()).get_or_hash(items)
    }
}

impl<T: Serialize, K: Position, const PAGE: usize> Serialize for Pages<T, K, PAGE> {
    /// Serialized as one list, independent of the pages.
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut list = serializer.serialize_seq(Some(self.len()))?;
        self.iter().try_for_each(|item| list.serialize_element(item))?;
        list.end()
    }
}

impl<'de, T: Deserialize<'de>, K, const PAGE: usize> Deserialize<'de> for Pages<T, K, PAGE> {
    /// Deserializes page by page, because loading a million records into one list would double the node's memory use.
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_seq(PagesVisitor::<T, K, PAGE>(PhantomData))
    }
}

struct PagesVisitor<T, K, const PAGE: usize>(PhantomData<(T, K)>);

impl<'de, T: Deserialize<'de>, K, const PAGE: usize> Visitor<'de> for PagesVisitor<T, K, PAGE> {
    type Value = Pages<T, K, PAGE>;

    fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str("a list")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Pages<T, K, PAGE>, A::Error> {
        let (mut full, mut tail) = (Vec::new(), Vec::with_capacity(PAGE));
        while let Some(item) = items.next_element()? {
            tail.push(item);
            if tail.len() == PAGE {
                full.extend(full_page(std::mem::replace(&mut tail, Vec::with_capacity(PAGE))));
            }
        }
        let parts = (full.len() * PAGE + tail.len()) / PART;
        // Clones would share one cell.
        let digests = std::iter::repeat_with(CachedDigest::default).take(parts).collect();
        Ok(Pages { full, tail: Arc::new(tail), digests, key: PhantomData })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn a_digest_with_cached_pages_equals_one_made_from_scratch(
            changes in prop::collection::vec((any::<bool>(), any::<u16>(), any::<u32>()), 0..400),
        ) {
            let mut pages: Pages<u32> = numbers(130);
            let mut copy = pages.clone();
            for (push, at, value) in changes {
                match pages.get_mut(u32::from(at) % 300).filter(|_| !push) {
                    Some(item) => *item = value,
                    None => {
                        pages.push(value);
                    },
                }
                if value % 5 == 0 {
                    pages.digest().unwrap();
                }
                // A copy is hashed only after the original has changed further.
                if value % 7 == 0 {
                    prop_assert_eq!(copy.digest(), Ok(digest_of_list(&Vec::from_iter(copy.iter().copied()))));
                    copy = pages.clone();
                }
            }
            let fresh: Pages<u32> =
                postcard::from_bytes(&postcard::to_vec(&pages).unwrap()).unwrap();
            prop_assert_eq!(pages.digest().unwrap(), fresh.digest().unwrap());
        }
    }

    /// The definition of a list's digest, independent of pages.
    fn digest_of_list(list: &[u32]) -> [u8; 32] {
        let mut all = Sha256::new();
        all.update((list.len() as u64).to_le_bytes());
        for part in list.chunks(64) {
            all.update(Sha256::digest(postcard::to_vec(part).unwrap()));
        }
        all.finalize().into()
    }

    #[test]
    fn a_digest_depends_on_parts_of_64_items_and_not_on_pages() {
        for count in [0, 1, 62, 63, 64, 65, 126, 128, 200, 64 * 130 + 1] {
            let list: Vec<u32> = (0..count).collect();
            let stored = postcard::to_vec(&list).unwrap();
            let pages: Pages<u32> = postcard::from_bytes(&stored).unwrap();
            let small: Pages<u32, u32, 18> = postcard::from_bytes(&stored).unwrap();
            small.hash_all(&|works| works.into_iter().rev().for_each(|work| work())).unwrap();
            let digests = [numbers(count).digest(), pages.digest(), small.digest()];
            assert!(digests.iter().all(|digest| *digest == Ok(digest_of_list(&list))), "{count} items");
        }
    }

    fn numbers(count: u32) -> Pages<u32> {
        let mut pages: Pages<u32> = Pages::default();
        (0..count).for_each(|n| {
            pages.push(n);
        });
        pages
    }

    #[test]
    fn a_copy_shares_every_page_until_one_side_changes_it_and_neither_sees_the_others_change() {
        let mut pages = numbers(200);
        let mut copy = pages.clone();
        let shared = |a: &Pages<u32>, b: &Pages<u32>| {
            let full = a.full.iter().zip(&b.full).filter(|(a, b)| Arc::ptr_eq(a, b)).count();
            full + usize::from(Arc::ptr_eq(&a.tail, &b.tail))
        };
        assert_eq!(shared(&pages, &copy), 4);
        *pages.get_mut(70).unwrap() = 7;
        assert_eq!(shared(&pages, &copy), 3);
        copy.push(200);
        assert_eq!(shared(&pages, &copy), 2);
        assert_eq!((pages.len(), copy.len()), (200, 201));
        assert_eq!((pages.get(70), copy.get(70)), (Some(&7), Some(&70)));
        assert!(pages.get_mut(200).is_none() && pages.get_mut(9999).is_none());
    }

    #[test]
    fn a_digest_is_right_while_a_copy_shares_the_pages_and_after() {
        let mut pages = numbers(200);
        let copy = pages.clone();
        let shared = pages.digest().unwrap();
        drop(copy);
        assert_eq!(pages.digest().unwrap(), shared);
        let copy = pages.clone();
        *pages.get_mut(3).unwrap() = 1_000;
        assert_ne!(pages.digest().unwrap(), shared);
        assert_eq!(copy.digest().unwrap(), shared);
    }

    #[test]
    fn pages_are_stored_as_one_list() {
        let stored = postcard::to_vec(&numbers(130)).unwrap();
        assert_eq!(stored, postcard::to_vec(&(0..130).collect::<Vec<u32>>()).unwrap());
        assert_eq!(postcard::from_bytes::<Pages<u32>>(&stored).unwrap(), numbers(130));
    }

    #[test]
    fn a_changed_item_changes_the_digest() {
        let mut pages: Pages<u32> = Pages::default();
        (0..200).for_each(|n| {
            pages.push(n);
        });
        let before = pages.digest().unwrap();
        *pages.get_mut(130).unwrap() = 7;
        assert_ne!(pages.digest().unwrap(), before);
    }
}
