//! Processes usage reports. The node keeps only anomalies and new service addresses, replaces addresses with digests,
//! and logs a bounded number of entries.

use super::client_addresses;
use crate::api::ApiState;
use crate::api::auth::access::Caller;
use crate::api::http::extract::Write;
use crate::api::http::refusal::{ApiResult, Refused};
use crate::api::writes::write::{done, propose};
use crate::auth_callout::NetworkKey;
use crate::network_databases::NetworkDatabases;
use crate::shared_projector::SharedProjector;
use axum::Json;
use axum::extract::Request;
use axum::http::StatusCode;
use axum::middleware::Next;
use axum::response::Response;
use events::ids::{AddressDigest, DeviceId};
use events::keyring::Keyring;
use events::limits::{USAGE_ENTRIES_MAX, USAGE_WINDOW_SECONDS_MAX};
use events::vocabulary::authorizer::{AddressSeen, UsageEntry, UsageKind};
use events::vocabulary::network::{DescribedNetwork, NetworkFacts, NetworksDescribed};
use events::vocabulary::{Event, ServiceAddressesSeen, UsageReported};
use nodes_api::health_issues::USAGE_REPORTS_REFUSED;
use nodes_api::roles::Right;
use nodes_api::{DeviceLimit, SESSIONS_MAX, UsageReceipt, UsageReport, VIOLATIONS_MAX};
use projector::Projector;
use projector::view::{SessionSeen, SessionSurvey};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Longer than any report interval, so that the health issue lasts while reports are refused.
const REFUSAL_SHOWN_FOR: Duration = Duration::from_secs(USAGE_WINDOW_SECONDS_MAX as u64 + 60);
const INSTANCE_BYTES_MAX: usize = 64;
/// Sessions compared with the state per read, which blocks the projector.
pub(super) const SESSIONS_AT_ONCE: usize = 1_000;

pub(in crate::api) async fn report(
    state: ApiState,
    Write { body: mut report, caller, key, large, .. }: Write<UsageReport>,
) -> ApiResult<UsageReceipt> {
    Refused::unless_at_most("violations", report.violations.len(), VIOLATIONS_MAX)?;
    Refused::unless_at_most("sessions", report.sessions.len(), SESSIONS_MAX)?;
    if !(1..=USAGE_WINDOW_SECONDS_MAX).contains(&report.window_seconds) {
        return Err(Refused::malformed(format!(
            "`window_seconds` must be from 1 to {USAGE_WINDOW_SECONDS_MAX}"
        )));
    }
    if !(1..=INSTANCE_BYTES_MAX).contains(&report.instance.len()) {
        return Err(Refused::malformed(format!("`instance` must have 1 to {INSTANCE_BYTES_MAX} bytes")));
    }
    let is_behind_cdn = client_addresses::check(&state, &caller.name, &report);
    let (instance, window_seconds) = (report.instance.clone(), report.window_seconds);
    let (projector, keyring) = (state.deps.projector.clone(), state.deps.keyring.current());
    let databases = state.deps.network_databases.clone();
    let mut select = move || {
        if is_behind_cdn {
            client_addresses::withhold(&projector, &keyring, &mut report);
        }
        let (entries, addresses) = usage_entries(&projector, &keyring, &report);
        let mut devices = BTreeSet::from_iter(entries.iter().map(|entry| entry.device));
        let sightings = projector.read(|projector| {
            let is_disputed = |device: &DeviceId| {
                projector
                    .slot_of(device)
                    .and_then(|slot| projector.device(slot))
                    .is_some_and(|it| it.is_disputed())
            };
            let disputed = Vec::from_iter(addresses.iter().map(|seen| seen.device).filter(is_disputed));
            devices.extend(&disputed);
            disputed.len()
        });
        (facts_of(&devices, &report, &keyring, &databases), entries, addresses, sightings)
    };
    let (facts, mut entries, mut addresses, sightings) = match large {
        Some(place) => place.work(select).await?,
        None => select(),
    };
    let (now, has_rules) =
        state.read(|projector| (projector.stamp(), projector.rules().is_some_and(|set| set.counts_usage())));
    // Sightings come first in the list and in the budget, because an owner's service may depend on them.
    let sightings = state.usage_budgets.take(&caller.name, &instance, sightings, now);
    let reported = entries.len();
    let mut excess = entries.split_off(state.usage_budgets.take(&caller.name, &instance, reported, now));
    let devices = state.read(|projector| {
        excess.retain(|entry| projector.is_unflagged_violation(entry));
        projector.fleet_size()
    });
    entries.extend(&excess[..state.usage_budgets.take_reserve(devices, excess.len(), now)]);
    let count = |count: usize| u32::try_from(count).unwrap_or(u32::MAX);
    let receipt = UsageReceipt {
        logged: count(entries.len()),
        dropped: count(reported - entries.len()),
        has_rules,
        accepts_share: true,
    };
    // An address that does not fit is selected again from a later report.
    let spare = state.usage_budgets.take_spare(&caller.name, &instance, addresses.len() - sightings, now);
    addresses.truncate(USAGE_ENTRIES_MAX.min(sightings + spare));
    let mut dropped = receipt.dropped;
    let mut events = Vec::<Event>::new();
    let describe = |addresses: BTreeSet<AddressDigest>| {
        let described = |address| Some(DescribedNetwork { address, facts: *facts.get(&address)? });
        let entries = Vec::from_iter(addresses.into_iter().filter_map(described));
        (!entries.is_empty()).then(|| Event::from(NetworksDescribed { entries }))
    };
    for entries in entries.chunks(USAGE_ENTRIES_MAX) {
        events.extend(describe(entries.iter().map(|entry| entry.address).collect()));
        let overflow = std::mem::take(&mut dropped);
        events.push(UsageReported { window_seconds, entries: entries.to_vec(), overflow }.into());
    }
    events.extend(describe(addresses.iter().map(|seen| seen.address).collect()));
    events.extend((!addresses.is_empty()).then(|| ServiceAddressesSeen { entries: addresses }.into()));
    if !events.is_empty() {
        // Addresses are safe to repeat, so they need no stored idempotency key.
        let (index, outcomes) = propose(&state, key.filter(|_| !entries.is_empty()), events).await?;
        outcomes.iter().try_for_each(|outcome| done(index, outcome).map(drop))?;
    }
    Ok(Json(receipt))
}

