//! The monthly report of flags and their outcomes. The state keeps every flag and case, so the report does not read the
//! log.
//!
//! A flag belongs to the month in which it was raised, together with all manual and automated responses to it so far.

use super::preview::TrialCopy;
use crate::apply::working_state::WorkingState;
use crate::state::case::{Case, Reach};
use crate::state::flag::{Flag, Origin};
use crate::vocabulary::subject::FlagSubject;
use events::time::{DAY_MILLIS, Timestamp};
use serde::{Deserialize, Serialize};
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// The flags of a month, compared with the previous month. Only `by_rule` includes experimental rules.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct MonthReport {
    /// Such as `2026-11`, in UTC.
    pub month: String,
    pub starts_at: Timestamp,
    /// Decisions count up to this time.
    pub made_at: Timestamp,
    pub total: FindingCounts,
    pub before: FindingCounts,
    /// Each day of the month.
    pub days: Vec<FindingCounts>,
    /// By rule name, or by flag kind for flags that the protocol proved. Rows with the most flags come first.
    pub by_rule: Vec<ReportRow>,
    pub by_reseller: Vec<ReportRow>,
    pub by_lot: Vec<ReportRow>,
    pub by_region: Vec<ReportRow>,
    /// Notes on what the numbers do not include.
    pub missing: Vec<String>,
}

/// The flags of one rule, reseller, lot or region.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct ReportRow {
    /// Null for flags that belong to no group, or to several.
    pub name: Option<String>,
    /// The row is an experimental rule, whose flags are excluded from all other numbers.
    pub experimental: bool,
    pub total: FindingCounts,
    pub before: FindingCounts,
}

/// The outcomes of a set of flags.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct FindingCounts {
    pub found: u32,
    pub confirmed: u32,
    pub wrong: u32,
    /// Flags that no operator has reviewed.
    pub undecided: u32,
    /// Terminals that automation restricted, revoked or banned, or whose license it suspended.
    pub hit: u32,
    /// Those among `hit` that have a license, are not known to be legitimate, and whose flag no operator has reviewed.
    pub hit_undecided: u32,
    /// Those among `hit` that were legitimate: the flag was a false positive, or the owner of a cloned terminal later
    /// proved ownership.
    pub honest_hit: u32,
    /// The number of licenses among the `hit` terminals. An owner and a copy count as two terminals but one customer.
    #[serde(default)]
    #[cfg_attr(feature = "schema", schema(required = false))]
    pub customers_hit: u32,
    /// The number of licenses among the `honest_hit` terminals.
    #[serde(default)]
    #[cfg_attr(feature = "schema", schema(required = false))]
    pub honest_customers_hit: u32,
    /// Legitimate terminals that are still affected.
    pub honest_hit_now: u32,
    /// The total time for which legitimate terminals were affected.
    pub honest_hit_ms: u64,
    pub honest_hit_longest_ms: u64,
    /// From the oldest evidence to the flag.
    pub to_finding: Option<Delays>,
    /// From the oldest evidence to the first automated restriction.
    pub to_step: Option<Delays>,
    /// From the oldest evidence to the first operator decision.
    pub to_decision: Option<Delays>,
}

/// The distribution of a delay over several flags.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct Delays {
    pub findings: u32,
    pub median_ms: u64,
    /// The 90th percentile.
    pub p90_ms: u64,
}

/// The data that the report needs about one flag.
struct Finding<'a> {
    flag: &'a Flag,
    origin: Origin,
    is_right: Option<bool>,
    decided_at: Option<Timestamp>,
    hit: Option<Hit>,
}

/// An automated restriction for a flag.
struct Hit {
    since: Timestamp,
    reach: Reach,
    /// None while it lasts.
    ended_at: Option<Timestamp>,
    owner_freed_at: Option<Timestamp>,
}

