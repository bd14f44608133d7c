//! A list that nearly always has `N` items. These are stored inline, which saves an allocation for each of a million
//! devices.

use serde::{Deserialize, Serialize};
use std::ops::{Deref, DerefMut};

/// Usually exactly `N` items, but any other number is possible.
#[derive(Clone)]
pub(crate) enum InlineList<T, const N: usize> {
    Here([T; N]),
    Other(Box<[T]>),
}

impl<T, const N: usize> InlineList<T, N> {
    /// Changes the list as a whole.
    pub(crate) fn change<R>(&mut self, change: impl FnOnce(&mut Vec<T>) -> R) -> R {
        let mut items = Vec::from(std::mem::take(self));
        let result = change(&mut items);
        *self = InlineList::from(items);
        result
    }
}

impl<T, const N: usize> Default for InlineList<T, N> {
    /// Empty.
    fn default() -> Self {
        InlineList::Other(Box::default())
    }
}

impl<T, const N: usize> From<Vec<T>> for InlineList<T, N> {
    fn from(items: Vec<T>) -> Self {
        items
            .try_into()
            .map_or_else(|items: Vec<T>| InlineList::Other(items.into_boxed_slice()), InlineList::Here)
    }
}

impl<T: Copy, const N: usize> From<&[T]> for InlineList<T, N> {
    fn from(items: &[T]) -> Self {
        items.try_into().map_or_else(|_| InlineList::Other(items.into()), InlineList::Here)
    }
}

impl<T, const N: usize> From<InlineList<T, N>> for Vec<T> {
    fn from(usual: InlineList<T, N>) -> Self {
        match usual {
            InlineList::Here(items) => Vec::from(items),
            InlineList::Other(items) => items.into_vec(),
        }
    }
}

impl<T, const N: usize> Deref for InlineList<T, N> {
    type Target = [T];
    fn deref(&self) -> &[T] {
        match self {
            InlineList::Here(items) => items,
            InlineList::Other(items) => items,
        }
    }
}

impl<T, const N: usize> DerefMut for InlineList<T, N> {
    fn deref_mut(&mut self) -> &mut [T] {
        match self {
            InlineList::Here(items) => items,
            InlineList::Other(items) => items,
        }
    }
}

impl<T: PartialEq, const N: usize> PartialEq for InlineList<T, N> {
    fn eq(&self, other: &Self) -> bool {
        **self == **other
    }
}

impl<T: Eq, const N: usize> Eq for InlineList<T, N> {}

impl<T: std::fmt::Debug, const N: usize> std::fmt::Debug for InlineList<T, N> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        std::fmt::Debug::fmt(&**self, f)
    }
}

impl<T: Serialize, const N: usize> Serialize for InlineList<T, N> {
    /// Serialized as a list.
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self[..].serialize(serializer)
    }
}

impl<'de, T: Deserialize<'de>, const N: usize> Deserialize<'de> for InlineList<T, N> {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Vec::deserialize(deserializer).map(InlineList::from)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn it_behaves_and_is_stored_like_a_list(changes in prop::collection::vec(any::<(bool, u32)>(), 0..40)) {
            let (mut usual, mut list) = (InlineList::<u32, 3>::default(), Vec::new());
            for (push, item) in changes {
                let change = |list: &mut Vec<u32>| match push {
                    true => list.push(item),
                    false => list.truncate(list.len().saturating_sub(1)),
                };
                usual.change(change);
                change(&mut list);
                prop_assert_eq!(matches!(usual, InlineList::Here(_)), list.len() == 3);
                prop_assert_eq!(&usual[..], &list[..]);
                let stored = postcard::to_vec(&usual).unwrap();
                prop_assert_eq!(&stored, &postcard::to_vec(&list).unwrap());
                prop_assert_eq!(&postcard::from_bytes::<InlineList<u32, 3>>(&stored).unwrap(), &usual);
            }
        }
    }
}
