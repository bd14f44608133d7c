//! Endpoints to list, back-test and adopt detection rules (rules), and to exempt subjects from them.

use super::rule_statistics::standings;
use super::subjects;
use crate::api::ApiState;
use crate::api::devices::device_history::refuse_large_fold;
use crate::api::enforcement::policies;
use crate::api::http::extract::{UnchangedSince, Write};
use crate::api::http::limits::LargeBodyPermit;
use crate::api::http::refusal::{ApiResult, Refused};
use crate::api::log::history::with_history;
use crate::api::writes::write::{author_and_reason, commit, commit_unless_changed};
use crate::api::writes::write_guard;
use crate::history::{HistoryError, HistoryReader, apply};
use axum::Json;
use axum::extract::Extension;
use events::ids::{LogIndex, SourceId};
use events::time::Timestamp;
use events::vocabulary::shared::Legitimacy;
use events::vocabulary::signal::CustomerKey;
use events::vocabulary::{AllowanceEnded, Event, ScenariosAdopted, SubjectAllowed, WriteSubject};
use nodes_api::{
    AdoptRules, AllowSubject, Done, RefusalCode, RuleReport, RuleText, RulesInForce, TryRules, UNTESTED,
};
use projector::Projector;
use projector::policy::{Policy, PolicyTargets};
use projector::rule::{BackTest, BackTestReport, FleetWatch, RuleSet, TrialRules, TrialStart};
use projector::view::FlagSubject;

pub(in crate::api) async fn in_force(state: ApiState) -> Json<RulesInForce> {
    let mut available = state.deps.network_databases.available_facts();
    Json(state.read(|projector| {
        // Other nodes may answer the auth callout.
        available.login_addresses = state.deps.config.nats.gate || projector.knows_addresses();
        standings(projector, &available)
    }))
}

pub(in crate::api) async fn check(
    state: ApiState,
    Write { body, .. }: Write<RuleText>,
) -> ApiResult<RuleReport> {
    let set = read(&state, &body.text)?;
    let (answered_by, unknown_names, policies, copy) = state.read(|projector| {
        let answered_by = set.iter().map(|rule| (rule.name.clone(), projector.policies_for(rule)));
        let unknown = set.iter().map(|rule| (rule.name.clone(), projector.unknown_names_in(rule)));
        let unknown = unknown.filter(|(_, names)| !names.is_empty());
        (answered_by.collect(), unknown.collect(), projector.policies(), projector.trial_copy())
    });
    let is_idle = |policy: &Policy| {
        let names = policy.rules.as_ref();
        names.is_some_and(|names| names.iter().all(|name| set.get(name).is_none()))
    };
    let policies = policies.into_iter().flat_map(|adopted| adopted.policies);
    let idle_policies = policies.filter(is_idle).map(|policy| policy.name).collect();
    let preview = copy.with_rules(&set);
    let bytes_when_full = state.read(|projector| {
        set.iter().map(|rule| (rule.name.clone(), projector.rule_memory_when_full(rule))).collect()
    });
    Ok(Json(RuleReport { bytes_when_full, answered_by, idle_policies, unknown_names, preview }))
}

pub(in crate::api) async fn adopt(
    state: ApiState,
    since: UnchangedSince,
    Write { body: adopt, caller, key, .. }: Write<AdoptRules>,
) -> ApiResult<Done> {
    let set = read(&state, &adopt.text)?;
    if set.is_empty() {
        let why = "the set contains no rule, so nothing would be detected";
        return Err(Refused::new(RefusalCode::Malformed, why, "include the rules that should be active"));
    }
    let (by, reason) = author_and_reason(&caller, Some(adopt.by), adopt.reason)?;
    write_guard::note_hit_by_rules(&state, state.read(Projector::trial_copy).with_rules(&set).devices);
    let event = ScenariosAdopted { text: set.text(), by, reason }.into();
    commit_unless_changed(&state, key, (WriteSubject::Rules, since), event).await
}

pub(in crate::api) async fn back_test(
    state: ApiState,
    Extension(place): Extension<LargeBodyPermit>,
    Write { body: tried, .. }: Write<TryRules>,
) -> ApiResult<BackTestReport> {
    let rules = tried.text.as_deref().map(|text| read(&state, text)).transpose()?;
    let policies = tried.policies.as_deref().map(projector::with_released_names);
    if let Some(text) = &policies {
        let mut there = state.read(Projector::selectable);
        if let Some(set) = &rules {
            there.rules = PolicyTargets::rules_of(set);
        }
        policies::read("policies", text, &there)?;
    }
    let instead = TrialRules { rules, beside: false, policies, since: tried.since.map(TrialStart::Time) };
    if instead.rules.is_none() && instead.policies.is_none() {
        return Err(Refused::malformed("expected `text` or `policies`: there is nothing to test"));
    }
    if tried.since.is_some_and(|since| since > state.read(Projector::stamp)) {
        return Err(Refused::malformed("`since` is later than the last entry, so nothing would be tested"));
    }
    refuse_large_fold(&state, UNTESTED)?;
    let through = state.read(Projector::applied);
    let key = state.deps.keyring.current().customer_key();
    let test = with_history(&state.deps.history, place, move |log| {
        judge(log, key, &instead, tried.since, through).map_err(not_tested)
    });
    let report = test.await?;
    Ok(Json(state.read(|projector| projector.shown_back_test(report))))
}

