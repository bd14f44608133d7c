//! `muster license change`: changes many licenses at once, from a list or for a whole order or batch.

use super::date_column::{DateOrder, year_first};
use crate::cli::shared::lists::{Consent, by_reason, fail_if_refused, read_rows};
use crate::cli::shared::options::{Global, Signature};
use anyhow::Result;
use clap::{ArgGroup, Args};
use events::ids::{CodeBatchId, LicenseId};
use events::text::bare;
use events::time::Timestamp;
use nodes_api::{ChangeLicenses, LicenseAction, LicenseRow, ROWS_MAX, RowDone, endpoints};
use nodes_client::Api;
use nodes_client::exit::{REFUSED, coded, usage};
use nodes_client::stderr::say;
use ops_present::listing::pages;
use ops_present::output::counted;
use ops_present::times;
use ops_present::times::now;
use ops_present::views::sales::{Sale, Serials, is_included, left_out};
use provisioning::table;
use serde::Serialize;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

/// Change all licenses of a list, order or code batch
///
/// Each license is changed or rejected independently, and the command is safe to repeat. A renewal never shortens a
/// license, and renewing an order or batch skips canceled licenses. `muster bulk-change undo` reverts a change to
/// more than five licenses.
#[derive(Args)]
#[command(group(ArgGroup::new("which").required(true).args(["list", "reference", "batch"])))]
pub(crate) struct ChangeArguments {
    /// CSV file with the columns license,action,ends, plus plan for change-plan. The values are the same as for the
    /// options below
    #[arg(long, value_name = "FILE", conflicts_with_all = ["action", "ends", "plan"])]
    list: Option<PathBuf>,
    /// The order of day and month in the list's dates, such as 01/02/2028 [default: the only order that fits all dates]
    #[arg(long, value_name = "ORDER", ignore_case = true, conflicts_with_all = ["reference", "batch"])]
    date_order: Option<DateOrder>,
    /// All licenses with this exact order or customer reference
    #[arg(long, value_name = "TEXT", requires = "action")]
    reference: Option<String>,
    /// All licenses from the codes of this batch (cba_…)
    #[arg(long, value_name = "BATCH", requires = "action")]
    batch: Option<CodeBatchId>,
    /// renew, cancel, pause, suspend, resume or change-plan
    #[arg(long, value_name = "ACTION")]
    action: Option<String>,
    /// For renew and cancel: the last day, a time, `never` or `now`. For pause: the day on which service resumes
    #[arg(long, value_name = "TIME")]
    ends: Option<String>,
    /// For change-plan: the name of a plan
    #[arg(long, value_name = "NAME")]
    plan: Option<String>,
    /// The hold that suspend places and resume lifts [default: unpaid]
    #[arg(long, value_name = "NAME", value_parser = ["unpaid", "fraud", "pause", "suspension"])]
    hold: Option<String>,
    #[command(flatten)]
    consent: Consent,
    #[command(flatten)]
    signature: Signature,
}

/// A row, with its line number if it comes from a file.
type NumberedRow = (Option<usize>, LicenseRow);

#[derive(Serialize)]
struct LineResult {
    #[serde(skip_serializing_if = "Option::is_none")]
    line: Option<usize>,
    license: LicenseId,
    #[serde(flatten)]
    done: RowDone,
}

pub(super) async fn run(global: &Global, api: &Api, arguments: ChangeArguments) -> Result<()> {
    let ChangeArguments { list, date_order, reference, batch, action, ends, plan, hold, consent, signature } =
        arguments;
    let lines = match (list, reference.map(Sale::Order).or(batch.map(Sale::Batch))) {
        (Some(list), _) => read_list(&list, date_order)?,
        (None, Some(sale)) => {
            let [action, ends, plan] = [action, ends, plan].map(Option::unwrap_or_default);
            let change = read_change(LicenseId::from_bytes([0; LicenseId::BYTES]), &action, &ends, &plan);
            lines_of(api, &sale, None, &change.map_err(usage)?).await?
        }
        (None, None) => return Err(usage("specify --list, --reference or --batch")),
    };
    send(global, api, (&lines, "license"), hold, consent, signature).await
}

/// Voids unused codes by their ids, or all of a batch.
pub(crate) async fn void_codes(
    global: &Global,
    (ids, batch, serials): (Vec<LicenseId>, Option<CodeBatchId>, Option<Serials>),
    consent: Consent,
    reason: String,
) -> Result<()> {
    let (api, row) = (global.api()?, |license| LicenseRow {
        license,
        action: LicenseAction::Void,
        ends: None,
        plan: None,
    });
    let lines = match batch {
        Some(batch) => {
            lines_of(&api, &Sale::Batch(batch), serials, &row(LicenseId::from_bytes([0; LicenseId::BYTES])))
                .await?
        }
        None => BTreeSet::from_iter(ids).into_iter().map(|id| (None, row(id))).collect(),
    };
    send(global, &api, (&lines, "code"), None, consent, Signature { reason, by: String::new() }).await
}

/// Builds a copy of `change` for each code in the sale to which it applies.
async fn lines_of(
    api: &Api,
    sale: &Sale,
    serials: Option<Serials>,
    change: &LicenseRow,
) -> Result<Vec<NumberedRow>> {
    let mut codes = sale.codes(api).await?;
    serials.map_or(Ok(()), |serials| serials.select(&mut codes)).map_err(usage)?;
    if codes.is_empty() {
        return Err(coded(REFUSED, format!("{sale} has no codes")));
    }
    let included = codes.iter().filter(|code| is_included(change.action, code));
    let lines: Vec<_> =
        included.map(|code| (None, LicenseRow { license: code.license, ..change.clone() })).collect();
    if lines.len() < codes.len() {
        let (others, all) = (codes.len() - lines.len(), counted(codes.len(), "code"));
        say(&format!("muster: skipped {others} of the {all} of {sale}: {}", left_out(change.action)));
    }
    Ok(lines)
}