impl TrialCopy {
    /// The report for the month from `starts_at` to `ends_at`. It reads only the flags raised since `before_starts_at`.
    #[must_use]
    pub fn month_report(
        &self,
        before_starts_at: Timestamp,
        starts_at: Timestamp,
        ends_at: Timestamp,
    ) -> MonthReport {
        let (state, now) = (&self.state, self.state.stamp);
        let numbers = state.first_flag_since(before_starts_at)..state.first_flag_since(ends_at);
        let all: Vec<_> = numbers.filter_map(|at| state.finding_in_report(at)).collect();
        let stable: Vec<_> = all.iter().filter(|one| !one.flag.reports_only()).collect();
        let between = |findings: &[&Finding<'_>], from: Timestamp, until: Timestamp| {
            let first = |time| findings.partition_point(|one| one.flag.raised_at < time);
            FindingCounts::of(&findings[first(from)..first(until)], now)
        };
        let rows = |findings: &[&Finding<'_>], name: fn(&Finding<'_>) -> Option<String>| {
            let mut named = BTreeMap::<_, Vec<_>>::new();
            findings
                .iter()
                .for_each(|one| named.entry((one.flag.reports_only(), name(one))).or_default().push(*one));
            let row = |((experimental, name), findings): (_, Vec<_>)| ReportRow {
                name,
                experimental,
                total: between(&findings, starts_at, ends_at),
                before: between(&findings, before_starts_at, starts_at),
            };
            let mut rows: Vec<_> = named.into_iter().map(row).collect();
            rows.sort_by_key(|row| (row.experimental, Reverse((row.total.found, row.before.found))));
            rows
        };
        let day = |number: u64| starts_at.plus_millis(number * DAY_MILLIS);
        let days = 0..ends_at.millis_since(starts_at) / DAY_MILLIS;
        MonthReport {
            month: starts_at.to_string().chars().take("2026-11".len()).collect(),
            starts_at,
            made_at: now,
            total: between(&stable, starts_at, ends_at),
            before: between(&stable, before_starts_at, starts_at),
            days: days.map(|number| between(&stable, day(number), day(number + 1))).collect(),
            by_rule: rows(&all.iter().collect::<Vec<_>>(), |one| Some(one.flag.rule().to_owned())),
            by_reseller: rows(&stable, |one| one.origin.reseller.clone()),
            by_lot: rows(&stable, |one| one.origin.lot.map(|lot| lot.to_string())),
            by_region: rows(&stable, |one| one.origin.region.clone()),
            missing: state.missing(&all, before_starts_at, ends_at),
        }
    }
}

impl WorkingState {
    /// The number of the first flag that was raised at this time or later.
    fn first_flag_since(&self, time: Timestamp) -> u32 {
        self.flags.partition_point(|flag| flag.raised_at < time)
    }

    fn finding_in_report(&self, at: u32) -> Option<Finding<'_>> {
        let (flag, case) = (self.flags.get(at)?, self.case_of_flag(at).map(|(_, case)| case));
        let reviews = flag.confirmed.as_deref().into_iter().chain(flag.closed_by_person());
        let decided = case.and_then(|case| case.decided.as_ref()).map(|decided| decided.at);
        Some(Finding {
            flag,
            origin: flag.origin.as_deref().cloned().unwrap_or_else(|| self.origin_now(flag)),
            is_right: self.is_right(at),
            decided_at: reviews.map(|review| review.stamp).chain(decided).min(),
            hit: case.filter(|case| case.step.is_some()).map(|case| self.hit_in(case, flag)),
        })
    }

    fn hit_in(&self, case: &Case, flag: &Flag) -> Hit {
        let given = |time: Timestamp| Some(time).filter(|time| *time > Timestamp::ZERO);
        // A case from before level 11 does not record which terminals it affected.
        let one_terminal = || {
            let handle = flag.subject.device().and_then(|device| self.handle_of(&device));
            Reach { terminals: 1, licensed: handle.is_some_and(|handle| self.has_customer(handle)).into() }
        };
        let ends = [case.ended_at, case.until].into_iter().filter_map(given);
        Hit {
            since: given(case.taken_at).unwrap_or(case.opened_at),
            reach: case.reach.unwrap_or_else(one_terminal),
            ended_at: ends.filter(|end| *end <= self.stamp).min(),
            owner_freed_at: given(case.owner_freed_at),
        }
    }

    fn missing(&self, findings: &[Finding<'_>], since: Timestamp, ends_at: Timestamp) -> Vec<String> {
        let mut missing = Vec::new();
        if let Some(horizon) = self.additions.retention.horizon.as_ref().filter(|it| it.stamp >= since) {
            missing.push(format!("{}, so flags that were closed by then are not counted", horizon.expired()));
        }
        if self.stamp < ends_at {
            missing.push("the month is not over, and is compared with a whole one".to_owned());
        }
        let old = findings.iter().filter(|one| one.flag.origin.is_none()).count();
        if old > 0 {
            missing.push(format!(
                "{old} of the flags in both months predate feature level 11. Their reseller and region are the current values or unknown, \
                 each of their cases counts as one terminal, and most have no recorded attack time"
            ));
        }
        if let Some(restored) = self.restored_at().filter(|restored| *restored >= since) {
            missing.push(format!(
                "the cluster was restored from a backup at {restored}. Flags and decisions after that backup are lost"
            ));
        }
        missing
    }
}

