//! Handles the forms about codes, orders, and selections of licenses.

use super::actions::signature;
use super::form::Form;
use super::license_actions::NEW_CODE;
use super::pages::customer::customer_of;
use super::pages::sale::{SHOWN, reference_of};
use super::time_zone::future_date;
use super::{Console, Notice};
use anyhow::{Context as _, Result, bail, ensure};
use control::listing::pages;
use control::output::counted;
use control::times::{self, TimeRole};
use control::views::ledger::has_ended;
use control::views::sales::{Sale, is_included, left_out};
use events::ids::LicenseId;
use nodes_api::billing::LicenseDetailsQuery;
use nodes_api::{
    ChangeLicenses, LicenseAction, LicenseRow, ROWS_MAX, ReplaceCode, RowDone, UseCode, VoidSale, endpoints,
};
use nodes_client::confirmation::{Confirmation, Stop, as_one_list, note};
use projector::view::Impact;
use std::collections::BTreeMap;

/// How many warnings are shown for one form. Any others are only counted.
const WARNINGS_SHOWN: usize = 5;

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
    match post(console, form, &[row]).await?.pop().and_then(|row| row.refused) {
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
    let body = VoidSale { reference: form.get("reference").to_owned(), use_ledger: true, by, reason };
    if let (_, Some(Stop::DryRun(impact))) =
        Confirmation::DryRun.during(console.api.post(endpoints::VOID_SALE, &body)).await
        && impact.warning.is_some()
    {
        require_confirmed(impact)?;
    }
    let done = console.api.post(endpoints::VOID_SALE, &body).await?;
    let (codes, licenses) = (counted(done.codes, "code"), counted(done.licenses, "license"));
    let text = format!("The order was voided, which ended {codes} and {licenses}.");
    Ok(Notice { warnings: Vec::from_iter(done.warning), ..text.into() })
}

pub(super) async fn change_selection(console: &Console, form: &Form) -> Result<Notice> {
    let action: LicenseAction = serde_json::from_value(form.get("action").split(':').next().into())
        .ok()
        .context("choose an action")?;
    let (date, now) = (form.get("until"), times::now());
    let ends = match action {
        LicenseAction::Renew | LicenseAction::Cancel | LicenseAction::Pause if date.is_empty() => {
            bail!("this action needs a date")
        }
        LicenseAction::Renew | LicenseAction::Cancel => Some(future_date(date, TimeRole::End)?),
        LicenseAction::Pause => Some(future_date(date, TimeRole::Start)?),
        _ => {
            ensure!(
                date.is_empty(),
                "nothing was changed: this action takes effect immediately, so leave the date empty"
            );
            None
        }
    };
    let plan = (action == LicenseAction::ChangePlan).then(|| form.get("plan").to_owned());
    ensure!(plan.as_ref().is_none_or(|plan| !plan.is_empty()), "this action needs a plan");
    let (licenses, others) = selected(console, form, action).await?;
    let rows: Vec<_> = licenses
        .into_iter()
        .map(|license| LicenseRow { license, action, ends, plan: plan.clone() })
        .collect();
    let done = post_in_parts(console, form, &rows).await?;

    let mut refused = BTreeMap::<_, usize>::new();
    done.iter()
        .filter_map(|row| row.refused.as_ref())
        .for_each(|why| *refused.entry(&why.message).or_default() += 1);
    let before = done.iter().filter(|row| row.duplicate).count();
    let mut text = format!("{} changed.", done.len() - before - refused.values().sum::<usize>());
    if before > 0 {
        text += &format!(" {before} already in that state.");
    }
    if others > 0 {
        text += &format!(" {others} skipped: {}.", left_out(action));
    }
    text.extend(refused.iter().map(|(why, count)| format!(" {count} refused: {why}.")));
    let mut warnings: Vec<_> = done.iter().filter_map(|row| row.warning.clone()).collect();
    if let Some(more @ 1..) = warnings.len().checked_sub(WARNINGS_SHOWN) {
        warnings.splice(WARNINGS_SHOWN.., [format!("the same applies to {more} more")]);
    }
    warnings.extend(ends.and_then(|ends| times::far_off_warning(ends, now)));
    Ok(Notice { is_error: !refused.is_empty(), warnings, ..text.into() })
}

