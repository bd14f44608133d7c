//! What is known about one terminal of a disputed identity, and about the dispute's course.

use crate::state::networks::Network;
use events::time::Timestamp;
use events::vocabulary::network::NetworkFacts;
use serde::{Deserialize, Serialize};

/// Each terminal starts without evidence, and loses it when its session forks again.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Evidence {
    /// Only this terminal has received the license tokens that it was granted from this time on.
    pub since: Timestamp,
    pub sighting: Option<Sighting>,
    /// It was at a home before it restarted. It may have moved since, or be a new copy that has taken over the session.
    pub was_at_home: bool,
    /// When the activation code was entered on it without deciding the dispute, or zero.
    pub code_entered_at: Timestamp,
    /// It has failed a challenge that another terminal has passed.
    pub has_failed: bool,
}

/// Where the terminal has used a token of its own: the first home, or else the owner's latest network, or else the first one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Sighting {
    pub network: Network,
    pub facts: NetworkFacts,
    pub is_home: bool,
    /// The recognized owner has moved to this network. It counts as a home, but a code that is entered there does not decide.
    pub is_owners: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Location {
    Unknown,
    Away,
    Home,
}

impl Evidence {
    pub(crate) const NONE: Evidence = Evidence::since(Timestamp::ZERO);

    pub(crate) const fn since(since: Timestamp) -> Self {
        Evidence {
            since,
            sighting: None,
            was_at_home: false,
            code_entered_at: Timestamp::ZERO,
            has_failed: false,
        }
    }

    /// Whether the agent that is running now has proved that it is at a home.
    pub(crate) fn is_seen_at_home(&self) -> bool {
        self.sighting.is_some_and(|it| it.is_home)
    }

    pub(crate) fn location(&self) -> Location {
        match self.sighting {
            _ if self.was_at_home => Location::Home,
            None => Location::Unknown,
            Some(sighting) if sighting.is_home || sighting.is_owners => Location::Home,
            Some(_) => Location::Away,
        }
    }
}

/// Times are zero until they apply.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Course {
    /// When the session first forked.
    pub began: Timestamp,
    /// When several terminals were first active while they asked for the code.
    pub prompted_at: Timestamp,
    /// They have done so again a day later.
    pub is_overdue: bool,
    /// A person has ordered or approved a restriction, so evidence no longer changes who plays.
    pub is_enforced_by_person: bool,
    /// The lease floor waits until this time for the new tokens of secondary terminals, or for the original of a new copy.
    pub floor_due: Timestamp,
    /// When a terminal last played at a home without a token of its own, while none was known to be there.
    pub home_used_at: Timestamp,
}

impl Course {
    pub(crate) const NONE: Course = Course {
        began: Timestamp::ZERO,
        prompted_at: Timestamp::ZERO,
        is_overdue: false,
        is_enforced_by_person: false,
        floor_due: Timestamp::ZERO,
        home_used_at: Timestamp::ZERO,
    };
}
