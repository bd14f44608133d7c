//! The auth callout's secrets for every ticket key of one version of the keyring.

use super::callout::{CalloutError, Request, ServerBox};
use super::keys::CalloutKeys;
use super::permissions::Permissions;
use super::source_password::SourcePasswords;
use events::ids::SourceId;
use events::keyring::{CalloutSecret, Keyring};
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::sync::Arc;

/// The number of servers whose ciphers are cached. Restarted servers leave stale entries, so the oldest is evicted.
const SERVERS_MAX: usize = 64;

pub struct AcceptedKeys {
    pub keyring: Arc<Keyring>,
    servers: Mutex<VecDeque<Arc<ServerBox>>>,
}

impl AcceptedKeys {
    pub fn of(keyring: Arc<Keyring>) -> Self {
        AcceptedKeys { keyring, servers: Mutex::default() }
    }

    /// Decrypts a request with the ticket key for which its server is configured.
    pub fn open(&self, server_key: &str, sealed: &[u8]) -> Result<(Arc<ServerBox>, Request), CalloutError> {
        let cached = self.servers.lock().iter().find(|server| server.is_of(server_key)).cloned();
        if let Some(server) = cached
            && let Ok(request) = server.open(sealed)
        {
            return Ok((server, request));
        }
        for ticket in &self.keyring.ticket_keys {
            let server = Arc::new(ServerBox::new(CalloutKeys::of(&ticket.key), server_key)?);
            let request = match server.open(sealed) {
                Err(CalloutError::Sealed) => continue,
                opened => opened?,
            };
            let mut servers = self.servers.lock();
            servers.push_front(server.clone());
            servers.truncate(SERVERS_MAX);
            return Ok((server, request));
        }
        Err(CalloutError::Sealed)
    }

    /// Verifies a source's password, and also returns the number of its ticket key.
    pub fn check_password(&self, user: &str, password: &str) -> Option<(SourceId, Permissions, u32)> {
        self.keyring.ticket_keys.iter().find_map(|ticket| {
            let passwords = SourcePasswords::new(ticket.key.callout_secret(CalloutSecret::Passwords));
            passwords.check(user, password).map(|(source, may)| (source, may, ticket.id))
        })
    }
}
