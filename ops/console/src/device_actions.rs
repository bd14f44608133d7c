//! Handles the forms about stolen, cloned and bound devices, and those that name a license by its device.

use super::actions::{device, signature};
use super::form::Form;
use super::{Console, Notice};
use anyhow::{Context as _, Result};
use events::ids::{DeviceId, LicenseId};
use nodes_api::billing::{AssignDevice, ConfirmOwner};
use nodes_api::{BindDevice, MarkStolen, SearchAnswer, SwitchLicense, UseCode, endpoints};
use ops_present::views::ledger::term_summary;
use ops_present::views::search::{only_device, search};

/// Handles the form on a code's page, in which the user specifies the device.
pub(super) async fn apply_code(console: &Console, form: &Form) -> Result<Notice> {
    let license = license_of(console, meant(console, form.get("to")).await?).await?;
    let (by, reason) = signature(console, form);
    let body = UseCode { code: None, code_id: Some(form.get("code_id").parse()?), by, reason };
    let done = console.api.post(endpoints::REDEEM_CODE.at(license), &body).await?;
    let text = format!("The license is {}.", term_summary(&done.license.term));
    Ok(Notice { warnings: Vec::from_iter(done.warning), ..text.into() })
}

/// Moves a license, or that of another device, to the device in the form.
pub(super) async fn fetch_license(console: &Console, form: &Form) -> Result<Notice> {
    let license = match form.get("from").parse::<LicenseId>() {
        Ok(license) => license,
        Err(_) => license_of(console, meant(console, form.get("from")).await?).await?,
    };
    let (by, reason) = signature(console, form);
    let body = AssignDevice { device: device(form)?.to_string(), swap: false, by, reason };
    console.api.post(endpoints::ASSIGN_DEVICE.at(license), &body).await?;
    Ok("The license was moved to this device.".to_owned().into())
}

pub(super) async fn confirm_owner(console: &Console, form: &Form) -> Result<Notice> {
    let (by, reason) = signature(console, form);
    let body = ConfirmOwner { epoch: form.get("epoch").parse().ok(), by, reason };
    console.api.post(endpoints::CONFIRM_OWNER.at(device(form)?), &body).await?;
    Ok("The owner is confirmed, and copies lose their license tokens.".to_owned().into())
}

pub(super) async fn mark_stolen(console: &Console, form: &Form) -> Result<Notice> {
    let (by, reason) = signature(console, form);
    let mut body = MarkStolen { to: None, by, reason };
    if !form.get("to").is_empty() {
        body.to = Some(meant(console, form.get("to")).await?);
    }
    let done = console.api.post(endpoints::MARK_STOLEN.at(device(form)?), &body).await?;
    let moved = done.transfer.map(|moved| format!(" Its license was moved to {}.", moved.license.device));
    Ok(format!("The device is marked as stolen.{}", moved.unwrap_or_default()).into())
}

pub(super) async fn mark_found(console: &Console, form: &Form) -> Result<Notice> {
    let (by, reason) = signature(console, form);
    console.api.post(endpoints::MARK_FOUND.at(device(form)?), &SwitchLicense { by, reason }).await?;
    Ok("The device is no longer marked as stolen.".to_owned().into())
}

pub(super) async fn change_binding(console: &Console, form: &Form, is_bound: bool) -> Result<Notice> {
    let (by, reason) = signature(console, form);
    let text = if is_bound {
        // Send the key that the page showed, in case the device has proven another one since.
        let key = Some(form.get("key").parse().ok().context("the form has no valid key")?);
        console
            .api
            .post(endpoints::BIND_DEVICE.at(device(form)?), &BindDevice { key, replace: false, by, reason })
            .await?;
        "The device is bound to its hardware key."
    } else {
        console.api.post(endpoints::UNBIND_DEVICE.at(device(form)?), &SwitchLicense { by, reason }).await?;
        "The device was unbound. A terminal that is waiting regains service within a minute."
    };
    Ok(text.to_owned().into())
}

async fn license_of(console: &Console, device: DeviceId) -> Result<LicenseId> {
    let detail = console.api.get(endpoints::DEVICE.at(device)).await?;
    detail.summary.license.context("that device has no license")
}

/// Resolves an ID, a label or any other unique identifier to a device. Partial matches are rejected, because they could
/// select the wrong device.
pub(super) async fn meant(console: &Console, words: &str) -> Result<DeviceId> {
    if let Ok(device) = words.parse() {
        return Ok(device);
    }
    let mut found = search(&console.api, words).await?.found;
    found.retain(|found| found.whole);
    let count = found.len();
    only_device(&SearchAnswer { found, ..SearchAnswer::default() }).with_context(|| match count {
        0 => "no device matches this name; enter the full label or the device ID".to_owned(),
        _ => format!("this name matches {count} results; enter the device ID"),
    })
}
