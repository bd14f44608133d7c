//! Raises the feature level once every member supports it, and adopts the shipped detection rules and policies in a new
//! cluster. That depends on `limits.adopt_shipped`, which `cluster init` writes, so that a cluster can run without any.

use super::levels::MemberLevels;
use super::shipped::{self, BY, REASON};
use events::keyring::Keyring;
use events::vocabulary::{CustomerKeySet, Event, LevelRaised, PoliciesAdopted, ScenariosAdopted};
use projector::{Projector, SNAPSHOT_VERSION, policy};

/// The events that remain to be proposed, provided that all members support them.
#[must_use]
pub fn founding_events(
    fold: &Projector,
    levels: &MemberLevels,
    keyring: &Keyring,
    adopt_shipped: bool,
) -> Vec<Event> {
    if fold.cluster().is_none() || levels.blocking(fold).is_some() {
        return Vec::new();
    }
    let mut events = Vec::new();
    if !fold.has_level(SNAPSHOT_VERSION) {
        events = shipped::with_adoptions(fold, LevelRaised { level: SNAPSHOT_VERSION });
    }
    // An event of a new level can be proposed only after the level was raised.
    if fold.has_level(SNAPSHOT_VERSION) && fold.customer_key().is_none() {
        events.push(CustomerKeySet { key: keyring.customer_key() }.into());
    }
    if adopt_shipped && fold.policies().is_none() {
        let (by, reason) = (BY.to_owned(), REASON.to_owned());
        events.push(PoliciesAdopted { text: policy::SHIPPED.to_owned(), by, reason }.into());
    }
    if adopt_shipped && fold.rules().is_none() {
        let (by, reason) = (BY.to_owned(), REASON.to_owned());
        events.push(ScenariosAdopted { text: projector::rule::shipped().text(), by, reason }.into());
    }
    events
}
