//! NATS connection options, shared by the agent and `doctor`. The password and the CA certificates are reloaded for
//! each attempt.

use super::bus::BusError;
use super::callout_login::CalloutLogin;
use super::config::NatsConfig;
use crate::platform::authorities;
use crate::platform::certificate_clock::CertificateClock;
use async_nats::{Auth, AuthError, ConnectOptions};
use events::text::is_blank;
use fileio::text_file::{read_bytes, read_text};
use rustls::ClientConfig;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};
use zeroize::Zeroizing;

/// A server waits 2 s for a node's auth callout decision. It then rejects the login with the same error as for a node's
/// immediate refusal, so only the delay distinguishes the two.
const UNDECIDED_AFTER: Duration = Duration::from_millis(1_900);

pub(crate) struct Connector {
    nats: NatsConfig,
    login: CalloutLogin,
    tls: Option<ClientConfig>,
}

/// When the last login of one client was sent.
#[derive(Clone, Default)]
pub(crate) struct LastLogin(Arc<Mutex<Option<Instant>>>);

impl LastLogin {
    /// The time since the login; none if no login was sent since the last call.
    pub fn take(&self) -> Option<Duration> {
        Some(self.0.lock().ok()?.take()?.elapsed())
    }
}

/// Whether a login that was rejected after `waited` failed because the server could not reach a node.
pub(crate) fn no_node_decided(waited: Option<Duration>) -> bool {
    waited.is_some_and(|waited| waited >= UNDECIDED_AFTER)
}

impl Connector {
    /// Fails if the password cannot be read now, or if the CA file is too large, because the client reads all of it.
    pub fn new(
        nats: &NatsConfig,
        clock: &CertificateClock,
        login: &CalloutLogin,
    ) -> Result<Arc<Self>, BusError> {
        password(nats)?;
        if let Some(file) = &nats.ca_file
            && let Err(source) = read_bytes(file)
            && source.kind() == std::io::ErrorKind::FileTooLarge
        {
            return Err(BusError::Authorities { file: file.clone(), source });
        }
        Ok(Arc::new(Connector { nats: nats.clone(), login: login.clone(), tls: tls_by(clock, nats) }))
    }

    pub fn options(self: &Arc<Self>, sent: &LastLogin) -> ConnectOptions {
        let (connector, sent) = (self.clone(), sent.clone());
        let log_in = move |nonce: Vec<u8>| {
            if let Ok(mut sent) = sent.0.lock() {
                *sent = Some(Instant::now());
            }
            std::future::ready(connector.auth(&nonce).map_err(AuthError::new))
        };
        let mut options = ConnectOptions::with_auth_callback(log_in)
            .name("muster-agent")
            // A server announces every address of its cluster's hosts, also those that terminals cannot reach.
            .ignore_discovered_servers()
            // This timeout applies to each address of a host name.
            .connection_timeout(Duration::from_secs(10));
        if let Some(file) = &self.nats.ca_file {
            options = options.add_root_certificates(file.clone()).require_tls(true);
        }
        match &self.tls {
            Some(tls) => options.tls_client_config(tls.clone()),
            None => options,
        }
    }

    fn auth(&self, nonce: &[u8]) -> Result<Auth, BusError> {
        let Some(user) = &self.nats.user else { return Ok(self.login.auth(nonce)) };
        let mut auth = Auth::new();
        auth.username = Some(user.clone());
        auth.password = password(&self.nats)?.map(|password| password.to_string());
        Ok(auth)
    }
}

/// A TLS configuration that validates certificates against the agent's known time. `None` if no server needs TLS.
fn tls_by(clock: &CertificateClock, nats: &NatsConfig) -> Option<ClientConfig> {
    if nats.ca_file.is_none()
        && !nats.url.as_slice().iter().any(|server| server.tls_required() || server.is_websocket())
    {
        return None;
    }
    // The client also loads the system certificates, and rejects this configuration if one of them is unreadable.
    let errors = rustls_native_certs::load_native_certs().errors;
    if !errors.is_empty() {
        tracing::warn!(
            ?errors,
            "cannot read the system CA certificates; checking server certificates against the system clock"
        );
        return None;
    }
    authorities::client_config(nats.ca_file.as_deref(), clock).ok()
}

fn password(nats: &NatsConfig) -> Result<Option<Zeroizing<String>>, BusError> {
    let Some(file) = &nats.password_file else { return Ok(nats.password.clone()) };
    let unread = |source| BusError::Password { file: file.clone(), source };
    let text = read_text(file).map_err(unread)?;
    match text.trim_end_matches(is_blank) {
        "" => Err(unread(std::io::Error::other("it is empty"))),
        password => Ok(Some(Zeroizing::new(password.to_owned()))),
    }
}
