//! Errors from obtaining an access token. No error message contains a token.

use crate::license::client::ClientError;
use crate::update::HttpError;
use events::license::LicenseRefusal;
use serde::{Deserialize, Serialize};
use std::io;
use std::path::PathBuf;
use std::time::Duration;

#[derive(Debug, thiserror::Error)]
pub enum AccessError {
    #[error(transparent)]
    Agent(#[from] ClientError),
    #[error(transparent)]
    Refused(#[from] Refusal),
    #[error("ACCESS_CONNECTION: request to {url} failed: {source}")]
    Http { url: String, source: HttpError },
    #[error("ACCESS_TIMEOUT: no access token within {} s", .0.as_secs())]
    Timeout(Duration),
    #[error(
        "ACCESS_ANSWER: the response from {url} (HTTP {status}) is not from a muster authorizer; check the URL, and that the proxy forwards /muster/"
    )]
    BadResponse { url: String, status: u16 },
    #[error("ACCESS_FILE: cannot use `{}`: {source}", path.display())]
    File { path: PathBuf, source: io::Error },
}

/// A refusal by the authorizer, or a 429 or 5xx response from a proxy in front of it.
#[derive(Clone, Debug, Serialize, Deserialize, thiserror::Error)]
#[error("{reason}: {message} (HTTP {status}{})", retry_after.map(|s| format!(", retry in {s} s")).unwrap_or_default())]
pub struct Refusal {
    pub status: u16,
    /// Such as `revoked`; `unavailable` for a proxy's response.
    pub reason: String,
    pub message: String,
    /// In seconds.
    pub retry_after: Option<u64>,
}

impl AccessError {
    /// Whether the cause is an outage, and not a decision about this terminal.
    pub(crate) fn is_transient(&self) -> bool {
        match self {
            AccessError::Refused(refusal) => matches!(refusal.status, 429 | 500..) || self.is_about_nonce(),
            AccessError::Agent(ClientError::Refused { refused, .. }) => {
                matches!(refused, LicenseRefusal::RateExceeded | LicenseRefusal::Unavailable)
            }
            AccessError::Agent(_) | AccessError::Http { .. } | AccessError::Timeout(_) => {
                !self.is_about_certificate()
            }
            AccessError::BadResponse { .. } | AccessError::File { .. } => false,
        }
    }

    /// Whether a retry with a new nonce may succeed.
    pub(crate) fn is_about_nonce(&self) -> bool {
        matches!(self, AccessError::Refused(refusal)
            if matches!(refusal.reason.as_str(), "invalid_nonce" | "nonce_expired" | "nonce_used"))
    }

    /// Whether the server's certificate was rejected.
    #[must_use]
    pub fn is_about_certificate(&self) -> bool {
        matches!(self, AccessError::Http { source, .. } if source.is_about_certificate())
    }
}
