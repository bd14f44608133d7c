//! Read models for the circuit breaker that limits automated restrictions.

use crate::apply::projector::Projector;
use crate::apply::working_state::WorkingState;
use crate::state::breaker::{Breaker, Limits, PartBreaker, PeriodCount};
use crate::vocabulary::{BreakerPeriod, FleetPart};
use events::time::Timestamp;
use serde::{Deserialize, Serialize};

/// The number of devices that automation restricted within one period, and the limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct BreakerCount {
    pub restricted: u32,
    pub limit: u32,
}

/// The circuit breaker, which limits how many devices automation may restrict. While it is open, automation restricts
/// nothing until the period has passed or an operator resets it. A breaker that an operator tripped stays open until an
/// operator resets it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct BreakerView {
    pub open: bool,
    /// An operator stopped automation.
    #[serde(default)]
    pub tripped: bool,
    /// The fleet's breaker is open at the limit that all rules share, so proven clones are still stopped.
    #[serde(default)]
    pub exempts_clones: bool,
    /// This is the breaker of a single rule. It holds no steps of other rules.
    #[serde(default)]
    pub single_rule: bool,
    /// The number of devices restricted within `period`. The limit and the length refer to the same period.
    pub restricted: u32,
    pub limit: u32,
    pub window_millis: u64,
    /// The period whose limit stopped automation; the hour if none did.
    #[serde(default)]
    pub period: BreakerPeriod,
    /// When the breaker closes automatically; zero if it is closed or needs a manual reset.
    #[serde(default)]
    pub until: Timestamp,
    /// The count of each period that has a limit.
    #[serde(default)]
    pub hour: Option<BreakerCount>,
    #[serde(default)]
    pub day: Option<BreakerCount>,
    #[serde(default)]
    pub week: Option<BreakerCount>,
}

impl BreakerView {
    /// For example, `3 of 10 within an hour, 3 of 30 within a day, 8 of 50 within a week`.
    #[must_use]
    pub fn counts(&self) -> String {
        // Nodes of earlier versions report only the hour.
        let hour = self.hour.unwrap_or(BreakerCount { restricted: self.restricted, limit: self.limit });
        let all = [
            (BreakerPeriod::Hour, Some(hour)),
            (BreakerPeriod::Day, self.day),
            (BreakerPeriod::Week, self.week),
        ];
        let in_words = |(period, count): (BreakerPeriod, Option<BreakerCount>)| {
            count.map(|count| format!("{} of {} within {period}", count.restricted, count.limit))
        };
        all.into_iter().filter_map(in_words).collect::<Vec<_>>().join(", ")
    }
}

impl WorkingState {
    pub(crate) fn breaker_view(&self) -> BreakerView {
        self.breaker.view(self.stamp, &self.limits())
    }

    pub(crate) fn part_views(&self) -> impl Iterator<Item = PartView> + '_ {
        let of_rules = self.reactions.rules.iter().map(|(rule, breakers)| (Some(rule), &breakers.parts));
        let all =
            std::iter::once((None, &self.reactions.parts)).chain(of_rules).flat_map(move |(rule, parts)| {
                parts.iter().map(move |(part, PartBreaker { breaker, devices })| {
                    let BreakerView { open, restricted, limit, period, until, .. } =
                        breaker.view(self.stamp, &self.limits_of(*devices));
                    PartView {
                        part: part.clone(),
                        rule: rule.cloned(),
                        open,
                        restricted,
                        limit,
                        period,
                        until,
                    }
                })
            });
        all.filter(|view| view.open || view.restricted > 0)
    }
}

impl Projector {
    /// The fleet-wide breaker that is open, or else has the fewest steps left. Clients that know only one breaker watch this one.
    #[must_use]
    pub fn tightest_breaker(&self) -> BreakerView {
        let shared = self.state.breaker_view();
        if shared.open || !self.state.has_rule_breakers() {
            return shared;
        }
        let unused = Breaker::default().view(self.state.stamp, &self.state.rule_limits());
        let of_rules = self.rule_breakers().into_iter().map(|rule| rule.breaker);
        let all = of_rules.chain([BreakerView { single_rule: true, ..unused }, shared]);
        all.min_by_key(|view| (!view.open, view.limit.saturating_sub(view.restricted))).unwrap_or(shared)
    }

    /// The fleet-wide circuit breaker of each rule that restricted devices within a week.
    #[must_use]
    pub fn rule_breakers(&self) -> Vec<RuleBreakerView> {
        let limits = self.state.rule_limits();
        let rules = self.state.reactions.rules.iter();
        rules
            .map(|(rule, breakers)| RuleBreakerView {
                rule: rule.clone(),
                breaker: BreakerView { single_rule: true, ..breakers.fleet.view(self.state.stamp, &limits) },
            })
            .collect()
    }
}

/// The circuit breaker of one rule in the whole fleet.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct RuleBreakerView {
    /// A rule, or the kind of flag that a protocol check raises.
    pub rule: String,
    pub breaker: BreakerView,
}

impl Breaker {
    pub(crate) fn view(&self, now: Timestamp, limits: &Limits) -> BreakerView {
        let PeriodCount { period, restricted, limit } = self.deciding_count(now, limits);
        let of = |period| {
            let PeriodCount { restricted, limit, .. } = self.count(period, now, limits);
            limits.periods.contains(&period).then_some(BreakerCount { restricted, limit })
        };
        let last = self.restricted.back().filter(|_| self.open && !self.tripped);
        BreakerView {
            open: self.is_open(),
            tripped: self.tripped,
            exempts_clones: self.is_at_shared_limit && !self.tripped,
            single_rule: false,
            restricted,
            limit,
            window_millis: limits.window(period),
            period,
            until: last.map_or(Timestamp::ZERO, |last| last.plus_millis(limits.window(period))),
            hour: of(BreakerPeriod::Hour),
            day: of(BreakerPeriod::Day),
            week: of(BreakerPeriod::Week),
        }
    }
}

/// The circuit breaker of one lot or region.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct PartView {
    pub part: FleetPart,
    /// The only rule that this applies to; absent if it applies to all rules.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rule: Option<String>,
    pub open: bool,
    /// Devices that automation restricted within `period`, and the limit.
    pub restricted: u32,
    pub limit: u32,
    /// The period whose limit stopped automation; the hour if none did.
    #[serde(default)]
    pub period: BreakerPeriod,
    /// When automation resumes; zero if it is not stopped.
    #[serde(default)]
    pub until: Timestamp,
}

impl PartView {
    /// What the breaker applies to, such as `rule flood in region eu`.
    #[must_use]
    pub fn scope(&self) -> String {
        match &self.rule {
            Some(rule) => format!("rule {rule} in {}", self.part),
            None => self.part.to_string(),
        }
    }
}
