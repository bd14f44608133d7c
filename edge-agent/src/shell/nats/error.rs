//! Why an attempt to connect failed. The cause determines the backoff, and the advice of `doctor`.

use crate::net::DialError;
use std::io;

#[derive(Debug, thiserror::Error)]
pub enum ConnectError {
    #[error(transparent)]
    Dial(#[from] DialError),
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error(
        "cannot use the loopback interface, which must be up and accept connections for a proxy or `wss://`: {0}"
    )]
    Loopback(io::Error),
    #[error(
        "the connection was accepted, but no NATS server answered; it may be frozen, it may have the unsupported setting `handshake_first: true`, or a captive portal may be in the way"
    )]
    Silent,
    #[error("something other than NATS answered, probably a captive portal: {0}")]
    Intercepted(String),
    #[error("TLS failed: {0}")]
    Tls(String),
    #[error("TLS failed: {0}")]
    CertificateDates(String),
    #[error("no node has sent an authenticated time; that needs version 0.4.0")]
    NoTime,
    #[error("the server has reached its {0}")]
    Limit(&'static str),
    #[error(
        "the server cannot reach a node to authenticate this terminal; this is not a problem with the terminal"
    )]
    NoNode,
    #[error("the login was rejected (authorization violation)")]
    Refused,
    #[error("the server reported an error: {0:?}")]
    Server(String),
}

impl ConnectError {
    /// The error in a line from the server, if it is an `-ERR`.
    pub(super) fn from_server(line: &[u8]) -> Option<Self> {
        let text = String::from_utf8_lossy(line.strip_prefix(b"-ERR")?).to_ascii_lowercase();
        Some(if text.contains("authorization violation") {
            ConnectError::Refused
        } else if text.contains("connections exceeded") {
            ConnectError::Limit("connection limit (`max_connections`)")
        } else if text.contains("throttling") {
            ConnectError::Limit("limit of logins per second")
        } else {
            ConnectError::Server(text.trim().trim_matches('\'').chars().take(100).collect())
        })
    }
}
