//! Checks every API write before it is proposed, whatever its route. It answers dry runs, requires the caller to
//! confirm the size of a bulk change, and lets the projector decide whether a second approver is needed.
//!
//! ```text
//!   events ─▶ compute the impact ─▶ dry run ─▶ return the impact, write nothing
//!                   ├─▶ more than a few, and not confirmed ─▶ needs_number
//!                   └─▶ WriteGuarded, events ─▶ projector ─▶ done, or needs_second_person
//! ```

use crate::api::ApiState;
use crate::api::auth::access::Caller;
use crate::api::http::freshness;
use crate::api::http::refusal::Refused;
use events::ids::LogIndex;
use events::time::Timestamp;
use events::vocabulary::billing::LedgerChange;
use events::vocabulary::description::{GuardClass, Guarded};
use events::vocabulary::{Event, WriteGuarded};
use nodes_api::Refusal;
use nodes_api::roles::Right;
use projector::bulk_change::FEW;
use projector::view::{Impact, is_harmful_undo};
use projector::{Decline, Outcome};
use protocol::update::SignedOffer;
use std::collections::BTreeSet;

/// Returns the guard event that must precede `events`, if any. `events` excludes the idempotency key.
pub(in crate::api) fn check(state: &ApiState, events: &[Event]) -> Result<Option<WriteGuarded>, Refused> {
    let Some(caller) = state.caller() else { return Ok(None) };
    // An approval has already had its count confirmed, and most undos only restore service.
    match events.first() {
        Some(Event::LargeChangeUndone(_))
            if events.iter().any(is_harmful_undo)
                && state.read(|projector| projector.harmed_by(events).count > 0) => {}
        Some(Event::LargeChangeConfirmed(_) | Event::LargeChangeUndone(_)) => {
            return stop_if_dry_run(state, &Impact::none()).map(|()| None);
        }
        _ => {}
    }
    let now = freshness::now(state);
    let list = list(state);
    let mut what = BTreeSet::new();
    let mut grants = BTreeSet::new();
    for event in events {
        match event.description().guard {
            GuardClass::Removes(event) => _ = what.insert(title(event, now)),
            GuardClass::Grants(event) => _ = grants.insert(title(event, now)),
            GuardClass::Unguarded | GuardClass::Auxiliary => {}
        }
    }
    let only_gives = what.is_empty();
    // Without a list id, parts are grouped by their description, so a renewal among cancellations must not change the
    // description.
    if only_gives || list.is_some() {
        what.extend(grants);
    }
    // A part of a list may have to await approval together with the other parts, even if it removes no service itself.
    let first = events.iter().find(|event| event.description().guard.event().is_some());
    let Some(first) = first.or(events.first()).filter(|_| !what.is_empty() || list.is_some()) else {
        return stop_if_dry_run(state, &Impact::none()).map(|()| None);
    };
    let write = guarded(state, caller, events, Vec::from_iter(what).join(", "), first);
    let impact = state.read(|projector| projector.impact_of(&write, list, events));
    stop_if_dry_run(state, &impact)?;
    if impact.count > FEW && (caller.is_person() || confirmed(state).is_some()) {
        require_number(state, &impact, 0)?;
    }
    // This node's state may be stale, so if the caller has a limit, the projector also counts writes that seem to
    // affect nothing.
    let is_part = || list.is_some() || state.read(|projector| projector.continues_large_change(&write));
    let is_counted = write.alone_max.is_some() && !only_gives;
    Ok((impact.total() > FEW || is_counted || is_part()).then_some(write))
}

/// The id of the list that this request is a part of. The tokens of several
/// resellers can count as the same author, so they could join each other's lists.
pub(in crate::api) fn list(state: &ApiState) -> Option<&str> {
    state.write_request()?.list.get().map(String::as_str).filter(|_| state.reseller().is_none())
}

/// Makes the entries of this request one list, so that they await approval together. The client's list id takes
/// precedence.
pub(in crate::api) fn treat_as_list(state: &ApiState, id: String) {
    if let Some(request) = state.write_request() {
        request.list.get_or_init(|| id);
    }
}

pub(in crate::api) fn stop_if_dry_run(state: &ApiState, impact: &Impact) -> Result<(), Refused> {
    let Some(request) = state.write_request().filter(|request| request.is_dry_run) else { return Ok(()) };
    request.noted.lock().impact = Some(impact.clone());
    Err(Refused::conflict("dry_run", "this is a dry run", "nothing was changed"))
}

/// Adds what only the handler knows to the impact in a dry run or a confirmation prompt.
pub(in crate::api) fn amend_impact(
    state: &ApiState,
    mut refused: Refused,
    amend: impl Fn(&mut Impact),
) -> Refused {
    let mut noted = state.write_request().map(|request| request.noted.lock());
    let of_dry_run = noted.as_mut().and_then(|noted| noted.impact.as_mut());
    of_dry_run.into_iter().chain(refused.0.impact.as_deref_mut()).for_each(amend);
    refused
}

