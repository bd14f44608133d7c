//! A list that is empty for most devices, and then costs one pointer.

use serde::{Deserialize, Serialize};
use std::ops::{Deref, DerefMut};

/// Invariant: a boxed list is not empty.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct RareList<T>(
    #[allow(clippy::box_collection, reason = "a pointer, not three words")] Option<Box<Vec<T>>>,
);

impl<T> RareList<T> {
    pub(crate) const EMPTY: Self = RareList(None);

    pub(crate) fn push(&mut self, item: T) {
        self.change(|items| {
            // Most have one item, and the default capacity of four would waste memory for a million devices.
            items.reserve_exact(1);
            items.push(item);
        });
    }

    /// Takes out the item at `at`, which must be there.
    pub(crate) fn remove(&mut self, at: usize) -> T {
        self.change(|items| items.remove(at))
    }

    /// Removes items for which `keep` is false, and frees their memory.
    pub(crate) fn retain(&mut self, keep: impl FnMut(&T) -> bool) {
        if self.is_empty() {
            return;
        }
        self.change(|items| {
            items.retain(keep);
            items.shrink_to_fit();
        });
    }

    fn change<R>(&mut self, change: impl FnOnce(&mut Vec<T>) -> R) -> R {
        let mut items = self.0.take().unwrap_or_default();
        let result = change(&mut items);
        if !items.is_empty() {
            self.0 = Some(items);
        }
        result
    }

    pub(crate) fn clear(&mut self) {
        self.0 = None;
    }
}

impl<T> From<Vec<T>> for RareList<T> {
    fn from(items: Vec<T>) -> Self {
        RareList((!items.is_empty()).then(|| Box::new(items)))
    }
}

impl<T> Default for RareList<T> {
    fn default() -> Self {
        RareList(None)
    }
}

impl<T> Deref for RareList<T> {
    type Target = [T];
    fn deref(&self) -> &[T] {
        self.0.as_deref().map(Vec::as_slice).unwrap_or_default()
    }
}

impl<T> DerefMut for RareList<T> {
    fn deref_mut(&mut self) -> &mut [T] {
        self.0.as_deref_mut().map(Vec::as_mut_slice).unwrap_or_default()
    }
}

impl<T: std::fmt::Debug> std::fmt::Debug for RareList<T> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        std::fmt::Debug::fmt(&**self, f)
    }
}

impl<T: Serialize> Serialize for RareList<T> {
    /// Serialized as a list.
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self[..].serialize(serializer)
    }
}

impl<'de, T: Deserialize<'de>> Deserialize<'de> for RareList<T> {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Vec::deserialize(deserializer).map(RareList::from)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn it_behaves_and_is_stored_like_a_list(changes in prop::collection::vec((0u8..6, any::<u32>()), 0..40)) {
            let (mut seldom, mut list) = (RareList::default(), Vec::new());
            for (change, item) in changes {
                match change {
                    0 => {
                        seldom.clear();
                        list.clear();
                    },
                    1 if !list.is_empty() => {
                        let at = item as usize % list.len();
                        prop_assert_eq!(seldom.remove(at), list.remove(at));
                    }
                    2 => {
                        seldom.retain(|kept| kept % 2 == item % 2);
                        list.retain(|kept| kept % 2 == item % 2);
                    }
                    _ => {
                        seldom.push(item);
                        list.push(item);
                    },
                }
                prop_assert_eq!(&seldom[..], &list[..]);
                prop_assert_eq!(seldom.0.is_none(), list.is_empty());
                let stored = postcard::to_vec(&seldom).unwrap();
                prop_assert_eq!(&stored, &postcard::to_vec(&list).unwrap());
                prop_assert_eq!(&postcard::from_bytes::<RareList<u32>>(&stored).unwrap(), &seldom);
            }
        }
    }
}
