//! Decides how to handle an authentic heartbeat, based on the applied state.

use crate::egress::verdict::{directive, interval_millis};
use crate::ingress::WaitState;
use crate::ingress::buckets::Rate;
use crate::ingress::queue::Priority;
use crate::ingress::verified_heartbeat::VerifiedHeartbeat;
use events::ids::Epoch;
use events::vocabulary::heartbeat::HeartbeatBody;
use events::vocabulary::shared::DirectiveId;
use projector::{DeviceView, Judgement, Projector};
use protocol::envelope::{HeartbeatStatus, VerdictBody};
use std::time::Duration;

/// A device may send heartbeats twice as often as it was told, and catch up this many at once.
const BEATS_BURST: u32 = 32;
/// A routine heartbeat may wait for this fraction of its interval.
const BUDGETS_PER_INTERVAL: u64 = 120;

/// How an authentic heartbeat is handled.
pub(super) enum Decision {
    Propose(BatchPlacement),
    Answer(VerdictBody),
    /// The heartbeat was answered long ago. It still gets a verdict, since a lagging clone must receive one too.
    AnswerAndCharge {
        verdict: VerdictBody,
        /// As for [`Decision::Replay`].
        own: bool,
    },
    Replay {
        /// The heartbeat came through the device's usual source.
        own: bool,
    },
    /// The sender has seen log entries that this node has not applied yet.
    Wait,
    /// Like `Wait`, but the heartbeat has reached its wait limit.
    Unavailable,
    /// The heartbeat's epoch is no longer retained.
    Gone,
    /// The epoch belongs to a stolen key set. Its owner may not know that yet.
    Revoked,
}

/// How a heartbeat is added to the batch.
#[derive(Clone, Copy)]
pub(super) struct BatchPlacement {
    pub routine: bool,
    /// The heartbeat proves that two terminals hold the same secret.
    pub evidence: bool,
    /// Another terminal with the device's identity sent the heartbeat, so it uses a separate budget.
    pub is_secondary: bool,
    pub priority: Priority,
    pub rate: Rate,
    /// How long a routine heartbeat may wait for others to fill the batch.
    pub budget: Duration,
}

/// Decides how to handle a heartbeat whose tag has been verified.
pub(super) fn decide(
    fold: &Projector,
    heartbeat: &mut VerifiedHeartbeat,
    patience: impl Fn(u64) -> WaitState,
) -> Decision {
    let slot = heartbeat.session.slot;
    let Some(device) = fold.device(slot) else { return Decision::Gone };
    let epoch = heartbeat.heard.epoch;
    heartbeat.trust = device.epoch_trust(epoch);
    if heartbeat.trust.is_revoked {
        return Decision::Revoked;
    }
    let judgement = match fold.judge(slot, &heartbeat.heard) {
        Judgement::BehindSeen => match patience(heartbeat.received.arrived_millis) {
            WaitState::Waits => return Decision::Wait,
            WaitState::Over => return Decision::Unavailable,
            // No such entry was committed when the message arrived, so its sender knows the log from before a restore
            // (rule 7).
            WaitState::CaughtUp => fold.judge_regardless(slot, &heartbeat.heard),
        },
        judgement => judgement,
    };
    let propose = |routine, evidence| {
        let priority = if device.is_licensed() { Priority::High } else { Priority::Normal };
        let interval = u64::from(interval(fold, &device, epoch));
        let rate = Rate { burst: BEATS_BURST, every_millis: interval / 2 };
        // A user may be waiting for a command or a challenge to arrive.
        let is_awaited = device.directive().is_some() || !device.asks(epoch).is_empty();
        let budget = Duration::from_millis(if is_awaited { 0 } else { interval / BUDGETS_PER_INTERVAL });
        Decision::Propose(BatchPlacement {
            routine,
            evidence,
            is_secondary: device.is_secondary(epoch),
            priority,
            rate,
            budget,
        })
    };
    match judgement {
        Judgement::Routine => propose(says_nothing_new(&device, heartbeat), false),
        Judgement::Irregular => propose(false, false),
        Judgement::CloneEvidence => propose(false, true),
        Judgement::Retry => Decision::Answer(from_state(fold, &device, epoch, HeartbeatStatus::Retried)),
        Judgement::Stale => Decision::Answer(from_state(fold, &device, epoch, HeartbeatStatus::EpochStale)),
        Judgement::AnsweredLongAgo => Decision::AnswerAndCharge {
            verdict: from_state(fold, &device, epoch, HeartbeatStatus::EpochStale),
            own: is_own_source(&device, heartbeat),
        },
        Judgement::Replay => Decision::Replay { own: is_own_source(&device, heartbeat) },
        Judgement::BehindSeen | Judgement::UnknownEpoch => Decision::Gone,
    }
}

/// Whether a batch row can represent the whole heartbeat. The log keeps only the row of a routine heartbeat, so each
/// field of the body is either compared here, stored in the row, or safe to lose.
fn says_nothing_new(device: &DeviceView<'_>, heartbeat: &VerifiedHeartbeat) -> bool {
    // `condition` is in the row. `number` and `uptime_seconds` differ in each heartbeat, and are not kept.
    let HeartbeatBody { firmware, obeyed, condition: _, number: _, uptime_seconds: _ } = heartbeat.body;
    let obeyed = obeyed > DirectiveId::default() && device.directive().is_some();
    heartbeat.spooled.is_empty()
        && device.firmware() == firmware
        && !obeyed
        && is_own_source(device, heartbeat)
}

fn is_own_source(device: &DeviceView<'_>, heartbeat: &VerifiedHeartbeat) -> bool {
    device.source().is_some_and(|source| heartbeat.received.is_from(source))
}

/// A verdict without an entry of the log: from the applied state, at its index.
fn from_state(
    fold: &Projector,
    device: &DeviceView<'_>,
    epoch: Epoch,
    status: HeartbeatStatus,
) -> VerdictBody {
    VerdictBody {
        index: fold.applied(),
        stamp: fold.stamp(),
        status,
        legitimacy: device.legitimacy_under(epoch),
        asks: device.asks(epoch),
        interval_millis: interval(fold, device, epoch),
        // The lost verdict may have announced a new license token.
        lease: if status == HeartbeatStatus::Retried && !device.is_secondary(epoch) {
            device.lease()
        } else {
            0
        },
        directive: device.directive().filter(|_| !device.is_secondary(epoch)).map(directive),
        notice: fold.case_notice(device.slot(), epoch),
    }
}

fn interval(fold: &Projector, device: &DeviceView<'_>, epoch: Epoch) -> u32 {
    interval_millis(device.legitimacy_under(epoch), fold.interval_under(device.slot(), epoch))
}
