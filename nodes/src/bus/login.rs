//! This node's login to NATS. Its file is read again for each connection, so that a renewal needs no restart.
//!
//! During a rotation, some servers know only the previous password or ticket key. A server does not say which, so each
//! failed attempt at a server makes the next one use other credentials.

use super::UsedServer;
use crate::config::{NatsLogin, Secret};
use async_nats::{Auth, AuthError, ServerAddr};
use data_encoding::BASE32_NOPAD;
use events::identity::nkey::{NatsKey, NkeyKind, seed_text};
use events::keyring::{CalloutSecret, TicketKey};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use tokio::sync::watch;
use zeroize::Zeroizing;

pub(super) struct Login {
    configured: NatsLogin,
    /// Credentials in the URL are used only if the configuration has no other login.
    of_url: Option<ServerAddr>,
    server: watch::Receiver<Option<UsedServer>>,
    attempts: Mutex<Attempts>,
}

#[derive(Default)]
struct Attempts {
    /// The attempts at each server since it last accepted one.
    by_server: BTreeMap<String, usize>,
    last_server: String,
    last_secret: Option<Secret>,
    accepted_secret: Option<Secret>,
}

impl Attempts {
    /// Alternates between the secret in the file and the last one that a server accepted.
    fn secret(&mut self, configured: &Secret, attempt: usize) -> &str {
        let fallback = self.accepted_secret.clone().filter(|_| attempt % 2 == 1);
        self.last_secret.insert(fallback.unwrap_or_else(|| configured.read_again())).expose()
    }
}

impl Login {
    pub fn new(
        configured: NatsLogin,
        of_url: Option<ServerAddr>,
        server: watch::Receiver<Option<UsedServer>>,
    ) -> Self {
        Login { configured, of_url, server, attempts: Mutex::default() }
    }

    /// The credentials for the next attempt at the server that sent `nonce`.
    pub fn attempt(&self, nonce: &[u8]) -> Result<Auth, AuthError> {
        let server = self.server.borrow().clone().map(|used| used.address).unwrap_or_default();
        let mut attempts = self.attempts.lock();
        let attempt = *attempts.by_server.entry(server.clone()).and_modify(|count| *count += 1).or_default();
        attempts.last_server = server;
        let mut auth = Auth::new();
        let key = match &self.configured {
            NatsLogin::Anonymous => {
                let of_url =
                    |url: &ServerAddr| Some((url.username()?.to_owned(), url.password()?.to_owned()));
                (auth.username, auth.password) = self.of_url.as_ref().and_then(of_url).unzip();
                return Ok(auth);
            }
            NatsLogin::Password { user, password } => {
                auth.username = Some(user.clone());
                auth.password = Some(attempts.secret(password, attempt).to_owned());
                return Ok(auth);
            }
            NatsLogin::Nkey { seed } => key_of(attempts.secret(seed, attempt))
                .ok_or_else(|| AuthError::new("`nats.nkey_file` does not contain a user seed"))?,
            NatsLogin::Keyring(keyring) => {
                let keys = &keyring.current().ticket_keys;
                nodes_key(&keys[attempt % keys.len()].key)
            }
        };
        auth.nkey = Some(key.public_text());
        auth.signature = Some(key.sign(nonce).to_vec());
        Ok(auth)
    }

    /// Records that the last attempt succeeded.
    pub fn accepted(&self) {
        let attempts = &mut *self.attempts.lock();
        attempts.by_server.remove(&attempts.last_server);
        attempts.accepted_secret.clone_from(&attempts.last_secret);
    }
}

/// The nkey that all nodes share.
pub(crate) fn nodes_key(key: &TicketKey) -> NatsKey {
    NatsKey::from_seed(&key.callout_secret(CalloutSecret::Nodes))
}

fn key_of(text: &str) -> Option<NatsKey> {
    let raw = Zeroizing::new(BASE32_NOPAD.decode(text.as_bytes()).ok()?);
    let seed = raw.get(2..)?.first_chunk()?;
    (*seed_text(NkeyKind::User, seed) == text).then(|| NatsKey::from_seed(seed))
}
