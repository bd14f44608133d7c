//! Records everything that terminals publish, without being able to decrypt it.
//!
//! It counts what legitimate NATS users actually sent, and captures encrypted heartbeats for replay attacks.

use anyhow::{Context, Result};
use bytes::Bytes;
use events::ids::{DeviceId, Epoch, Sequence};
use futures::StreamExt;
use parking_lot::Mutex;
use protocol::envelope::{Header, HeartbeatStatus, MessageKind};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

/// How many encrypted heartbeats are stored per device.
const CAPTURED_MAX: usize = 32;
/// The number of a device's most recent heartbeats to skip, because they may not have been acknowledged yet.
const NEWEST_LEFT_OUT: usize = 3;

/// Identifies a heartbeat. A key never encrypts two heartbeats with the same identifier.
pub type HeartbeatName = (DeviceId, Epoch, Sequence);

/// Whether a verdict with this status confirms that the heartbeat is durable on a majority of nodes.
#[must_use]
pub fn is_in_log(status: HeartbeatStatus) -> bool {
    match status {
        HeartbeatStatus::Committed | HeartbeatStatus::Retried => true,
        HeartbeatStatus::EpochStale => false,
    }
}

/// A captured encrypted heartbeat.
#[derive(Clone)]
pub struct CapturedHeartbeat {
    pub name: HeartbeatName,
    pub payload: Bytes,
}

#[derive(Default)]
struct Recording {
    /// The heartbeats of each NATS user, excluding retries.
    sent: BTreeMap<String, BTreeSet<HeartbeatName>>,
    captured: BTreeMap<DeviceId, VecDeque<CapturedHeartbeat>>,
}

/// Listens until its last clone is dropped.
#[derive(Clone)]
pub struct Tap {
    heard: Arc<Mutex<Recording>>,
}

impl Tap {
    /// Subscribes with the connection of the tap's own NATS user.
    pub(super) async fn start(nats: async_nats::Client) -> Result<Self> {
        let subject = format!("muster.v1.{}.up.*.*.heartbeat", super::REGION);
        let mut messages = nats.subscribe(subject).await.context("subscribing to the terminals' messages")?;
        nats.flush().await.context("subscribing to the terminals' messages")?;
        let heard = Arc::new(Mutex::new(Recording::default()));
        let noted = Arc::downgrade(&heard);
        tokio::spawn(async move {
            // The connection closes when its last handle is dropped, so the task keeps one.
            let _nats = nats;
            while let Some(message) = messages.next().await
                && let Some(noted) = noted.upgrade()
            {
                noted.lock().note(&message.subject, message.payload);
            }
        });
        Ok(Tap { heard })
    }

    /// Distinct heartbeats that any of `sources` sent.
    #[must_use]
    pub fn sent_by(&self, sources: &[&str]) -> BTreeSet<HeartbeatName> {
        let heard = self.heard.lock();
        sources.iter().filter_map(|source| heard.sent.get(*source)).flatten().copied().collect()
    }

    /// A device's most recent acknowledged heartbeats, still encrypted, oldest first.
    #[must_use]
    pub fn answered_of(&self, device: DeviceId) -> Vec<CapturedHeartbeat> {
        let mut captured: Vec<_> =
            self.heard.lock().captured.get(&device).into_iter().flatten().cloned().collect();
        captured.truncate(captured.len().saturating_sub(NEWEST_LEFT_OUT));
        captured
    }
}

impl Recording {
    fn note(&mut self, subject: &str, payload: Bytes) {
        let Some(source) = subject.split('.').nth(4) else { return };
        let Ok(header) = Header::parse(&payload, MessageKind::Heartbeat) else { return };
        let name = (header.device, header.epoch, header.sequence);
        let new = self.sent.entry(source.to_owned()).or_default().insert(name);
        if new {
            let captured = self.captured.entry(header.device).or_default();
            captured.push_back(CapturedHeartbeat { name, payload });
            if captured.len() > CAPTURED_MAX {
                captured.pop_front();
            }
        }
    }
}
