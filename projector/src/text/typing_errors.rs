//! Edit distance: counts substituted, missing, extra and transposed letters.

/// Longer texts are truncated, so that a distance fits into a byte.
const LETTERS_MAX: usize = 200;

/// A word that is compared with many texts in turn.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct TypedWord {
    letters: Vec<char>,
    /// The last three rows of the distance matrix: the minimum distance for each prefix of the word.
    rows: [Vec<u8>; 3],
}

impl TypedWord {
    pub(crate) fn new(letters: impl IntoIterator<Item = char>) -> Self {
        let letters: Vec<char> = letters.into_iter().take(LETTERS_MAX).collect();
        let row = vec![0; letters.len() + 1];
        TypedWord { letters, rows: [row.clone(), row.clone(), row] }
    }

    /// How many letters there are.
    pub(crate) fn len(&self) -> usize {
        self.letters.len()
    }

    /// The edit distance between the word and a whole text.
    pub(crate) fn errors(&mut self, text: impl IntoIterator<Item = char>) -> u8 {
        let (_, errors) = self.compare(text.into_iter().take(LETTERS_MAX), 1);
        errors
    }

    /// The edit distance between the word and the most similar part of a text.
    pub(crate) fn errors_in(&mut self, text: impl IntoIterator<Item = char>) -> u8 {
        let (least, _) = self.compare(text.into_iter(), 0);
        least
    }

    /// Returns the minimum distance at any position of the text, and the distance at its end. Each letter of the text
    /// before the start of the match costs `skipped`.
    fn compare(&mut self, text: impl Iterator<Item = char>, skipped: u8) -> (u8, u8) {
        let TypedWord { letters, rows: [before, last, next] } = self;
        last.iter_mut().zip(0..).for_each(|(errors, count)| *errors = count);
        let (mut least, mut previous) = (last[letters.len()], None);
        for letter in text {
            next[0] = last[0] + skipped;
            for (at, own) in letters.iter().enumerate() {
                let replaced = last[at] + u8::from(*own != letter);
                let mut errors = replaced.min(last[at + 1] + 1).min(next[at] + 1);
                if at > 0 && *own != letter && Some(*own) == previous && letters[at - 1] == letter {
                    errors = errors.min(before[at - 1] + 1);
                }
                next[at + 1] = errors;
            }
            least = least.min(next[letters.len()]);
            previous = Some(letter);
            std::mem::swap(before, last);
            std::mem::swap(last, next);
        }
        (least, last[letters.len()])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_are_counted_in_a_whole_text_or_in_its_most_similar_part() {
        for (typed, text, whole, part) in [
            ("shop", "shop", 0, 0),
            ("shpo", "shop", 1, 1),
            ("shop", "my shop 7", 5, 0),
            ("", "shop", 4, 0),
            ("shop", "", 4, 4),
        ] {
            let mut letters = TypedWord::new(typed.chars());
            assert_eq!(
                (letters.errors(text.chars()), letters.errors_in(text.chars())),
                (whole, part),
                "{typed}"
            );
        }
        let mut longest = TypedWord::new(std::iter::repeat_n('a', 1_000));
        assert_eq!(longest.errors(std::iter::repeat_n('b', 1_000)), 200);
    }
}
