//! Caches derived session keys, so that a heartbeat needs no key derivation.
//!
//! Unknown devices and epochs are also cached, with a decoy key, so that they take the same time (protocol.md rule 16).
//! They may be created later, so sessions without a verified heartbeat are looked up again.
//!
//! Invariants: memory is bounded; a session enters the main cache only after a tag has been verified with it, so that
//! guessing cannot evict active sessions; a slot belongs to one device forever and an epoch's secret never changes, so
//! the cache is never stale.

use events::ids::{DeviceId, Epoch, Slot};
use protocol::envelope::SessionKeys;
use std::collections::HashMap;

/// Sessions without a verified heartbeat; up to twice as many are in memory.
const UNPROVEN_MAX: usize = 2_048;

/// The keys for one epoch of one device.
#[derive(Debug)]
pub struct Session {
    pub slot: Slot,
    pub device: DeviceId,
    pub epoch: Epoch,
    pub keys: SessionKeys,
    /// False for a decoy, whose slot has no meaning.
    pub exists: bool,
}

/// A cached session.
pub enum CachedSession {
    Proven(Session),
    Unproven(Session),
}

pub struct Sessions {
    proven: TwoGenerations,
    unproven: TwoGenerations,
}

impl Sessions {
    #[must_use]
    pub fn new(proven_max: usize) -> Self {
        Sessions { proven: TwoGenerations::new(proven_max), unproven: TwoGenerations::new(UNPROVEN_MAX) }
    }

    pub fn find(&mut self, device: DeviceId, epoch: Epoch) -> Option<CachedSession> {
        let key = (device, epoch);
        let proven = self.proven.find(key).map(CachedSession::Proven);
        proven.or_else(|| self.unproven.find(key).map(CachedSession::Unproven))
    }

    /// Keeps a session without a verified heartbeat.
    pub fn keep_unproven(&mut self, session: &Session) {
        self.unproven.insert(session);
    }

    /// Marks the session as verified, after a tag was verified with its key.
    pub fn prove(&mut self, session: &Session) {
        if !self.proven.is_young((session.device, session.epoch)) {
            self.proven.insert(session);
        }
    }
}

type Key = (DeviceId, Epoch);

/// A [`Session`] without its [`Key`]. It is stored inline, so a lookup follows no pointer.
#[derive(Clone)]
struct Entry {
    slot: Slot,
    keys: SessionKeys,
    exists: bool,
}

/// A cache of two generations: when the young one is full, the old one is dropped and the young one takes its place.
/// What is used moves into the young one.
struct TwoGenerations {
    young_max: usize,
    young: HashMap<Key, Entry>,
    old: HashMap<Key, Entry>,
}

impl TwoGenerations {
    fn new(young_max: usize) -> Self {
        TwoGenerations { young_max: young_max.max(1), young: HashMap::new(), old: HashMap::new() }
    }

    fn is_young(&self, key: Key) -> bool {
        self.young.contains_key(&key)
    }

    fn find(&mut self, key: Key) -> Option<Session> {
        let session =
            |Entry { slot, keys, exists }| Session { slot, device: key.0, epoch: key.1, keys, exists };
        if let Some(entry) = self.young.get(&key) {
            return Some(session(entry.clone()));
        }
        let session = session(self.old.remove(&key)?);
        self.insert(&session);
        Some(session)
    }

    fn insert(&mut self, session: &Session) {
        if self.young.len() >= self.young_max {
            self.old = std::mem::take(&mut self.young);
        }
        let entry = Entry { slot: session.slot, keys: session.keys.clone(), exists: session.exists };
        self.young.insert((session.device, session.epoch), entry);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use events::vocabulary::shared::Suite;
    use protocol::envelope::ResumptionSecret;

    fn a_session(number: u32) -> Session {
        let mut bytes = [0; 16];
        bytes[..4].copy_from_slice(&number.to_le_bytes());
        let device = DeviceId::from_bytes(bytes);
        let keys = ResumptionSecret::from_bytes([1; 48]).session_keys(device, Epoch(1), Suite::Aes256Gcm);
        Session { slot: Slot(number), device, epoch: Epoch(1), keys, exists: true }
    }

    fn kept(sessions: &mut Sessions, number: u32) -> bool {
        sessions.find(a_session(number).device, Epoch(1)).is_some()
    }

    #[test]
    fn guessing_cannot_evict_active_sessions() {
        let mut sessions = Sessions::new(4);
        (0..4).for_each(|number| sessions.prove(&a_session(number)));
        (100..100 + 5 * UNPROVEN_MAX as u32).for_each(|number| sessions.keep_unproven(&a_session(number)));
        assert!((0..4).all(|number| kept(&mut sessions, number)));
        assert!(sessions.unproven.young.len() + sessions.unproven.old.len() <= 2 * UNPROVEN_MAX);
    }

    /// docs/operate/planning.md states these figures.
    #[test]
    fn the_default_cache_holds_a_million_sessions_in_200_megabytes_per_generation() {
        let sessions = crate::config::Limits::default().sessions_kept;
        let buckets = HashMap::<Key, Entry>::with_capacity(sessions).capacity().next_power_of_two();
        assert!(sessions > 1_000_000 && buckets * (size_of::<(Key, Entry)>() + 1) < 200_000_000);
    }

    #[test]
    fn used_sessions_stay_and_unused_ones_are_dropped() {
        let mut sessions = Sessions::new(4);
        for number in 0..100 {
            sessions.prove(&a_session(number));
            assert!(kept(&mut sessions, 0), "device 0 speaks all the time");
        }
        assert!(!kept(&mut sessions, 1));
        assert!(sessions.proven.young.len() + sessions.proven.old.len() <= 8);
    }
}
