//! Handles the form that changes a selection of licenses or codes.

use super::actions::signature;
use super::form::Form;
use super::pages::customer::customer_of;
use super::pages::customers::SHOWN as LICENSES_SHOWN;
use super::pages::licenses::Filter;
use super::pages::sale::{ADD_DAYS, SHOWN, reference_of};
use super::time_zone::future_date;
use super::{Console, Notice};
use anyhow::{Context as _, Result, anyhow, bail, ensure};
use events::ids::LicenseId;
use nodes_api::billing::{LicenseDetailsQuery, LicenseResult, PaymentRow, RecordPayments};
use nodes_api::{ChangeLicenses, LicenseAction, LicenseRow, ROWS_MAX, RowDone, endpoints};
use nodes_client::confirmation::{Confirmation, Stop, as_one_list, note};
use ops_present::impact::dry_run;
use ops_present::listing::pages;
use ops_present::output::counted;
use ops_present::times::{self, TimeRole};
use ops_present::views::ledger::has_ended;
use ops_present::views::sales::{Sale, Serials, is_included, left_out};
use projector::view::{Impact, LicenseTerm};
use std::collections::BTreeMap;

/// How many warnings are shown for one form. Any others are only counted.
const WARNINGS_SHOWN: usize = 5;
const ALL_OR_SOME: &str = "nothing was changed: select either “All” or individual rows";

pub(super) async fn change(console: &Console, form: &Form) -> Result<Notice> {
    if form.get("action") == ADD_DAYS {
        return add_days(console, form).await;
    }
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
    let mut notice = summary(&done, others, left_out(action));
    notice.warnings.extend(ends.and_then(|ends| times::far_off_warning(ends, now)));
    Ok(notice)
}

/// The days are credit, which follows all other paid time.
async fn add_days(console: &Console, form: &Form) -> Result<Notice> {
    let days = form.get("days").parse::<u32>().ok().filter(|days| *days > 0);
    let days = days.context("this action needs a number of days")?;
    let (licenses, others) = selected(console, form, LicenseAction::Renew).await?;
    let is_of_sale = form.all("filter").next().is_none() && form.get("customer_of").is_empty();
    let why = if is_of_sale { left_out(LicenseAction::Renew) } else { NO_DAYS };
    let row = |license| PaymentRow {
        license,
        reference: form.get("grant").to_owned(),
        starts: None,
        until: None,
        endless: false,
        credit_seconds: Some(u64::from(days) * 86_400),
        plan: None,
        goodwill: false,
        trial: false,
    };
    let rows = Vec::from_iter(licenses.into_iter().map(row));
    // Nodes ask only about changes that take something away, and the user has not seen the licenses on other pages.
    let says = format!("add {} to {}", counted(days, "day"), counted(rows.len(), "license"));
    let count = if form.get("every").is_empty() { 0 } else { u32::try_from(rows.len())? };
    require_confirmed(Impact { count, says, ..Impact::none() })?;
    let done = post_in_parts(console, form, &rows).await?;
    let mut notice = summary(&done, others, why);
    notice.warnings.push("added days follow the paid time, and run during a grace period".to_owned());
    Ok(notice)
}

const NO_DAYS: &str =
    "without an end, canceled for a fixed date, or ended or not started (filter by status to include those)";

/// Days would start a license that is not running, so that needs a filter for its status.
fn gains_days(term: &LicenseTerm, query: &LicenseDetailsQuery) -> bool {
    let is_chosen = !has_ended(term) || query.status.is_some() && term.cancels_at.is_none();
    is_chosen && !term.endless && (term.cancels_at.is_none() || term.cancels_at_period_end)
}

fn summary(done: &[RowDone], others: usize, why_skipped: &str) -> Notice {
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
        text += &format!(" {others} skipped: {why_skipped}.");
    }
    text.extend(refused.iter().map(|(why, count)| format!(" {count} refused: {why}.")));
    let mut warnings: Vec<_> = done.iter().filter_map(|row| row.warning.clone()).collect();
    if let Some(more @ 1..) = warnings.len().checked_sub(WARNINGS_SHOWN) {
        warnings.splice(WARNINGS_SHOWN.., [format!("the same applies to {more} more")]);
    }
    Notice { is_error: !refused.is_empty(), warnings, ..text.into() }
}

