//! A pure state machine that decides whether the downloaded artifact may be installed. The agent asks the cluster again
//! first, because an operator may have aborted, paused or replaced the rollout during the download.
//!
//! ```text
//!  Unasked ──▶ Awaited ── this rollout is offered, or no reply ──▶ Given
//!                 │
//!                 └───── nothing is offered ──▶ Withheld ── this rollout is offered again ──▶ Given
//! ```
//!
//! A reply is not required, because the offer is signed. However, a missing reply counts as consent only if the request
//! was sent to a node, and not if the agent was disconnected or the NATS server had no responders. The job on flash
//! records a withheld offer, so that this survives a restart.

use crate::platform::boot_clock::Instant;
use std::time::Duration;

/// How long the agent waits for a reply before it asks again.
pub(super) const TIMEOUT: Duration = Duration::from_secs(10);
/// The maximum number of requests to send.
const QUESTIONS_MAX: u8 = 3;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Consent {
    #[default]
    Unasked,
    Awaited {
        /// The number of requests that were sent and got no reply.
        asks: u8,
        /// Whether the last request was actually sent.
        left: bool,
        until: Instant,
    },
    Given,
    Withheld,
}

impl Consent {
    /// Starts a request, whose reply must arrive within `timeout`.
    #[must_use]
    pub fn asked(self, now: Instant, timeout: Duration) -> Self {
        let asks = match self {
            Consent::Unasked => 0,
            Consent::Awaited { asks, left, .. } => asks + u8::from(left),
            Consent::Given | Consent::Withheld => return self,
        };
        if asks < QUESTIONS_MAX {
            Consent::Awaited { asks, left: false, until: now + timeout }
        } else {
            Consent::Given
        }
    }

    /// Records that the request was sent over a working connection.
    #[must_use]
    pub fn question_left(self) -> Self {
        match self {
            Consent::Awaited { asks, until, .. } => Consent::Awaited { asks, left: true, until },
            Consent::Unasked | Consent::Given | Consent::Withheld => self,
        }
    }

    /// Records that the last request reached a NATS server with no responders, so it does not count.
    #[must_use]
    pub fn unheard(self) -> Self {
        match self {
            Consent::Awaited { asks, until, .. } => Consent::Awaited { asks, left: false, until },
            Consent::Unasked | Consent::Given | Consent::Withheld => self,
        }
    }

    /// Handles a reply. `offered` is whether it offers this rollout.
    #[must_use]
    pub fn answered(self, offered: bool) -> Self {
        match (self, offered) {
            (Consent::Awaited { .. } | Consent::Withheld, true) => Consent::Given,
            (Consent::Awaited { .. } | Consent::Withheld, false) => Consent::Withheld,
            (Consent::Unasked | Consent::Given, _) => self,
        }
    }

    /// When the next request is due.
    #[must_use]
    pub fn due(self, now: Instant) -> Option<Instant> {
        match self {
            Consent::Unasked => Some(now),
            Consent::Awaited { until, .. } => Some(until),
            Consent::Given | Consent::Withheld => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unanswered_requests_eventually_allow_installation_and_a_withdrawn_offer_does_not() {
        let now = Instant::now();
        let mut silent = Consent::default();
        for _ask in 0..QUESTIONS_MAX {
            assert!(silent.due(now).is_some());
            silent = silent.asked(now, TIMEOUT).question_left();
            assert!(matches!(silent, Consent::Awaited { .. }));
        }
        assert_eq!(silent.asked(now, TIMEOUT), Consent::Given);
        let withheld = silent.answered(false);
        assert_eq!((withheld, withheld.due(now)), (Consent::Withheld, None));
        assert_eq!(withheld.answered(true), Consent::Given);
        assert_eq!(Consent::Given.answered(false), Consent::Given, "the hook may run already");
    }

    #[test]
    fn requests_made_without_a_connection_do_not_count_toward_consent() {
        let now = Instant::now();
        let mut unheard = Consent::default();
        for _ask in 0..10 * QUESTIONS_MAX {
            unheard = unheard.asked(now, TIMEOUT);
            assert!(matches!(unheard, Consent::Awaited { .. }));
        }
        // Once connected, the count starts from the first request.
        for _ask in 0..QUESTIONS_MAX {
            assert!(matches!(unheard, Consent::Awaited { .. }));
            unheard = unheard.question_left().question_left().asked(now, TIMEOUT);
        }
        assert_eq!(unheard, Consent::Given);
    }

    #[test]
    fn a_server_without_responders_does_not_count_as_consent() {
        let (now, mut unheard) = (Instant::now(), Consent::default());
        for _ask in 0..10 * QUESTIONS_MAX {
            unheard = unheard.asked(now, TIMEOUT).question_left().unheard();
            assert!(matches!(unheard, Consent::Awaited { .. }));
        }
    }
}
