//! A summary of activity since a given time: detections, the resulting actions, and operator decisions.

use super::shared_properties::{SharedProperty, flagged, shared};
use crate::listing::pages;
use crate::moment::Moment;
use anyhow::Result;
use events::ids::{DeviceId, FlagId};
use events::time::Timestamp;
use events::vocabulary::operation::Cause;
use events::vocabulary::policy::Decision;
use events::vocabulary::shared::OperationKind;
use nodes_api::endpoint::{Address, NoBody};
use nodes_api::{FlagQuery, endpoints};
use nodes_client::Api;
use projector::view::{FlagSubject, FlagView};
use projector::{CaseStatus, CaseView, HeldStep};
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The time limit for reading the devices of one rule.
const READ_FOR: Duration = Duration::from_mins(1);

/// The number of flags shown per rule.
const LATEST: usize = 3;

#[derive(Serialize)]
pub struct Report {
    /// One summary per rule, sorted by number of devices, largest first.
    #[serde(rename = "found_by_rule")]
    pub found: Vec<FindingSummary>,
    /// Commands that operators issued, sorted by first occurrence. Expired bans are omitted.
    pub ordered: Vec<OrderSummary>,
}

/// A summary of all flags of one rule.
#[derive(Debug, Serialize)]
pub struct FindingSummary {
    pub rule_name: String,
    /// Contains only `rule_name`.
    pub rules: BTreeSet<String>,
    /// The description of this kind of flag, if it applies to all of them.
    pub means: Option<&'static str>,
    pub findings: usize,
    /// How many of the flags were raised before the period.
    pub earlier: usize,
    /// The number of flags that are still open.
    pub open: usize,
    pub first: Timestamp,
    pub last: Timestamp,
    pub latest: Vec<LatestFinding>,
    pub devices: usize,
    /// The devices that have an open flag.
    pub flagged: usize,
    /// The devices that have an open flag and a license.
    pub licensed: usize,
    /// The properties shared by most devices with an open flag.
    pub common: Vec<SharedProperty>,
    /// The automated steps that were taken, with the number of cases for each.
    pub taken: BTreeMap<OperationKind, StepCounts>,
    /// Cases in which a step awaits an operator's approval.
    pub asks: usize,
    /// Steps that the circuit breaker has paused.
    pub held: usize,
}

