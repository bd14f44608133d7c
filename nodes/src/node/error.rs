//! Errors that prevent a node from starting or force it to stop.

use crate::api::ApiError;
use crate::bus::BusError;
use crate::telemetry::TelemetryError;
use crate::tls::TlsError;
use crate::webhooks::ReceiverError;
use events::ids::ClusterId;
use events::keyring::KeyringError;
use events::log::segment::HeaderKeyError;
use nodes_storage::error::StorageError;
use std::net::SocketAddr;
use std::path::PathBuf;

#[derive(Debug, thiserror::Error)]
pub enum NodeError {
    #[error("the keyring {} cannot be read: {why}", file.display())]
    KeyringUnreadable { file: PathBuf, why: String },
    #[error("the keyring {} is invalid: {source}", file.display())]
    Keyring {
        file: PathBuf,
        #[source]
        source: KeyringError,
    },
    #[error(
        "the keyring {} belongs to cluster {found}, but this node is configured for cluster {expected}; use \
         the keyring of {expected}, or the configuration of {found}",
        file.display()
    )]
    OtherKeyring { file: PathBuf, found: ClusterId, expected: ClusterId },
    #[error(
        "the keyring {} is not the one that this node last ran with, and probably predates a key rotation. \
         It cannot decrypt {}: {why}. The log is not damaged. Copy the keyring from a running node, and \
         restart this node",
        file.display(),
        segment.display()
    )]
    OldKeyring { file: PathBuf, segment: PathBuf, why: HeaderKeyError },
    #[error(
        "the keyring {} was declared stolen, as {} records. Install the keyring that replaced it, and restart \
         this node",
        file.display(),
        record.display()
    )]
    StolenKeyring { file: PathBuf, record: PathBuf },
    #[error("the keyring {} contains no usable segment keys: {why}", file.display())]
    SegmentKeys { file: PathBuf, why: String },
    #[error(transparent)]
    Storage(#[from] StorageError),
    #[error("peer TLS: {0}")]
    Tls(#[from] TlsError),
    #[error("NATS TLS: {0}")]
    NatsTls(#[source] TlsError),
    #[error("cannot listen for {what} at {address}: {why}")]
    Listen { what: &'static str, address: SocketAddr, why: String },
    #[error(transparent)]
    Bus(#[from] BusError),
    #[error("operator API: {0}")]
    Api(#[from] ApiError),
    #[error(transparent)]
    Telemetry(#[from] TelemetryError),
    #[error(transparent)]
    Webhook(#[from] ReceiverError),
    #[error("the restore of {} was interrupted or rejected; run `muster backup restore` again", data.display())]
    RestoreUnfinished { data: PathBuf },
    #[error("the Raft timeouts are inconsistent: {0}")]
    Timers(String),
    #[error("cannot recover the state from disk: {0}")]
    Recovery(String),
    #[error("the node cannot continue: {0}")]
    DiskFailed(String),
    /// The log is damaged, and the next start repairs it.
    #[error("the node cannot continue: {0}")]
    Condemned(String),
    #[error("the node cannot continue: {0}")]
    Failed(String),
}

impl NodeError {
    #[allow(clippy::needless_pass_by_value, reason = "it is given to `map_err`")]
    pub(super) fn io(error: std::io::Error) -> Self {
        NodeError::Failed(error.to_string())
    }
}
