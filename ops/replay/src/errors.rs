//! Converts storage errors into messages and exit codes for commands that only read the log.

use events::ids::LogIndex;
use events::log::horizon::Horizon;
use nodes_client::exit::{CHECK_FAILED, USAGE, coded};
use nodes_storage::error::StorageError;

/// Describes the error and what can still be read. `readable` is the last entry before it.
pub fn refusal(error: StorageError, readable: Option<LogIndex>) -> anyhow::Error {
    match error {
        StorageError::OtherCluster { path, found, expected } => coded(
            USAGE,
            format!(
                "{} belongs to cluster {found}, but the keyring belongs to cluster {expected}; pass \
                 --keyring with the keyring of {found}",
                path.display()
            ),
        ),
        StorageError::Key { path, source } => coded(
            USAGE,
            format!(
                "{} cannot be decrypted: {source}; pass --keyring with the keyring that it was written with",
                path.display()
            ),
        ),
        StorageError::Corrupt(damage) => coded(
            CHECK_FAILED,
            format!(
                "{} is corrupt at offset {}: {}. {}",
                damage.path.display(),
                damage.offset,
                damage.what,
                advice(readable)
            ),
        ),
        mixed @ StorageError::MixedArchive { .. } => {
            coded(CHECK_FAILED, format!("{mixed}. {}", advice(readable)))
        }
        other => anyhow::Error::new(other),
    }
}

/// What to do about missing entries.
pub(super) fn advice(readable: Option<LogIndex>) -> String {
    let others = "To read them from another node, pass its directory as an additional --data";
    match readable {
        Some(last) => format!("Earlier entries can be read with --until {last}. {others}"),
        None => format!("Nothing can be read before it. {others}"),
    }
}

pub(super) fn expired(horizon: &Horizon) -> anyhow::Error {
    coded(CHECK_FAILED, format!("{}; choose a later moment, or read an older backup", horizon.expired()))
}
