//! The values of the signals that a rule counted, which its flag shows as evidence.

use super::expiring_map::ExpiringMap;
use super::level::Since;
use crate::rules::rule::Rule;
use crate::rules::signal::{Detail, Field, Signal, SignalKind};
use events::ids::{LicenseId, LogIndex};
use events::time::Timestamp;
use events::vocabulary::network::Country;
use serde::{Deserialize, Serialize};

/// A bucket and a flag keep this many, the latest.
pub(crate) const OBSERVATIONS_KEPT: usize = 16;

/// One counted signal.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Observation {
    pub index: LogIndex,
    pub at: Timestamp,
    pub count: u32,
    /// The signal's `change`, `reason` or similar field.
    pub detail: Option<String>,
    pub amount: Option<u32>,
    pub days: Option<u32>,
    pub minutes: Option<u32>,
    pub caller: Option<String>,
    pub license: Option<LicenseId>,
    pub country: Option<Country>,
    pub asn: Option<u32>,
}

impl Observation {
    pub(crate) fn of(rule: &Rule, signal: &Signal, index: LogIndex, at: Timestamp) -> Self {
        let network = if Self::has_network(rule) { signal.facts.network } else { Default::default() };
        Observation {
            index,
            at,
            count: signal.count,
            detail: signal.detail.map(Detail::as_str).map(str::to_owned),
            amount: signal.amount.filter(|_| signal.kind.has(Field::Amount)),
            days: signal.days.filter(|days| *days > 0),
            minutes: signal.minutes.filter(|_| rule.fields_named().any(|field| field == Field::Minutes)),
            caller: signal.caller.clone(),
            license: signal.facts.license.filter(|_| rule.distinct == Some(Field::License)),
            country: network.country,
            asn: network.asn,
        }
    }

    /// Every terminal causes session and network signals, so rules on them keep observations only for network facts.
    pub(crate) fn is_kept_by(rule: &Rule) -> bool {
        let is_routine = rule.on.comes_with_each_start()
            || matches!(rule.on, SignalKind::NetworkChanged | SignalKind::Activated | SignalKind::Rekeyed);
        rule.without.is_none() && (!is_routine || Self::has_network(rule))
    }

    /// Network facts are kept only under subjects that the erasure of a customer reaches.
    fn has_network(rule: &Rule) -> bool {
        matches!(rule.group_by, Field::Device | Field::License | Field::Customer)
            && rule.reads_network_facts()
    }
}

/// Drops all but the latest `count`.
pub(crate) fn keep_latest(observations: &mut Vec<Observation>, count: usize) {
    observations.drain(..observations.len().saturating_sub(count.min(OBSERVATIONS_KEPT)));
}

/// The observations in a rule's buckets. They are stored apart, because the digest of a large map of buckets depends on
/// the encoding of a bucket, which therefore cannot gain a field.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct BucketObservations(#[serde(with = "Since::<15>")] pub ExpiringMap<Vec<Observation>>);
