//! Reads licenses with their payments and holds.

use crate::api::ApiState;
use crate::api::devices::listing::{ListedPage, Listing};
use crate::api::http::cursor::PageRequest;
use crate::api::http::extract::{Id, QueryParams};
use crate::api::http::refusal::{ApiResult, Refused};
use axum::Json;
use events::ids::LicenseId;
use nodes_api::billing::{LicenseDetailsPage, LicenseDetailsQuery};
use projector::Projector;
use projector::names::same;
use projector::view::LicenseDetails;

const STAGES: [&str; 8] =
    ["active", "paused", "on_hold", "starts_later", "not_started", "expired", "cancelled", "converted"];

pub(in crate::api) async fn show_license_details(
    state: ApiState,
    Id(id): Id<LicenseId>,
) -> ApiResult<LicenseDetails> {
    let license = state.read(|it| it.license_details(&id).filter(|_| state.sees_license(it, &id)));
    license.map(Json).ok_or_else(|| Refused::not_found(id))
}

pub(in crate::api) async fn list_license_details(
    state: ApiState,
    QueryParams(query): QueryParams<LicenseDetailsQuery>,
) -> ApiResult<LicenseDetailsPage> {
    let LicenseDetailsQuery {
        after,
        limit,
        customer,
        reference,
        has_device,
        device,
        changed_since,
        payment,
        one_per_customer,
        descending,
        plan,
        status,
        reseller,
        ends_from,
        ends_before,
    } = query;
    if one_per_customer.is_some() {
        state.refuse_reseller("`one_per_customer`")?;
    }
    if status.as_ref().is_some_and(|status| !STAGES.iter().any(|known| same(known, status))) {
        return Err(Refused::malformed(format!("query: `status`: expected one of {}", STAGES.join(", "))));
    }
    let device = device.map(|name| super::devices::device_named(&state, &name)).transpose()?;
    let name = format!("license details {customer:?} {reference:?} {has_device:?} {changed_since:?}");
    // Without these filters, cursors stay compatible with the last release.
    let name = match (&payment, one_per_customer, descending, device) {
        (None, None, None, None) => name,
        filters => format!("{name} {filters:?}"),
    };
    let name = match (&plan, &status, &reseller, ends_from, ends_before) {
        (None, None, None, None, None) => name,
        filters => format!("{name} {filters:?}"),
    };
    let ask = PageRequest::ordered(&state, name, after.as_ref(), limit)?;
    let listing = state.read(|projector| {
        let mut among: Option<Vec<u32>> = match (&reference, &customer) {
            (Some(reference), _) => {
                Some(projector.licenses_with_reference(reference).map(|(at, _)| at).collect())
            }
            (None, Some(customer)) => Some(projector.licenses_of_customer(customer).collect()),
            (None, None) => device.map(|device| {
                let number =
                    || projector.license_number(&projector.device(projector.slot_of(&device)?)?.license()?);
                number().into_iter().collect()
            }),
        };
        // Otherwise a cursor would show that another reseller has a match.
        if let Some(numbers) = among.as_mut().filter(|_| state.reseller().is_some()) {
            numbers.retain(|at| {
                projector.license_details_numbered(*at).is_some_and(|it| state.sees_reseller(&it.reseller))
            });
        }
        Listing {
            ask,
            stamp: projector.stamp(),
            count: projector.license_count(),
            among,
            key: None,
            descending: descending == Some(true),
            changed_since,
            changed_at: Projector::license_changed_at,
        }
    });
    let is_wanted = |license: &LicenseDetails| {
        has_device.is_none_or(|wanted| license.device.is_some() == wanted)
            && (device.is_none() || license.device == device)
            && state.sees_reseller(&license.reseller)
            && is_any_or(&plan, &license.plan)
            && is_any_or(&status, license.term.stage())
            && is_any_or(&reseller, &license.reseller)
            && ends_from.is_none_or(|from| license.term.endless || license.term.ends >= Some(from))
            && ends_before.is_none_or(|before| license.term.ends.is_some_and(|end| end < before))
            && customer
                .as_ref()
                .is_none_or(|wanted| license.customer.as_ref().is_some_and(|own| same(own, wanted)))
    };
    let wanted = |projector: &Projector, at| {
        let is_candidate = payment.as_ref().is_none_or(|payment| projector.has_payment(at, payment.trim()))
            && (one_per_customer != Some(true) || projector.is_latest_of_customer(at));
        is_candidate.then(|| projector.license_details_numbered(at))?.filter(is_wanted)
    };
    let ListedPage { items: licenses, next, as_of } = listing.page(&state, wanted).await;
    Ok(Json(LicenseDetailsPage { licenses, next, as_of }))
}

fn is_any_or(wanted: &Option<String>, value: &str) -> bool {
    wanted.as_ref().is_none_or(|wanted| same(wanted.trim(), value))
}
