//! Handles the forms about codes and orders.

use super::actions::signature;
use super::form::Form;
use super::license_actions::NEW_CODE;
use super::selection::{post_changes, require_confirmed};
use super::{Console, Notice};
use anyhow::{Result, bail};
use nodes_api::{LicenseAction, LicenseRow, ReplaceCode, UseCode, VoidSale, endpoints};
use ops_present::impact::dry_run;
use ops_present::output::counted;

/// Replaces an unredeemed code with a new one.
pub(super) async fn replace_code(console: &Console, form: &Form) -> Result<Notice> {
    let (by, reason) = signature(console, form);
    let body = ReplaceCode { license: form.get("code_id").parse()?, code: None, by, reason };
    let done = console.api.post(endpoints::REPLACE_CODE, &body).await?;
    Ok(Notice {
        code: done.code,
        page: Some(format!("/code/{}", done.license)),
        ..format!("The old code is no longer valid. {NEW_CODE}").into()
    })
}

pub(super) async fn void_code(console: &Console, form: &Form) -> Result<Notice> {
    let row = LicenseRow {
        license: form.get("code_id").parse()?,
        action: LicenseAction::Void,
        ends: None,
        plan: None,
    };
    match post_changes(console, form, &[row]).await?.pop().and_then(|row| row.refused) {
        Some(refusal) => bail!("{}; {}", refusal.message, refusal.what_to_do),
        None => Ok("The code is void.".to_owned().into()),
    }
}

pub(super) async fn restore_code(console: &Console, form: &Form) -> Result<Notice> {
    let (by, reason) = signature(console, form);
    let body = UseCode { code: None, code_id: Some(form.get("code_id").parse()?), by, reason };
    console.api.post(endpoints::RESTORE_CODE, &body).await?;
    Ok("The code is valid again.".to_owned().into())
}

pub(super) async fn void_order(console: &Console, form: &Form) -> Result<Notice> {
    let (by, reason) = signature(console, form);
    let reseller = Some(form.get("reseller").to_owned()).filter(|name| !name.is_empty());
    let body =
        VoidSale { reference: form.get("reference").to_owned(), use_ledger: true, reseller, by, reason };
    if let Ok(impact) = dry_run(console.api.post(endpoints::VOID_SALE, &body)).await
        && impact.warning.is_some()
    {
        require_confirmed(impact)?;
    }
    let done = console.api.post(endpoints::VOID_SALE, &body).await?;
    let (codes, licenses) = (counted(done.codes, "code"), counted(done.licenses, "license"));
    let text = format!("The order was voided, which ended {codes} and {licenses}.");
    Ok(Notice { warnings: Vec::from_iter(done.warning), ..text.into() })
}