/// Adds the write's warning to its dry run, and to a request for confirmation.
pub(in crate::api) fn with_warning(state: &ApiState, refused: Refused, warning: &Option<String>) -> Refused {
    amend_impact(state, refused, |impact| impact.warning.clone_from(warning))
}

/// Fails unless the confirmed count covers the impact, and is at least `least`. The fleet changes while a user types,
/// so the impact may exceed the count by 2%.
pub(in crate::api) fn require_number(state: &ApiState, impact: &Impact, least: u32) -> Result<(), Refused> {
    let confirmed = confirmed(state).unwrap_or(0);
    if confirmed >= least && impact.count <= confirmed.saturating_add(confirmed / 50) {
        return Ok(());
    }
    let what_to_do = format!(
        "nothing was changed; run the command with --yes, or send the API header `Muster-Confirmed: {}`",
        impact.count
    );
    let effects: Vec<_> = [impact.says.as_str()].into_iter().chain(impact.irreversible()).collect();
    let message = format!("this change needs confirmation: {}", effects.join("; "));
    let Refused(refusal) = Refused::conflict("needs_number", message, what_to_do);
    Err(Refused(Refusal { impact: Some(Box::new(impact.clone())), ..refusal }))
}

/// Returns an error if the projector blocked the write. `outcome` is the outcome of its `WriteGuarded` event.
pub(in crate::api) async fn require_passed(
    state: &ApiState,
    (write, events): (&WriteGuarded, &[Event]),
    index: LogIndex,
    outcome: &Outcome,
) -> Result<(), Refused> {
    let Outcome::Declined(decline) = *outcome else { return Ok(()) };
    let Refused(refusal) = Refused::declined(decline);
    state.caught_up(index).await;
    let list = list(state);
    let change = state.read(|projector| projector.waiting_change_of(write, list, events));
    let Some(change) = change.filter(|_| decline == Decline::NeedsSecondPerson) else {
        return Err(Refused(refusal));
    };
    let (id, until) = (change.id, change.waits_until.unwrap_or_default());
    Err(Refused(Refusal {
        message: format!("the change is waiting for a second approver until {until}: {}", change.impact.says),
        what_to_do: format!(
            "nothing was changed yet; a second approver must approve it in the console, or with `muster \
             approval approve change-{id} --reason …`"
        ),
        large_change: Some(Box::new(change)),
        ..refusal
    }))
}

/// Records the impact of a write that adopts rules, which only its handler can evaluate.
pub(in crate::api) fn note_hit_by_rules(state: &ApiState, count: u32) {
    state.write_request().into_iter().for_each(|request| request.noted.lock().hit_by_rules = count);
}

/// Checks the total impact of a write that spans several entries. If the total needs a second approver, the first entry
/// waits too.
pub(in crate::api) fn check_all_parts(
    state: &ApiState,
    caller: &Caller,
    events: &[Event],
) -> Result<(), Refused> {
    let write = events.first().map(|first| guarded(state, caller, events, String::new(), first));
    let impact = state.read(|projector| match &write {
        Some(write) => projector.impact_of(write, None, events),
        None => projector.harmed_by(&[]),
    });
    let needs_second_person = alone_max(state, caller, events).is_some_and(|max| impact.count > max);
    let impact = Impact { needs_second_person, ..impact };
    stop_if_dry_run(state, &impact)?;
    if impact.count > FEW && (caller.is_person() || confirmed(state).is_some()) {
        require_number(state, &impact, 0)?;
    }
    state.write_request().into_iter().for_each(|request| request.noted.lock().hit_in_all = impact.count);
    Ok(())
}

fn alone_max(state: &ApiState, caller: &Caller, events: &[Event]) -> Option<u32> {
    let limits = &state.deps.config.api.limits;
    // Single plan changes are routine billing, however many there are.
    let changes_many_plans = || {
        events.iter().any(|event| matches!(event, Event::PlanDefined(_)))
            || state.read(|projector| projector.downgraded_by(events)) > limits.second_person_above.max(1)
    };
    let is_limited = caller.has_user_limits()
        || limits.second_person_for_tokens
        || limits.second_person_for_plans && !caller.may(Right::Administer) && changes_many_plans();
    is_limited.then_some(limits.second_person_above)
}

fn confirmed(state: &ApiState) -> Option<u32> {
    state.write_request()?.confirmed
}

fn guarded(state: &ApiState, caller: &Caller, events: &[Event], what: String, event: &Event) -> WriteGuarded {
    let noted = state.write_request().map(|request| request.noted.lock());
    let (right, hit_by_rules, hit_in_all) = noted
        .map_or(("administer", 0, 0), |noted| (noted.right.as_str(), noted.hit_by_rules, noted.hit_in_all));
    let description = event.description();
    WriteGuarded {
        guarded: u16::try_from(events.len()).unwrap_or(u16::MAX),
        author: caller.principal(state).0,
        is_person: caller.has_user_limits(),
        right: right.to_owned(),
        what: state.reseller().map(|name| format!("{what} for the reseller {name}")).unwrap_or(what),
        hit_by_rules,
        alone_max: alone_max(state, caller, events).map(|max| if hit_in_all > max { 0 } else { max }),
        by: description.author.map_or_else(|| caller.to_string(), str::to_owned),
        reason: description.reason.unwrap_or_default().to_owned(),
    }
}

