//! Endpoints for the codes sold under an order or customer reference: list them, refund them, and replace a lost card.

use super::codes;
use super::licenses::joined;
use crate::api::ApiState;
use crate::api::devices::search::found_device;
use crate::api::http::cursor::PageRequest;
use crate::api::http::extract::{QueryParams, Write};
use crate::api::http::refusal::{ApiResult, Refused};
use crate::api::http::{freshness, unknown_names};
use crate::api::writes::write::{author_and_reason, commit, done, propose};
use crate::api::writes::write_guard::with_warning;
use axum::Json;
use events::ids::{CodeDigest, LicenseId};
use events::limits::{CODES_PER_EVENT_MAX, CODES_PER_ISSUE_MAX};
use events::vocabulary::billing::{Actor, HoldAuthority, LedgerChange};
use events::vocabulary::{CodeReplaced, Event, LedgerChanged, SaleVoided};
use nodes_api::{CodeFate, CodeReplacement, ReplaceCode, SaleDone, SalePage, SaleQuery, SoldCode, VoidSale};
use projector::names::same;
use projector::view::{
    CodeBatchView, CodeKind, CodeState, CodeUse, LicenseDetails, LicenseMove, LicenseMoveView,
    LicenseOperation, LicenseView,
};
use projector::{Decline, Projector};
use std::collections::BTreeSet;

pub(in crate::api) async fn list(
    state: ApiState,
    QueryParams(query): QueryParams<SaleQuery>,
) -> ApiResult<SalePage> {
    let reference = query.reference.ok_or_else(|| Refused::malformed("query: `reference` is missing"))?;
    let ask = PageRequest::new(&state, format!("sales {reference:?}"), query.after.as_ref(), query.limit)?;
    let (codes, next) = state.read(|projector| {
        let all = projector.codes_with_reference(&reference, ask.numbers().start);
        let mut all = all.filter(|(_, code)| state.sees_code(projector, code));
        let codes: Vec<_> =
            all.by_ref().take(ask.limit).filter_map(|(_, code)| sold(&state, projector, &code)).collect();
        (codes, all.next().map(|(at, _)| ask.next(at.into())))
    });
    let warning = match codes.is_empty() && query.after.is_none() && state.reseller().is_none() {
        true => unknown_names::reference(&state, &reference).await,
        false => None,
    };
    Ok(Json(SalePage { codes, next, warning }))
}

pub(in crate::api) fn sold(state: &ApiState, projector: &Projector, code: &CodeDigest) -> Option<SoldCode> {
    let (license, CodeBatchView { batch, plan, reseller, issued_at, .. }) =
        (license_of(code), projector.code_batch_of(code)?);
    let (fate, redeemed, extended) = match projector.code_use(code) {
        Some(CodeUse::Created(license)) => (CodeFate::Used, Some(projector.license(&license)?), None),
        Some(CodeUse::Extended(license)) => (CodeFate::Used, None, Some(license)),
        None if projector.code(code) == CodeState::Unused => (CodeFate::Unused, None, None),
        None => (CodeFate::Void, None, None),
    };
    let payments = extended.and_then(|it| projector.license_details(&it)).map(|it| it.payments);
    let top_up = payments.into_iter().flatten().find(|it| it.reference == Some(license.to_string()));
    let used_at = redeemed.as_ref().map(|it| it.created_at).or(top_up.map(|it| it.recorded_at));
    let (extended, serial) =
        (extended.filter(|it| state.sees_license(projector, it)), projector.serial_of(code));
    let slot = redeemed.as_ref().and_then(|redeemed| projector.slot_of(&redeemed.device));
    let slot =
        slot.filter(|slot| projector.device(*slot).and_then(|device| device.license()) == Some(license));
    let (device, reference) =
        (slot.and_then(|slot| found_device(projector, slot)), projector.reference(&license));
    let reference = reference.map(ToOwned::to_owned);
    Some(SoldCode {
        license,
        fate,
        batch,
        serial,
        plan,
        reseller,
        issued_at,
        used_at,
        redeemed,
        extended,
        reference,
        device,
    })
}

/// A license has the id of the code that creates it.
fn license_of(code: &CodeDigest) -> LicenseId {
    LicenseId::from_bytes(*code.as_bytes())
}

