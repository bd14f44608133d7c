//! An attacker's NATS connection, either as a user with a password or as a terminal via auth callout.

use crate::cluster::nats::{User, connect};
use crate::cluster::tap::CapturedHeartbeat;
use anyhow::{Context as _, Result, bail};
use async_nats::Client;
use bytes::Bytes;
use edge_agent::shell::callout_login::CalloutLogin;
use events::ids::{DeviceId, GATE, RegionName, SourceId};
use futures::StreamExt;
use nodes::bus::subject::UpKind;
use std::net::{IpAddr, SocketAddr};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::time::timeout;

const ANSWER_WITHIN: Duration = Duration::from_secs(5);
/// The inbox token of a terminal that logs in via auth callout. No other user may subscribe to its inboxes.
const TOKEN_AT_GATE: &str = "held";

/// Publishes as one NATS user, on behalf of any device that the server allows.
pub struct Connection {
    nats: Client,
    region: RegionName,
    source: String,
    token: String,
    asked: AtomicU64,
}

impl Connection {
    /// Connects as a NATS user that may subscribe to `_INBOX_<any device>.<token>.…`.
    pub async fn of_source(url: &str, user: &User, token: &str, region: &RegionName) -> Result<Self> {
        let nats = connect(url, user).await?;
        Ok(Connection::on(nats, user.name.clone(), token, region))
    }

    /// Connects from the local address `from` via auth callout, with the terminal's provisioned key.
    pub async fn at_gate(url: &str, login: &CalloutLogin, from: IpAddr) -> Result<Self> {
        let options = login.options().local_address(SocketAddr::new(from, 0));
        let nats = options.connect(url).await.context("logging in via auth callout")?;
        Ok(Connection::on(nats, GATE.to_owned(), TOKEN_AT_GATE, &crate::cluster::region()))
    }

    fn on(nats: Client, source: String, token: &str, region: &RegionName) -> Self {
        Connection { nats, region: region.clone(), source, token: token.to_owned(), asked: AtomicU64::new(0) }
    }

    /// The ID of this NATS user in the log.
    pub fn source(&self) -> Result<SourceId> {
        Ok(SourceId::new(&self.region, &self.source.parse()?))
    }

    /// Publishes on behalf of `sender`, a device or a lot. Waits for the messages to be flushed, but not for replies.
    pub async fn send(
        &self,
        sender: impl ToString,
        kind: UpKind,
        payloads: impl IntoIterator<Item = impl Into<Bytes>>,
    ) -> Result<()> {
        let sender = sender.to_string();
        for payload in payloads {
            // The nodes would reject a message that has no reply inbox.
            self.publish(&sender, kind, self.next_inbox(&sender), payload.into()).await?;
        }
        self.nats.flush().await.context("writing to NATS")
    }

    /// Replays captured heartbeats of one device in rotation, until `count` have been sent.
    pub async fn replay(&self, captured: &[CapturedHeartbeat], count: usize) -> Result<()> {
        let Some(first) = captured.first() else { return Ok(()) };
        let payloads = captured.iter().cycle().take(count).map(|heartbeat| heartbeat.payload.clone());
        self.send(first.name.0, UpKind::Heartbeat, payloads).await
    }

    /// Publishes on behalf of `device`, and waits for the first reply. Returns `None` on timeout.
    pub async fn ask(
        &self,
        device: DeviceId,
        kind: UpKind,
        payload: impl Into<Bytes>,
    ) -> Result<Option<Bytes>> {
        let sender = device.to_string();
        let inbox = self.next_inbox(&sender);
        let mut answers = self.nats.subscribe(inbox.clone()).await.context("subscribing to the reply")?;
        self.publish(&sender, kind, inbox, payload.into()).await?;
        match timeout(ANSWER_WITHIN, answers.next()).await {
            Ok(Some(answer)) => Ok(Some(answer.payload)),
            Ok(None) => bail!("the connection of {} was closed", self.source),
            Err(_) => Ok(None),
        }
    }

    fn next_inbox(&self, sender: &str) -> String {
        let number = self.asked.fetch_add(1, Ordering::Relaxed);
        format!("_INBOX_{sender}.{}.{number}", self.token)
    }

    async fn publish(&self, sender: &str, kind: UpKind, inbox: String, payload: Bytes) -> Result<()> {
        let subject = format!("muster.v1.{}.up.{}.{sender}.{}", self.region, self.source, kind.as_str());
        self.nats.publish_with_reply(subject, inbox, payload).await.context("publishing")
    }
}
