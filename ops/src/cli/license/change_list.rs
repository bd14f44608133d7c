//! `muster license change`: changes of many licenses from a list.

use crate::cli::lists::{Consent, by_reason, fail_if_refused, read_rows};
use crate::cli::{Global, Signature, now};
use anyhow::Result;
use clap::Args;
use control::api::Api;
use control::exit::usage;
use control::output::counted;
use control::times;
use events::text::bare;
use events::time::Timestamp;
use nodes::api::shapes::{ChangeLicenses, LicenseAction, LicenseRow, ROWS_MAX, RowDone, RowsDone};
use provisioning::table::Row;
use serde::Serialize;
use std::collections::BTreeSet;
use std::path::PathBuf;

/// Renew, cancel, suspend and resume many licenses
///
/// Each line is done or refused by itself. The same list may be given again.
#[derive(Args)]
pub(crate) struct ChangeArguments {
    /// CSV file with the columns license,action,ends. An action is renew, cancel, suspend or resume. `ends` is the last day, a
    /// time, `never` for renew, or `now` for cancel; for the others it is empty
    #[arg(long, value_name = "FILE")]
    list: PathBuf,
    #[command(flatten)]
    consent: Consent,
    #[command(flatten)]
    signature: Signature,
}

#[derive(Serialize)]
struct LineResult {
    line: usize,
    #[serde(flatten)]
    done: RowDone,
}

pub(super) async fn run(global: &Global, api: &Api, arguments: ChangeArguments) -> Result<()> {
    let ChangeArguments { list, consent, signature: Signature { reason, by } } = arguments;
    let (mut lines, mut seen) = (Vec::new(), BTreeSet::new());
    for row in read_rows(&list, &["license", "action", "ends"])? {
        let wrong = |why: String| usage(format!("{}, line {}: {why}", list.display(), row.line));
        let change = read_change(&row).map_err(wrong)?;
        if !seen.insert(change.license) {
            return Err(wrong(format!("{} appears twice", change.license)));
        }
        lines.push((row.line, change));
    }
    if lines.is_empty() {
        return Err(usage(format!("{} lists no license", list.display())));
    }
    let question = Some(format!("Change {}?", counted(lines.len(), "license")));
    let mut results = Vec::new();
    let send = async |some: &[(usize, LicenseRow)]| {
        let (numbers, changes): (Vec<_>, _) = some.iter().cloned().unzip();
        let request = ChangeLicenses { changes, by: Some(by.clone()), reason: reason.clone() };
        let done: RowsDone = api.post("/v1/license-changes", &request).await?;
        results.extend(numbers.into_iter().zip(done.rows).map(|(line, done)| LineResult { line, done }));
        Ok(())
    };
    consent.send_in_parts(global, question, (lines.len(), "license"), lines.chunks(ROWS_MAX), send).await?;
    let refused =
        || results.iter().filter_map(|it| Some((it.line, it.done.refused.as_ref()?.message.as_str())));
    global.print(&results, |results| {
        let before = results.iter().filter(|result| result.done.duplicate).count();
        let changed = counted(results.len() - before - refused().count(), "license");
        [vec![format!("{changed} changed; {before} were so before")], by_reason(refused())]
            .concat()
            .join("\n")
    })?;
    fail_if_refused(refused().count(), results.len(), "line")
}

fn read_change(row: &Row) -> Result<LicenseRow, String> {
    let word = |column| bare(row.cell(column)).to_ascii_lowercase();
    let license = word(0).parse().map_err(|why| format!("{why}"))?;
    let action = serde_json::from_value(word(1).into());
    let action = action.map_err(|_| "expected the action renew, cancel, suspend or resume")?;
    let ends = match (action, word(2).as_str()) {
        (LicenseAction::Suspend | LicenseAction::Resume, "") | (LicenseAction::Cancel, "now") => None,
        (LicenseAction::Suspend | LicenseAction::Resume, _) => {
            return Err("suspend and resume take no `ends`".into());
        }
        (LicenseAction::Renew, "never") => Some(Timestamp::ZERO),
        (_, "") => {
            return Err(
                "`ends` is empty; expected a day, a time, `never` for renew, or `now` for cancel".into()
            );
        }
        _ => Some(times::end(row.cell(2), now(), false).map_err(|why| why.to_string())?),
    };
    Ok(LicenseRow { license, action, ends })
}