/// The checked codes. With “All”, returns the codes that the action applies to, and the number of the others.
async fn selected(console: &Console, form: &Form, action: LicenseAction) -> Result<(Vec<LicenseId>, usize)> {
    let ticked = form.all("license").map(str::parse).collect::<Result<Vec<LicenseId>, _>>()?;
    if form.get("every").is_empty() {
        ensure!(!ticked.is_empty(), "select at least one row, or “All”");
        return Ok((ticked, 0));
    }
    if !form.get("customer_of").is_empty() {
        let (_, customer) = customer_of(&console.api, form.get("customer_of")).await?;
        let query = LicenseDetailsQuery { customer: Some(customer), ..Default::default() };
        let all = pages::all(&console.api, endpoints::LIST_LICENSE_DETAILS.with(&query)).await?;
        let included = all.iter().filter(|it| match action {
            LicenseAction::Renew => it.cancellation.is_none(),
            _ => !has_ended(&it.term),
        });
        let licenses = Vec::from_iter(included.map(|it| it.license));
        let others = all.len() - licenses.len();
        return Ok((licenses, others));
    }
    let sale = match form.get("batch") {
        "" => Sale::Order(reference_of(&console.api, form.get("sale")).await?.1),
        batch => Sale::Batch(batch.parse()?),
    };
    let codes = sale.codes(&console.api).await?;
    ensure!(
        ticked.is_empty() || ticked.len() == codes.len().min(SHOWN),
        "nothing was changed: select either “All” or individual rows"
    );
    let licenses: Vec<_> =
        codes.iter().filter(|code| is_included(action, code)).map(|code| code.license).collect();
    ensure!(!licenses.is_empty(), "nothing was changed: all codes are {}", left_out(action));
    let others = codes.len() - licenses.len();
    Ok((licenses, others))
}

/// Shows what a change takes away before it is made, however few it affects.
fn require_confirmed(impact: Impact) -> Result<()> {
    if impact.count > 0
        && !matches!(Confirmation::current(), Confirmation::Covers(covered) if covered >= impact.count)
    {
        note(Stop::NeedsNumber(impact));
        bail!("the number of affected items was not confirmed");
    }
    Ok(())
}

/// The user confirms the total count of all parts. Parts that wait for a second approver do not block the others.
async fn post_in_parts(console: &Console, form: &Form, rows: &[LicenseRow]) -> Result<Vec<RowDone>> {
    let (confirmation, mut impact) = (Confirmation::current(), Impact::none());
    for part in rows.chunks(ROWS_MAX) {
        match Confirmation::DryRun.during(post(console, form, part)).await {
            (_, Some(Stop::DryRun(of_part))) => impact.add(of_part),
            (posted, _) => drop(posted?),
        }
    }
    require_confirmed(impact)?;
    let (mut done, mut waiting) = (Vec::new(), None);
    let send = async {
        for part in rows.chunks(ROWS_MAX) {
            match confirmation.during(post(console, form, part)).await {
                (Ok(rows), _) => done.extend(rows),
                (Err(error), Some(stop @ Stop::Waits(_))) => waiting = Some((error, stop)),
                (Err(error), stop) => {
                    stop.into_iter().for_each(note);
                    let count = done.len();
                    return Err(if count == 0 {
                        error
                    } else {
                        error.context(format!("only the first {count} were changed"))
                    });
                }
            }
        }
        Ok(())
    };
    as_one_list(send).await?;
    let Some((error, stop)) = waiting else { return Ok(done) };
    note(stop);
    Err(error)
}

async fn post(console: &Console, form: &Form, rows: &[LicenseRow]) -> Result<Vec<RowDone>> {
    let request = ChangeLicenses {
        changes: rows.to_vec(),
        use_ledger: rows.iter().any(|row| row.action != LicenseAction::Void),
        hold: form.get("action").split_once(':').map(|(_, hold)| hold.to_owned()),
        by: Some(console.by.clone()),
        reason: form.get("reason").to_owned(),
    };
    Ok(console.api.post(endpoints::CHANGE_LICENSES, &request).await?.rows)
}