pub(in crate::api) async fn void(
    state: ApiState,
    Write { body, caller, key, .. }: Write<VoidSale>,
) -> ApiResult<SaleDone> {
    let (by, reason) = author_and_reason(&caller, body.by, body.reason)?;
    freshness::require_current(&state).await?;
    let codes = codes_of(&state, &body.reference).await?;
    let (mut codes, left_out) =
        state.read(|projector| of_one_seller(projector, codes, body.reseller.as_deref()))?;
    let mut kept = Vec::new();
    codes.retain(|code| {
        let payments = state.read(|projector| payments_of_order(projector, code));
        payments.map(|payments| kept.push((license_of(code), payments))).is_none()
    });
    // An order may have no payment left. Staff would be refused its refund, as if they had mistyped a reference.
    let actor = Actor { authority: HoldAuthority::None, ..caller.actor(&state) };
    let refund = |license, reference: &String| {
        let change = LedgerChange::Refund { reference: reference.clone() };
        Event::from(LedgerChanged {
            license,
            change,
            actor: actor.clone(),
            by: by.clone(),
            reason: reason.clone(),
        })
    };
    let refunds =
        Vec::from_iter(kept.iter().flat_map(|(license, all)| all.iter().map(|it| refund(*license, it))));
    Refused::unless_at_most("refunds for licenses with other payments", refunds.len(), nodes_api::ROWS_MAX)?;
    let kept = (!kept.is_empty())
        .then(|| format!("licenses with other payments ({}) lose only the time of this order", kept.len()));
    let event = |some: &[CodeDigest]| {
        SaleVoided { codes: some.to_vec(), by: by.clone(), reason: reason.clone() }.into()
    };
    let (mut converted, mut foreign, mut top_ups) = (Vec::new(), Vec::new(), 0);
    for some in codes.chunks(CODES_PER_EVENT_MAX) {
        state.read(|projector| {
            for code in some {
                let kept = converted_top_up(projector, code);
                top_ups += u32::from(
                    kept.is_none() && matches!(projector.code_use(code), Some(CodeUse::Extended(_))),
                );
                converted.extend(kept);
                foreign.extend(foreign_top_ups(projector, code, &body.reference));
            }
        });
    }
    let events: Vec<Event> = codes.chunks(CODES_PER_EVENT_MAX).map(event).chain(refunds).collect();
    let lost = events.iter().find_map(|event| state.read(|projector| projector.license_warning(event)));
    // These name licenses and codes of other orders.
    let of_others =
        joined([refund_warning(&foreign, &converted), lost]).filter(|_| state.reseller().is_none());
    let warning = joined([of_others, joined([kept, left_out])]);
    let proposed = propose(&state, key, events).await;
    // Include the warning in dry runs and confirmation prompts too, before the paid time is lost.
    let (index, outcomes) = proposed.map_err(|refused| with_warning(&state, refused, &warning))?;
    let mut answer = SaleDone { index, duplicate: true, codes: 0, licenses: 0, top_ups, warning };
    for outcome in &outcomes {
        answer.duplicate &= done(index, outcome)?.duplicate;
    }
    for some in codes.chunks(CODES_PER_EVENT_MAX) {
        state.read(|projector| {
            for code in some {
                match projector.license(&license_of(code)) {
                    Some(license) => answer.licenses += u32::from(!is_converted(&license)),
                    None => answer.codes += 1,
                }
            }
        });
    }
    Ok(Json(answer))
}

