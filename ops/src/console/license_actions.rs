//! Handles the forms about one license, and about stolen devices.

use super::actions::{device, signature};
use super::form::Form;
use super::{Console, Notice};
use anyhow::{Context as _, Result};
use control::times;
use control::views::sales::{entitlements_text, license_status};
use control::views::search::{only_device, search};
use events::ids::{DeviceId, LicenseId};
use events::time::Timestamp;
use nodes_api::{DeviceDetail, Done, LicenseDone, ReferToLicense, SearchAnswer, StolenDone};
use projector::view::LicenseView;
use serde_json::{Value, json};

pub(super) const NEW_CODE: &str = "Read or send the new code to the customer. It is shown only once";

/// `what` is the last segment of the API path.
pub(super) async fn change(console: &Console, form: &Form, what: &str) -> Result<Notice> {
    let (mut body, now) = (signature(console, form), times::now());
    let given = |name| Some(form.get(name)).filter(|text| !text.is_empty());
    let date = match what {
        "renew" => Some(("expires", times::end(form.get("until"), now, true)?)),
        "cancel" => Some(("ends", times::end(form.get("until"), now, true)?)),
        "pause" => Some(("until", times::start(form.get("until"), now, true)?)),
        "plan" => {
            given("starts").map(|day| times::start(day, now, true)).transpose()?.map(|day| ("starts", day))
        }
        _ => None,
    };
    date.into_iter().for_each(|(field, time)| body[field] = json!(time));
    match what {
        "transfer" => {
            (body["from"], body["to"]) = (json!(device(form)?), json!(meant(console, form.get("to")).await?))
        }
        "plan" => {
            let names = |list: &str| {
                json!(Vec::from_iter(list.split(',').map(str::trim).filter(|name| !name.is_empty())))
            };
            (body["name"], body["entitlements"]) =
                (json!(form.get("plan")), given("entitlements").map(names).into());
        }
        "top-up" => (body["code"], body["code_id"]) = (json!(given("code")), json!(given("code_id"))),
        "undo" => {
            body["change"] =
                json!(form.get("change").parse::<u64>().context("the form does not identify a change")?)
        }
        _ => {}
    }
    let mut notice = post(console, form.get("license").parse()?, what, &body).await?;
    notice.warnings.extend(date.and_then(|(_, time)| times::far_off_warning(time, now)));
    Ok(notice)
}

pub(super) async fn end_now(console: &Console, form: &Form) -> Result<Notice> {
    let what = if form.get("rest") == "code" { "convert-to-code" } else { "cancel" };
    post(console, form.get("license").parse()?, what, &signature(console, form)).await
}

/// Handles the form on a code's page, in which the user specifies the device.
pub(super) async fn apply_code(console: &Console, form: &Form) -> Result<Notice> {
    let license = license_of(console, meant(console, form.get("to")).await?).await?;
    let mut body = signature(console, form);
    body["code_id"] = json!(form.get("code_id"));
    post(console, license, "top-up", &body).await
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

/// Transfers another device's license to the device in the form.
pub(super) async fn fetch(console: &Console, form: &Form) -> Result<Notice> {
    let from = meant(console, form.get("from")).await?;
    let mut body = signature(console, form);
    (body["from"], body["to"]) = (json!(from), json!(device(form)?));
    post(console, license_of(console, from).await?, "transfer", &body).await
}

async fn post(console: &Console, license: LicenseId, what: &str, body: &Value) -> Result<Notice> {
    let done: LicenseDone = console.api.post(&format!("/v1/licenses/{license}/{what}"), body).await?;
    let still = done.token.map_or_else(String::new, |token| {
        format!(
            " The device that held the license can play until {} unless it reaches the cluster sooner.",
            token.until
        )
    });
    let LicenseView { plan, expires, device, .. } = &done.license;
    let end = if *expires == Timestamp::ZERO {
        "It does not expire.".to_owned()
    } else {
        format!("It expires at {expires}.")
    };
    let text = match (what, &done.license.next_plan, done.license.paused_until) {
        ("reissue", ..) => format!("The old code is no longer valid. {NEW_CODE}"),
        ("convert-to-code", ..) => {
            format!("The license has ended, and its remaining time was converted to a new code. {NEW_CODE}")
        }
        ("transfer", ..) => format!("The license was moved to {device}.{still}"),
        ("suspend", ..) => format!("The license is suspended.{still}"),
        ("renew" | "top-up", ..) if *expires != Timestamp::ZERO => {
            format!("The license is valid until {expires}.")
        }
        ("cancel", ..) => format!("The license is cancelled. {end}{still}"),
        ("plan", Some(next), _) => format!("The plan changes to {} at {}.", next.name, next.starts),
        ("plan", None, _) => format!(
            "The plan is now {}, with these entitlements: {}.",
            plan.name,
            entitlements_text(&plan.entitlements)
        ),
        ("pause", _, Some(until)) => format!("The license is paused until {until}. {end}"),
        ("undo", ..) => format!(
            "The change was undone. The license is {}, on plan {}. {end}",
            license_status(&done.license),
            plan.name
        ),
        ("resume", ..) => format!("The license is active again. {end}"),
        _ => format!("The license is {}. {end}", license_status(&done.license)),
    };
    Ok(Notice { code: done.code, warnings: Vec::from_iter(done.warning), ..text.into() })
}

/// Resolves an ID, a label or any other unique identifier to a device. Partial matches are rejected, because they could
/// select the wrong device.
async fn meant(console: &Console, words: &str) -> Result<DeviceId> {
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

pub(super) async fn reference(console: &Console, form: &Form) -> Result<Notice> {
    let license: LicenseId = form.get("license").parse()?;
    let reference = Some(form.get("reference")).filter(|text| !text.is_empty()).map(ToOwned::to_owned);
    let body = ReferToLicense { reference, by: Some(console.by.clone()) };
    let _: Done = console.api.post(&format!("/v1/licenses/{license}/reference"), &body).await?;
    Ok("The reference was saved.".to_owned().into())
}
