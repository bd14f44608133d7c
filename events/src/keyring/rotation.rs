//! Rotates keys without re-encrypting data.
//!
//! ```text
//!   stage    appends a new key: every node that has the file accepts it, but none encrypts or signs with it
//!   promote  moves it to the front: it is now active, and the others are still accepted
//!   retire   removes an old key, which is destroyed once its last copy is deleted
//! ```
//!
//! Between two steps, every node must get the keyring. Otherwise one node could encrypt data that another cannot
//! decrypt yet.

use super::{CalloutSecret, HpkeSecretKey, KeyNumbers, KeySet, Keyring, NumberedKey, TicketKey, WrappingKey};
use rand_core::CryptoRng;

/// The lists of keys that rotate.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, serde::Serialize, serde::Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum KeyList {
    /// Wraps devices' pre-shared keys and lots' tamper keys in events.
    Device,
    /// Wraps resumption secrets in events.
    Session,
    /// Derives the keys of segments and snapshots at rest.
    Segment,
    /// The [`KeySet`]s.
    Cluster,
    /// Decrypts manifests.
    Import,
    /// Authenticates tickets, and derives the secrets of the auth callout and of authorizers.
    Ticket,
}

/// Why a rotation step was rejected.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum RotationError {
    #[error("key {0} is already staged: promote it first")]
    Staged(u32),
    #[error("no key is staged")]
    NothingStaged,
    #[error("the list has no key {0}")]
    Unknown(u32),
    #[error("key {0} is active; stage and promote another one first")]
    InUse(u32),
    #[error("key {0} encrypts log history, which would become unreadable")]
    History(u32),
    #[error("the list has run out of key ids")]
    Exhausted,
}

impl KeyList {
    /// The key-encryption keys, without which stored data is unreadable.
    pub const WRAPPING: [KeyList; 3] = [KeyList::Device, KeyList::Session, KeyList::Segment];
    pub const ALL: [KeyList; 6] = [
        KeyList::Device,
        KeyList::Session,
        KeyList::Segment,
        KeyList::Cluster,
        KeyList::Import,
        KeyList::Ticket,
    ];

    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            KeyList::Device => "device",
            KeyList::Session => "session",
            KeyList::Segment => "segment",
            KeyList::Cluster => "cluster",
            KeyList::Import => "import",
            KeyList::Ticket => "ticket",
        }
    }
}

impl Keyring {
    /// Returns the numbers of a list's keys, with the active key first, and the number of the staged key, if any.
    #[must_use]
    pub fn key_numbers(&self, list: KeyList) -> (Vec<u32>, Option<u32>) {
        let numbers: Vec<_> = match list {
            KeyList::Device => self.device_keys.iter().map(|key| key.id).collect(),
            KeyList::Session => self.session_keys.iter().map(|key| key.id).collect(),
            KeyList::Segment => self.segment_keys.iter().map(|key| key.id).collect(),
            KeyList::Cluster => self.key_sets.iter().map(KeySet::number).collect(),
            KeyList::Import => self.import_keys.iter().map(HpkeSecretKey::id).collect(),
            KeyList::Ticket => self.ticket_keys.iter().map(|key| key.id).collect(),
        };
        // A staged key is last in its list, newer than the active key, and not stolen.
        let staged = numbers.last().copied().filter(|last| *last > numbers[0].max(self.stolen_through(list)));
        (numbers, staged)
    }

    #[must_use]
    pub fn progress(&self, list: KeyList) -> KeyNumbers {
        let (numbers, staged) = self.key_numbers(list);
        let active = numbers[0];
        let oldest = numbers.into_iter().fold(active, u32::min);
        KeyNumbers {
            oldest,
            active,
            newest: staged.unwrap_or(active),
            stolen_through: self.stolen_through(list),
        }
    }

    /// The highest stolen number of a list, or 0.
    #[must_use]
    pub fn stolen_through(&self, list: KeyList) -> u32 {
        self.history.stolen_through.get(&list).copied().unwrap_or(0)
    }

    /// Records every key as stolen, including staged ones, which can then no longer be promoted.
    pub fn declare_stolen(&mut self) {
        self.history.stolen_through = KeyList::ALL.map(|list| (list, self.highest_number(list))).into();
    }

    fn highest_number(&self, list: KeyList) -> u32 {
        self.key_numbers(list).0.into_iter().fold(self.stolen_through(list), u32::max)
    }

