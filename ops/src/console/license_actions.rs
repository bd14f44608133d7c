//! Handles the forms about licenses, codes and orders.

use super::actions::{device, signature};
use super::form::Form;
use super::{Console, Notice};
use anyhow::{Context as _, Result};
use control::output::counted;
use control::times;
use control::views::search::{only_device, search};
use events::ids::{DeviceId, LicenseId};
use nodes::api::shapes::{
    CodeReplacement, DeviceDetail, Done, LicenseDone, ReferToLicense, SaleDone, SearchAnswer,
};
use serde_json::{Value, json};

const NEW_CODE: &str =
    "The old code has ended. Read this one to the customer, or send it. It is shown only once";

/// `what` is the end of the route in the API.
pub(super) async fn change(console: &Console, form: &Form, what: &str) -> Result<Notice> {
    let mut body = signature(console, form);
    let until = || times::end(form.get("until"), times::now(), true);
    match what {
        "transfer" => {
            body["from"] = json!(device(form)?);
            body["to"] = json!(meant(console, form.get("to")).await?);
        }
        "renew" => body["expires"] = json!(until()?),
        "cancel" => body["ends"] = json!(until()?),
        _ => {}
    }
    post(console, form.get("license").parse()?, what, &body).await
}

/// Moves the license of another device to that of the form.
pub(super) async fn fetch(console: &Console, form: &Form) -> Result<Notice> {
    let from = meant(console, form.get("from")).await?;
    let other: DeviceDetail = console.api.get(&format!("/v1/devices/{from}")).await?;
    let mut body = signature(console, form);
    (body["from"], body["to"]) = (json!(from), json!(device(form)?));
    post(console, other.summary.license.context("that device has no license")?, "transfer", &body).await
}

async fn post(console: &Console, license: LicenseId, what: &str, body: &Value) -> Result<Notice> {
    let done: LicenseDone = console.api.post(&format!("/v1/licenses/{license}/{what}"), body).await?;
    let still = done.token.map_or_else(String::new, |token| {
        format!(
            " The device that had it can play until {} if it does not hear from the cluster before.",
            token.until
        )
    });
    let text = match what {
        "reissue" => NEW_CODE.to_owned(),
        "transfer" => format!("The license belongs to {} now.{still}", done.license.device),
        "suspend" => format!("The license is suspended.{still}"),
        "renew" => format!("The license is valid until {}.", done.license.expires),
        "cancel" => format!("The license is cancelled. It ends {}.", done.license.expires),
        _ => "The license is active again.".to_owned(),
    };
    Ok(Notice { code: done.code, ..text.into() })
}

/// The device that a person named by its id, its label or anything else that is only its own. A part of a name is not
/// enough: it may find another device than the person means.
async fn meant(console: &Console, words: &str) -> Result<DeviceId> {
    if let Ok(device) = words.parse() {
        return Ok(device);
    }
    let mut found = search(&console.api, words).await?.found;
    found.retain(|found| found.whole);
    let count = found.len();
    only_device(&SearchAnswer { found, ..SearchAnswer::default() }).with_context(|| match count {
        0 => "no device has this name; enter the whole label or the id".to_owned(),
        _ => format!("this name finds {count} results; enter the id"),
    })
}

pub(super) async fn reference(console: &Console, form: &Form) -> Result<Notice> {
    let license: LicenseId = form.get("license").parse()?;
    let reference = Some(form.get("reference")).filter(|text| !text.is_empty()).map(ToOwned::to_owned);
    let body = ReferToLicense { reference, by: Some(console.by.clone()) };
    let _: Done = console.api.post(&format!("/v1/licenses/{license}/reference"), &body).await?;
    Ok("The reference is saved.".to_owned().into())
}

/// Another code in the place of one that nobody redeemed.
pub(super) async fn replace_code(console: &Console, form: &Form) -> Result<Notice> {
    let mut body = signature(console, form);
    body["license"] = json!(form.get("license"));
    let done: CodeReplacement = console.api.post("/v1/codes/replace", &body).await?;
    Ok(Notice { code: done.code, ..NEW_CODE.to_owned().into() })
}

pub(super) async fn void_sale(console: &Console, form: &Form) -> Result<Notice> {
    let mut body = signature(console, form);
    body["reference"] = json!(form.get("reference"));
    let done: SaleDone = console.api.post("/v1/sales/void", &body).await?;
    let (codes, licenses) = (counted(done.codes, "code"), counted(done.licenses, "license"));
    Ok(format!("The order is void: {codes} and {licenses} have ended.").into())
}