/// The checked codes. With “All” or serial numbers, returns the codes that the action applies to, and the number of the others.
async fn selected(console: &Console, form: &Form, action: LicenseAction) -> Result<(Vec<LicenseId>, usize)> {
    let ticked = form.all("license").map(str::parse).collect::<Result<Vec<LicenseId>, _>>()?;
    let serials = Some(form.get("serials")).filter(|text| !text.is_empty()).map(str::parse::<Serials>);
    let serials = serials.transpose().map_err(|why| anyhow!("nothing was changed: {why}"))?;
    let is_every = !form.get("every").is_empty();
    ensure!(
        serials.is_none() || !is_every && ticked.is_empty(),
        "nothing was changed: either select rows, or enter serial numbers"
    );
    if !is_every && serials.is_none() {
        ensure!(!ticked.is_empty(), "select at least one row, or “All”");
        return Ok((ticked, 0));
    }
    if let Some(query) = listed(console, form).await? {
        let all = pages::all(&console.api, endpoints::LIST_LICENSE_DETAILS.with(&query)).await?;
        ensure!(ticked.is_empty() || ticked.len() == all.len().min(LICENSES_SHOWN), ALL_OR_SOME);
        let included = all.iter().filter(|it| match action {
            _ if form.get("action") == ADD_DAYS => gains_days(&it.term, &query),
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
    let mut codes = sale.codes(&console.api).await?;
    ensure!(ticked.is_empty() || ticked.len() == codes.len().min(SHOWN), ALL_OR_SOME);
    if let Some(serials) = serials {
        serials.select(&mut codes).map_err(|why| anyhow!("nothing was changed: {why}"))?;
    }
    let licenses: Vec<_> =
        codes.iter().filter(|code| is_included(action, code)).map(|code| code.license).collect();
    ensure!(!licenses.is_empty(), "nothing was changed: all codes are {}", left_out(action));
    let others = codes.len() - licenses.len();
    Ok((licenses, others))
}

/// The licenses of the form's page, unless that is an order or a batch.
async fn listed(console: &Console, form: &Form) -> Result<Option<LicenseDetailsQuery>> {
    if let Some(filter) = form.all("filter").next() {
        return Filter::read(filter).conditions().map(Some);
    }
    if form.get("customer_of").is_empty() {
        return Ok(None);
    }
    let (_, customer) = customer_of(&console.api, form.get("customer_of")).await?;
    Ok(Some(LicenseDetailsQuery { customer: Some(customer), ..Default::default() }))
}

/// Shows what a change takes away before it is made, however few it affects.
pub(super) fn require_confirmed(impact: Impact) -> Result<()> {
    if impact.count > 0
        && !matches!(Confirmation::current(), Confirmation::Covers(covered) if covered >= impact.count)
    {
        note(Stop::NeedsNumber(impact));
        bail!("the number of affected items was not confirmed");
    }
    Ok(())
}

/// The user confirms the total count of all parts. Parts that wait for a second approver do not block the others.
async fn post_in_parts<R: Row>(console: &Console, form: &Form, rows: &[R]) -> Result<Vec<RowDone>> {
    let confirmation = Confirmation::current();
    let mut impact = Impact::none();
    for part in rows.chunks(ROWS_MAX) {
        impact.add(dry_run(R::post(console, form, part)).await?);
    }
    require_confirmed(impact)?;
    let (mut done, mut waiting) = (Vec::new(), None);
    let send = async {
        for part in rows.chunks(ROWS_MAX) {
            match confirmation.during(R::post(console, form, part)).await {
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

/// A row of a list request.
trait Row: Sized + Sync {
    fn post(
        console: &Console,
        form: &Form,
        rows: &[Self],
    ) -> impl Future<Output = Result<Vec<RowDone>>> + Send;
}

impl Row for PaymentRow {
    async fn post(console: &Console, form: &Form, rows: &[Self]) -> Result<Vec<RowDone>> {
        let (by, reason) = signature(console, form);
        let request = RecordPayments { payments: rows.to_vec(), by, reason };
        let done =
            |LicenseResult { duplicate, refused, warning, .. }| RowDone { duplicate, refused, warning };
        Ok(console.api.post(endpoints::RECORD_PAYMENTS, &request).await?.rows.into_iter().map(done).collect())
    }
}

impl Row for LicenseRow {
    async fn post(console: &Console, form: &Form, rows: &[Self]) -> Result<Vec<RowDone>> {
        post_changes(console, form, rows).await
    }
}

pub(super) async fn post_changes(
    console: &Console,
    form: &Form,
    rows: &[LicenseRow],
) -> Result<Vec<RowDone>> {
    let request = ChangeLicenses {
        changes: rows.to_vec(),
        // Nodes of 0.5.0 default to `false`.
        use_ledger: true,
        hold: form.get("action").split_once(':').map(|(_, hold)| hold.to_owned()),
        by: Some(console.by.clone()),
        reason: form.get("reason").to_owned(),
    };
    Ok(console.api.post(endpoints::CHANGE_LICENSES, &request).await?.rows)
}
