//! Before feature level 15, a decision was encoded as a challenge with the result `ForOne`. If there was no challenge, a
//! placeholder without a command was stored.

use super::{Basis, Challenge, ChallengeResult, OwnershipDispute};
use crate::features;
use crate::state::State;
use events::ids::{Epoch, LogIndex};
use events::time::Timestamp;
use events::vocabulary::shared::Factors;

const NO_COMMAND: u32 = u32::MAX;

pub(super) fn is_placeholder(challenge: &Challenge) -> bool {
    challenge.order == NO_COMMAND
}

fn placeholder(asked_at: Timestamp, since: LogIndex, judged: ChallengeResult) -> Challenge {
    let factors = Factors::CODE;
    Challenge { order: NO_COMMAND, factors, asked_at, since, within_ms: 0, judged, code_deadline: None }
}

impl OwnershipDispute {
    /// The basis was not stored.
    pub(super) fn legacy_decision(&self) -> Option<Basis> {
        let challenge = self.challenge.filter(|it| it.judged == ChallengeResult::ForOne)?;
        Some(match self.confirmed {
            Some(_) => Basis::Support,
            None if self.coded != Epoch::NONE => Basis::Code,
            None if is_placeholder(&challenge) => Basis::Likely,
            None => Basis::Challenge,
        })
    }

    /// Prepares a decision by the code or by support. Returns the time from which other terminals count as rivals.
    pub(crate) fn encode_customer_decision(&mut self, flagged_at: Timestamp, index: LogIndex) -> Timestamp {
        let challenge = self.challenge.get_or_insert(placeholder(flagged_at, index, ChallengeResult::NotYet));
        challenge.asked_at = challenge.asked_at.min(flagged_at);
        challenge.asked_at
    }

    pub(crate) fn encode_likely_owner(&mut self, now: Timestamp, index: LogIndex) {
        self.challenge = Some(placeholder(now, index, ChallengeResult::ForOne));
    }
}

/// Before feature level 15, only the primary terminal was told to renew its license token.
pub(super) fn renews_only_primary_token(state: &State) -> bool {
    !state.has_level(features::HOME_NETWORKS)
}
