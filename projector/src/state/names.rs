//! Labels of units and references of codes, by slot and by the code's index. An unnamed item costs one pointer.

use super::cached_digest::EncodeError;
use super::pages::{Pages, Position};
use crate::text::names::{key, same};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hash, Hasher};

/// Invariant: no text is empty.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(bound = "K: Position")]
pub(crate) struct Names<K = u32> {
    texts: Pages<Option<Box<str>>, K>,
}

impl<K: Position> Names<K> {
    pub(crate) fn len(&self) -> usize {
        self.texts.len()
    }

    pub(crate) fn get(&self, at: K) -> Option<&str> {
        self.texts.get(at)?.as_deref()
    }

    /// Sets the name of the item at `at`, or erases it with an empty text. False if that changes nothing.
    pub(crate) fn set(&mut self, at: K, text: &str) -> bool {
        if self.get(at).unwrap_or_default() == text {
            return false;
        }
        while self.texts.len() <= at.offset() {
            self.texts.push(None);
        }
        if let Some(place) = self.texts.get_mut(at) {
            *place = (!text.is_empty()).then(|| text.into());
        }
        true
    }

    pub(crate) fn digest(&self) -> Result<[u8; 32], EncodeError> {
        self.texts.digest()
    }

    pub(crate) fn is_sound(&self) -> bool {
        self.texts.iter().flatten().all(|text| !text.is_empty())
    }
}

/// Finds items by their full name, however it is spelled. Only views query it, because the projector must not depend on
/// Unicode tables.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct NameIndex<K = u32>(BTreeSet<(u64, K)>);

impl<K: Position> NameIndex<K> {
    pub(crate) fn of(names: &Names<K>) -> Self {
        NameIndex(
            names.texts.numbered().filter_map(|(at, text)| Some((hash(text.as_deref()?), at))).collect(),
        )
    }

    /// Like [`Names::set`], and also updates this index.
    pub(crate) fn rename(&mut self, names: &mut Names<K>, at: K, text: &str) -> bool {
        if let Some(former) = names.get(at) {
            self.0.remove(&(hash(former), at));
        }
        self.0.extend((!text.is_empty()).then(|| (hash(text), at)));
        names.set(at, text)
    }

    /// The items of this name, ascending from `from` on.
    pub(crate) fn find<'a>(
        &'a self,
        names: &'a Names<K>,
        name: &'a str,
        from: K,
    ) -> impl Iterator<Item = K> + 'a {
        let hash = hash(name);
        let alike = self.0.range((hash, from)..=(hash, u32::MAX.into())).map(|(_, at)| *at);
        alike.filter(move |at| names.get(*at).is_some_and(|own| same(own, name)))
    }
}

fn hash(name: &str) -> u64 {
    let mut hasher = DefaultHasher::new();
    key(name).hash(&mut hasher);
    hasher.finish()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_is_set_changed_and_erased_without_a_trace() {
        let mut names = Names::<u32>::default();
        assert!(names.set(70, "SN 0070") && !names.set(70, "SN 0070"));
        assert_eq!((names.get(70), names.get(69), names.get(71)), (Some("SN 0070"), None, None));
        assert!(!names.set(500, ""), "who has no name loses none");
        assert!(names.set(70, "") && names.get(70).is_none());
        let bytes = postcard::to_vec(&names).unwrap();
        assert!(!bytes.windows(4).any(|part| part == b"0070"));
        assert!(names.is_sound());
    }
}
