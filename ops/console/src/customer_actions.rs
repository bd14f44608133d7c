//! Handles the forms about a customer.

use super::actions::signature;
use super::device_actions::meant;
use super::form::Form;
use super::pages::customer::customer_of;
use super::{Console, Notice};
use anyhow::{Result, ensure};
use nodes_api::billing::CreateLicense;
use nodes_api::{CustomerErasure, EraseCustomer, endpoints};
use ops_present::views::erasure::erasure_warnings;
use projector::names::same;

pub(super) async fn create_license(console: &Console, form: &Form) -> Result<Notice> {
    let (by, reason) = signature(console, form);
    let device = match form.get("to") {
        "" => None,
        words => Some(meant(console, words).await?.to_string()),
    };
    let [reference, customer, plan] = ["reference", "customer", "plan"].map(|name| form.get(name).to_owned());
    let request = CreateLicense { reference, customer, plan, device, reseller: None, by, reason };
    let created = console.api.post(endpoints::CREATE_LICENSE, &request).await?;
    let text = match created.duplicate || !created.license.payments.is_empty() {
        true => "This subscription already has a license.",
        false => "The license was created. It has no paid time until you record a payment.",
    };
    let page = Some(format!("/license/{}", created.license.license));
    Ok(Notice { page, warnings: Vec::from_iter(created.warning), ..text.to_owned().into() })
}

pub(super) async fn erase(console: &Console, form: &Form) -> Result<Notice> {
    let (license, name) = customer_of(&console.api, form.get("customer_of")).await?;
    ensure!(
        same(&name, form.get("customer")),
        "nothing was erased: type the customer as the title of this page shows it"
    );
    let request = EraseCustomer { name, confirm: true, by: Some(console.by.clone()) };
    let CustomerErasure { records, files_expire_at, .. } =
        console.api.post(endpoints::ERASE_CUSTOMER, &request).await?;
    let warnings = erasure_warnings(&records);
    let until = files_expire_at.map_or_else(|| "they expire".to_owned(), |time| time.to_string());
    let text = format!("The customer was erased. The encrypted log files keep the data until {until}.");
    Ok(Notice { page: Some(format!("/license/{license}")), warnings, ..text.into() })
}
