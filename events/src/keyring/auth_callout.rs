//! Secrets of the NATS auth callout. They are derived from the ticket key, and rotate with it, except for the key of
//! network digests.

use super::{Keyring, TicketKey};
use crate::secret::derive;
use crate::vocabulary::signal::CustomerKey;
use zeroize::Zeroizing;

/// The secrets of the auth callout.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CalloutSecret {
    /// Ed25519 seed: signs grants.
    Issuer,
    /// X25519 key: decrypts requests from NATS servers.
    Sealing,
    /// Ed25519 seed: the login of all nodes.
    Nodes,
    /// MAC key for the passwords of NATS users.
    Passwords,
    /// MAC key of networks' digests.
    Networks,
}

impl Keyring {
    /// It never rotates, so a back-test gets the same digests for history from before the key was logged.
    #[must_use]
    pub fn customer_key(&self) -> CustomerKey {
        let mut key = [0; 32];
        derive(b"muster v1 customers", &self.gate_secret(CalloutSecret::Networks)[..], &[], &mut key);
        CustomerKey(key)
    }

    /// The secret of the active ticket key.
    #[must_use]
    pub fn gate_secret(&self, which: CalloutSecret) -> Zeroizing<[u8; 32]> {
        match (which, &self.history.network_key) {
            (CalloutSecret::Networks, Some(key)) => key.clone(),
            _ => self.ticket_key().callout_secret(which),
        }
    }
}

impl TicketKey {
    #[must_use]
    pub fn callout_secret(&self, which: CalloutSecret) -> Zeroizing<[u8; 32]> {
        let label: &[u8] = match which {
            CalloutSecret::Issuer => b"issuer",
            CalloutSecret::Sealing => b"sealing",
            CalloutSecret::Nodes => b"nodes",
            CalloutSecret::Passwords => b"passwords",
            CalloutSecret::Networks => b"networks",
        };
        let mut secret = Zeroizing::new([0; 32]);
        derive(b"muster v1 gate", self.as_bytes(), &[label], &mut secret[..]);
        secret
    }
}
