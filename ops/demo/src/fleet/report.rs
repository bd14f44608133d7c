//! A fleet's final report, which lets a checker verify that every acknowledged heartbeat is in the log.

use super::counters::Counters;
use crate::cluster::tap::{HeartbeatName, is_in_log};
use edge_agent::machine::{AgentEvent, Standing};
use events::ids::{DeviceId, Epoch, LogIndex, RecordDigest};
use events::vocabulary::shared::Legitimacy;
use std::time::{Duration, Instant};

/// A heartbeat with a verified verdict, which must be in the log.
#[derive(Clone, Copy, Debug)]
pub struct Acknowledgement {
    pub name: HeartbeatName,
    /// The log index in the verdict.
    pub index: LogIndex,
    /// When the verdict was verified.
    pub at: Instant,
    /// The time since the heartbeat was first sent.
    pub after: Duration,
}

impl Acknowledgement {
    pub(super) fn from_event(device: Option<DeviceId>, event: &AgentEvent, left: Instant) -> Option<Self> {
        let (device, &AgentEvent::Acknowledged { epoch, sequence, index, status }) = (device?, event) else {
            return None;
        };
        let name = (device, epoch, sequence);
        is_in_log(status).then(|| Acknowledgement { name, index, at: Instant::now(), after: left.elapsed() })
    }
}

/// The final state of one terminal.
#[derive(Clone, Debug, serde::Serialize)]
pub struct TerminalReport {
    /// `None` if its OTP record cannot be decrypted.
    pub device: Option<DeviceId>,
    pub record: RecordDigest,
    pub standing: Standing,
    /// The legitimacy in the last encrypted reply.
    pub legitimacy: Option<Legitimacy>,
    /// All legitimacy changes, with their times.
    #[serde(skip)]
    pub legitimacies: Vec<(Instant, Legitimacy)>,
    /// Epochs granted, in order.
    pub epochs: Vec<Epoch>,
    /// The name of the state machine's state.
    pub phase: &'static str,
    pub heartbeats_acknowledged: u64,
}

#[derive(Clone, Debug, serde::Serialize)]
pub struct FleetReport {
    pub counters: Counters,
    /// In the order in which the verdicts arrived.
    #[serde(skip)]
    pub acknowledged: Vec<Acknowledgement>,
    /// The terminals that booted, in the order of their specifications.
    pub terminals: Vec<TerminalReport>,
}