    /// Adds a key that is accepted but not active, and returns its number.
    pub fn stage(&mut self, list: KeyList, rng: &mut impl CryptoRng) -> Result<u32, RotationError> {
        if let Some(id) = self.key_numbers(list).1 {
            return Err(RotationError::Staged(id));
        }
        let id = self.highest_number(list).checked_add(1).ok_or(RotationError::Exhausted)?;
        let mut wrapping = || NumberedKey { id, key: WrappingKey::generate(rng) };
        match list {
            KeyList::Device => self.device_keys.push(wrapping()),
            KeyList::Session => self.session_keys.push(wrapping()),
            KeyList::Segment => self.segment_keys.push(wrapping()),
            KeyList::Cluster if id > u16::MAX.into() => return Err(RotationError::Exhausted),
            KeyList::Cluster => self.key_sets.push(KeySet::generate(HpkeSecretKey::generate(id, rng), rng)),
            KeyList::Import => self.import_keys.push(HpkeSecretKey::generate(id, rng)),
            KeyList::Ticket => self.ticket_keys.push(NumberedKey { id, key: TicketKey::generate(rng) }),
        }
        Ok(id)
    }

    /// Makes the staged key the active one, and returns its number.
    pub fn promote(&mut self, list: KeyList) -> Result<u32, RotationError> {
        let id = self.key_numbers(list).1.ok_or(RotationError::NothingStaged)?;
        match list {
            KeyList::Device => self.device_keys.rotate_right(1),
            KeyList::Session => self.session_keys.rotate_right(1),
            KeyList::Segment => self.segment_keys.rotate_right(1),
            KeyList::Cluster => self.key_sets.rotate_right(1),
            KeyList::Import => self.import_keys.rotate_right(1),
            KeyList::Ticket => {
                self.history.network_key = Some(self.gate_secret(CalloutSecret::Networks));
                self.ticket_keys.rotate_right(1);
            }
        }
        Ok(id)
    }

    /// Removes a former segment key. The caller must have checked that all history under it has expired.
    pub fn retire_expired_segment_key(&mut self, id: u32) -> Result<(), RotationError> {
        match self.retire(KeyList::Segment, id) {
            Err(RotationError::History(_)) => self.segment_keys.retain(|key| key.id != id),
            other => other?,
        }
        Ok(())
    }

