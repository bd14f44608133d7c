//! Suspends the licenses of an import's disabled lines, and resumes them when a later export enables them.

use super::import_file::ImportLine;
use super::import_layout::Status;
use anyhow::{Result, bail};
use control::listing::pages;
use events::ids::LicenseId;
use nodes_api::billing::{LicenseDetailsQuery, LicenseResult};
use nodes_api::{ChangeLicenses, LicenseAction, LicenseRow, ROWS_MAX, endpoints};
use nodes_client::Api;
use std::collections::{BTreeSet, HashMap};

/// Tells an import's suspensions from those of support.
const REASON: &str = "disabled in the imported file";
/// A `suspension` cannot be placed on a license that has not started.
const HOLD: &str = "unpaid";

/// Takes the results of an import in which the disabled lines had no time. A license that plays is not suspended, because an
/// import takes no service away.
pub(super) async fn follow(
    api: &Api,
    lines: &[ImportLine],
    results: &[LicenseResult],
    by: &str,
) -> Result<()> {
    let all = pages::all(api, endpoints::LIST_LICENSE_DETAILS.with(&LicenseDetailsQuery::default())).await?;
    let known = HashMap::<_, _>::from_iter(all.iter().map(|it| (it.license, it)));
    let (mut suspended, mut resumed) = (BTreeSet::new(), BTreeSet::new());
    for (line, result) in lines.iter().zip(results).filter(|(_, result)| result.refused.is_none()) {
        let Some(license) = result.license.and_then(|id| known.get(&id)) else { continue };
        let open = Vec::from_iter(license.holds.iter().filter(|it| it.name == HOLD && it.is_open()));
        let is_own = !open.is_empty() && open.iter().all(|it| it.reason.as_deref() == Some(REASON));
        match line.status {
            Status::Disabled if open.is_empty() && license.term.status != "active" => {
                suspended.insert(license.license)
            }
            Status::Running | Status::Overdue if is_own => resumed.insert(license.license),
            _ => continue,
        };
    }
    change(api, LicenseAction::Resume, resumed, by).await?;
    change(api, LicenseAction::Suspend, suspended, by).await
}

async fn change(api: &Api, action: LicenseAction, licenses: BTreeSet<LicenseId>, by: &str) -> Result<()> {
    let rows = Vec::from_iter(licenses.into_iter().map(|license| LicenseRow {
        license,
        action,
        ends: None,
        plan: None,
    }));
    for part in rows.chunks(ROWS_MAX) {
        let request = ChangeLicenses {
            changes: part.to_vec(),
            use_ledger: true,
            hold: Some(HOLD.to_owned()),
            by: Some(by.to_owned()),
            reason: REASON.to_owned(),
        };
        let done = api.post(endpoints::CHANGE_LICENSES, &request).await?;
        if let Some((license, why)) =
            part.iter().zip(done.rows).find_map(|(row, it)| Some((row.license, it.refused?)))
        {
            bail!("{license}: {}", why.message);
        }
    }
    Ok(())
}
