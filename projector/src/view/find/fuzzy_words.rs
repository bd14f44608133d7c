//! Fuzzy name matching, and the number of typos that it tolerates.

use crate::text::typing_errors::TypedWord;

/// The minimum lengths of search words for one and for two tolerated typos.
const LETTERS_FOR_ONE: usize = 4;
const LETTERS_FOR_TWO: usize = 8;

/// Search words that also find names with typing errors.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct FuzzyWords(TypedWord);

impl FuzzyWords {
    pub(crate) fn new(words: &str) -> Self {
        FuzzyWords(TypedWord::new(words.chars()))
    }

    fn errors_max(&self) -> u8 {
        match self.0.len() {
            ..LETTERS_FOR_ONE => 0,
            LETTERS_FOR_ONE..LETTERS_FOR_TWO => 1,
            LETTERS_FOR_TWO.. => 2,
        }
    }

    /// The edit distance between the words and the most similar part of a name; `None` if it is too large.
    pub(crate) fn errors_in(&mut self, name: &str) -> Option<u8> {
        // Nothing needs to be compared if too many letters are missing.
        if name.len() + usize::from(self.errors_max()) < self.0.len() {
            return None;
        }
        let errors = self.0.errors_in(name.chars());
        (errors <= self.errors_max()).then_some(errors)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_part_of_a_name_is_found_in_spite_of_typing_errors_and_another_name_is_not() {
        let errors = |words: &str, name| FuzzyWords::new(words).errors_in(name);
        assert_eq!(errors("007011", "sn007011"), Some(0));
        for typed in ["007012", "00711", "0070111", "070011", "070111", "0o7011"] {
            assert_eq!(errors(typed, "sn007011"), Some(1), "{typed}");
        }
        assert_eq!(errors("sn070012", "sn007011"), Some(2));
        assert_eq!(errors("070012", "sn007011"), None, "two errors in six letters");
        assert_eq!(errors("701", "sn007011"), Some(0));
        assert_eq!(errors("702", "sn007011"), None);
        assert_eq!(errors("", ""), Some(0));
        assert_eq!(errors(&"9".repeat(300), "sn007011"), None);
    }
}
