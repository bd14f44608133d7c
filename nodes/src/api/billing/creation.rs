//! Creates and imports licenses, and sets their customers.

use super::commit::{Target, commit_list};
use super::devices::device_named;
use super::import_row::ImportRow;
use crate::api::ApiState;
use crate::api::devices::naming::name;
use crate::api::http::extract::{UnchangedSince, Write};
use crate::api::http::freshness::require_current;
use crate::api::http::refusal::{ApiResult, Refused};
use crate::api::licensing::codes::short;
use crate::api::writes::write::{author, author_and_reason};
use events::ids::LicenseId;
use events::vocabulary::billing::End;
use events::vocabulary::billing::derived_license_id;
use events::vocabulary::{CustomerSet, LicenseCreated};
use nodes_api::ROWS_MAX;
use nodes_api::billing::{
    CreateLicense, ImportLicenses, ImportedLicense, LicenseChanged, LicenseResults, SetCustomer,
};
use nodes_api::roles::Right;
use projector::names::same;
use projector::view::LicenseDetails;

const DEFAULT_RESELLER: &str = "direct";

pub(in crate::api) async fn create_license(
    state: ApiState,
    Write { body, caller, key, .. }: Write<CreateLicense>,
) -> ApiResult<LicenseChanged> {
    let CreateLicense { reference, customer, plan, device, reseller, by, reason } = body;
    caller.require(&state, Right::Sell)?;
    let signature = author_and_reason(&caller, by, reason)?;
    require_current(&state).await?;
    let row =
        ImportedLicense { customer, plan, device, reference: Some(reference), ..ImportedLicense::default() };
    let event = creation(&state, row, reseller.as_deref(), signature)?;
    Target { state, license: event.license, since: UnchangedSince(None) }.commit(key, event.into()).await
}

pub(in crate::api) async fn import_licenses(
    state: ApiState,
    Write { body, caller, key, .. }: Write<ImportLicenses>,
) -> ApiResult<LicenseResults> {
    caller.require(&state, Right::Sell)?;
    Refused::unless_some("licenses", "licenses", body.licenses.len(), ROWS_MAX)?;
    let signature = author_and_reason(&caller, body.by, body.reason)?;
    require_current(&state).await?;
    let actor = caller.actor(&state);
    let row = |row: ImportedLicense| {
        if [row.paid_until.is_some(), row.endless, row.unpaid].into_iter().filter(|it| *it).count() != 1 {
            return Err(Refused::malformed("expected one of `paid_until`, `endless` and `unpaid`"));
        }
        let enabled = row.enabled;
        let event = creation(&state, row, body.reseller.as_deref(), signature.clone())?;
        state.read(|projector| {
            ImportRow::new(projector, projector.continued_import(event)).plan(&actor, enabled)
        })
    };
    let rows = Vec::from_iter(body.licenses.into_iter().map(row));
    let is_older = rows.iter().flatten().any(|it| it.is_older);
    let doubtful = rows.iter().flatten().filter(|it| it.changes_terms && (is_older || it.reverses_an_import));
    if let count @ 1.. = doubtful.count()
        && !body.allow_older
    {
        return Err(Refused::conflict(
            "older_export",
            format!(
                "this export may be older than an earlier import, whose plans or holds it would undo ({count} in all)"
            ),
            "if it is the newest, pass --allow-older, or `allow_older` in the API",
        ));
    }
    commit_list(&state, key, rows.into_iter().map(|it| Ok(it?.row)).collect(), body.validate_only).await
}

/// A spreadsheet, another export or a shop may change the case of a customer's reference.
fn spelled_as_known(state: &ApiState, row: &ImportedLicense) -> Option<String> {
    let reference = row.reference.as_deref()?.trim();
    let known = state.read(|projector| {
        let licenses = projector.licenses_with_reference(reference);
        let licenses = licenses.filter_map(|(at, _)| projector.license_details_numbered(at));
        let own = licenses.filter(|it| it.customer.as_ref().is_some_and(|it| same(it, row.customer.trim())));
        Vec::from_iter(own.filter_map(|it| it.reference))
    });
    match &known[..] {
        [only] => Some(only.clone()),
        _ => row.reference.clone(),
    }
}

pub(in crate::api) async fn set_customer(
    target: Target,
    Write { body, caller, key, .. }: Write<SetCustomer>,
) -> ApiResult<LicenseChanged> {
    let event = CustomerSet {
        license: target.license,
        customer: name("customer", body.customer)?,
        by: author(&caller, body.by)?,
    };
    target.commit(key, event.into()).await
}

fn creation(
    state: &ApiState,
    row: ImportedLicense,
    reseller: Option<&str>,
    (by, reason): (String, String),
) -> Result<LicenseCreated, Refused> {
    let reseller = reseller.or(state.reseller()).unwrap_or(DEFAULT_RESELLER);
    state.require_own_name(reseller)?;
    let reference = spelled_as_known(state, &row).map(|text| required("reference", text)).transpose()?;
    let customer = required("customer", row.customer)?;
    let device = row.device.map(|device| device_named(state, &device)).transpose()?;
    let license = match (&reference, device) {
        (Some(reference), _) => license_with_reference(state, reference, reseller)?,
        (None, Some(device)) => derived_license_id(&format!("device\n{customer}\n{device}")),
        (None, None) => derived_license_id(&format!("position\n{customer}\n{}", row.position.unwrap_or(0))),
    };
    Ok(LicenseCreated {
        license,
        reference: reference.unwrap_or_default(),
        customer,
        plan: short("plan", row.plan)?,
        reseller: short("reseller", reseller.to_owned())?,
        device,
        paid_until: row.paid_until.map(End::At).or(row.endless.then_some(End::Never)),
        by,
        reason,
    })
}

/// A license that a code created can have the reference too. A reseller with a token has its own references.
fn license_with_reference(state: &ApiState, reference: &str, reseller: &str) -> Result<LicenseId, Refused> {
    let is_apart = state.read(|projector| projector.has_own_token(reseller));
    let derived = derived_license_id(&match is_apart {
        true => format!("reseller\n{}\n{reference}", reseller.trim().to_ascii_lowercase()),
        false => format!("reference\n{reference}"),
    });
    let known: Vec<_> = state.read(|projector| {
        let erased = projector.erased_reference(reference);
        let is_meant = |license: &LicenseDetails| {
            license.reseller.trim().eq_ignore_ascii_case(reseller.trim())
                || !is_apart && !projector.has_own_token(&license.reseller)
        };
        let meant = |reference| {
            let numbers = projector.licenses_with_reference(reference);
            numbers.filter_map(|(at, _)| projector.license_details_numbered(at)).filter(is_meant)
        };
        let erased = erased.as_ref().filter(|_| meant(reference).next().is_none());
        let reference = erased.map_or(reference, String::as_str);
        let exact = meant(reference)
            .filter(|it| it.reference.as_deref() == Some(reference) && it.successor.is_none());
        exact.map(|it| it.license).take(2).collect()
    });
    match known[..] {
        [] => Ok(derived),
        [only] => Ok(only),
        _ if known.contains(&derived) => Ok(derived),
        _ => Err(Refused::conflict(
            "ambiguous_reference",
            "several licenses have this reference",
            "give each license its own reference",
        )),
    }
}

pub(super) fn required(field: &str, text: String) -> Result<String, Refused> {
    match text.trim().is_empty() {
        true => Err(Refused::malformed(format!("`{field}` is empty"))),
        false => name(field, Some(text)),
    }
}
