//! Downloads the bundle file. Only its signature is trusted, so a replaced CA or a wrong clock cannot prevent this.

use crate::net::ProxySetting;
use crate::platform::trusted_clock::TrustedClock;
use crate::update::{HttpClient, HttpError};
use protocol::trust_bundle::BUNDLE_BYTES_MAX;
use std::time::Duration;

/// Leaves room for the armor, even in UTF-16.
const FILE_BYTES_MAX: usize = 4 * BUNDLE_BYTES_MAX;
const TIME_LIMIT: Duration = Duration::from_mins(1);

/// Returns `None` if nothing is published at `url`, which is normal before the first bundle.
pub async fn download(url: String, proxy: Option<ProxySetting>) -> Result<Option<Vec<u8>>, HttpError> {
    let mut client = HttpClient::unverified(TrustedClock::default()).through(proxy);
    let transfer = async {
        let mut response = match client.get(&url, 0).await {
            Err(HttpError::Status(404)) => return Ok(None),
            response => response?,
        };
        let mut file = Vec::new();
        while let Some(piece) = response.piece().await? {
            if file.len() + piece.len() > FILE_BYTES_MAX {
                return Err(HttpError::Transfer("the file is too large for a trust bundle".to_owned()));
            }
            file.extend_from_slice(&piece);
        }
        Ok(Some(file))
    };
    tokio::time::timeout(TIME_LIMIT, transfer)
        .await
        .map_err(|_| HttpError::Transfer("it timed out".to_owned()))?
}