impl FindingCounts {
    fn of(findings: &[&Finding<'_>], now: Timestamp) -> Self {
        let judged = |as_right| count(findings.iter().filter(|one| one.is_right == as_right).count());
        let delays = |end: fn(&Finding<'_>) -> Option<Timestamp>| {
            Delays::of(
                findings.iter().filter_map(|one| Some(end(one)?.millis_since(one.origin.began?))).collect(),
            )
        };
        let mut counts = FindingCounts {
            found: count(findings.len()),
            confirmed: judged(Some(true)),
            wrong: judged(Some(false)),
            undecided: judged(None),
            to_finding: delays(|one| Some(one.flag.raised_at)),
            to_step: delays(|one| Some(one.hit.as_ref()?.since)),
            to_decision: delays(|one| one.decided_at),
            ..FindingCounts::default()
        };
        let mut by_subject = BTreeMap::<&FlagSubject, Vec<_>>::new();
        for (one, hit) in findings.iter().filter_map(|one| Some((one, one.hit.as_ref()?))) {
            by_subject.entry(&one.flag.subject).or_default().push((one.is_right, hit));
        }
        by_subject.values().for_each(|hits| counts.add_hits(hits, now));
        counts
    }

    /// Adds the restrictions of one device or source. Its terminals count once, however often they were restricted.
    fn add_hits(&mut self, hits: &[(Option<bool>, &Hit)], now: Timestamp) {
        let (mut terminals, mut undecided, mut honest, mut honest_now) = (0, 0, 0, 0);
        let (mut customers, mut honest_customers) = (0, 0);
        for (is_right, hit) in hits {
            let owner = u32::from(hit.owner_freed_at.is_some());
            let others = match is_right {
                Some(false) => hit.reach.terminals.saturating_sub(owner),
                Some(true) | None => 0,
            };
            for (terminals, end) in [(owner, hit.owner_freed_at), (others, hit.ended_at)] {
                let lasted = if terminals == 0 { 0 } else { end.unwrap_or(now).millis_since(hit.since) };
                self.honest_hit_ms =
                    self.honest_hit_ms.saturating_add(lasted.saturating_mul(terminals.into()));
                self.honest_hit_longest_ms = self.honest_hit_longest_ms.max(lasted);
            }
            terminals = hit.reach.terminals.max(terminals);
            undecided = undecided.max(if is_right.is_none() && owner == 0 { hit.reach.licensed } else { 0 });
            honest = honest.max(owner + others);
            customers = hit.reach.licensed.max(customers);
            honest_customers = hit.reach.licensed.min(owner + others).max(honest_customers);
            honest_now = honest_now.max(if hit.ended_at.is_none() { others } else { 0 });
        }
        self.hit += terminals;
        self.customers_hit += customers;
        self.honest_customers_hit += honest_customers;
        self.hit_undecided += undecided;
        self.honest_hit += honest;
        self.honest_hit_now += honest_now;
    }
}

impl Delays {
    fn of(mut millis: Vec<u64>) -> Option<Self> {
        millis.sort_unstable();
        let percentile =
            |percent: usize| millis.get((millis.len() * percent).div_ceil(100).checked_sub(1)?).copied();
        Some(Delays { findings: count(millis.len()), median_ms: percentile(50)?, p90_ms: percentile(90)? })
    }
}

fn count(len: usize) -> u32 {
    u32::try_from(len).unwrap_or(u32::MAX)
}
