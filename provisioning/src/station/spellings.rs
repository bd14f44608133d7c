//! Records the unusual formats (spellings) of hardware values that a station has provisioned, such as upper-case MAC
//! addresses. Its terminals read their values in that format, so the station keeps accepting it.

use crate::files::{self, FileError};
use crate::saved_value;
use events::vocabulary::shared::ComponentKind;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

const FILE: &str = "spellings";

/// The lines of the file: `mac-address capitals`.
pub struct Spellings {
    path: PathBuf,
    lines: BTreeSet<String>,
}

impl Spellings {
    /// Loads the formats of the open station in `folder`.
    pub fn open(folder: &Path) -> Result<Self, FileError> {
        let path = folder.join(FILE);
        match files::read_public_text(&path) {
            Ok(text) => Ok(Spellings { path, lines: text.lines().map(str::to_owned).collect() }),
            Err(FileError::Missing { .. }) => Ok(Spellings { path, lines: BTreeSet::new() }),
            Err(error) => Err(error),
        }
    }

    /// Whether the station has provisioned values in the same format as this one.
    #[must_use]
    pub fn has(&self, kind: ComponentKind, value: &[u8]) -> bool {
        lines_of(kind, value).all(|line| self.lines.contains(&line))
    }

    /// Records the format of a provisioned value.
    pub fn note(&mut self, kind: ComponentKind, value: &[u8]) -> Result<(), FileError> {
        let before = self.lines.clone();
        self.lines.extend(lines_of(kind, value));
        if self.lines == before { Ok(()) } else { self.save() }
    }

    fn save(&self) -> Result<(), FileError> {
        let text: String = self.lines.iter().flat_map(|line| [line.as_str(), "\n"]).collect();
        files::replace_public(&self.path, text.as_bytes())
    }
}

fn lines_of(kind: ComponentKind, value: &[u8]) -> impl Iterator<Item = String> {
    saved_value::spelling(kind, value).into_iter().map(move |name| format!("{kind} {name}"))
}
