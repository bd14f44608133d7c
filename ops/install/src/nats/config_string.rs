//! Escapes text in the server's configuration.

use std::fmt::{Display, Formatter, Result, Write as _};

/// Writes any text as a string of the server's configuration.
pub(super) struct ConfigString<T>(pub(super) T);

impl<T: Display> Display for ConfigString<T> {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        f.write_char('"')?;
        for letter in self.0.to_string().chars() {
            match letter {
                '"' | '\\' => write!(f, "\\{letter}")?,
                '\n' => f.write_str("\\n")?,
                '\r' => f.write_str("\\r")?,
                '\t' => f.write_str("\\t")?,
                _ => f.write_char(letter)?,
            }
        }
        f.write_char('"')
    }
}
