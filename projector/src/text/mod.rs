//! Truncation and comparison of user-supplied text.

pub mod names;
pub(crate) mod near;
pub(crate) mod typing_errors;

/// The state keeps this many characters of a text.
const CHARS_MAX: usize = 200;

/// Shortens a text to what the state keeps of it.
pub(crate) fn clip(text: &str) -> String {
    text.chars().take(CHARS_MAX).collect()
}

/// The number of characters of an invalid value that an error quotes.
const EXCERPT_CHARS_MAX: usize = 60;

/// The beginning of a text, on one line.
pub(crate) fn excerpt(text: &str) -> String {
    let mut letters = text.chars().map(|char| if char.is_control() { ' ' } else { char });
    let mut clipped: String = letters.by_ref().take(EXCERPT_CHARS_MAX).collect();
    if letters.next().is_some() {
        clipped.push('…');
    }
    clipped
}
