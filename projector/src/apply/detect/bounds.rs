//! How much a rule may remember. Keys that an attacker can invent are capped, and the others are bounded by the fleet.

use super::legacy;
use crate::apply::working_state::WorkingState;
use crate::rules::rule::limits::PLACES_MAX;
use crate::rules::rule::{OtherSignal, Rule};
use crate::rules::signal::{Field, SignalKind};
use events::limits::ALLOWANCES_MAX;

impl WorkingState {
    /// How many subjects of this kind the fleet has, or `None` if their number is capped instead.
    pub(crate) fn population(&self, key: Field) -> Option<usize> {
        if legacy::caps_all_keys(self) {
            return None;
        }
        let devices = self.fleet_size() as usize;
        match key {
            Field::Device => Some(devices),
            Field::License | Field::Customer => Some(devices.max(self.licenses.len())),
            Field::Code => Some(devices.max(self.codes.len())),
            _ => None,
        }
    }

    pub(crate) fn keys_max(&self, key: Field) -> usize {
        match self.population(key) {
            None => PLACES_MAX,
            // A license can be given any number of customers in turn.
            Some(licenses) if key == Field::Customer => licenses + PLACES_MAX,
            Some(_) => usize::MAX,
        }
    }

    pub(crate) fn slots_max(&self, rule: &Rule) -> usize {
        let keeps_all_values = rule.distinct.is_some() && self.population(rule.group_by).is_some();
        self.keys_max(rule.group_by).saturating_mul(if keeps_all_values {
            rule.capacity.max(1) as usize
        } else {
            1
        })
    }

    /// Terminals misbehave after a restore, which must not fill a bucket up. Months of counted payments stay.
    pub(crate) fn empty_rules_after_restore(&mut self) {
        let rules = self.index.rules.clone().unwrap_or_default();
        let stays = |name: &str| {
            rules.get(name).is_some_and(|rule| !rule.signals().any(SignalKind::depends_on_sessions))
        };
        self.detection.counts.retain(|name, _| stays(name));
        self.detection.awaited.retain(|name, _| stays(name));
        // The signal that one of these waits for may have been lost.
        self.detection.awaited.values_mut().for_each(|awaited| awaited.pending = Default::default());
    }

    pub(crate) fn rules_are_within_bounds(&self) -> bool {
        let rule = |name: &str| self.index.rules.as_ref()?.get(name);
        let limit = |other: &Option<OtherSignal>| other.as_ref().map_or(0, |it| self.keys_max(it.same));
        let detection = &self.detection;
        detection.allowed.len() <= ALLOWANCES_MAX
            && detection.counts.iter().all(|(name, groups)| {
                // Values stay in their buckets when the capacity is lowered.
                rule(name).is_some_and(|rule| {
                    groups.slots <= PLACES_MAX || self.population(rule.group_by).is_some()
                })
            })
            && detection.awaited.iter().all(|(name, it)| {
                rule(name).is_some_and(|rule| {
                    it.earlier.len() <= limit(&rule.after) && it.pending.len() <= limit(&rule.without)
                })
            })
    }
}
