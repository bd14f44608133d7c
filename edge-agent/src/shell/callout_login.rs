//! Logs a terminal in through the NATS auth callout (`gate`). The user is the device ID, and the factory-provisioned
//! key signs the server's nonce.

use crate::machine::BootCheck;
use async_nats::{Auth, AuthError, ConnectOptions};
use events::identity::key::PreSharedKey;
use events::identity::nkey::NatsKey;
use events::ids::DeviceId;

/// The login credentials. The agent keeps them while it runs, because each connection has a new nonce to sign.
#[derive(Clone, Debug, Default)]
pub struct CalloutLogin {
    /// The device ID, or the lot if the terminal's record cannot be decrypted. If empty, the agent sends no login.
    user: String,
    /// `None` if the record cannot be decrypted. Such a terminal may only report the failure and request updates.
    key: Option<NatsKey>,
    /// Authenticates the time on a provisional connection.
    pub(super) pre_shared_key: Option<(DeviceId, PreSharedKey)>,
}

impl CalloutLogin {
    #[must_use]
    pub fn of(check: &BootCheck) -> Self {
        let user = check.device().map_or_else(|| check.lot.to_string(), |device| device.to_string());
        CalloutLogin {
            user,
            key: check.nats_key().cloned(),
            pre_shared_key: check.pre_shared_key().map(|(device, key)| (device, key.clone())),
        }
    }

    /// Options that log in again for each connection.
    #[must_use]
    pub fn options(&self) -> ConnectOptions {
        let login = self.clone();
        ConnectOptions::with_auth_callback(move |nonce| {
            std::future::ready(Ok::<_, AuthError>(login.auth(&nonce)))
        })
    }

    /// A server that sends no nonce has no auth callout, and accepts clients without a login.
    pub(super) fn auth(&self, nonce: &[u8]) -> Auth {
        let mut auth = Auth::new();
        if !nonce.is_empty() && !self.user.is_empty() {
            auth.username = Some(self.user.clone());
            auth.nkey = self.key.as_ref().map(NatsKey::public_text);
            auth.signature = self.key.as_ref().map(|key| key.sign(nonce).to_vec());
        }
        auth
    }
}
