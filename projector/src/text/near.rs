//! Spelling suggestions: finds the allowed word that differs from a misspelled word by a few letters.

use super::names::base_letters;
use super::typing_errors::TypedWord;

/// In longer words, one letter may differ for every this many letters.
const LETTERS_FOR_ONE: usize = 3;
/// Longer words are not treated as misspellings.
const CHARS_MAX: usize = 64;

/// The closest allowed word, if any is close enough.
pub(crate) fn near<'a>(word: &str, allowed: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    let mut word = TypedWord::new(letters(word).chars());
    if word.len() == 0 || word.len() > CHARS_MAX {
        return None;
    }
    let with_errors = |other: &'a str| (word.errors(letters(other).chars()), other);
    let (least, nearest) = allowed.into_iter().map(with_errors).min_by_key(|(errors, _)| *errors)?;
    (usize::from(least) <= word.len().div_ceil(LETTERS_FOR_ONE)).then_some(nearest)
}

/// `; did you mean NEAREST?`, or nothing.
pub(crate) fn hint<'a>(word: &str, allowed: impl IntoIterator<Item = &'a str>) -> String {
    near(word, allowed).map_or_else(String::new, |nearest| format!("; did you mean `{nearest}`?"))
}

/// Normalizes away common mix-ups: case, accents and word separators.
fn letters(word: &str) -> String {
    let mut letters = String::new();
    base_letters(word, &mut letters);
    letters
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_misspelled_word_gets_a_suggestion_and_an_unrelated_word_gets_none() {
        let allowed = ["capacity", "leak_every", "group_by", "on", "raises"];
        for (written, meant) in [
            ("capactiy", Some("capacity")),
            ("leakEvery", Some("leak_every")),
            ("leak-every", Some("leak_every")),
            ("groupby", Some("group_by")),
            ("raise", Some("raises")),
            ("On", Some("on")),
            ("threshold", None),
            ("", None),
        ] {
            assert_eq!(near(written, allowed), meant, "{written}");
        }
        assert_eq!(hint("cpacity", allowed), "; did you mean `capacity`?");
        assert_eq!(hint("severity", ["on"]), "");
    }
}