/// The title of a bulk change. It is logged, and all parts of one list must get the same title on every version.
#[deny(clippy::wildcard_enum_match_arm, clippy::match_wildcard_for_single_variants)]
fn title(event: Guarded<'_>, now: Timestamp) -> String {
    let lasting = |until: Timestamp| {
        let seconds = until.millis_since(now).div_ceil(1_000);
        match until {
            Timestamp::ZERO => " without end".to_owned(),
            _ if seconds < 60 => " for less than a minute".to_owned(),
            _ => format!(" for {}", events::span::in_words((seconds + 30) / 60 * 60)),
        }
    };
    let start = |offer| match SignedOffer::parse(offer) {
        Ok(signed) => format!("start the rollout {}", signed.unverified().rollout),
        Err(_) => "start a rollout".to_owned(),
    };
    match event {
        Guarded::SourceBanned(ban) => format!("ban {}{}", ban.source, lasting(ban.until)),
        Guarded::OperationOrdered(order) if order.expires == Timestamp::ZERO => {
            format!("order {}", order.kind)
        }
        Guarded::OperationOrdered(order) => format!("order {}{}", order.kind, lasting(order.expires)),
        Guarded::ChallengeOrdered(order) => {
            let factors: Vec<_> = order.factors.iter().map(|factor| factor.as_str()).collect();
            format!("challenge for {}", factors.join(", "))
        }
        Guarded::LicenseSuspended(_) => "suspend licenses".to_owned(),
        Guarded::LicenseTransferred(_) => "transfer licenses".to_owned(),
        Guarded::LicenseCancelled(_) => "cancel licenses".to_owned(),
        Guarded::LicensePaused(_) => "pause licenses".to_owned(),
        Guarded::LicenseConvertedToCode(_) => "convert licenses to codes".to_owned(),
        Guarded::PlanChanged(_) | Guarded::PlanSelected(_) => "change plans".to_owned(),
        Guarded::LicenseChangeUndone(_) => "undo license changes".to_owned(),
        Guarded::HardwareKeyBound(_) => "bind devices to hardware keys".to_owned(),
        Guarded::HardwareKeyReplaced(_) => "replace hardware keys".to_owned(),
        Guarded::HardwareKeyUnbound(_) => "unbind devices from hardware keys".to_owned(),
        Guarded::BindingChangeUndone(_) => "undo bindings or unbindings".to_owned(),
        Guarded::DeviceMarkedStolen(_) => "mark devices as stolen".to_owned(),
        Guarded::DeviceRetired(_) => "retire devices".to_owned(),
        Guarded::CodeVoided(_) => "void codes".to_owned(),
        Guarded::CodeReplaced(_) => "replace codes".to_owned(),
        Guarded::SaleVoided(_) => "void what was sold".to_owned(),
        Guarded::StationRevoked(revoked) => format!("revoke the station {}", revoked.station),
        Guarded::HeldStepAllowed(_) => "release held steps".to_owned(),
        Guarded::StepApproved(_) => "approve steps of automation".to_owned(),
        Guarded::BreakerReset(_) => "reset the breaker".to_owned(),
        Guarded::PoliciesAdopted(_) => "adopt policies".to_owned(),
        Guarded::ScenariosAdopted(_) => "adopt scenarios".to_owned(),
        Guarded::UpdateCreated(update) => start(&update.offer),
        Guarded::UpdatePlanned(update) => start(&update.offer),
        Guarded::UpdatePushed(push) => format!("push the rollout {} to phase {}", push.rollout, push.phase),
        Guarded::LicenseCreated(_) => "import licenses".to_owned(),
        Guarded::LicenseAssigned(_) => "assign or detach licenses".to_owned(),
        Guarded::GracePeriodSet(event) => format!("edit the plan {}", event.name),
        Guarded::PlanDefined(event) => format!("edit the plan {}", event.name),
        Guarded::LedgerChanged(event) => match event.change {
            LedgerChange::PayPeriod { .. }
            | LedgerChange::RecordPeriod(_)
            | LedgerChange::AddCredit { .. }
            | LedgerChange::RedeemCode { .. } => "record payments",
            LedgerChange::Refund { .. } => "refund payments",
            LedgerChange::PlaceHold { .. } => "place holds",
            LedgerChange::LiftHold { .. } | LedgerChange::LiftOneHold { .. } => "lift holds",
            LedgerChange::Cancel { .. } | LedgerChange::CancelAtPeriodEnd => "cancel licenses",
            LedgerChange::WithdrawCancellation => "withdraw cancellations",
            LedgerChange::Undo { .. } => "undo license changes",
        }
        .to_owned(),
        Guarded::LicenseRenewed(_) => "renew licenses".to_owned(),
        Guarded::LicenseResumed(_) => "resume licenses".to_owned(),
    }
}
