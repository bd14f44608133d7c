//! Detects replays (`replay`): a NATS user repeats messages that were already answered. They are attributed to the NATS
//! user, never to the device that they name (protocol.md rule 3).

use crate::apply::step::Step;
use crate::vocabulary::subject::FlagSubject;
use events::vocabulary::rejection::RejectionCount;
use events::vocabulary::shared::FlagKind;

pub(crate) fn refused(step: &mut Step<'_>, entry: &RejectionCount) {
    let subject = FlagSubject::Source(entry.source.clone());
    let size = step.state.settings.replay;
    if step.state.buckets.pour(FlagKind::Replay, subject.clone(), entry.count, size, step.now) {
        step.raise(FlagKind::Replay, subject, &[step.index], u64::from(entry.count));
    }
}