/// The references of the payments that an order has made for this code's license, if the customer has also paid outside
/// that order. A prepaid order has paid with its code, and a subscription with everything but cards.
fn payments_of_order(projector: &Projector, code: &CodeDigest) -> Option<Vec<String>> {
    let id = license_of(code);
    let license = projector
        .license_details(&id)
        .filter(|_| projector.license(&id).is_some_and(|it| !is_converted(&it)))?;
    let is_subscription = projector.code_batch_of(code)?.kind == CodeKind::Direct;
    // An end that was set has replaced the payments before it.
    let replaced = license.payments.iter().rposition(|it| it.kind == "end_set").unwrap_or(0);
    let mut own = Vec::new();
    let mut has_others = has_merged_payments(projector, &license, false)
        || !is_subscription
            && merged_changes(&license).any(|it| it.operation == Some(LicenseOperation::Paid));
    for payment in license.payments[replaced..].iter() {
        // The opening balance of a license from before ledgers has a reference of its own.
        let is_first = license.payments.first() == Some(payment) && payment.recorded_at == license.created_at;
        let is_own = is_subscription || is_first && !has_merged_payments(projector, &license, true);
        let card = payment.reference.as_ref().and_then(|it| it.parse().ok());
        match (&payment.reference, card) {
            (Some(reference), None) if is_own => own.push(reference.clone()),
            _ if payment.refunded => {}
            (_, Some(card)) => has_others |= projector.reference(&card) != projector.reference(&id),
            (None, _) if payment.until.is_some_and(|until| until <= projector.stamp()) => {}
            // Only ending the license removes such time.
            (None, _) if is_subscription && payment.kind == "end_set" => return None,
            // A balance of merged payments. Its cards are counted already.
            (None, _) if is_subscription => {}
            _ if is_first && !has_merged_payments(projector, &license, true) => {}
            _ => has_others |= !payment.goodwill,
        }
    }
    has_others.then(|| if own.is_empty() { vec![id.to_string()] } else { own })
}

/// The changes that are not undone, and have no payment of their own in the ledger.
fn merged_changes(license: &LicenseDetails) -> impl Iterator<Item = &LicenseMoveView> {
    license.changes.iter().filter(|change| {
        license.changes.iter().all(|later| later.undoes != Some(change.index))
            && license.payments.iter().all(|payment| payment.index != change.index)
    })
}

/// Whether the license's opening balance includes a renewal, or a top-up of another order.
fn has_merged_payments(projector: &Projector, license: &LicenseDetails, with_renewals: bool) -> bool {
    merged_changes(license).any(|change| match (change.operation, change.code) {
        (None, _) => {
            with_renewals
                && matches!(change.what, LicenseMove::Renewed { .. })
                && !change.cancelled
                && change.undoes.is_none()
        }
        (Some(LicenseOperation::ToppedUp), Some(card)) => {
            projector.code_use(&codes::of_id(&card)) == Some(CodeUse::Extended(license.license))
                && projector.reference(&card) != projector.reference(&license.license)
        }
        // A top-up through API version 2 does not record its card here.
        (Some(LicenseOperation::ToppedUp), None) => true,
        _ => false,
    })
}

/// Builds the warning for a refund. Each item is a (license, code) pair. `foreign` lists top-ups from other orders, and
/// `converted` lists refunded top-ups whose time was converted to a new code.
fn refund_warning(
    foreign: &[(LicenseId, LicenseId)],
    converted: &[(LicenseId, LicenseId)],
) -> Option<String> {
    let ended = foreign.first().map(|(license, code)| {
        format!(
            "top-ups from other orders are lost when these licenses end ({} in total, such as {code} on {license}); \
             refund those orders too, or give the customer new cards with `muster code issue --top-up`",
            foreign.len()
        )
    });
    let kept = converted.first().map(|(license, code)| {
        format!(
            "the time from {} was not removed, because it was converted to a new code (for example, {license} \
             became {code}); void that code, or cancel its license on an earlier date",
            if converted.len() == 1 { "1 top-up".to_owned() } else { format!("{} top-ups", converted.len()) }
        )
    });
    joined([ended, kept])
}

/// Whether the license's paid time was converted to another code, which is counted instead.
fn is_converted(license: &LicenseView) -> bool {
    let ends = [LicenseOperation::ConvertedToCode, LicenseOperation::Refunded];
    let last = license.moves.iter().rev().filter_map(|done| done.operation).find(|done| ends.contains(done));
    last == Some(LicenseOperation::ConvertedToCode)
}

/// Returns the license that this code extended, and the code to which that license was later converted.
fn converted_top_up(projector: &Projector, code: &CodeDigest) -> Option<(LicenseId, LicenseId)> {
    let CodeUse::Extended(license) = projector.code_use(code)? else { return None };
    let moves = projector.license(&license)?.moves;
    let later = moves.iter().rev().take_while(|done| done.code != Some(license_of(code)));
    let conversions = later.filter(|done| done.operation == Some(LicenseOperation::ConvertedToCode));
    let is_valid = |rest: &LicenseId| projector.code(&codes::of_id(rest)) != CodeState::Void;
    conversions.filter_map(|done| done.code).find(is_valid).map(|rest| (license, rest))
}

