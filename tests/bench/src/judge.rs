//! The pipeline's consumer process. It decrypts each heartbeat in a stream, validates it in memory and replies with an
//! encrypted verdict, using muster's own cryptography.
//!
//! It does less than a node: it persists nothing across restarts, tracks no licenses, NATS users or flags, and writes
//! no log.

use super::pipeline::{INBOX, STREAM, SUBJECT};
use super::servers::{ask_jetstream, connect};
use anyhow::{Context as _, Result, bail};
use async_nats::{Client, Message, Subject};
use bytes::Bytes;
use events::ids::{DeviceId, Epoch, Sequence};
use events::time::Timestamp;
use events::vocabulary::shared::{Factors, Legitimacy, Suite};
use futures::{FutureExt as _, StreamExt as _};
use nodes::egress::Sealer;
use platform::clock::{Clock as _, SystemClock};
use platform::entropy::OsEntropy;
use protocol::envelope::{
    Header, HeartbeatStatus, MessageKind, RequestDigest, ResumptionSecret, SessionKeys, VerdictBody,
};
use serde_json::json;
use std::collections::HashMap;
use std::sync::Arc;

pub const EPOCH: Epoch = Epoch(1);
const INTERVAL_MILLIS: u32 = 100;
/// JetStream chooses a consumer's server, and the stream leader is the fastest. At most this many consumers are created
/// to get one there.
const ATTEMPTS: usize = 50;

/// The session of a device. Both ends derive it from the device's id, which stands in for a table of secrets.
pub fn session_of(device: DeviceId) -> SessionKeys {
    let mut secret = [0; 48];
    secret[..16].copy_from_slice(device.as_bytes());
    ResumptionSecret::from_bytes(secret).session_keys(device, EPOCH, Suite::Aes256Gcm)
}

/// Validates heartbeats until the process is killed. `url` is the stream leader.
pub async fn judge(url: &str) -> Result<()> {
    let client = connect(url).await?;
    let inbox = client.new_inbox();
    let mut heartbeats = client.subscribe(inbox.clone()).await.context("subscribing")?;
    create_consumer(&client, &inbox).await?;
    let mut fleet = Fleet { devices: HashMap::new(), judged: 0, sealer: Sealer::new(Arc::new(OsEntropy)) };
    let clock = SystemClock::new();
    while let Some(first) = heartbeats.next().await {
        let (mut next, now) = (Some(first), clock.now());
        while let Some(message) = next {
            if let Some((inbox, verdict)) = fleet.answer(&message, now) {
                client.publish(inbox, verdict).await.context("answering")?;
            }
            next = heartbeats.next().now_or_never().flatten();
        }
    }
    Ok(())
}

/// Creates a push consumer without acknowledgements, which is the least work for both sides.
async fn create_consumer(client: &Client, inbox: &str) -> Result<()> {
    let own = client.server_info().server_name;
    let create = json!({ "stream_name": STREAM, "config": {
        "deliver_subject": inbox, "deliver_policy": "all", "ack_policy": "none", "num_replicas": 1, "mem_storage": true,
    } });
    for _ in 0..ATTEMPTS {
        let made = ask_jetstream(client, &format!("CONSUMER.CREATE.{STREAM}"), create.to_string()).await?;
        if made["cluster"]["leader"] == own {
            return Ok(());
        }
        let name = made["name"].as_str().context("the consumer has no name")?;
        ask_jetstream(client, &format!("CONSUMER.DELETE.{STREAM}.{name}"), String::new()).await?;
    }
    bail!("JetStream made no consumer where the stream is led, in {ATTEMPTS} attempts")
}

/// What the consumer knows of all devices.
struct Fleet {
    devices: HashMap<DeviceId, Device>,
    /// A counter that stands in for the log index.
    judged: u64,
    sealer: Sealer,
}

struct Device {
    keys: SessionKeys,
    sequence: Sequence,
    digest: u32,
}

impl Fleet {
    /// The reply subject and the verdict, or `None` if the message cannot be decrypted.
    fn answer(&mut self, message: &Message, now: Timestamp) -> Option<(Subject, Bytes)> {
        let device = Header::parse(&message.payload, MessageKind::Heartbeat).ok()?.device;
        let new = || Device { keys: session_of(device), sequence: Sequence(0), digest: 0 };
        let device = self.devices.entry(device).or_insert_with(new);
        let (header, _, _) = device.keys.open_heartbeat(&message.payload).ok()?;
        let request = RequestDigest::of(&message.payload);
        let status = device.judge(header.sequence, request.content());
        self.judged += 1;
        let verdict = VerdictBody {
            index: self.judged,
            stamp: now,
            status,
            legitimacy: Legitimacy::Legitimate,
            asks: Factors::NONE,
            interval_millis: INTERVAL_MILLIS,
            lease: 0,
            directive: None,
            notice: None,
        };
        let sealed = self.sealer.verdict(&device.keys, &request, &verdict);
        let who = message.subject.as_str().strip_prefix(SUBJECT)?;
        Some((Subject::from(format!("{INBOX}{who}.{}", header.sequence)), sealed))
    }
}

impl Device {
    /// A higher sequence number is new, the same content is a retry, and anything else comes from a clone.
    fn judge(&mut self, sequence: Sequence, digest: u32) -> HeartbeatStatus {
        if sequence > self.sequence {
            (self.sequence, self.digest) = (sequence, digest);
            return HeartbeatStatus::Committed;
        }
        match (sequence, digest) == (self.sequence, self.digest) {
            true => HeartbeatStatus::Retried,
            false => HeartbeatStatus::EpochStale,
        }
    }
}