async fn send(
    global: &Global,
    api: &Api,
    (lines, noun): (&[NumberedRow], &str),
    hold: Option<String>,
    consent: Consent,
    Signature { reason, by }: Signature,
) -> Result<()> {
    let (verb, result) = if noun == "code" { ("Void", "voided") } else { ("Change", "changed") };
    let question = (!lines.is_empty()).then(|| format!("{verb} {}?", counted(lines.len(), noun)));
    let (mut results, by) = (Vec::new(), Some(by).filter(|by| !by.is_empty()));
    let send = async |some: &[NumberedRow]| {
        let changes = some.iter().map(|(_, row)| row.clone()).collect();
        let request = ChangeLicenses {
            changes,
            use_ledger: true,
            hold: hold.clone(),
            by: by.clone(),
            reason: reason.clone(),
        };
        let done = api.post(endpoints::CHANGE_LICENSES, &request).await?;
        results.extend(some.iter().zip(done.rows).map(|((line, row), done)| LineResult {
            line: *line,
            license: row.license,
            done,
        }));
        Ok(())
    };
    consent.send_in_parts(global, question, (lines.len(), noun), lines.chunks(ROWS_MAX), send).await?;
    for LineResult { license, done, .. } in &results {
        pages::warn(done.warning.as_ref().map(|warning| format!("{license}: {warning}")).as_deref());
    }
    let refused = || results.iter().filter_map(|it| Some((it, it.done.refused.as_ref()?.message.as_str())));
    global.print(&results, |results| {
        let before = results.iter().filter(|result| result.done.duplicate).count();
        let changed = counted(results.len() - before - refused().count(), noun);
        let in_file = by_reason(refused().filter_map(|(it, why)| Some((it.line?, why))));
        let others =
            refused().filter(|(it, _)| it.line.is_none()).map(|(it, why)| format!("{}: {why}", it.license));
        [vec![format!("{changed} {result}; {before} needed no change")], in_file, others.collect()]
            .concat()
            .join("\n")
    })?;
    let is_file = lines.first().is_some_and(|(line, _)| line.is_some());
    fail_if_refused(refused().count(), results.len(), if is_file { "line" } else { noun })
}

fn read_list(list: &Path, date_order: Option<DateOrder>) -> Result<Vec<NumberedRow>> {
    let text = nodes_client::files::read_list(list)?;
    let has_plan = table::has_column(&text, "plan");
    let columns = &["license", "action", "ends", "plan"][..3 + usize::from(has_plan)];
    let mut seen = BTreeSet::new();
    let rows = read_rows(list, &text, columns, |row| {
        let license: LicenseId = bare(row.cell(0)).to_ascii_lowercase().parse()?;
        anyhow::ensure!(seen.insert(license), "{license} appears twice");
        Ok((license, row))
    })?;
    let ends: Vec<_> = rows.iter().map(|(_, row)| (row.line, row.cell(2))).collect();
    let (ends, order) =
        year_first(&ends, date_order).map_err(|error| usage(format!("{}, {error}", list.display())))?;
    if let Some(order) = order {
        say(&format!("muster: reading the dates in {} as {}", list.display(), order.in_words()));
    }
    let mut lines = Vec::new();
    for ((license, row), ends) in rows.into_iter().zip(&ends) {
        let wrong = |why: String| usage(format!("{}, line {}: {why}", list.display(), row.line));
        let change = read_change(license, row.cell(1), ends, if has_plan { row.cell(3) } else { "" });
        lines.push((Some(row.line), change.map_err(wrong)?));
    }
    if lines.is_empty() { Err(usage(format!("{} lists no license", list.display()))) } else { Ok(lines) }
}

/// Other actions ignore `plan`, since an exported table may have that column for every license.
fn read_change(license: LicenseId, action: &str, ends: &str, plan: &str) -> Result<LicenseRow, String> {
    let word = |text| bare(text).to_ascii_lowercase();
    let action = serde_json::from_value(word(action).replace(['-', ' '], "_").into()).ok();
    let action = action.filter(|action| *action != LicenseAction::Void);
    let action = action.ok_or("expected the action renew, cancel, pause, suspend, resume or change-plan")?;
    let takes_end = matches!(action, LicenseAction::Renew | LicenseAction::Cancel | LicenseAction::Pause);
    let ends = match (action, word(ends).as_str()) {
        (_, "") if !takes_end => None,
        _ if !takes_end => return Err("suspend, resume and change-plan take no `ends`".into()),
        (LicenseAction::Cancel, "now") => None,
        (LicenseAction::Renew, "never") => Some(Timestamp::ZERO),
        (_, "") => {
            return Err(
                "`ends` is empty; expected a day, a time, `never` for renew, or `now` for cancel".into()
            );
        }
        (LicenseAction::Pause, _) => Some(times::start(ends, now(), false).map_err(|why| why.to_string())?),
        _ => Some(times::end(ends, now(), false).map_err(|why| why.to_string())?),
    };
    let plan = (action == LicenseAction::ChangePlan).then(|| bare(plan).to_owned());
    if plan.as_ref().is_some_and(String::is_empty) {
        return Err("change-plan needs a `plan`".into());
    }
    Ok(LicenseRow { license, action, ends, plan })
}
