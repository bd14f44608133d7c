//! The machine's output: requests to the shell, and events.

use super::UpdateEvent;
use bytes::Bytes;
use events::envelope::HeartbeatStatus;
use events::ids::{BootId, Epoch, Generation, LogIndex, Sequence};
use events::license::ActivationCode;
use events::time::Timestamp;
use events::vocabulary::hardware_key::KeyFailure;
use events::vocabulary::rejection::RejectionReason;
use events::vocabulary::shared::{DirectiveId, Legitimacy, OperationKind, Suite};
use zeroize::Zeroizing;

/// Identifies a request and its answers. Counts up from 1 within a boot.
pub type RequestId = u64;

/// Last token of the subject that a request is published on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum TransmitKind {
    Hello,
    Activation,
    Resume,
    Heartbeat,
    Tamper,
}

impl TransmitKind {
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            TransmitKind::Hello => "hello",
            TransmitKind::Activation => "activation",
            TransmitKind::Resume => "resume",
            TransmitKind::Heartbeat => "heartbeat",
            TransmitKind::Tamper => "tamper",
        }
    }
}

/// Publish this as a request; hand every answer that names `request` to `Machine::handle_reply`.
#[derive(Clone, Debug, PartialEq, Eq)]
#[must_use]
pub struct Transmit {
    pub request: RequestId,
    pub kind: TransmitKind,
    pub payload: Bytes,
}

/// Make `bytes` durable, then call `Machine::handle_persisted(revision)`. Until then nothing else comes out.
#[must_use]
pub struct Snapshot {
    pub revision: u64,
    pub bytes: Zeroizing<Vec<u8>>,
}

/// A command of the terminal's owner.
#[derive(Debug)]
pub enum Command {
    Activate(ActivationCode),
}

/// How a session began.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum SessionOrigin {
    Activation,
    Rekey,
    Resume,
}

/// What the terminal may do.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Standing {
    Full,
    /// Software update only.
    Restricted,
}

/// Something happened that people, hooks or counters may want to know.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize)]
#[serde(tag = "event", rename_all = "kebab-case")]
pub enum AgentEvent {
    Started {
        boot: BootId,
        boot_count: u32,
        standing: Standing,
    },
    /// The terminal has no license, so it needs an activation code.
    CodeNeeded,
    /// Other terminals use this identity. The customer proves with the activation code that this one belongs to him.
    CodeAsked,
    /// The cluster has signed that it was restored from a backup.
    ClusterRestored {
        generation: Generation,
    },
    /// The cluster granted an epoch, and it is on flash.
    Granted {
        epoch: Epoch,
        origin: SessionOrigin,
        suite: Suite,
        interval_millis: u64,
    },
    /// A sealed answer refused the activation. The agent does not try it again.
    ActivationRefused {
        reason: RejectionReason,
    },
    /// A sealed answer refused a re-key.
    RekeyRefused {
        reason: RejectionReason,
    },
    /// The device is bound to a hardware key, and the request lacked its signature. The agent keeps trying.
    HardwareKeyRefused {
        cause: KeyFailure,
    },
    /// The agent refused a command.
    CommandRefused {
        why: &'static str,
    },
    /// A verdict verified: the heartbeat is on the disks of a majority.
    Acknowledged {
        epoch: Epoch,
        sequence: Sequence,
        index: LogIndex,
        status: HeartbeatStatus,
    },
    /// The cluster changed the terminal's legitimacy.
    LegitimacyChanged {
        legitimacy: Legitimacy,
    },
    DirectiveObeyed {
        id: DirectiveId,
        kind: OperationKind,
        standing: Standing,
    },
    /// This version cannot obey the directive, or the directive expired.
    DirectiveIgnored {
        id: DirectiveId,
        kind: OperationKind,
        why: &'static str,
    },
    /// A verdict has an operation that this version does not know. The agent ignores it.
    DirectiveUnknown {
        id: DirectiveId,
        operation: u8,
    },
    /// The license token was renewed.
    LicenseRenewed,
    /// A sealed answer had a token that does not verify. The agent keeps the earlier one.
    LicenseTokenRefused {
        why: String,
    },
    /// The terminal's clock is behind the time in sealed answers: somebody set it back, or its battery is empty.
    ClockBehind {
        wall: Timestamp,
        at_least: Timestamp,
    },
    /// An unsealed refusal. It is only a hint, and changes only the back-off.
    Hinted {
        kind: TransmitKind,
        reason: RejectionReason,
    },
    /// The agent begins again with a hello.
    StartedOver {
        why: &'static str,
    },
    /// A verdict names an update offer, which the shell must ask for. Every verdict names it until the cluster knows
    /// the result.
    UpdateOffered {
        id: DirectiveId,
    },
    Update(UpdateEvent),
    /// The spool is full. From now on the agent drops the oldest heartbeats of this outage.
    SpoolFull {
        bodies: usize,
    },
    /// A verdict shows that the cluster received heartbeats of an outage.
    SpoolAcknowledged {
        bodies: usize,
        left: usize,
    },
    /// A report of a failed boot check was sent.
    TamperReported,
}

impl serde::Serialize for TransmitKind {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.as_str())
    }
}
