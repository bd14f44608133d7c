//! `muster license import`: creates the licenses of existing subscribers.

use super::import_file::{self, ImportLine};
use super::import_layout::ImportFormat;
use crate::cli::shared::lists::{by_reason, fail_if_refused, send_in_parts};
use crate::cli::shared::options::{Global, Signature};
use anyhow::Result;
use clap::Args;
use nodes_api::billing::{ImportLicenses, ImportedLicense, LicenseResult};
use nodes_api::{ROWS_MAX, endpoints};
use nodes_client::Api;
use nodes_client::confirmation::as_one_list;
use ops_present::listing::pages;
use ops_present::output::{counted, thousands};
use ops_present::times::now;
use serde::Serialize;
use std::collections::BTreeSet;
use std::path::PathBuf;

const PLANS_NAMED_MAX: usize = 20;

/// Import existing subscribers from a CSV file
///
/// The columns are customer, plan and ends, and optionally status, device (an ID or a label) and reference (your ID of the
/// subscription). `ends` is the last paid day, a time, Unix seconds or `never`. An assigned terminal starts to play without a code.
/// For the export of a billing system, name its columns with --column.
///
/// You can run the command again, after an interruption or with a newer export. It never shortens the paid time. With
/// --json, it prints the license ID of each line. `muster bulk-change undo` reverts an import of more than five lines.
#[derive(Args)]
pub(crate) struct ImportArguments {
    /// The CSV file
    file: PathBuf,
    #[command(flatten)]
    format: ImportFormat,
    /// Who sold the licenses [default: direct]
    #[arg(long, value_name = "NAME")]
    reseller: Option<String>,
    /// Check every line against the cluster, and change nothing
    #[arg(long)]
    dry_run: bool,
    /// Change plans and holds even if the file seems to be older than one that was imported before
    #[arg(long)]
    allow_older: bool,
    #[command(flatten)]
    signature: Signature,
}

#[derive(Serialize)]
struct LineResult<'a> {
    line: usize,
    #[serde(flatten)]
    read: &'a ImportedLicense,
    #[serde(flatten)]
    result: &'a LicenseResult,
}

pub(super) async fn run(global: &Global, api: &Api, arguments: ImportArguments) -> Result<()> {
    let ImportArguments { file, format, reseller, dry_run, allow_older, signature: Signature { reason, by } } =
        arguments;
    let lines = import_file::read(&file, &format)?;
    let request = ImportLicenses {
        licenses: Vec::new(),
        reseller,
        validate_only: dry_run,
        allow_older,
        by: Some(by),
        reason,
    };
    let mut results = Vec::with_capacity(lines.len());
    let send = async |part: &[ImportLine]| {
        let licenses = part.iter().map(|line| line.license.clone()).collect();
        let request = ImportLicenses { licenses, ..request.clone() };
        results.extend(api.post(endpoints::IMPORT_LICENSES, &request).await?.rows);
        Ok(())
    };
    as_one_list(send_in_parts(global, (lines.len(), "line"), lines.chunks(ROWS_MAX), send)).await?;
    warn_about_plans(api, &lines).await;
    let output = lines.iter().zip(&results).map(|(line, result)| LineResult {
        line: line.line,
        read: &line.license,
        result,
    });
    global.print(&Vec::from_iter(output), |_| summary(&lines, &results, dry_run))?;
    fail_if_refused(results.iter().filter(|result| result.refused.is_some()).count(), results.len(), "line")
}

async fn warn_about_plans(api: &Api, lines: &[ImportLine]) {
    let Ok(catalog) = api.get(endpoints::LIST_PLANS).await else { return };
    let names = Vec::from_iter(catalog.plans.iter().map(|plan| plan.name.as_str()));
    let used =
        BTreeSet::from_iter(lines.iter().filter(|line| !line.license.endless).map(|line| &line.license.plan));
    for missing in
        used.iter().filter_map(|name| projector::names::missing_plan(name, &names)).take(PLANS_NAMED_MAX)
    {
        pages::warn(Some(&format!("{missing}; define it, or translate it with --plan VALUE=PLAN")));
    }
    for plan in &catalog.plans {
        if plan.grace_seconds == 0 && used.iter().any(|name| name.eq_ignore_ascii_case(&plan.name)) {
            pages::warn(Some(&format!(
                "the plan {} has no grace period, so a late invoice stops the terminal; pass --grace to `muster plan set`",
                plan.name
            )));
        }
    }
}

fn summary(lines: &[ImportLine], results: &[LicenseResult], is_dry_run: bool) -> String {
    let now = now();
    let all = || lines.iter().zip(results);
    let imported = || {
        all()
            .filter(|(_, result)| result.refused.is_none() && !result.duplicate)
            .map(|(line, _)| &line.license)
    };
    let counts = format!(
        "{} {} ({} without a device, {} expired); {} needed no change",
        counted(imported().count(), "license"),
        if is_dry_run { "would be imported" } else { "imported" },
        thousands(imported().filter(|license| license.device.is_none()).count()),
        thousands(imported().filter(|license| license.paid_until.is_some_and(|end| end <= now)).count()),
        thousands(results.iter().filter(|result| result.duplicate).count()),
    );
    let note = |result: &LicenseResult| match &result.refused {
        Some(refused) => Some(format!("refused: {}; {}", refused.message, refused.what_to_do)),
        None => result.warning.clone(),
    };
    let notes: Vec<_> = all().filter_map(|(line, result)| Some((line.line, note(result)?))).collect();
    [vec![counts], by_reason(notes.iter().map(|(line, note)| (*line, note.as_str())))].concat().join("\n")
}
