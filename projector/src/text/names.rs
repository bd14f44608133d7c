//! Compares user-supplied names: labels, references, resellers and groups.
//!
//! The projector must not base state transitions on this, because the character tables change with the Unicode version.

use super::near::near;
use events::text::{is_blank, is_dash, is_quote};
use icu_normalizer::{ComposingNormalizerBorrowed, DecomposingNormalizerBorrowed};

/// Whether two texts are the same name, ignoring case, Unicode form, the number of spaces, and the style of dashes and
/// quotation marks.
#[must_use]
pub fn same(one: &str, other: &str) -> bool {
    one == other || key(one) == key(other)
}

/// The canonical spelling, shared by all texts that are the [`same`].
#[must_use]
pub fn key(text: &str) -> String {
    let plain = |letter: char| match letter {
        _ if is_dash(letter) => Some('-'),
        _ if is_quote(letter) => Some('\''),
        _ => Some(letter).filter(|letter| letter.is_whitespace() || !is_blank(*letter)),
    };
    let text: String = text.chars().filter_map(plain).collect();
    let text = text.split_whitespace().collect::<Vec<_>>().join(" ");
    if text.is_ascii() { text.to_ascii_lowercase() } else { composed(&text).collect() }
}

/// `None` if `name` is known; otherwise a warning that suggests the closest known name. `noun` is the singular term for
/// such a name.
#[must_use]
pub fn unknown<'a>(noun: &str, name: &str, known: impl IntoIterator<Item = &'a str>) -> Option<String> {
    let known: Vec<_> = known.into_iter().collect();
    if known.iter().any(|known| same(known, name)) {
        return None;
    }
    Some(format!("the cluster knows no {noun} {name}{}", did_you_mean(near(name, known))))
}

/// The end of a warning about an unknown name.
#[must_use]
pub fn did_you_mean(nearest: Option<&str>) -> String {
    nearest.map_or_else(String::new, |nearest| format!(" (did you mean `{nearest}`?)"))
}

/// The letters and digits of [`key`]. A search reuses the buffer `into` for each name.
pub(crate) fn letters(text: &str, into: &mut String) {
    letters_of(text, composed, into);
}

/// Like [`letters`], but without accents, which users often omit.
pub(crate) fn base_letters(text: &str, into: &mut String) {
    letters_of(text, decomposed, into);
}

fn letters_of<'a, I: Iterator<Item = char>>(text: &'a str, form: fn(&'a str) -> I, into: &mut String) {
    into.clear();
    match text.is_ascii() {
        true => into.extend(text.chars().filter(char::is_ascii_alphanumeric).map(|c| c.to_ascii_lowercase())),
        false => into.extend(form(text).filter(|letter| letter.is_alphanumeric())),
    }
}

fn composed(text: &str) -> impl Iterator<Item = char> {
    ComposingNormalizerBorrowed::new_nfc().normalize_iter(decomposed(text))
}

/// Lowercases the text. Converting to upper case first makes `ß` equal to `ss`, and unifies the two Greek sigmas. The
/// dot of the Turkish `İ` is dropped, since `i` already has one.
fn decomposed(text: &str) -> impl Iterator<Item = char> {
    let letters = DecomposingNormalizerBorrowed::new_nfkd().normalize_iter(text.chars());
    let letters =
        letters.flat_map(char::to_lowercase).flat_map(char::to_uppercase).flat_map(char::to_lowercase);
    let mut before = ' ';
    letters.filter(move |letter| (std::mem::replace(&mut before, *letter), *letter) != ('i', '\u{307}'))
}

/// A warning if a catalog exists and lacks this plan, with the closest name.
#[must_use]
pub fn missing_plan(name: &str, catalog: &[&str]) -> Option<String> {
    let is_missing =
        !catalog.is_empty() && !catalog.iter().any(|known| known.eq_ignore_ascii_case(name.trim()));
    let hint = || did_you_mean(super::near::near(name, catalog.iter().copied()));
    is_missing.then(|| format!("the plan `{name}` is not in the catalog{}", hint()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_is_the_same_in_every_form_and_case() {
        for (one, other) in [
            ("Büro Süd", "Bu\u{308}ro Su\u{308}d"),
            ("Büro Süd", " BÜRO\u{a0} SÜD\u{200b}"),
            ("O'Brien-Media", "O\u{2019}Brien\u{2013}Me\u{ad}dia"),
            ("Hauptstraße", "HAUPTSTRASSE"),
            ("İzmir Kapı", "izmir KAPI"),
            ("Οδός", "ΟΔΌΣ"),
            ("ＳＮ００７", "sn007"),
            ("ｶﾞｽ", "ガス"),
            ("서울", "\u{1109}\u{1165}\u{110b}\u{116e}\u{11af}"),
        ] {
            assert!(same(one, other), "{one}");
        }
        for (one, other) in [("Büro", "Buro"), ("order 1-12", "order 11-2"), ("ガス", "カス")] {
            assert!(!same(one, other), "{one}");
        }
    }
}