/// Runs the back-test. Blocking.
fn judge(
    log: &HistoryReader,
    key: CustomerKey,
    rules: &TrialRules,
    since: Option<Timestamp>,
    through: LogIndex,
) -> Result<BackTestReport, HistoryError> {
    let is_before = |stamp| since.is_some_and(|since| stamp < since);
    // The report says when the tested range begins.
    let start = match log.start(|index, stamp| index <= through && is_before(stamp), through) {
        Err(HistoryError::Expired(_)) => log.beginning()?,
        start => start?,
    };
    let (next, mut projector, mut fleet) =
        (start.next(), start.state.keeping_signals(key), FleetWatch::default());
    let mut test = (since.is_none() && next == 0).then(|| BackTest::new(rules.clone()));
    log.try_read(next, through, |entry| {
        if test.is_none() && entry.stamp().is_some_and(|stamp| !is_before(stamp)) {
            test = Some(BackTest::after(&projector, rules.clone()));
        }
        let mut notes = apply(&mut projector, entry)?.map(|applied| applied.noted).unwrap_or_default();
        if let Some(test) = test.as_mut().filter(|_| !notes.is_empty()) {
            fleet.add_to(&mut notes, &projector);
            test.take(entry.at.index, projector.stamp(), notes);
        }
        Ok(true)
    })?;
    Ok(test
        .unwrap_or_else(|| BackTest::after(&projector, rules.clone()))
        .report(projector.applied(), projector.stamp()))
}

/// Reports the failure as `Declined`, so that the CLI can still adopt rules that need no test.
fn not_tested(error: HistoryError) -> Refused {
    let Refused(refusal) = error.into();
    let (why, what_to_do) = (refusal.message, refusal.what_to_do);
    Refused::conflict(
        "not_tested",
        format!("nothing was tested: {why}"),
        format!("{what_to_do}; or {UNTESTED}"),
    )
}

pub(in crate::api) async fn allow(
    state: ApiState,
    Write { body: allow, caller, key, .. }: Write<AllowSubject>,
) -> ApiResult<Done> {
    let subject = subjects::read(&state, &allow.subject)?;
    let unknown = allow.until.and_then(|_| state.read(|projector| projector.unknown_name(&subject)));
    if let Some(why) = unknown {
        let what_to_do = "write the name as it appears in flags and in `muster device explain`";
        return Err(Refused::conflict("unknown_subject", why, what_to_do));
    }
    let warning = allow.until.and_then(|_| state.read(|projector| remaining_measures(projector, &subject)));
    let subject = subject.to_string();
    let (by, reason) = author_and_reason(&caller, Some(allow.by), allow.reason)?;
    let event: Event = match allow.until {
        Some(until) => SubjectAllowed { subject, until, by, reason }.into(),
        None => AllowanceEnded { subject, by, reason }.into(),
    };
    commit(&state, key, event).await.map(|Json(done)| Json(Done { warning, ..done })).map_err(|refused| {
        let is_ahead = allow.until.is_some_and(|until| until > state.read(|projector| projector.stamp()));
        let most = events::limits::ALLOWANCES_MAX;
        match is_ahead && refused.is(projector::Decline::Malformed) {
            true => Refused::out_of_bounds(format!(
                "the limit of {most} active allowances is reached; end one first"
            )),
            false => refused,
        }
    })
}

/// An allowance lifts nothing. Names the bans and the restriction that still affect its subject, and how to lift them.
fn remaining_measures(projector: &Projector, subject: &FlagSubject) -> Option<String> {
    const BANS_NAMED: usize = 3;
    let device_of = |subject: &FlagSubject| projector.device(projector.slot_of(&subject.device()?)?);
    let device = device_of(subject);
    let affects_subject = |source: &&SourceId| {
        let banned = FlagSubject::Source((*source).clone());
        match subject {
            FlagSubject::Region(region) => source.region() == Some(region.as_str()),
            FlagSubject::Lot(lot) => {
                source.at_gate() == Some(lot.to_string().as_str())
                    || device_of(&banned).is_some_and(|device| device.lot() == *lot)
            }
            _ => {
                banned == *subject
                    || banned.device().is_some_and(|device| subject.device() == Some(device))
                    || device.as_ref().is_some_and(|device| device.source() == Some(*source))
            }
        }
    };
    let mut banned = projector.bans().map(|ban| &ban.source).filter(affects_subject);
    let ban = |source| {
        format!("{source} is still banned; lift the ban with `muster source unban {source} --reason …`")
    };
    let mut notes: Vec<_> = banned.by_ref().take(BANS_NAMED).map(ban).collect();
    notes.extend(banned.next().map(|_| "`muster source bans` lists the other bans".to_owned()));
    let is_restricted = device.as_ref().is_some_and(|device| device.legitimacy() == Legitimacy::Restricted);
    notes.extend(subject.device().filter(|_| is_restricted).map(|id| {
        format!(
            "{id} is still restricted; lift the restriction with `muster device reinstate {id} --reason …`"
        )
    }));
    (!notes.is_empty()).then(|| notes.join(". "))
}

/// Parses a rule set. Rules that are already active may stay unchanged.
fn read(state: &ApiState, text: &str) -> Result<RuleSet, Refused> {
    let in_force = state.read(|projector| projector.rules().cloned()).unwrap_or_default();
    RuleSet::read_beside(&projector::with_released_names(text), &in_force)
        .map_err(|error| Refused::malformed(format!("`text`: {error}")))
}
