//! Suspends the licenses of an import's disabled lines, and resumes them when a later export enables them.

use super::import_file::ImportLine;
use super::import_layout::Status;
use crate::cli::shared::lists::Consent;
use crate::cli::shared::options::Global;
use anyhow::Result;
use control::listing::pages;
use events::ids::LicenseId;
use nodes_api::billing::{ImportLicenses, LicenseDetailsQuery, LicenseResult};
use nodes_api::{ChangeLicenses, LicenseAction, LicenseRow, ROWS_MAX, endpoints};
use nodes_client::Api;
use projector::view::LicenseDetails;
use std::collections::{BTreeMap, HashMap};

/// Tells an import's holds from those of support.
const REASON: &str = "disabled in the imported file";
/// A `suspension` cannot be placed on a license that has not started.
const HOLD: &str = "unpaid";

/// Adds its changes to the `results` of an import in which the disabled lines had no time.
pub(super) async fn follow(
    global: &Global,
    api: &Api,
    import: &ImportLicenses,
    lines: &[ImportLine],
    results: &mut [LicenseResult],
) -> Result<()> {
    let all = pages::all(api, endpoints::LIST_LICENSE_DETAILS.with(&LicenseDetailsQuery::default())).await?;
    let known = HashMap::<_, _>::from_iter(all.iter().map(|it| (it.license, it)));
    let mut changes = BTreeMap::<LicenseId, _>::new();
    for (line, result) in lines.iter().zip(results).filter(|(_, result)| result.refused.is_none()) {
        let Some(license) = result.license else { continue };
        let Some((action, note)) = action_for(line.status, known.get(&license).copied()) else { continue };
        result.warning = Some(result.warning.take().map_or(note.to_owned(), |it| format!("{note}; {it}")));
        if let Some(action) = action {
            result.duplicate = false;
            changes.insert(license, (action, result));
        }
    }
    // Suspensions come last, because they may wait for a second approver.
    for wanted in
        [LicenseAction::Resume, LicenseAction::Suspend].into_iter().filter(|_| !import.validate_only)
    {
        let chosen = changes.iter().filter(|(_, (action, _))| *action == wanted);
        let rows = Vec::from_iter(chosen.map(|(&license, _)| LicenseRow {
            license,
            action: wanted,
            ends: None,
            plan: None,
        }));
        let send = async |part: &[LicenseRow]| {
            let request = ChangeLicenses {
                changes: part.to_vec(),
                use_ledger: true,
                hold: Some(HOLD.to_owned()),
                by: import.by.clone(),
                reason: REASON.to_owned(),
            };
            for (row, done) in part.iter().zip(api.post(endpoints::CHANGE_LICENSES, &request).await?.rows) {
                changes.entry(row.license).and_modify(|(_, result)| result.refused = done.refused);
            }
            Ok(())
        };
        if !rows.is_empty() {
            Consent::default()
                .send_in_parts(global, None, (rows.len(), "license"), rows.chunks(ROWS_MAX), send)
                .await?;
        }
    }
    Ok(())
}

/// What a line's status does to its license, and what to tell the user. The license is unknown in a dry run of its first import.
fn action_for(
    status: Status,
    license: Option<&LicenseDetails>,
) -> Option<(Option<LicenseAction>, &'static str)> {
    let holds = license.iter().flat_map(|it| &it.holds);
    let open = Vec::from_iter(holds.filter(|it| it.name == HOLD && it.is_open()));
    let is_own = !open.is_empty() && open.iter().all(|it| it.reason.as_deref() == Some(REASON));
    Some(match status {
        Status::Disabled if license.is_some_and(|it| it.term.status == "active") => {
            (None, "disabled, but keeps playing, because an import takes no service away")
        }
        Status::Disabled if open.is_empty() => {
            (Some(LicenseAction::Suspend), "on hold, because the line is disabled")
        }
        Status::Running | Status::Overdue if is_own => {
            (Some(LicenseAction::Resume), "no longer on hold, because the line is active")
        }
        _ => return None,
    })
}
