//! Creates and imports licenses, and sets their customers.

use super::commit::{Target, commit_list, require_ready};
use super::devices::device_named;
use crate::api::ApiState;
use crate::api::devices::naming::name;
use crate::api::http::extract::{UnchangedSince, Write};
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

const DEFAULT_RESELLER: &str = "direct";

pub(in crate::api) async fn create_license(
    state: ApiState,
    Write { body, caller, key, .. }: Write<CreateLicense>,
) -> ApiResult<LicenseChanged> {
    let CreateLicense { reference, customer, plan, device, reseller, by, reason } = body;
    caller.require(&state, Right::Sell)?;
    let signature = author_and_reason(&caller, by, reason)?;
    require_ready(&state).await?;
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
    require_ready(&state).await?;
    let row = |row: ImportedLicense| {
        if [row.paid_until.is_some(), row.endless, row.unpaid].into_iter().filter(|it| *it).count() != 1 {
            return Err(Refused::malformed("expected one of `paid_until`, `endless` and `unpaid`"));
        }
        creation(&state, row, body.reseller.as_deref(), signature.clone())
            .map(|event| state.read(|projector| projector.continued_import(event)))
            .map(|event| (event.license, event.into()))
    };
    commit_list(&state, key, body.licenses.into_iter().map(row).collect(), body.validate_only).await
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
    let customer = required("customer", row.customer)?;
    let reference = row.reference.map(|text| required("reference", text)).transpose()?;
    let device = row.device.map(|device| device_named(state, &device)).transpose()?;
    let license = match (&reference, device) {
        (Some(reference), _) => license_with_reference(state, reference)?,
        (None, Some(device)) => derived_license_id(&format!("device\n{customer}\n{device}")),
        (None, None) => derived_license_id(&format!("position\n{customer}\n{}", row.position.unwrap_or(0))),
    };
    Ok(LicenseCreated {
        license,
        reference: reference.unwrap_or_default(),
        customer,
        plan: short("plan", row.plan)?,
        reseller: short("reseller", reseller.unwrap_or(DEFAULT_RESELLER).to_owned())?,
        device,
        paid_until: row.paid_until.map(End::At).or(row.endless.then_some(End::Never)),
        by,
        reason,
    })
}

/// A license that a code created can have the reference too.
fn license_with_reference(state: &ApiState, reference: &str) -> Result<LicenseId, Refused> {
    let derived = derived_license_id(&format!("reference\n{reference}"));
    let known: Vec<_> = state.read(|projector| {
        let is_known = projector.licenses_with_reference(reference).next().is_some();
        let erased = projector.erased_reference(reference).filter(|_| !is_known);
        let reference = erased.as_deref().unwrap_or(reference);
        let licenses = projector
            .licenses_with_reference(reference)
            .filter_map(|(at, _)| projector.license_details_numbered(at));
        let exact =
            licenses.filter(|it| it.reference.as_deref() == Some(reference) && it.successor.is_none());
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