/// Looks up the addresses of the devices with anomalies or disputes.
fn facts_of(
    devices: &BTreeSet<DeviceId>,
    report: &UsageReport,
    keyring: &Keyring,
    databases: &NetworkDatabases,
) -> BTreeMap<AddressDigest, NetworkFacts> {
    let key = NetworkKey::of(keyring);
    let of_sessions = report.sessions.iter().filter(|it| devices.contains(&it.device)).map(|it| it.address);
    let addresses = of_sessions.chain(report.violations.iter().filter_map(|it| it.address));
    let known =
        addresses.map(|address| (address, databases.facts(address))).filter(|(_, facts)| !facts.is_unknown());
    known.map(|(address, facts)| (AddressDigest::from_bytes(key.digest(address)), facts)).collect()
}

/// Raises a health issue if this node refuses an authorizer's report with an error that a retry does not resolve.
pub(in crate::api) async fn watch_refusals(state: ApiState, request: Request, next: Next) -> Response {
    let caller = request.extensions().get::<Caller>().filter(|caller| caller.may(Right::Authorize));
    let name = caller.map(|caller| caller.name.clone());
    let response = next.run(request).await;
    let status = response.status();
    let is_retried = [StatusCode::TOO_MANY_REQUESTS, StatusCode::SERVICE_UNAVAILABLE].contains(&status);
    if let Some(name) = name.filter(|_| !status.is_success() && !is_retried) {
        let what = format!("a usage report of {name} was refused ({status}), so attacks may go undetected");
        state.deps.measures.health_issues.raise_for(USAGE_REPORTS_REFUSED.because(what), REFUSAL_SHOWN_FOR);
    }
    response
}

/// Converts a report to anomalies and service addresses, each with the most important first. Kinds of anomalies are
/// interleaved so that one attack cannot hide another, and within a kind the largest amounts come first.
#[must_use]
pub fn usage_entries(
    projector: &SharedProjector,
    keyring: &Keyring,
    report: &UsageReport,
) -> (Vec<UsageEntry>, Vec<AddressSeen>) {
    let network_key = NetworkKey::of(keyring);
    let digest = |address| AddressDigest::from_bytes(network_key.digest(address));
    let mut survey = SessionSurvey::default();
    for sessions in report.sessions.chunks(SESSIONS_AT_ONCE) {
        let seen = sessions.iter().map(|session| SessionSeen {
            device: session.device,
            address: digest(session.address),
            lease: session.lease,
            age_seconds: session.age_seconds,
            renewed_seconds_ago: session.renewed_seconds_ago,
            refused: session.refused,
            is_proved: session.proved || session.refused,
        });
        let seen: Vec<_> = seen.collect();
        projector.read(|projector| projector.survey(&mut survey, &seen, report.window_seconds));
    }
    let violations =
        report.violations.iter().filter(|violation| violation.amount > 0).map(|violation| UsageEntry {
            device: violation.device,
            kind: match violation.limit {
                DeviceLimit::Requests => UsageKind::RateLimited,
                DeviceLimit::Sessions => UsageKind::TooManySessions,
                DeviceLimit::Networks => UsageKind::ManyNetworks,
                DeviceLimit::Share => UsageKind::OverShare,
            },
            amount: violation.amount,
            lease: violation.lease,
            address: violation.address.map_or(AddressDigest::from_bytes([0; AddressDigest::BYTES]), digest),
            elsewhere: false,
        });
    let mut entries: Vec<_> = violations.collect();
    projector.read(|projector| {
        entries.retain(|entry| projector.slot_of(&entry.device).is_some());
    });
    let addresses = survey.addresses();
    entries.extend(survey.entries(&projector.read(Projector::silent_regions)));
    // Rules count a device's reports, so among similar amounts the same devices must come first each time.
    entries.sort_by_key(|entry| (Reverse(entry.amount.checked_ilog2()), entry.device));
    let mut taken = BTreeMap::<UsageKind, usize>::new();
    let mut ranked: Vec<_> = (entries.into_iter())
        .map(|entry| (*taken.entry(entry.kind).and_modify(|rank| *rank += 1).or_default(), entry))
        .collect();
    ranked.sort_by_key(|(rank, _)| *rank);
    (ranked.into_iter().map(|(_, entry)| entry).collect(), addresses)
}
