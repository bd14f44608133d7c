//! Searches by user input: an id prefix, a label or a reference.
//!
//! There is no search index. The caller scans in chunks, so that it blocks the projector for only one chunk at a time.

mod fuzzy_words;

use crate::apply::projector::Projector;
use crate::state::license::{code_of, license_id};
use crate::state::pages::Position;
use crate::text::names::{base_letters, letters};
use events::ids::{DeviceId, LicenseId, Slot};
use fuzzy_words::FuzzyWords;
use std::ops::RangeInclusive;
use std::str::FromStr;

/// A shorter prefix of a device id matches too many devices.
const ID_LETTERS_MIN: usize = 4;
const ID_LETTERS: usize = 26;

/// Search words, reduced to letters and digits in lower case.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SearchWords {
    plain: String,
    /// The same without accents.
    base: String,
    /// The range of device ids with this prefix.
    devices: Option<RangeInclusive<DeviceId>>,
    /// The range of license ids with this prefix, if the words start like a license id.
    licenses: Option<RangeInclusive<LicenseId>>,
}

/// An item whose id begins with the words, or whose name contains them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Hit<T> {
    pub what: T,
    /// True if the id matched, false if the name did.
    pub by_id: bool,
    /// The words equal the whole name.
    pub whole: bool,
}

impl SearchWords {
    /// None if there is no letter or digit in `words`.
    #[must_use]
    pub fn new(words: &str) -> Option<Self> {
        let (mut plain, mut base, words) = (String::new(), String::new(), words.trim());
        letters(words, &mut plain);
        base_letters(words, &mut base);
        let licenses =
            after(LicenseId::PREFIX, words).and_then(|rest| ids_that_begin(LicenseId::PREFIX, rest));
        (!plain.is_empty()).then(|| SearchWords { plain, base, devices: devices_that_begin(words), licenses })
    }

    /// Whether a name contains the words; `Some(true)` if they equal it.
    #[must_use]
    pub fn is_in(&self, name: &str) -> Option<bool> {
        self.is_in_with(name, &mut String::new())
    }

    fn is_in_with(&self, name: &str, room: &mut String) -> Option<bool> {
        letters(name, room);
        room.contains(&self.plain).then(|| *room == self.plain)
    }
}

fn after<'a>(prefix: &str, words: &'a str) -> Option<&'a str> {
    let (start, rest) = words.split_at_checked(prefix.len())?;
    start.eq_ignore_ascii_case(prefix).then_some(rest)
}

fn devices_that_begin(words: &str) -> Option<RangeInclusive<DeviceId>> {
    ids_that_begin(DeviceId::PREFIX, after(DeviceId::PREFIX, words).unwrap_or(words))
}

/// Ids sort like their text form, so ids with a common prefix form a range.
fn ids_that_begin<T: FromStr>(prefix: &str, letters: &str) -> Option<RangeInclusive<T>> {
    if !(ID_LETTERS_MIN..=ID_LETTERS).contains(&letters.len()) || !letters.is_ascii() {
        return None;
    }
    let missing = ID_LETTERS - letters.len();
    let first = format!("{prefix}{letters}{}", "0".repeat(missing));
    // The last character of an id encodes only three bits.
    let last = match missing {
        0 => first.clone(),
        _ => format!("{prefix}{letters}{}w", "z".repeat(missing - 1)),
    };
    Some(first.parse().ok()?..=last.parse().ok()?)
}

/// Collects the results of `hit` for `count` items starting at `from`; `None` if `from` is past the end.
pub(super) fn among<K: Position, T>(
    (from, count): (K, u32),
    length: usize,
    hit: impl FnMut(K) -> Option<T>,
) -> Option<Vec<T>> {
    (from.offset() < length && count > 0).then(|| from.take(count, length).filter_map(hit).collect())
}

impl Projector {
    /// The matches among `count` devices starting at `from`; `None` if `from` is past the end.
    #[must_use]
    pub fn devices_like(&self, sought: &SearchWords, from: Slot, count: u32) -> Option<Vec<Hit<Slot>>> {
        let mut room = String::new();
        among((from, count), self.state.records.len(), |slot| {
            let id = self.state.device_at(self.state.handle(slot)?);
            if sought.devices.as_ref().is_some_and(|devices| devices.contains(&id)) {
                let whole = sought.devices.as_ref().is_some_and(|devices| devices.start() == devices.end());
                return Some(Hit { what: slot, by_id: true, whole });
            }
            let whole = sought.is_in_with(self.state.labels.get(slot)?, &mut room)?;
            Some(Hit { what: slot, by_id: false, whole })
        })
    }

