//! A pure state machine that decides whether the downloaded artifact may be installed. The agent asks the cluster again
//! first, because an operator may have aborted, paused or replaced the rollout during the download.
//!
//! ```text
//!  Unasked ──▶ Awaited ── this rollout is offered ──▶ Given
//!                 │
//!                 └───── nothing is offered ──▶ Withheld ── this rollout is offered again ──▶ Given
//! ```
//!
//! Without a reply, the agent keeps asking: a bad update may be the very reason why the cluster is overloaded. Consent is
//! never stored, so the agent asks again after a restart.

use crate::platform::boot_clock::Instant;
use std::time::Duration;

/// How long the agent waits for a reply before it asks again.
pub(super) const TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Consent {
    #[default]
    Unasked,
    Awaited {
        until: Instant,
    },
    Given,
    Withheld,
}

impl Consent {
    /// Starts a request, which is repeated unless its reply arrives within `timeout`.
    #[must_use]
    pub fn asked(self, now: Instant, timeout: Duration) -> Self {
        match self {
            Consent::Unasked | Consent::Awaited { .. } => Consent::Awaited { until: now + timeout },
            Consent::Given | Consent::Withheld => self,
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
            Consent::Awaited { until } => Some(until),
            Consent::Given | Consent::Withheld => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_reply_with_the_offer_allows_installation() {
        let now = Instant::now();
        let silent = (0..100).fold(Consent::default(), |consent, _| consent.asked(now, TIMEOUT));
        assert_eq!(silent, Consent::Awaited { until: now + TIMEOUT });
        assert_eq!(silent.answered(true), Consent::Given);
        let withheld = silent.answered(false);
        assert_eq!((withheld, withheld.due(now)), (Consent::Withheld, None));
        assert_eq!(withheld.answered(true), Consent::Given);
        assert_eq!(Consent::Given.answered(false), Consent::Given, "the hook may run already");
    }
}
