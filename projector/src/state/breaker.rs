//! The circuit breaker, which stops automation that restricts too many devices within an hour, a day or a week.

use super::level::Since;
use crate::vocabulary::{BreakerPeriod, FleetPart};
use events::time::Timestamp;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, VecDeque};

/// The windows and limits of the circuit breaker of the fleet, a lot or a region.
#[derive(Clone, Copy)]
pub(crate) struct Limits {
    /// The shortest first.
    pub periods: &'static [BreakerPeriod],
    /// Both arrays are indexed by period.
    pub windows: [u64; 3],
    pub most: [u32; 3],
}

impl Limits {
    pub(crate) fn window(&self, period: BreakerPeriod) -> u64 {
        self.windows[period as usize]
    }
}

/// The number of devices that automation restricted within a period, and the limit.
pub(crate) struct PeriodCount {
    pub period: BreakerPeriod,
    pub restricted: u32,
    pub limit: u32,
}

/// Open means stopped. It closes once the last counted restriction left the period whose limit was reached, or when an
/// operator resets it. If an operator tripped it, only an operator closes it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Breaker {
    /// The times at which automation restricted a device within the longest period. There are never more than that
    /// period's limit.
    pub restricted: VecDeque<Timestamp>,
    pub open: bool,
    pub tripped: bool,
    /// The period whose limit stopped automation; the hour if none did.
    #[serde(with = "Since::<11>")]
    pub period: BreakerPeriod,
    /// The fleet's breaker opened at the limit that all rules share, which does not hold steps against proven clones.
    /// False if it opened before rules had their own breakers.
    #[serde(with = "Since::<14>")]
    pub is_at_shared_limit: bool,
}

impl Breaker {
    pub(crate) fn is_open(&self) -> bool {
        self.open
    }

    /// Whether an operator stopped automation.
    pub(crate) fn is_tripped(&self) -> bool {
        self.tripped
    }

    /// Whether it is closed and has counted nothing.
    pub(crate) fn is_unused(&self) -> bool {
        self.restricted.is_empty() && !self.is_open()
    }

    pub(crate) fn count(&self, period: BreakerPeriod, now: Timestamp, limits: &Limits) -> PeriodCount {
        let older = self.restricted.partition_point(|then| now.millis_since(*then) >= limits.window(period));
        let restricted = u32::try_from(self.restricted.len() - older).unwrap_or(u32::MAX);
        PeriodCount { period, restricted, limit: limits.most[period as usize] }
    }

    /// The count of the period whose limit stopped automation; that of the hour if none did.
    pub(crate) fn deciding_count(&self, now: Timestamp, limits: &Limits) -> PeriodCount {
        self.count(self.period, now, limits)
    }

    /// How many more restrictions it allows now.
    pub(crate) fn left(&self, now: Timestamp, limits: &Limits) -> u32 {
        let counts = limits.periods.iter().map(|period| self.count(*period, now, limits));
        let left = counts.map(|count| count.limit.saturating_sub(count.restricted)).min();
        left.filter(|_| !self.is_open()).unwrap_or(0)
    }

    pub(crate) fn restricted(&mut self, now: Timestamp) {
        self.restricted.push_back(now);
    }

    /// Opens the circuit breaker if a limit is reached. If several are, the longest period applies. Returns true if
    /// this call opened it.
    pub(crate) fn open_if_full(&mut self, now: Timestamp, limits: &Limits) -> bool {
        if self.is_open() {
            return false;
        }
        let is_full = |period: &BreakerPeriod| {
            let count = self.count(*period, now, limits);
            count.restricted >= count.limit
        };
        let full = limits.periods.iter().copied().rfind(is_full);
        (self.open, self.period) = (full.is_some(), full.unwrap_or_default());
        self.open
    }

    /// Opens the circuit breaker manually. Returns true if it was closed before.
    pub(crate) fn trip(&mut self) -> bool {
        self.tripped = true;
        !std::mem::replace(&mut self.open, true)
    }

    /// Clears all counts. Returns true if that closes the circuit breaker.
    pub(crate) fn reset(&mut self) -> bool {
        std::mem::take(self).is_open()
    }

    /// Drops restrictions older than the longest period. Returns true if the circuit breaker closes now.
    pub(crate) fn pass_time(&mut self, now: Timestamp, limits: &Limits) -> bool {
        let kept = limits.periods.last().map_or(0, |period| limits.window(*period));
        while self.restricted.front().is_some_and(|then| now.millis_since(*then) >= kept) {
            self.restricted.pop_front();
        }
        let is_over =
            self.restricted.back().is_none_or(|last| now.millis_since(*last) >= limits.window(self.period));
        let closes = self.open && !self.tripped && is_over;
        if closes {
            self.close();
        }
        closes
    }

    /// Closes the circuit breaker, and keeps its counts.
    pub(crate) fn close(&mut self) {
        (self.open, self.period, self.is_at_shared_limit) = (false, BreakerPeriod::Hour, false);
    }
}

/// The circuit breaker of one lot or region (a *part*). Only parts with restrictions are stored.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "StoredPart", into = "StoredPart")]
pub(crate) struct PartBreaker {
    pub breaker: Breaker,
    /// The number of devices in the part, counted at the first restriction after an hour without any.
    pub devices: u32,
}

pub(crate) type Parts = BTreeMap<FleetPart, PartBreaker>;

/// The circuit breakers of one rule. Only rules with restrictions are stored.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RuleBreakers {
    pub fleet: Breaker,
    pub parts: Parts,
}

impl RuleBreakers {
    pub(crate) fn any_is_open(&self) -> bool {
        self.fleet.is_open() || self.parts.values().any(|part| part.breaker.is_open())
    }

    /// Each breaker with its part, or with `None` for the whole fleet.
    pub(crate) fn all_mut(&mut self) -> impl Iterator<Item = (Option<&FleetPart>, &mut Breaker)> {
        let parts = self.parts.iter_mut().map(|(part, stored)| (Some(part), &mut stored.breaker));
        parts.chain([(None, &mut self.fleet)])
    }
}

/// The fields of a [`PartBreaker`] in the order of feature level 10. A part's breaker cannot be tripped manually.
#[derive(Serialize, Deserialize)]
struct StoredPart(VecDeque<Timestamp>, u32, bool, #[serde(with = "Since::<11>")] BreakerPeriod);

impl From<PartBreaker> for StoredPart {
    fn from(PartBreaker { breaker, devices }: PartBreaker) -> Self {
        StoredPart(breaker.restricted, devices, breaker.open, breaker.period)
    }
}

impl From<StoredPart> for PartBreaker {
    fn from(StoredPart(restricted, devices, open, period): StoredPart) -> Self {
        PartBreaker { breaker: Breaker { restricted, open, period, ..Breaker::default() }, devices }
    }
}