    /// Like [`Projector::devices_like`], but matches labels despite typos, and returns the number of typos.
    #[must_use]
    pub fn devices_almost_like(
        &self,
        sought: &SearchWords,
        from: Slot,
        count: u32,
    ) -> Option<Vec<(u8, Hit<Slot>)>> {
        let (mut misspelled, mut room) = (FuzzyWords::new(&sought.base), String::new());
        among((from, count), self.state.records.len(), |slot| {
            base_letters(self.state.labels.get(slot)?, &mut room);
            Some((misspelled.errors_in(&room)?, Hit { what: slot, by_id: false, whole: false }))
        })
    }

    /// The licenses whose ids begin with the words, among `count` licenses starting at `from`; `None` if there are no
    /// more to check.
    #[must_use]
    pub fn licenses_like(&self, sought: &SearchWords, from: u32, count: u32) -> Option<Vec<Hit<LicenseId>>> {
        let licenses = sought.licenses.as_ref()?;
        among((from, count), self.state.licenses.len(), |at| {
            let what = self.state.id_of_license(at).filter(|id| licenses.contains(id))?;
            Some(Hit { what, by_id: true, whole: licenses.start() == licenses.end() })
        })
    }

    /// The codes whose reference contains the words, among `count` codes starting at `from`. Returns their license ids,
    /// whether redeemed or not; `None` if `from` is past the last reference.
    #[must_use]
    pub fn references_like(
        &self,
        sought: &SearchWords,
        from: u32,
        count: u32,
    ) -> Option<Vec<Hit<LicenseId>>> {
        let mut room = String::new();
        among((from, count), self.state.references.len(), |at| {
            let whole = sought.is_in_with(self.state.references.get(at)?, &mut room)?;
            Some(Hit { what: self.license_of_code(at)?, by_id: false, whole })
        })
    }

    /// Like [`Projector::references_like`], but matches references despite typos, and returns the number of typos.
    #[must_use]
    pub fn references_almost_like(
        &self,
        sought: &SearchWords,
        from: u32,
        count: u32,
    ) -> Option<Vec<(u8, Hit<LicenseId>)>> {
        let (mut misspelled, mut room) = (FuzzyWords::new(&sought.base), String::new());
        among((from, count), self.state.references.len(), |at| {
            base_letters(self.state.references.get(at)?, &mut room);
            let errors = misspelled.errors_in(&room)?;
            Some((errors, Hit { what: self.license_of_code(at)?, by_id: false, whole: false }))
        })
    }

    fn license_of_code(&self, code: u32) -> Option<LicenseId> {
        Some(license_id(&self.state.codes.get(code)?.digest))
    }

    /// The reference of the code that names a license, redeemed or not.
    #[must_use]
    pub fn reference(&self, license: &LicenseId) -> Option<&str> {
        let code = self.state.code_at(&code_of(license))?;
        self.state.references.get(code)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn a_name_is_found_however_it_is_written() {
        let sought = |words| SearchWords::new(words).unwrap();
        assert_eq!(sought("sn 0070-11").is_in("SN-007011"), Some(true));
        assert_eq!(sought("7011").is_in("SN-007011"), Some(false));
        assert_eq!(sought("ÄRGER").is_in("ärger 12"), Some(false));
        assert_eq!(sought("Bu\u{308}ro Su\u{308}d").is_in("BÜRO SÜD"), Some(true));
        assert_eq!(sought("Büro").is_in("Bu\u{308}ro Su\u{308}d"), Some(false));
        assert_eq!(sought("7012").is_in("SN-007011"), None);
        assert_eq!(SearchWords::new(" -- "), None);
    }

    proptest! {
        #[test]
        fn an_id_prefix_matches_exactly_the_devices_that_start_with_it(id: [u8; 16], other: [u8; 16], letters in 4usize..=26) {
            let (id, other) = (DeviceId::from_bytes(id), DeviceId::from_bytes(other));
            let text = id.to_string();
            let begins = &text[4..4 + letters];
            for words in [begins.to_owned(), format!("dev_{begins}"), begins.to_uppercase()] {
                let range = devices_that_begin(&words).unwrap();
                prop_assert!(range.contains(&id));
                prop_assert_eq!(range.contains(&other), other.to_string()[4..].starts_with(begins));
            }
        }

        #[test]
        fn no_search_query_panics(words: String) {
            let _ = SearchWords::new(&words);
        }
    }
}
