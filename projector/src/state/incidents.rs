//! Data that few devices have: re-keys without a code, suspicion, commands, updates. It costs other devices only one
//! pointer.

use super::hardware_key::KeyRecord;
use super::holder::OwnershipDispute;
use super::level::Since;
use super::rare_list::RareList;
use super::service_addresses::ServiceAddresses;
use super::subscription::Theft;
use super::update::UpdateAttempt;
use super::usage::UsageRecord;
use events::ids::Generation;
use events::time::Timestamp;
use events::vocabulary::rejection::RejectionReason;
use serde::{Deserialize, Serialize};
use std::ops::{Deref, DerefMut};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Incidents {
    /// When the last re-key was granted, and in which generation; zero if there was none.
    pub rekeyed_at: Timestamp,
    pub rekeyed_in: Generation,
    /// Until this time, a re-key still counts as requested by an executed directive.
    pub rekey_demanded_until: Timestamp,
    /// The index of the operation that currently restricts or revokes the device.
    pub bound_by: Option<u32>,
    /// When suspicion ends if nothing else is heard; zero if there is none.
    pub suspect_until: Timestamp,
    /// The end of the cool-down that follows an operator's decision in the device's favor.
    pub hands_off_until: Timestamp,
    /// The last software update rollout that the device was offered.
    pub tried: Option<UpdateAttempt>,
    /// Counts of its own rejected messages, for at most [`REFUSED_KEPT`] kinds.
    pub refused: RareList<RefusalCount>,
    /// Index of the automated operation that suspended the license, while the suspension lasts.
    pub license_held_by: Option<u32>,
    pub throttle: Option<Throttle>,
    #[serde(rename = "contest")]
    pub dispute: LazyBox<OwnershipDispute>,
    /// Bit n is set if the component of kind n differed from its provisioned value at the last activation or re-key.
    #[serde(with = "Since::<11>")]
    pub differing_parts: u16,
    /// What authorizers reported, one record for each kind.
    #[serde(with = "Since::<12>")]
    pub usage: RareList<UsageRecord>,
    #[serde(with = "Since::<12>")]
    pub theft: Option<Box<Theft>>,
    #[serde(with = "Since::<12>")]
    pub hardware_key: Option<Box<KeyRecord>>,
    /// The number of forks since the device last had no recorded fork.
    #[serde(with = "Since::<12>")]
    pub forks: u16,
    #[serde(with = "Since::<13>")]
    pub service_addresses: ServiceAddresses,
    /// The open flags for which the device is confined.
    #[serde(with = "Since::<14>")]
    pub confined_by: RareList<u32>,
    /// The re-keys without an external reason since the last whole cooldown.
    #[serde(with = "Since::<14>")]
    pub rekey_burst: u8,
    /// When the terminal last reported that it cannot save its state; zero if it never did.
    #[serde(with = "Since::<14>")]
    pub storage_failed_at: Timestamp,
    /// The device has a home, and its last re-key followed a login from elsewhere.
    #[serde(with = "Since::<15>")]
    pub has_rekeyed_away: bool,
    /// The [`network_tag`](super::networks::network_tag) of the login before the last re-key; zero if unknown.
    #[serde(with = "Since::<15>")]
    pub rekey_network: u16,
    /// The last re-key from any other network; zero if there was none.
    #[serde(with = "Since::<15>")]
    pub rekeyed_elsewhere_at: Timestamp,
}

/// A longer heartbeat interval for a while.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Throttle {
    /// Index of the operation.
    pub by: u32,
    pub interval_millis: u32,
}

/// Kinds of refusals kept per device; the one that was not repeated for the longest time is dropped.
pub(crate) const REFUSED_KEPT: usize = 6;

/// Refused messages with the device's own key, by reason and NATS user.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RefusalCount {
    pub reason: RejectionReason,
    /// Index of the NATS user.
    pub source: u32,
    pub count: u64,
    pub last: Timestamp,
}

