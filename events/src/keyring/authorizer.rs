//! Secrets of authorizers. They are derived from the ticket key, so the keyring file needs no new entry, and a holder
//! learns nothing about the keyring or about other key numbers.

use super::TicketKey;
use crate::secret::derive;
use zeroize::Zeroizing;

/// The secrets that belong to one key number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AuthorizerSecret {
    /// The P-256 scalar that signs access tokens.
    Signing,
    /// The MAC key of nonces and token ids.
    Mac,
}

impl TicketKey {
    #[must_use]
    pub fn authorizer_secret(&self, which: AuthorizerSecret, number: u64) -> Zeroizing<[u8; 32]> {
        let label: &[u8] = match which {
            AuthorizerSecret::Signing => b"signing",
            AuthorizerSecret::Mac => b"mac",
        };
        let mut secret = Zeroizing::new([0; 32]);
        let info = [&number.to_le_bytes()[..], label];
        derive(b"muster v1 authorizer", self.as_bytes(), &info, &mut secret[..]);
        if which == AuthorizerSecret::Signing {
            // Keeps the scalar below the order of the curve.
            secret[0] &= 0x7f;
        }
        secret
    }
}
