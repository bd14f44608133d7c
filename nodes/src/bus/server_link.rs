//! A connection to one particular NATS server. The node's other connections use any server, and reach the rest only
//! through routes and gateways, so they cannot tell what a server does after it has lost those.

use super::login::Login;
use super::nats::{NatsOptions, check_version, client_options};
use super::relay::Relay;
use super::sanitize::Writers;
use super::trust::Trust;
use crate::supervisor::Supervisor;
use async_nats::connection::State;
use async_nats::{Client, ServerAddr};
use bytes::Bytes;
use futures::StreamExt as _;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;

const RECONNECT_DELAY: Duration = Duration::from_secs(2);
const RESPONSE_WITHIN: Duration = Duration::from_secs(2);
/// Every generated configuration lets nodes subscribe below this prefix. It is too short for a terminal's subject.
const REPLY_PREFIX: &str = "muster.v1.probe.up.";
/// A subject without subscribers.
pub const NOWHERE: &str = "muster.nowhere";

pub struct ServerLink {
    /// `host:port`.
    pub(crate) address: String,
    pub(crate) client: Client,
    _relay: Relay,
}

impl ServerLink {
    /// Connects in the background, and reconnects only to the same server. `with_login` is a URL with credentials.
    pub(super) async fn open(
        supervisor: &Supervisor,
        options: &NatsOptions,
        server: ServerAddr,
        with_login: Option<ServerAddr>,
    ) -> io::Result<ServerLink> {
        let address = format!("{}:{}", server.host(), server.port());
        let trust = Trust::of(&options.config).map_err(io::Error::other)?;
        let relay =
            Relay::listen_between(supervisor, vec![server], Vec::new(), trust, Writers::Servers).await?;
        relay.ignore_advertised_servers();
        let login = Arc::new(Login::new(options.config.login.clone(), with_login, relay.used()));
        let (unread_events, _) = mpsc::channel(1);
        let client = client_options(options, login, unread_events, true)
            .name(format!("{}, probe", options.name))
            .reconnect_delay_callback(|attempts| if attempts > 1 { RECONNECT_DELAY } else { Duration::ZERO })
            .connect(relay.url())
            .await
            .map_err(io::Error::other)?;
        Ok(ServerLink { address, client, _relay: relay })
    }

    /// Whether a message that a client of this server publishes on `subject` has a recipient, on any server. `None` if
    /// the server does not say. The recipients must ignore an empty message.
    pub(crate) async fn has_recipient(&self, subject: &'static str) -> Option<bool> {
        check_version(&self.client.try_server_info()?).ok()?;
        if self.client.connection_state() != State::Connected {
            return None;
        }
        // The server replies "no responders" to each request without a recipient, in order. The second one has none.
        let exchange = async {
            let mut replies = self.client.subscribe(format!("{REPLY_PREFIX}*")).await.ok()?;
            for (subject, reply) in [(subject, "lost"), (NOWHERE, "end")] {
                let reply = format!("{REPLY_PREFIX}{reply}");
                self.client.publish_with_reply(subject, reply, Bytes::new()).await.ok()?;
            }
            Some(replies.next().await?.subject.ends_with(".end"))
        };
        tokio::time::timeout(RESPONSE_WITHIN, exchange).await.ok()?
    }
}