/// One of the most recent flags.
#[derive(Debug, Serialize)]
pub struct LatestFinding {
    pub flag: FlagId,
    pub rule_name: String,
    #[serde(rename = "about")]
    pub subject: FlagSubject,
    /// The flag's description, if a detection rule raised it.
    pub says: Option<String>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct StepCounts {
    pub cases: usize,
    pub in_force: usize,
    /// An operator reversed the restriction.
    pub reversed: usize,
}

/// One operator command for one or many devices, or for sources if it is a ban.
#[derive(Debug, PartialEq, Eq, Serialize)]
pub struct OrderSummary {
    pub operation: OperationKind,
    pub count: usize,
    pub by: String,
    pub reason: String,
    pub first: Timestamp,
}

/// Reads what happened from this moment on.
pub async fn read(api: &Api, since: Moment) -> Result<Report> {
    let (mut flags, held, orders, bans) = tokio::try_join!(
        flags(api, since),
        pages::all(api, endpoints::HELD_STEPS),
        latest(api, endpoints::OPERATIONS, |order| {
            since.is_after(order.directive.id.index, order.ordered_at)
        }),
        pages::all(api, endpoints::BANS)
    )?;
    let bans: Vec<_> = bans.into_iter().filter(|ban| !since.is_after(ban.index, ban.at)).collect();
    // A flag from before the period counts if it is waiting for an operator, or was acted on during the period.
    let causes = orders.iter().map(|order| &order.cause).chain(bans.iter().map(|ban| &ban.cause));
    let acted_on = causes.filter_map(|cause| match cause {
        Cause::Flag(flag) => Some(*flag),
        Cause::Operator { .. } => None,
    });
    let mut older: BTreeSet<_> =
        acted_on.chain(held.iter().map(|step| step.flag)).chain(flags.iter().map(|flag| flag.id)).collect();
    let mut cases = Vec::new();
    pages::read(api, endpoints::CASES, usize::MAX, |page| {
        cases.extend(page.into_iter().filter(|case| older.contains(&case.flag) || is_current(case, since)));
        Ok(true)
    })
    .await?;
    older.extend(cases.iter().map(|case| case.flag));
    flags.iter().for_each(|flag| _ = older.remove(&flag.id));
    if !older.is_empty() {
        let all =
            pages::all(api, endpoints::FLAGS.with(&FlagQuery { since_index: Some(0), ..Default::default() }))
                .await?;
        flags.extend(all.into_iter().filter(|flag| older.contains(&flag.id)));
    }
    flags.sort_by_key(|flag| std::cmp::Reverse(flag.raised));
    // Rules with equal counts are listed by the kind of flag that they raise, and those without one come last.
    let by_kind: BTreeSet<_> =
        flags.iter().map(|flag| (flag.raises.is_none(), flag.raises, flag.rule())).collect();
    let mut listed = BTreeSet::new();
    let rules = by_kind.into_iter().map(|(.., rule)| rule).filter(|rule| listed.insert(*rule));
    let mut found = Vec::from_iter(rules.filter_map(|rule| found(rule, since, &flags, &cases, &held)));
    found.sort_by_key(|(found, _)| std::cmp::Reverse((found.devices, found.findings)));
    for (found, devices) in &mut found {
        let flagged = flagged(api, &found.rule_name, devices, READ_FOR).await?;
        found.flagged = flagged.len();
        found.licensed = flagged.iter().filter(|device| device.license.is_some()).count();
        found.common = if flagged.len() > 1 { shared(&flagged) } else { Vec::new() };
    }
    let orders = orders
        .iter()
        .map(|order| (order.directive.kind, &order.cause, order.device.to_string(), order.ordered_at));
    let bans = bans.iter().map(|ban| (OperationKind::BanSource, &ban.cause, ban.source.to_string(), ban.at));
    let ordered = by_people(orders.chain(bans));
    Ok(Report { found: found.into_iter().map(|(found, _)| found).collect(), ordered })
}

async fn flags(api: &Api, since: Moment) -> Result<Vec<FlagView>> {
    let condition = match since {
        Moment::Index(index) => FlagQuery { since_index: Some(index), ..Default::default() },
        Moment::Time(time) => FlagQuery { since: Some(time), ..Default::default() },
    };
    // The filter also matches flags that were raised earlier and have been decided since.
    pages::all(api, endpoints::FLAGS.with(&condition)).await
}

/// Whether the case awaits approval, or was opened, decided or ended during the period.
fn is_current(case: &CaseView, since: Moment) -> bool {
    case.standing == CaseStatus::Asks
        || !since.is_after(case.opened, case.opened_at.max(case.ended_at))
        || case.decision.as_ref().is_some_and(|decision| !since.is_after(decision.index, decision.at))
}

/// Reads a list that is sorted newest first, until the items become too old.
async fn latest<P: pages::Page>(
    api: &Api,
    list: impl Address<NoBody, P>,
    is_old: impl Fn(&P::Item) -> bool,
) -> Result<Vec<P::Item>> {
    let mut latest = Vec::new();
    pages::read::<P>(api, list, usize::MAX, |items| {
        latest.extend(items);
        Ok(!latest.last().is_some_and(&is_old))
    })
    .await?;
    latest.retain(|item| !is_old(item));
    Ok(latest)
}

/// Summarizes the flags of one rule, and returns the devices of those that are open.
fn found(
    rule: &str,
    since: Moment,
    flags: &[FlagView],
    cases: &[CaseView],
    held: &[HeldStep],
) -> Option<(FindingSummary, BTreeSet<DeviceId>)> {
    let flags: Vec<_> = flags.iter().filter(|flag| flag.rule_name == rule).collect();
    let ids: BTreeSet<_> = flags.iter().map(|flag| flag.id).collect();
    let devices: BTreeSet<DeviceId> = flags.iter().flat_map(|flag| flag.devices()).collect();
    let mut taken = BTreeMap::<OperationKind, StepCounts>::new();
    for (case, step) in
        cases.iter().filter(|case| ids.contains(&case.flag)).filter_map(|case| Some((case, case.step?)))
    {
        let taken = taken.entry(step).or_default();
        taken.cases += 1;
        taken.in_force += usize::from(case.standing != CaseStatus::Ended);
        let decision = case.decision.as_ref().map(|decided| decided.decision);
        taken.reversed += usize::from(decision == Some(Decision::Reversed));
    }
    let latest = flags.iter().take(LATEST).map(|flag| LatestFinding {
        flag: flag.id,
        rule_name: flag.rule().to_owned(),
        subject: flag.subject.clone(),
        says: flag.says(),
    });
    let kind =
        flags.first()?.shown_kind().filter(|kind| flags.iter().all(|flag| flag.shown_kind() == Some(*kind)));
    let found = FindingSummary {
        rule_name: rule.to_owned(),
        rules: BTreeSet::from([rule.to_owned()]),
        means: kind.map(events::case_notice::reason),
        findings: flags.len(),
        earlier: flags.iter().filter(|flag| since.is_after(flag.raised, flag.raised_at)).count(),
        open: flags.iter().filter(|flag| flag.cleared.is_none()).count(),
        first: flags.iter().map(|flag| flag.raised_at).min()?,
        last: flags.iter().map(|flag| flag.raised_at).max()?,
        latest: latest.collect(),
        devices: devices.len(),
        flagged: 0,
        licensed: 0,
        common: Vec::new(),
        taken,
        asks: cases
            .iter()
            .filter(|case| ids.contains(&case.flag) && case.standing == CaseStatus::Asks)
            .count(),
        held: held.iter().filter(|step| ids.contains(&step.flag)).count(),
    };
    let open = flags.iter().filter(|flag| flag.cleared.is_none());
    Some((found, open.flat_map(|flag| flag.devices()).collect()))
}

/// The commands that operators issued: kind, author, reason, target and time. Identical commands for many targets are
/// merged.
fn by_people<'a>(
    orders: impl Iterator<Item = (OperationKind, &'a Cause, String, Timestamp)>,
) -> Vec<OrderSummary> {
    let mut said = BTreeMap::<_, (Timestamp, BTreeSet<String>)>::new();
    for (operation, cause, subject, at) in orders {
        let Cause::Operator { name, reason } = cause else { continue };
        let (first, subjects) =
            said.entry((operation, name, reason)).or_insert_with(|| (at, BTreeSet::new()));
        *first = at.min(*first);
        subjects.insert(subject);
    }
    let ordered = said.into_iter().map(|((operation, by, reason), (first, subjects))| OrderSummary {
        operation,
        count: subjects.len(),
        by: by.clone(),
        reason: reason.clone(),
        first,
    });
    let mut ordered: Vec<_> = ordered.collect();
    ordered.sort_by_key(|ordered| ordered.first);
    ordered
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bulk_command_is_listed_once_and_automated_commands_are_omitted() {
        let by = |reason: &str| Cause::Operator { name: "kim".to_owned(), reason: reason.to_owned() };
        let (truck, lab, flag) =
            (by("a stolen truck"), by("the lab"), Cause::Flag(FlagId::from_bytes([1; 8])));
        let order = |cause, device: &str, at| {
            (OperationKind::Restrict, cause, device.to_owned(), Timestamp::from_millis(at))
        };
        let orders =
            [order(&truck, "b", 9), order(&truck, "a", 7), order(&flag, "c", 6), order(&lab, "a", 5)];
        let ordered = by_people(orders.into_iter());
        let said: Vec<_> =
            ordered.iter().map(|one| (one.reason.as_str(), one.count, one.first.as_millis())).collect();
        assert_eq!(said, [("the lab", 1, 5), ("a stolen truck", 2, 7)]);
    }
}
