//! A secret of the configuration: zeroized on drop, never printed.

use events::text::trim;
use fileio::text_file::read_text;
use std::path::PathBuf;
use zeroize::Zeroizing;

#[derive(Clone, PartialEq, Eq)]
pub struct Secret {
    text: Zeroizing<String>,
    file: Option<PathBuf>,
}

impl Secret {
    #[must_use]
    pub fn new(text: String) -> Self {
        Secret { text: Zeroizing::new(text), file: None }
    }

    /// Reads a file that contains one secret.
    pub(super) fn read(file: PathBuf) -> Result<Self, String> {
        let text = read_text(&file).map_err(|e| format!("{} cannot be read: {e}", file.display()))?;
        match trim(&text) {
            "" => Err(format!("{} is empty; expected it to contain a secret", file.display())),
            secret => Ok(Secret { text: Zeroizing::new(secret.to_owned()), file: Some(file) }),
        }
    }

    /// Rereads the secret from its file. Returns the current value if it has no file, or if the file cannot be read.
    #[must_use]
    pub fn read_again(&self) -> Secret {
        let Some(file) = &self.file else { return self.clone() };
        Secret::read(file.clone()).unwrap_or_else(|why| {
            tracing::warn!(why, "cannot reload a secret; using the value that was read at startup");
            self.clone()
        })
    }

    /// The secret itself. Only the code that presents or compares it may call this.
    #[must_use]
    pub fn expose(&self) -> &str {
        &self.text
    }
}

impl std::fmt::Debug for Secret {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Secret(…)")
    }
}
