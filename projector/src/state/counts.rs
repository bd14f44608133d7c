//! The leaky buckets of one rule, one per group. A bucket drains at a steady rate, and an overflow raises a flag.
//!
//! A group uses one slot, and one more for each further distinct value in it. When the slots run out, the emptiest group
//! is evicted (ties are broken by name), so active groups survive any number of groups that appear only once.

use super::expiring_map::ExpiringMap;
use super::level::Since;
use super::observations::{BucketObservations, Observation, keep_latest};
use crate::rules::rule::Rule;
use crate::rules::rule::compare::BucketSize;
use crate::rules::rule::limits::DISTINCT_MAX;
use crate::rules::signal::Value;
use crate::vocabulary::subject::FlagSubject;
use events::ids::{CustomerDigest, LogIndex};
use events::time::Timestamp;
use serde::{Deserialize, Serialize};

/// Log indices that a group keeps as its evidence: the last ones.
pub(crate) const EVIDENCE_KEPT: usize = 16;
/// If a rule counts all signals, the number of most recent further subjects that a group remembers.
const MEMBERS_KEPT: usize = 8;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Groups {
    groups: ExpiringMap<Group>,
    /// Groups that were dropped before they were empty.
    pub gave_way: u64,
    pub slots: usize,
    observations: BucketObservations,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Group {
    /// The map stores it as the deadline.
    #[serde(skip)]
    empty_at: Timestamp,
    /// The counted values with their log indices, oldest first. If the rule counts all signals, these are the
    /// further subjects that the signals named.
    members: Vec<(Value, LogIndex)>,
    /// If the rule counts all signals, the log indices of the most recent ones.
    evidence: Vec<LogIndex>,
    /// The time for one unit to drain, if the bucket has been scaled to the size of its group.
    #[serde(with = "Since::<11>")]
    grown_leak_millis: Option<u64>,
}

/// An overflow.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Overflow {
    /// The bucket's fill level, including this signal.
    pub count: u64,
    /// The amount that this signal added.
    pub new: u64,
    pub evidence: Vec<LogIndex>,
    pub members: Vec<(Value, LogIndex)>,
    pub gave_way: u64,
    /// The latest of the signals in the bucket, which end with this one.
    pub observations: Vec<Observation>,
}

/// The parts of a signal that a bucket uses.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Counted {
    pub group: FlagSubject,
    /// The active devices of the group.
    pub active: u32,
    pub count: u32,
    pub distinct: Option<Value>,
    /// The other subject that the signal names.
    pub with: Option<Value>,
    pub index: LogIndex,
    /// The log index of the signal that had to precede this one.
    pub earlier: Option<LogIndex>,
}

impl Groups {
    /// Counts a signal for its group; returns an overflow.
    pub(crate) fn pour(
        &mut self,
        rule: &Rule,
        counted: &Counted,
        observation: Option<Observation>,
        slots_max: usize,
        now: Timestamp,
    ) -> Option<Overflow> {
        let Counted { group, count, distinct, with, index, .. } = counted;
        let stored = self.groups.get(group).map(|(empty_at, bucket)| Group { empty_at, ..bucket });
        self.slots -= stored.as_ref().map_or(0, Group::slots);
        let mut bucket = stored.unwrap_or_else(|| Group { empty_at: now, ..Group::default() });
        let size = rule.bucket_for(counted.active);
        bucket.set_leak(rule, size.leak_every_millis, now);
        let empty_before = bucket.empty_at;
        let overflow = match distinct {
            None => bucket.pour_all(size, *count, with.clone(), *index, now),
            Some(value) => bucket.pour_distinct(size, value.clone(), *index, now),
        };
        // A repeated distinct value is not counted.
        let is_counted = overflow.is_some() || bucket.empty_at != empty_before;
        let mut observations = Vec::new();
        if let Some(observation) = observation.filter(|_| is_counted) {
            let kept = &mut self.observations.0;
            let held = empty_before.millis_since(now).div_ceil(size.leak_every_millis);
            observations = kept.remove(group).unwrap_or_default().1;
            observations.push(observation);
            keep_latest(&mut observations, usize::try_from(held + 1).unwrap_or(usize::MAX));
            if bucket.empty_at > now {
                while kept.len() >= slots_max && kept.take_earliest().is_some() {}
                kept.insert(group, bucket.empty_at, &observations);
            }
        }
        self.put(group, bucket, slots_max, now);
        overflow.map(|overflow| Overflow { gave_way: self.gave_way, observations, ..overflow })
    }

    /// The current fill level of a group's bucket.
    pub(crate) fn held(&self, group: &FlagSubject, now: Timestamp, rule: &Rule) -> u64 {
        let held =
            |(empty_at, group): (Timestamp, Group)| empty_at.millis_since(now).div_ceil(group.leak(rule));
        self.groups.get(group).map_or(0, held)
    }

    /// Empties a group's bucket, after an operator closed the flag.
    pub(crate) fn empty(&mut self, group: &FlagSubject) {
        self.slots -= self.groups.remove(group).map_or(0, |(_, bucket)| bucket.slots());
        self.observations.0.remove(group);
    }

    /// Forgets empty groups, which changes no result.
    pub(crate) fn forget_drained(&mut self, now: Timestamp) {
        while let Some(bucket) = self.groups.take_due(now) {
            self.slots -= bucket.slots();
        }
        while self.observations.0.take_due(now).is_some() {}
    }

