//! Decides which keys can fence a node.
//!
//! | Key set | A new statement is | A stored statement is |
//! |---|---|---|
//! | staged, active or previous | accepted | kept |
//! | retired | ignored | kept |
//! | stolen | ignored | dropped, unless it is this generation's own, which cannot fence it |

use events::ids::Generation;
use events::keyring::rotation::KeyList;
use events::keyring::{KeyNumbers, Keyring};
use events::log::takeover::TakeoverStatement;
use projector::KeyRotation;
use std::sync::Arc;

#[derive(Clone)]
pub struct FenceKeys {
    keyring: Arc<Keyring>,
    /// Both combine the keyring with the log, because either can be ahead.
    key_sets: KeyNumbers,
    pub(super) ticket_keys: KeyNumbers,
}

impl PartialEq for FenceKeys {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.keyring, &other.keyring)
            && (self.key_sets, self.ticket_keys) == (other.key_sets, other.ticket_keys)
    }
}

impl FenceKeys {
    pub(super) fn new(keyring: Arc<Keyring>, logged: &KeyRotation) -> Self {
        FenceKeys {
            key_sets: keyring.progress(KeyList::Cluster).merged(logged.key_sets),
            ticket_keys: keyring.progress(KeyList::Ticket).merged(logged.ticket_keys),
            keyring,
        }
    }

    #[must_use]
    pub fn trusts_ticket_key(&self, number: u32) -> bool {
        is_trusted(self.ticket_keys, number)
    }

    pub(super) fn accepts(&self, statement: &TakeoverStatement) -> bool {
        self.signer(statement).is_some_and(|set| is_trusted(self.key_sets, set))
    }

    /// Drops the statements of stolen keys. Signs those of generation `own` with every key set, because a predecessor may
    /// have an older or a newer keyring.
    pub(super) fn review(&self, statements: &mut Vec<TakeoverStatement>, own: Generation) {
        let mut signed = Vec::new();
        statements.retain(|statement| {
            let (generation, signer) = (statement.takeover.generation(), self.signer(statement));
            signed.extend(signer.filter(|_| generation == own).map(|set| (set, statement.takeover.clone())));
            let is_kept = signer.is_some_and(|set| generation == own || set > self.key_sets.stolen_through);
            if !is_kept {
                tracing::warn!(
                    generation = generation.0,
                    "dropping a takeover statement whose key is stolen or unknown"
                );
            }
            is_kept
        });
        for (_, takeover) in signed.clone() {
            for set in &self.keyring.key_sets {
                let wanted = (set.number(), takeover.clone());
                if !signed.contains(&wanted) {
                    statements.push(takeover.clone().sign(&set.checkpoint, self.keyring.cluster));
                    signed.push(wanted);
                }
            }
        }
        statements.sort_by_key(|statement| statement.takeover.generation());
    }

    fn signer(&self, statement: &TakeoverStatement) -> Option<u32> {
        let mut keys = self.keyring.checkpoint_keys().into_iter();
        keys.rfind(|(_, key)| statement.verifies(key, self.keyring.cluster)).map(|(set, _)| set)
    }
}

fn is_trusted(numbers: KeyNumbers, number: u32) -> bool {
    number >= numbers.oldest && number > numbers.stolen_through
}
