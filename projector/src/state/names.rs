//! Labels of units and references of codes, by slot and by the code's index. An unnamed item costs one pointer.

use super::cached_digest::EncodeError;
use super::pages::Pages;
use crate::text::names::{key, same};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hash, Hasher};

/// Invariant: no text is empty.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Names {
    texts: Pages<Option<Box<str>>>,
}

impl Names {
    pub(crate) fn len(&self) -> usize {
        self.texts.len()
    }

    pub(crate) fn get(&self, at: u32) -> Option<&str> {
        self.texts.get(at)?.as_deref()
    }

    /// Sets the name of the item at `at`, or erases it with an empty text. False if that changes nothing.
    pub(crate) fn set(&mut self, at: u32, text: &str) -> bool {
        if self.get(at).unwrap_or_default() == text {
            return false;
        }
        while self.texts.len() <= at as usize {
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
pub(crate) struct NameIndex(BTreeSet<(u64, u32)>);

impl NameIndex {
    pub(crate) fn of(names: &Names) -> Self {
        NameIndex(
            names.texts.numbered().filter_map(|(at, text)| Some((hash(text.as_deref()?), at))).collect(),
        )
    }

    /// Like [`Names::set`], and also updates this index.
    pub(crate) fn rename(&mut self, names: &mut Names, at: u32, text: &str) -> bool {
        if let Some(former) = names.get(at) {
            self.0.remove(&(hash(former), at));
        }
        self.0.extend((!text.is_empty()).then(|| (hash(text), at)));
        names.set(at, text)
    }

    /// The items of this name, ascending from `from` on.
    pub(crate) fn find<'a>(
        &'a self,
        names: &'a Names,
        name: &'a str,
        from: u32,
    ) -> impl Iterator<Item = u32> + 'a {
        let hash = hash(name);
        let alike = self.0.range((hash, from)..=(hash, u32::MAX)).map(|(_, at)| *at);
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
        let mut names = Names::default();
        assert!(names.set(70, "SN 0070") && !names.set(70, "SN 0070"));
        assert_eq!((names.get(70), names.get(69), names.get(71)), (Some("SN 0070"), None, None));
        assert!(!names.set(500, ""), "who has no name loses none");
        assert!(names.set(70, "") && names.get(70).is_none());
        let bytes = postcard::to_vec(&names).unwrap();
        assert!(!bytes.windows(4).any(|part| part == b"0070"));
        assert!(names.is_sound());
    }
}
