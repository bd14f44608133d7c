//! `muster log checkpoint|prove|check`: tamper evidence for an auditor who trusts only the checkpoint key.
//!
//! The cluster signs checkpoints of its own log, and anyone with the keyring can sign a checkpoint for a copy of the
//! log. A proof refers to a signed checkpoint, and is verified with the public key.

mod check;
mod checkpoint;
mod history;
mod prove;

pub(crate) use check::{CheckArguments, check};
pub(crate) use checkpoint::{CheckpointArguments, checkpoint};
pub(crate) use prove::{ProveArguments, prove};

use crate::cli::shared::options::Global;
use anyhow::Result;
use data_encoding::HEXLOWER_PERMISSIVE;
use events::identity::key::PublicKey;
use events::json;
use events::keyring::ClusterPublic;
use events::log::checkpoint::{Checkpoint, CheckpointError};
use events::text::{bare, tidy};
use nodes_client::exit::{CHECK_FAILED, USAGE, coded};
use nodes_client::files::{read_list, read_text, write_public};
use ops_present::output::{Format, line};
use serde::Serialize;
use std::path::{Path, PathBuf};

/// Reads the checkpoint key from hexadecimal text, from a file with such text, or from the cluster's public file.
pub(crate) fn public_key(text: &str) -> Result<PublicKey> {
    if let Some(key) = in_hexadecimal(text) {
        return key;
    }
    let file = read_text(Path::new(text))?;
    if let Some(key) = in_hexadecimal(&file) {
        return key;
    }
    let public: ClusterPublic = json::read(&file).map_err(|why| {
        coded(USAGE, format!("{text} is neither a key in hexadecimal nor a cluster's public file: {why}"))
    })?;
    Ok(public.checkpoint_key)
}

fn in_hexadecimal(text: &str) -> Option<Result<PublicKey>> {
    let bytes = HEXLOWER_PERMISSIVE.decode(bare(text).as_bytes()).ok().filter(|bytes| !bytes.is_empty())?;
    Some(PublicKey::from_bytes(&bytes).map_err(|why| coded(USAGE, format!("--key: {why}"))))
}

/// Reads a proof or a checkpoint, ignoring what editors and mail clients have added to the text.
pub(crate) fn read_document(path: &Path) -> Result<String> {
    let text = tidy(&read_list(path)?);
    if text.is_empty() { Err(coded(USAGE, format!("{} is empty", path.display()))) } else { Ok(text) }
}

/// Verifies a checkpoint. A file that is not a checkpoint is reported as the wrong file, not as a damaged log.
pub(crate) fn open_checkpoint<'a>(
    path: &Path,
    keys: impl IntoIterator<Item = &'a PublicKey>,
) -> Result<Checkpoint> {
    open_note(path, &read_document(path)?, keys)
}

fn open_note<'a>(
    path: &Path,
    note: &str,
    keys: impl IntoIterator<Item = &'a PublicKey>,
) -> Result<Checkpoint> {
    let unknown = Err(CheckpointError::UnknownKey);
    let opened = keys.into_iter().map(|key| Checkpoint::open(note, key)).find(|result| *result != unknown);
    opened.unwrap_or(unknown).map_err(|error| match error {
        CheckpointError::Malformed => coded(USAGE, format!("{} is not a checkpoint", path.display())),
        CheckpointError::UnknownKey | CheckpointError::Signature | CheckpointError::Retired(_) => {
            coded(CHECK_FAILED, format!("THE CHECKPOINT IS NOT VALID: {}: {error}", path.display()))
        }
    })
}

#[derive(Serialize)]
struct WrittenDocument<'a> {
    /// The document; none if it was written to a file.
    #[serde(skip_serializing_if = "Option::is_none")]
    text: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    file: Option<PathBuf>,
    /// The number of entries that it covers.
    size: u64,
}

/// Writes a document to its file, or prints it.
fn put(global: &Global, out: Option<&Path>, text: &str, size: u64) -> Result<()> {
    if let Some(path) = out {
        write_public(path, text.as_bytes())?;
        let report = WrittenDocument { text: None, file: Some(path.to_owned()), size };
        return global.format().print(&report, |_| format!("{}: covers {size} entries", path.display()));
    }
    match global.format() {
        Format::Human => line(text.trim_end_matches('\n')),
        Format::Json => {
            global.format().print(&WrittenDocument { text: Some(text), file: None, size }, |_| String::new())
        }
    }
}