impl Incidents {
    pub(crate) fn refuse(&mut self, refused: RefusalCount) {
        let is_same =
            |kept: &&mut RefusalCount| (kept.reason, kept.source) == (refused.reason, refused.source);
        if let Some(kept) = self.refused.iter_mut().find(is_same) {
            *kept = RefusalCount { count: kept.count.saturating_add(refused.count), ..refused };
            return;
        }
        if self.refused.len() == REFUSED_KEPT {
            let oldest = (0..REFUSED_KEPT).min_by_key(|&at| self.refused[at].last).unwrap_or(0);
            self.refused.remove(oldest);
        }
        self.refused.push(refused);
    }
}

static NONE: Incidents = Incidents {
    rekeyed_at: Timestamp::ZERO,
    rekeyed_in: Generation(0),
    rekey_demanded_until: Timestamp::ZERO,
    bound_by: None,
    suspect_until: Timestamp::ZERO,
    hands_off_until: Timestamp::ZERO,
    tried: None,
    refused: RareList::EMPTY,
    license_held_by: None,
    throttle: None,
    dispute: LazyBox::EMPTY,
    differing_parts: 0,
    usage: RareList::EMPTY,
    theft: None,
    hardware_key: None,
    forks: 0,
    service_addresses: ServiceAddresses::EMPTY,
    confined_by: RareList::EMPTY,
    rekey_burst: 0,
    storage_failed_at: Timestamp::ZERO,
    has_rekeyed_away: false,
    rekey_network: 0,
    rekeyed_elsewhere_at: Timestamp::ZERO,
};

impl EmptyValue for Incidents {
    fn unset() -> &'static Self {
        &NONE
    }
}

/// The default value that is read if none was written.
pub(crate) trait EmptyValue: Default + PartialEq + 'static {
    fn unset() -> &'static Self;
}

/// A value that is allocated only when it is written. Reading and serializing it behave as if it were always there.
#[derive(Clone, Debug, Default)]
pub(crate) struct LazyBox<T>(Option<Box<T>>);

impl<T> LazyBox<T> {
    pub(crate) const EMPTY: Self = LazyBox(None);
}

impl<T: EmptyValue> Deref for LazyBox<T> {
    type Target = T;
    fn deref(&self) -> &T {
        self.0.as_deref().unwrap_or(T::unset())
    }
}

impl<T: EmptyValue> DerefMut for LazyBox<T> {
    fn deref_mut(&mut self) -> &mut T {
        self.0.get_or_insert_default()
    }
}

impl<T: EmptyValue> PartialEq for LazyBox<T> {
    fn eq(&self, other: &Self) -> bool {
        **self == **other
    }
}

impl<T: EmptyValue> Eq for LazyBox<T> {}

impl<T: EmptyValue + Serialize> Serialize for LazyBox<T> {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        (**self).serialize(serializer)
    }
}

impl<'de, T: EmptyValue + Deserialize<'de>> Deserialize<'de> for LazyBox<T> {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let written = T::deserialize(deserializer)?;
        Ok(LazyBox((written != *T::unset()).then(|| Box::new(written))))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::level::{VERSION, in_snapshot_of};

    #[test]
    fn an_unwritten_value_is_read_and_stored_as_the_default() {
        in_snapshot_of(VERSION, || {
            assert_eq!(NONE, Incidents::default());
            let mut written: LazyBox<Incidents> = LazyBox(Some(Box::default()));
            assert!(written.0.is_some() && written == LazyBox::default());
            let stored = postcard::to_vec(&written).unwrap();
            assert_eq!(stored, postcard::to_vec(&NONE).unwrap());
            assert!(postcard::from_bytes::<LazyBox<Incidents>>(&stored).unwrap().0.is_none());
            written.bound_by = Some(7);
            let stored = postcard::to_vec(&written).unwrap();
            assert_eq!(postcard::from_bytes::<LazyBox<Incidents>>(&stored).unwrap(), written);
        });
    }
}
