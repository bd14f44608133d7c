//! The machine's output: requests to the shell, and events.

use super::UpdateEvent;
use bytes::Bytes;
use events::ids::{BootId, Epoch, Generation, LogIndex, Sequence};
use events::license::ActivationCode;
use events::time::Timestamp;
use events::vocabulary::hardware_key::KeyFailure;
use events::vocabulary::rejection::RejectionReason;
use events::vocabulary::shared::{DirectiveId, Legitimacy, OperationKind, Suite};
use protocol::envelope::HeartbeatStatus;
use zeroize::Zeroizing;

/// Identifies a request and its answers. Counts up from 1 within a boot.
pub type RequestId = u64;

/// Last token of the subject that a request is published on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, strum::IntoStaticStr)]
#[strum(serialize_all = "snake_case", const_into_str)]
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
        self.into_str()
    }
}

/// A request to publish. Pass every reply for `request` to `Machine::handle_reply`.
#[derive(Clone, Debug, PartialEq, Eq)]
#[must_use]
pub struct Transmit {
    pub request: RequestId,
    pub kind: TransmitKind,
    pub payload: Bytes,
}

/// State to persist. Make `bytes` durable, then call `Machine::handle_persisted(revision)`. The machine produces no
/// other output until then.
#[must_use]
pub struct Snapshot {
    pub revision: u64,
    pub bytes: Zeroizing<Vec<u8>>,
}

/// A command from the terminal's owner.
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

/// The terminal's service mode.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Standing {
    Full,
    /// Software update only.
    Restricted,
}

/// An event for logs, hooks and metrics.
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
    /// Other terminals use this identity. The customer must enter the activation code to prove ownership of this one.
    CodeAsked,
    /// The cluster sent a signed notice that it was restored from a backup.
    ClusterRestored {
        generation: Generation,
    },
    /// A trust bundle or new firmware has replaced or revoked cluster keys.
    KeysChanged {
        key_set: u32,
        revoked_through: u16,
    },
    /// A trust bundle is on flash.
    BundleAccepted {
        version: u16,
    },
    /// A trust bundle was refused, and has changed nothing.
    BundleRefused {
        why: String,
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
    /// A valid verdict arrived, so the heartbeat is durable on a majority of nodes.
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
    /// This version does not support the directive, or it has expired.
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
    /// The terminal's clock is behind the authenticated time: it was set back, or its battery is dead.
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
    /// A verdict announced an update offer, which the shell must fetch. Every verdict announces it until the cluster
    /// knows the result.
    UpdateOffered {
        id: DirectiveId,
    },
    Update(UpdateEvent),
    /// The spool is full. From now on the agent drops the oldest heartbeats of this outage.
    SpoolFull {
        bodies: usize,
    },
    /// A verdict confirmed that the cluster received spooled heartbeats.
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