/// Returns a (license, top-up code) pair for each top-up on this code's license that was sold under another reference.
fn foreign_top_ups(projector: &Projector, code: &CodeDigest, reference: &str) -> Vec<(LicenseId, LicenseId)> {
    let license = license_of(code);
    let moves = projector.license(&license).map(|license| license.moves).unwrap_or_default();
    let is_foreign = |code: &LicenseId| {
        projector.code_use(&codes::of_id(code)) == Some(CodeUse::Extended(license))
            && projector.reference(code).is_none_or(|own| !same(own, reference))
    };
    let top_ups: BTreeSet<_> = moves.iter().filter_map(|done| done.code).filter(is_foreign).collect();
    top_ups.into_iter().map(|code| (license, code)).collect()
}

fn unknown_reference() -> Refused {
    Refused::not_found("this reference").because("unknown_reference")
}

/// A reseller with a token chooses its own references, so its order is not part of another with the same one. Also returns a
/// warning if such an order is left out.
fn of_one_seller(
    projector: &Projector,
    mut codes: Vec<CodeDigest>,
    reseller: Option<&str>,
) -> Result<(Vec<CodeDigest>, Option<String>), Refused> {
    if let Some(reseller) = reseller {
        codes.retain(|code| projector.is_sold_by(reseller, code));
        return if codes.is_empty() { Err(unknown_reference()) } else { Ok((codes, None)) };
    }
    let sellers = codes.iter().filter_map(|code| projector.code_batch_of(code));
    let sellers = BTreeSet::from_iter(sellers.map(|batch| batch.reseller.trim().to_ascii_lowercase()));
    let apart = Vec::from_iter(sellers.iter().map(String::as_str).filter(|it| projector.has_own_token(it)));
    if sellers.len() == 1 || apart.is_empty() {
        return Ok((codes, None));
    }
    codes.retain(|code| !apart.iter().any(|reseller| projector.is_sold_by(reseller, code)));
    let names = apart.join(", ");
    if codes.is_empty() {
        let why = format!("several resellers have an order with this reference: {names}");
        return Err(Refused::conflict("ambiguous_reference", why, "name the reseller"));
    }
    Ok((
        codes,
        Some(format!("the orders with the same reference that these resellers sold stay valid: {names}")),
    ))
}

/// Reads in chunks, so that the projector is blocked only briefly.
async fn codes_of(state: &ApiState, reference: &str) -> Result<Vec<CodeDigest>, Refused> {
    let (mut codes, mut from) = (Vec::new(), 0);
    while codes.len() <= CODES_PER_ISSUE_MAX {
        let some: Vec<_> = state.read(|projector| {
            let all = projector.codes_with_reference(reference, from);
            all.filter(|(_, code)| state.sees_code(projector, code)).take(CODES_PER_EVENT_MAX).collect()
        });
        match some.last() {
            Some((last, _)) => from = last + 1,
            None if codes.is_empty() => return Err(unknown_reference()),
            None => return Ok(codes),
        }
        codes.extend(some.into_iter().map(|(_, code)| code));
        tokio::task::yield_now().await;
    }
    let why = format!("more than {CODES_PER_ISSUE_MAX} codes have this reference");
    Err(Refused::conflict(
        "too_many_codes",
        why,
        "void the codes and cancel the licenses with list requests instead",
    ))
}

pub(in crate::api) async fn replace(
    state: ApiState,
    Write { body, caller, key, seed, .. }: Write<ReplaceCode>,
) -> ApiResult<CodeReplacement> {
    let (by, reason) = author_and_reason(&caller, body.by, body.reason)?;
    let (new, made) = codes::given_or_made(&state, body.code.as_ref(), seed.as_deref())?;
    let event = CodeReplaced { code: codes::of_id(&body.license), new, by, reason };
    let Json(done) =
        commit(&state, key, event.into()).await.map_err(|refused| match refused.is(Decline::CodeUsed) {
            true => Refused::conflict(
                "code_used",
                "the code was redeemed",
                "reissue its license: `muster license reissue …`",
            ),
            false => refused,
        })?;
    let made = made.registered(done.index, done.duplicate)?.pop();
    let new = made.as_ref().map_or(Ok(new), |code| codes::digest(&state, code, None))?;
    Ok(Json(CodeReplacement {
        index: done.index,
        duplicate: done.duplicate,
        license: license_of(&new),
        code: made,
    }))
}
