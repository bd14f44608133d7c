//! The memory of rules, and the facts that they see about networks and customers.

use super::find::among;
use crate::apply::projector::Projector;
use crate::rules::rule::Rule;
use crate::rules::rule::limits::PLACES_MAX;
use crate::state::counts::EVIDENCE_KEPT;
use crate::state::observations::{OBSERVATIONS_KEPT, Observation};
use events::ids::{AddressDigest, CustomerDigest, Slot};
use events::vocabulary::network::NetworkFacts;
use events::vocabulary::signal::CustomerKey;
use serde::{Deserialize, Serialize};

/// Typical sizes with their share of the index: a bucket without values, a value, and a log index.
const KEY_BYTES: usize = 34;
const VALUE_BYTES: usize = 28;
const INDEX_BYTES: usize = 5;
const OBSERVATION_BYTES: usize = 35;

/// What a rule keeps in memory on each node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct RuleMemory {
    /// Buckets that are not empty, and signals that wait for `after` or `without`.
    pub buckets: u64,
    pub bytes: u64,
    /// Buckets and waiting signals that it has dropped because it ran out of slots.
    pub evicted: u64,
}

impl Projector {
    #[must_use]
    pub fn rule_memory(&self, name: &str) -> RuleMemory {
        let mut memory = RuleMemory::default();
        let mut add = |buckets: usize, bytes: usize, evicted| {
            memory.buckets += buckets as u64;
            memory.bytes += bytes as u64;
            memory.evicted += evicted;
        };
        if let Some(groups) = self.state.detection.counts.get(name) {
            add(groups.len(), groups.memory_bytes(), groups.gave_way);
        }
        if let Some(it) = self.state.detection.awaited.get(name) {
            add(
                it.earlier.len() + it.pending.len(),
                it.earlier.memory_bytes() + it.pending.memory_bytes(),
                it.gave_way,
            );
        }
        memory
    }

    /// Estimates the rule's memory in bytes if every subject of today's fleet fills its bucket.
    #[must_use]
    pub fn rule_memory_when_full(&self, rule: &Rule) -> u64 {
        let keys = |field| self.state.population(field).unwrap_or(PLACES_MAX);
        let bucket = match (rule.capacity as usize, rule.distinct, self.state.population(rule.group_by)) {
            (0, ..) if rule.share.is_none() => 0,
            (_, None, _) => KEY_BYTES + VALUE_BYTES + EVIDENCE_KEPT * INDEX_BYTES,
            (capacity, Some(_), Some(_)) => KEY_BYTES + capacity * VALUE_BYTES,
            (_, Some(_), None) => KEY_BYTES + VALUE_BYTES,
        };
        let observations = match (rule.capacity as usize).min(OBSERVATIONS_KEPT) {
            kept @ 1.. if Observation::is_kept_by(rule) => KEY_BYTES + kept * OBSERVATION_BYTES,
            _ => 0,
        };
        let earlier = rule.after.as_ref().map_or(0, |it| keys(it.same) * (KEY_BYTES + INDEX_BYTES));
        let pending = rule.without.as_ref().map_or(0, |it| keys(it.same) * (KEY_BYTES + 3 * VALUE_BYTES));
        (keys(rule.group_by) * (bucket + observations) + earlier + pending) as u64
    }

    /// What the log says about the address from which the device connected last.
    #[must_use]
    pub fn network_facts(&self, slot: Slot) -> NetworkFacts {
        self.state.handle(slot).map(|handle| self.state.facts_at(handle).network).unwrap_or_default()
    }

    /// Whether the log has the address of any device.
    #[must_use]
    pub fn knows_addresses(&self) -> bool {
        !self.state.index.addresses.is_empty()
    }

    #[must_use]
    pub fn customer_key(&self) -> Option<CustomerKey> {
        self.state.additions.customer_key
    }

    /// The devices that last connected from this address, among `count` starting at `from`; `None` past the end.
    #[must_use]
    pub fn devices_at(&self, address: AddressDigest, from: Slot, count: u32) -> Option<Vec<Slot>> {
        self.state.index.addresses.get(address.as_bytes())?;
        among((from, count), self.state.rows.len(), |slot| {
            (self.state.rows.get(slot)?.places.here() == address.as_bytes()).then_some(slot)
        })
    }

    /// The numbers of a customer's licenses, among `count` starting at `from`; `None` past the end.
    #[must_use]
    pub fn licenses_with_digest(
        &self,
        key: &CustomerKey,
        customer: CustomerDigest,
        from: u32,
        count: u32,
    ) -> Option<Vec<u32>> {
        among((from, count), self.state.licenses.len(), |at| {
            (key.digest(self.state.additions.billing.customers.get(at)?) == customer).then_some(at)
        })
    }
}
