//! A marker file next to a file of codes that the cluster may not have registered yet. It stores the data that
//! `--resume` needs and the code file lacks, and after a power failure it shows that the codes are not valid.
//!
//! The reference is not a column of the code file, because that file goes to printers and shops, and a reference must
//! remain erasable.

use anyhow::Result;
use events::ids::CodeBatchId;
use nodes_client::exit::usage;
use nodes_client::files::{read_text, write_secret};
use serde::{Deserialize, Serialize};
use std::path::{Path, PathBuf};

#[derive(Serialize, Deserialize)]
pub(super) struct UnsentNote {
    /// Instructions for a user who opens the marker file.
    pub(super) what_to_do: String,
    pub(super) batch: CodeBatchId,
    pub(super) reference: Option<String>,
    /// The catalog could not be read, so the lease in the file is provisional.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) lacks_lease: bool,
}

impl UnsentNote {
    /// Reads the marker file of this code file, if there is one.
    pub(super) fn read(codes: &Path) -> Result<Option<UnsentNote>> {
        let note = beside(codes);
        if !note.exists() {
            return Ok(None);
        }
        let read = events::json::read(&read_text(&note)?);
        read.map(Some).map_err(|error| usage(format!("reading {}: {error}", note.display())))
    }

    pub(super) fn write(&self, codes: &Path) -> Result<()> {
        write_secret(&beside(codes), &serde_json::to_vec_pretty(self)?)
    }

    /// Removes the marker once the codes are valid. Errors are ignored, because a leftover marker only causes an
    /// unnecessary `--resume`.
    pub(super) fn remove(codes: &Path) {
        let _ = std::fs::remove_file(beside(codes));
    }
}

fn beside(codes: &Path) -> PathBuf {
    codes.with_added_extension("unsent")
}