    /// Removes a customer's bucket. Other buckets keep counting the customer, as `anonymous`.
    pub(crate) fn erase_customer(&mut self, customer: CustomerDigest, anonymous: CustomerDigest) {
        self.empty(&FlagSubject::Customer(customer));
        self.anonymize_member(FlagSubject::Customer(customer), customer.as_bytes(), anonymous);
    }

    /// `id` is the part of `member` that identifies it.
    pub(crate) fn anonymize_member(&mut self, member: FlagSubject, id: &[u8], anonymous: CustomerDigest) {
        let [old, new] = [member, FlagSubject::Customer(anonymous)].map(Value::Subject);
        self.groups.change_containing(id, |group| {
            group
                .members
                .iter_mut()
                .filter(|(value, _)| *value == old)
                .for_each(|(value, _)| *value = new.clone());
        });
    }

    pub(crate) fn len(&self) -> usize {
        self.groups.len()
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        self.groups.memory_bytes() + self.observations.0.memory_bytes()
    }

    /// Replaces a group's bucket, whose former slots have been released.
    fn put(&mut self, group: &FlagSubject, bucket: Group, slots_max: usize, now: Timestamp) {
        let is_empty = bucket.empty_at <= now;
        // The former bucket must not be evicted as if it were another group's.
        if is_empty || self.slots + bucket.slots() > slots_max {
            self.groups.remove(group);
        }
        if is_empty {
            return;
        }
        while self.slots + bucket.slots() > slots_max {
            let Some((empty_at, emptiest)) = self.groups.take_earliest() else { break };
            self.slots -= emptiest.slots();
            self.gave_way += u64::from(empty_at > now);
        }
        self.slots += bucket.slots();
        self.groups.insert(group, bucket.empty_at, &bucket);
    }
}

impl Group {
    fn slots(&self) -> usize {
        let counts_all = !self.evidence.is_empty();
        if counts_all { 1 } else { self.members.len().max(1) }
    }

    fn leak(&self, rule: &Rule) -> u64 {
        self.grown_leak_millis.unwrap_or(rule.leak_every_millis).max(1)
    }

    /// Changes the leak rate from now on, keeping the bucket's contents.
    fn set_leak(&mut self, rule: &Rule, leak: u64, now: Timestamp) {
        let before = self.leak(rule);
        if leak != before {
            let left =
                (u128::from(self.empty_at.millis_since(now)) * u128::from(leak)).div_ceil(before.into());
            self.empty_at = now.plus_millis(u64::try_from(left).unwrap_or(u64::MAX));
            self.grown_leak_millis = (leak != rule.leak_every_millis).then_some(leak);
        }
    }

    fn pour_all(
        &mut self,
        BucketSize { capacity, leak_every_millis: leak }: BucketSize,
        count: u32,
        with: Option<Value>,
        index: LogIndex,
        now: Timestamp,
    ) -> Option<Overflow> {
        let full = now.plus_millis(capacity * leak);
        let held = self.empty_at.millis_since(now).div_ceil(leak);
        let poured = self.empty_at.max(now).plus_millis(u64::from(count).saturating_mul(leak));
        self.empty_at = poured.min(full);
        if self.evidence.last() != Some(&index) {
            if self.evidence.len() == EVIDENCE_KEPT {
                self.evidence.remove(0);
            }
            self.evidence.push(index);
        }
        if let Some(with) = with {
            self.members.retain(|(known, _)| *known != with);
            if self.members.len() == MEMBERS_KEPT {
                self.members.remove(0);
            }
            self.members.push((with, index));
        }
        let new = u64::from(count);
        let overflow = || Overflow {
            count: held + new,
            new,
            evidence: self.evidence.clone(),
            members: self.members.clone(),
            gave_way: 0,
            observations: Vec::new(),
        };
        (poured > full).then(overflow)
    }

    /// A value that is in the bucket already is not added again. A bucket that has grown knows only its last
    /// [`DISTINCT_MAX`] values.
    fn pour_distinct(
        &mut self,
        BucketSize { capacity, leak_every_millis: leak }: BucketSize,
        value: Value,
        index: LogIndex,
        now: Timestamp,
    ) -> Option<Overflow> {
        let held = self.empty_at.millis_since(now).div_ceil(leak);
        let known = usize::try_from(held.min(DISTINCT_MAX.into())).unwrap_or(usize::MAX);
        self.members.drain(..self.members.len().saturating_sub(known));
        if self.members.iter().any(|(known, _)| *known == value) {
            return None;
        }
        self.members.push((value, index));
        self.empty_at = self.empty_at.max(now).plus_millis(leak);
        if held < capacity {
            return None;
        }
        let members = self.members.clone();
        let overflow = Overflow {
            count: held + 1,
            new: 1,
            evidence: members.iter().map(|(_, index)| *index).collect(),
            members,
            gave_way: 0,
            observations: Vec::new(),
        };
        // Remove the oldest value, so that each further value causes exactly one overflow.
        self.members.remove(0);
        self.empty_at = now.plus_millis(capacity * leak);
        Some(overflow)
    }
}

impl Serialize for Groups {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        (&self.groups, self.gave_way, &self.observations).serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Groups {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let (groups, gave_way, observations): (ExpiringMap<Group>, u64, _) =
            Deserialize::deserialize(deserializer)?;
        Ok(Groups {
            slots: groups.values().map(|bucket| bucket.slots()).sum(),
            groups,
            gave_way,
            observations,
        })
    }
}