    /// Removes a key.
    pub fn retire(&mut self, list: KeyList, id: u32) -> Result<(), RotationError> {
        let (numbers, staged) = self.key_numbers(list);
        let at = numbers.iter().position(|number| *number == id).ok_or(RotationError::Unknown(id))?;
        let was_used = staged != Some(id);
        match list {
            _ if at == 0 => return Err(RotationError::InUse(id)),
            KeyList::Segment if was_used => return Err(RotationError::History(id)),
            KeyList::Segment => drop(self.segment_keys.remove(at)),
            KeyList::Device => drop(self.device_keys.remove(at)),
            KeyList::Session => drop(self.session_keys.remove(at)),
            KeyList::Import => drop(self.import_keys.remove(at)),
            KeyList::Ticket => drop(self.ticket_keys.remove(at)),
            KeyList::Cluster => {
                let public = self.key_sets.remove(at).checkpoint.public();
                self.history.retired_checkpoint_keys.extend(was_used.then_some((id, public)));
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::{ClusterId, Epoch};
    use crate::keyring::Purpose;
    use getrandom::SysRng;
    use rand_core::UnwrapErr;

    fn keyring() -> Keyring {
        Keyring::generate(&mut UnwrapErr(SysRng), ClusterId::from_bytes([1; 16]))
    }

    #[test]
    fn a_staged_key_opens_and_a_promoted_one_seals_and_the_file_keeps_both_in_order() {
        let mut before = keyring();
        let wrap = |keyring: &Keyring| {
            keyring.wrap(&mut UnwrapErr(SysRng), Purpose::Resumption, b"device", Epoch(3), b"secret")
        };
        let old = wrap(&before);
        for expected in 2..5 {
            assert_eq!(before.stage(KeyList::Session, &mut UnwrapErr(SysRng)), Ok(expected));
            let staged = RotationError::Staged(expected);
            assert_eq!(before.stage(KeyList::Session, &mut UnwrapErr(SysRng)), Err(staged));
            let mut after = Keyring::from_json(&before.to_json()).unwrap();
            assert_eq!(after.key_numbers(KeyList::Session).1, Some(expected));
            assert_eq!(wrap(&after).key, expected - 1, "staged, it does not seal");
            assert_eq!(after.promote(KeyList::Session), Ok(expected));
            let new = wrap(&after);
            assert_eq!(new.key, expected);
            for keyring in [&before, &after] {
                for wrapped in [&old, &new] {
                    assert!(keyring.unwrap(Purpose::Resumption, b"device", Epoch(3), wrapped).is_ok());
                }
            }
            assert_eq!(after.promote(KeyList::Session), Err(RotationError::NothingStaged));
            before = after;
        }
        assert_eq!(before.key_numbers(KeyList::Session), (vec![4, 3, 2, 1], None));
        assert_eq!(before.key_numbers(KeyList::Segment), (vec![1], None), "the other lists stay");
    }

    #[test]
    fn a_retired_key_opens_nothing_and_a_key_in_use_cannot_be_retired() {
        let mut keyring = keyring();
        let old = keyring.wrap(&mut UnwrapErr(SysRng), Purpose::Resumption, b"device", Epoch(3), b"secret");
        for list in KeyList::ALL {
            assert_eq!(keyring.retire(list, 1), Err(RotationError::InUse(1)));
            keyring.stage(list, &mut UnwrapErr(SysRng)).unwrap();
            keyring.promote(list).unwrap();
        }
        assert_eq!(keyring.retire(KeyList::Session, 7), Err(RotationError::Unknown(7)));
        assert_eq!(keyring.retire(KeyList::Segment, 1), Err(RotationError::History(1)));
        assert_eq!(keyring.retire(KeyList::Session, 1), Ok(()));
        let opened = keyring.unwrap(Purpose::Resumption, b"device", Epoch(3), &old);
        assert_eq!(opened, Err(crate::keyring::UnwrapError::UnknownKey(1)));
        assert_eq!(keyring.stage(KeyList::Session, &mut UnwrapErr(SysRng)), Ok(3), "numbers are not reused");
    }

    #[test]
    fn a_staged_segment_key_can_be_removed_again() {
        let mut keyring = keyring();
        keyring.stage(KeyList::Segment, &mut UnwrapErr(SysRng)).unwrap();
        assert_eq!(keyring.retire(KeyList::Segment, 2), Ok(()));
        assert_eq!(keyring.key_numbers(KeyList::Segment), (vec![1], None));
    }

    #[test]
    fn after_a_theft_only_network_digests_and_old_checkpoint_keys_remain() {
        let mut keyring = keyring();
        keyring.stage(KeyList::Cluster, &mut UnwrapErr(SysRng)).unwrap();
        let stolen = keyring.clone();
        keyring.declare_stolen();
        assert_eq!(keyring.promote(KeyList::Cluster), Err(RotationError::NothingStaged));
        for list in [KeyList::Cluster, KeyList::Ticket] {
            keyring.stage(list, &mut UnwrapErr(SysRng)).unwrap();
            keyring.promote(list).unwrap();
            stolen.key_numbers(list).0.into_iter().for_each(|id| keyring.retire(list, id).unwrap());
        }
        let keyring = Keyring::from_json(&keyring.to_json()).unwrap();
        assert_eq!(
            keyring.progress(KeyList::Cluster),
            KeyNumbers { oldest: 3, active: 3, newest: 3, stolen_through: 2 }
        );
        assert_eq!(keyring.checkpoint_keys()[&1], stolen.checkpoint_key().public());
        assert_ne!(keyring.public().license_key, stolen.public().license_key);
        let is_same = |secret| keyring.gate_secret(secret) == stolen.gate_secret(secret);
        assert_eq!([CalloutSecret::Networks, CalloutSecret::Issuer].map(is_same), [true, false]);
    }

    #[test]
    fn the_file_keeps_its_released_format_until_a_key_set_or_ticket_key_rotates() {
        for list in KeyList::ALL {
            let mut keyring = keyring();
            keyring.stage(list, &mut UnwrapErr(SysRng)).unwrap();
            let file: serde_json::Value = serde_json::from_str(&keyring.to_json()).unwrap();
            let is_released = file["format"] == 1 && file.as_object().unwrap().len() == 11;
            assert_eq!(is_released, !matches!(list, KeyList::Cluster | KeyList::Ticket));
            assert_eq!(Keyring::from_json(&keyring.to_json()).unwrap().to_json(), keyring.to_json());
        }
    }
}
