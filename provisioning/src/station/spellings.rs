//! Records the unusual formats (spellings) of hardware values that a station has provisioned, such as upper-case MAC
//! addresses. Its terminals read their values in that format, so the station keeps accepting it.
//!
//! Earlier versions did not record formats, and the journal has only digests of values. On a station with units from
//! such a version, the next unit determines each component's format.

use super::Station;
use crate::files::{self, FileError};
use crate::saved_value::{self, UnlikelyValue};
use events::vocabulary::shared::ComponentKind;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

const FILE: &str = "spellings";
/// A placeholder that means the component may have been provisioned in any format.
const NOT_KNOWN: &str = "not-known";

/// The lines of the file: `mac-address capitals`.
pub struct Spellings {
    path: PathBuf,
    lines: BTreeSet<String>,
}

impl Spellings {
    /// Loads the formats of the open station in `folder`. Call it before provisioning a unit.
    pub fn open(folder: &Path, station: &Station) -> Result<Self, FileError> {
        let path = folder.join(FILE);
        match files::read_public_text(&path) {
            Ok(text) => Ok(Spellings { path, lines: text.lines().map(str::to_owned).collect() }),
            Err(FileError::Missing { .. }) => {
                let has_units = !station.ledger().units().is_empty();
                let kinds = ComponentKind::ALL.iter().filter(|_| has_units);
                let first =
                    Spellings { path, lines: kinds.map(|kind| format!("{kind} {NOT_KNOWN}")).collect() };
                first.save().map(|()| first)
            }
            Err(error) => Err(error),
        }
    }

    /// Whether the station has provisioned values in the same format as this one.
    #[must_use]
    pub fn has(&self, kind: ComponentKind, value: &[u8]) -> bool {
        lines_of(kind, value).all(|line| self.lines.contains(&line))
    }

    /// Whether an earlier version may have provisioned such values. Windows encoding artifacts never qualify, because
    /// no terminal reads them.
    #[must_use]
    pub fn may_have(&self, kind: ComponentKind, why: UnlikelyValue) -> bool {
        why != UnlikelyValue::Marked && self.lines.contains(&format!("{kind} {NOT_KNOWN}"))
    }

    /// Records the format of a provisioned value.
    pub fn note(&mut self, kind: ComponentKind, value: &[u8]) -> Result<(), FileError> {
        let before = self.lines.clone();
        self.lines.extend(lines_of(kind, value));
        // A number without letters does not show whether capitals are used.
        if !saved_value::is_hexadecimal(kind) || value.iter().any(|byte| b"abcdefABCDEF".contains(byte)) {
            self.lines.remove(&format!("{kind} {NOT_KNOWN}"));
        }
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
