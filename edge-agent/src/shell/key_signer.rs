//! Signs the machine's requests with the hardware key, one at a time and concurrently with the agent's loop.

use crate::hardware_key::{KeyDevice, KeyError};
use events::identity::hardware_key::{HardwareKey, HardwareSignature, MessageDigest};
use tokio::task::JoinSet;

type Signed = (HardwareKey, HardwareSignature);

pub(super) struct KeySigner {
    device: Option<KeyDevice>,
    running: JoinSet<(MessageDigest, Result<Signed, KeyError>)>,
    /// The last error that was logged, so that a dead chip does not fill the log.
    logged: Option<String>,
}

impl KeySigner {
    pub fn new(device: Option<KeyDevice>) -> Self {
        KeySigner { device, running: JoinSet::new(), logged: None }
    }

    pub fn device(&self) -> Option<&KeyDevice> {
        self.device.as_ref()
    }

    /// Does nothing while another signature is in progress.
    pub fn start(&mut self, digest: MessageDigest) {
        if let Some(device) = self.device.clone().filter(|_| self.running.is_empty()) {
            self.running.spawn(async move {
                loop {
                    match device.sign(digest).await {
                        Err(KeyError::Busy | KeyError::Changed) => {}
                        result => return (digest, result),
                    }
                }
            });
        }
    }

    /// The next result; none if the chip failed. Safe to cancel.
    pub async fn next(&mut self) -> (MessageDigest, Option<Signed>) {
        let Some(Ok((digest, result))) = self.running.join_next().await else {
            return std::future::pending().await;
        };
        let error = result.as_ref().err().map(ToString::to_string);
        if let Some(error) = error.as_ref().filter(|_| error != self.logged) {
            tracing::error!(
                error,
                "cannot sign with the hardware key; a bound device gets no session until this is fixed"
            );
        }
        self.logged = error;
        (digest, result.ok())
    }
}
