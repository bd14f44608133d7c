//! Handles the forms about stolen, cloned and bound devices, and those that name a license by its device.

use super::actions::{device, signature};
use super::form::Form;
use super::{Console, Notice};
use anyhow::{Context as _, Result};
use control::views::ledger::term_summary;
use control::views::search::{only_device, search};
use events::ids::{DeviceId, Epoch, LicenseId};
use nodes_api::billing::LicenseChanged;
use nodes_api::{DeviceDetail, Done, SearchAnswer, StolenDone};
use serde_json::json;

/// Handles the form on a code's page, in which the user specifies the device.
pub(super) async fn apply_code(console: &Console, form: &Form) -> Result<Notice> {
    let license = license_of(console, meant(console, form.get("to")).await?).await?;
    let mut body = signature(console, form);
    body["code_id"] = json!(form.get("code_id"));
    let done: LicenseChanged = console.api.post(&format!("/v2/licenses/{license}/top-up"), &body).await?;
    let text = format!("The license is {}.", term_summary(&done.license.term));
    Ok(Notice { warnings: Vec::from_iter(done.warning), ..text.into() })
}

/// Moves a license, or that of another device, to the device in the form.
pub(super) async fn fetch_license(console: &Console, form: &Form) -> Result<Notice> {
    let license = match form.get("from").parse::<LicenseId>() {
        Ok(license) => license,
        Err(_) => license_of(console, meant(console, form.get("from")).await?).await?,
    };
    let mut body = signature(console, form);
    body["device"] = json!(device(form)?);
    let _: LicenseChanged = console.api.post(&format!("/v2/licenses/{license}/device"), &body).await?;
    Ok("The license was moved to this device.".to_owned().into())
}

pub(super) async fn confirm_owner(console: &Console, form: &Form) -> Result<Notice> {
    let mut body = signature(console, form);
    body["epoch"] = json!(form.get("epoch").parse::<Epoch>().ok());
    let _: Done = console.api.post(&format!("/v1/devices/{}/confirm-owner", device(form)?), &body).await?;
    Ok("The owner is confirmed, and copies lose their license tokens.".to_owned().into())
}

pub(super) async fn mark_stolen(console: &Console, form: &Form) -> Result<Notice> {
    let mut body = signature(console, form);
    if !form.get("to").is_empty() {
        body["to"] = json!(meant(console, form.get("to")).await?);
    }
    let done: StolenDone = console.api.post(&format!("/v1/devices/{}/stolen", device(form)?), &body).await?;
    let moved = done.transfer.map(|moved| format!(" Its license was moved to {}.", moved.license.device));
    Ok(format!("The device is marked as stolen.{}", moved.unwrap_or_default()).into())
}

pub(super) async fn mark_found(console: &Console, form: &Form) -> Result<Notice> {
    let _: Done =
        console.api.post(&format!("/v1/devices/{}/found", device(form)?), &signature(console, form)).await?;
    Ok("The device is no longer marked as stolen.".to_owned().into())
}

pub(super) async fn change_binding(console: &Console, form: &Form, is_bound: bool) -> Result<Notice> {
    let mut body = signature(console, form);
    let (verb, text) = match is_bound {
        true => {
            // Send the key that the page showed, in case the device has proven another one since.
            body["key"] = json!(form.get("key"));
            ("bind", "The device is bound to its hardware key.")
        }
        false => {
            ("unbind", "The device was unbound. A terminal that is waiting regains service within a minute.")
        }
    };
    let _: Done = console.api.post(&format!("/v1/devices/{}/{verb}", device(form)?), &body).await?;
    Ok(text.to_owned().into())
}

async fn license_of(console: &Console, device: DeviceId) -> Result<LicenseId> {
    let detail: DeviceDetail = console.api.get(&format!("/v1/devices/{device}")).await?;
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
