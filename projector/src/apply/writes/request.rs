//! Writes with an idempotency key or a condition: the other events of the batch are applied once per key, and only if the
//! condition holds.

use crate::apply::outcome::{Decline, Outcome};
use crate::apply::step::Step;
use events::ids::LogIndex;
use events::vocabulary::{RequestKeyed, WriteConditioned, WriteKeyed, WriteSubject};

/// What the key at the head of the batch means for the events after it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) enum RequestStatus {
    /// The batch has no key.
    #[default]
    No,
    New(RequestKeyed),
    NewWrite(WriteKeyed),
    /// The write was already applied, or its condition is false. The other events get this outcome.
    Settled(Outcome),
}

impl Step<'_> {
    /// A key that `RequestKeyed` recorded is compared by the bytes of its request.
    pub(crate) fn write_keyed(&mut self, event: WriteKeyed) -> Outcome {
        if let Some(&(content, first)) = self.state.index.keyed_writes.get(&event.key) {
            return self.settled_before(content == event.content, first);
        }
        if let Some((bytes, first)) = self.state.requests.find(&event.key) {
            return self.settled_before(bytes == event.bytes, first);
        }
        self.keyed = RequestStatus::NewWrite(event);
        Outcome::Accepted
    }

    pub(crate) fn write_conditioned(&mut self, event: &WriteConditioned) -> Outcome {
        let state = &*self.state;
        let changed = match &event.subject {
            WriteSubject::License(license) => {
                state.license_by_id(license).and_then(|at| state.last_license_change(at))
            }
            WriteSubject::Policies => state.reactions.adopted.as_ref().map(|adopted| adopted.index),
            WriteSubject::Rules => state.detection.adopted.as_ref().map(|adopted| adopted.index),
        };
        if changed.is_none_or(|index| index <= event.unchanged_since) {
            return Outcome::Accepted;
        }
        let declined = Outcome::Declined(Decline::ChangedMeanwhile);
        self.keyed = RequestStatus::Settled(declined.clone());
        declined
    }

    pub(super) fn settled_before(&mut self, is_same: bool, first: LogIndex) -> Outcome {
        let answer = match is_same {
            true => Outcome::Repeated { first },
            false => Outcome::Declined(Decline::KeyReused),
        };
        self.keyed = RequestStatus::Settled(answer.clone());
        answer
    }

    /// Stores the key if everything was applied. A rejected request is evaluated again when it is retried.
    pub(crate) fn close_request(&mut self, outcomes: &[Outcome]) {
        let keyed = std::mem::take(&mut self.keyed);
        let refused = |outcome: &Outcome| {
            matches!(outcome, Outcome::Declined(_) | Outcome::Refused(_) | Outcome::Raced { .. })
        };
        if outcomes.iter().any(refused) {
            return;
        }
        match keyed {
            RequestStatus::New(request) => {
                self.state.requests.remember(request.key, request.content, self.index)
            }
            RequestStatus::NewWrite(WriteKeyed { caller, key, content, bytes: _ }) => {
                let (written, known) = ((key, content, self.index), &mut self.state.index.keyed_writes);
                self.state.stored.keyed_writes.remember(caller, written, self.now, known);
            }
            RequestStatus::No | RequestStatus::Settled(_) => {}
        }
    }
}
