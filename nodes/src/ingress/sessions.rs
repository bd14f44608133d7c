//! Caches derived session keys, so that a heartbeat needs no key derivation.
//!
//! Unknown devices and epochs are also cached, with a decoy key, so that they take the same time (protocol.md rule 16).
//! They may be created later, so sessions without a verified heartbeat are looked up again.
//!
//! Invariants: memory is bounded; a session enters the main cache only after a tag has been verified with it, so that
//! guessing cannot evict active sessions; a slot belongs to one device forever and an epoch's secret never changes, so
//! the cache is never stale.

use events::envelope::SessionKeys;
use events::ids::{DeviceId, Epoch, Slot};
use std::collections::HashMap;
use std::sync::Arc;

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
    Proven(Arc<Session>),
    Unproven(Arc<Session>),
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
    pub fn keep_unproven(&mut self, session: Arc<Session>) {
        self.unproven.insert(session);
    }

    /// Marks the session as verified, after a tag was verified with its key.
    pub fn prove(&mut self, session: &Arc<Session>) {
        if !self.proven.is_young((session.device, session.epoch)) {
            self.proven.insert(Arc::clone(session));
        }
    }
}

type Key = (DeviceId, Epoch);

/// A cache of two generations: when the young one is full, the old one is dropped and the young one takes its place.
/// What is used moves into the young one.
struct TwoGenerations {
    young_max: usize,
    young: HashMap<Key, Arc<Session>>,
    old: HashMap<Key, Arc<Session>>,
}

impl TwoGenerations {
    fn new(young_max: usize) -> Self {
        TwoGenerations { young_max: young_max.max(1), young: HashMap::new(), old: HashMap::new() }
    }

    fn is_young(&self, key: Key) -> bool {
        self.young.contains_key(&key)
    }

    fn find(&mut self, key: Key) -> Option<Arc<Session>> {
        if let Some(session) = self.young.get(&key) {
            return Some(Arc::clone(session));
        }
        let session = self.old.remove(&key)?;
        self.insert(Arc::clone(&session));
        Some(session)
    }

    fn insert(&mut self, session: Arc<Session>) {
        if self.young.len() >= self.young_max {
            self.old = std::mem::take(&mut self.young);
        }
        self.young.insert((session.device, session.epoch), session);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use events::envelope::ResumptionSecret;
    use events::vocabulary::shared::Suite;

    fn a_session(number: u32) -> Arc<Session> {
        let mut bytes = [0; 16];
        bytes[..4].copy_from_slice(&number.to_le_bytes());
        let device = DeviceId::from_bytes(bytes);
        let keys = ResumptionSecret::from_bytes([1; 48]).session_keys(device, 1, Suite::Aes256Gcm);
        Arc::new(Session { slot: number, device, epoch: 1, keys, exists: true })
    }

    fn kept(sessions: &mut Sessions, number: u32) -> bool {
        sessions.find(a_session(number).device, 1).is_some()
    }

    #[test]
    fn guessing_cannot_evict_active_sessions() {
        let mut sessions = Sessions::new(4);
        (0..4).for_each(|number| sessions.prove(&a_session(number)));
        (100..100 + 5 * UNPROVEN_MAX as u32).for_each(|number| sessions.keep_unproven(a_session(number)));
        assert!((0..4).all(|number| kept(&mut sessions, number)));
        assert!(sessions.unproven.young.len() + sessions.unproven.old.len() <= 2 * UNPROVEN_MAX);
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
