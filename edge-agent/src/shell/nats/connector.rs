//! Connects to one server, for the agent and `doctor`. Each attempt reads the password, the CA and the proxy again.

use super::connection::Connection;
use super::error::ConnectError;
use super::stream::Transport;
use crate::platform::certificate_clock::CertificateClock;
use crate::shell::bus::BusError;
use crate::shell::callout_login::CalloutLogin;
use crate::shell::config::{Config, NatsConfig};
use async_nats::{Auth, ServerAddr};
use events::text::is_blank;
use fileio::text_file::{read_bytes, read_text};
use std::io;
use std::time::Duration;
use zeroize::Zeroizing;

/// Requests reveal a dead connection, so the client's own pings are rarely needed.
const KEEPALIVE: Duration = Duration::from_secs(3_600);
/// Shorter than the idle timeout of any common NAT or load balancer.
pub(super) const KEEPALIVE_SHORT: Duration = Duration::from_secs(20);

pub struct Connector {
    nats: NatsConfig,
    login: CalloutLogin,
    transport: Transport,
}

/// What earlier attempts have shown about the path to a server.
#[derive(Clone, Copy, Default)]
pub struct PathHints {
    /// Which of the name's addresses to try first.
    pub first_address: usize,
    /// Something on the path closes idle connections between two heartbeats.
    pub needs_keepalive: bool,
}

impl Connector {
    /// Fails if the password cannot be read now, or if the CA file is too large.
    pub fn new(config: &Config, clock: &CertificateClock, login: &CalloutLogin) -> Result<Self, BusError> {
        let nats = config.nats.clone();
        password(&nats)?;
        if let Some(file) = &nats.ca_file
            && let Err(source) = read_bytes(file)
            && source.kind() == io::ErrorKind::FileTooLarge
        {
            return Err(BusError::Authorities { file: file.clone(), source });
        }
        let transport =
            Transport { proxy: config.proxy_setting(), roots: nats.roots(), clock: clock.clone() };
        Ok(Connector { nats, login: login.clone(), transport })
    }

    pub async fn connect(&self, server: &ServerAddr, hints: PathHints) -> Result<Connection, ConnectError> {
        let password = password(&self.nats).map_err(io::Error::other)?;
        let opened = self.transport.open(server, hints.first_address).await?;
        let auth = match self.uses_own_key() {
            true => self.login.auth(opened.info.nonce.as_bytes()),
            false => {
                let mut auth = Auth::new();
                (auth.username, auth.password) = (self.nats.user.clone(), password.as_deref().cloned());
                auth
            }
        };
        Connection::log_in(opened, auth, if hints.needs_keepalive { KEEPALIVE_SHORT } else { KEEPALIVE })
            .await
    }

    /// Whether the terminal logs in with its factory-provisioned key.
    pub(super) fn uses_own_key(&self) -> bool {
        self.nats.user.is_none()
    }
}

fn password(nats: &NatsConfig) -> Result<Option<Zeroizing<String>>, BusError> {
    let Some(file) = &nats.password_file else { return Ok(nats.password.clone()) };
    let unread = |source| BusError::Password { file: file.clone(), source };
    let text = read_text(file).map_err(unread)?;
    match text.trim_end_matches(is_blank) {
        "" => Err(unread(io::Error::other("it is empty"))),
        password => Ok(Some(Zeroizing::new(password.to_owned()))),
    }
}
