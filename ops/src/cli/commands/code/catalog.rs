//! Takes the terms of new codes from the plan catalog.

use crate::cli::shared::confirmation::ask_despite;
use anyhow::Result;
use nodes_api::{RefusalCode, endpoints};
use nodes_client::Api;
use nodes_client::confirmation::Confirmation;
use nodes_client::exit::refusal_of;
use ops_present::listing::pages;
use projector::names::missing_plan;
use projector::view::PlanView;
use provisioning::codes::{IssuedCodes, TopUpKind};
use provisioning::table::BYTE_ORDER_MARK;
use std::fs::{self, File};
use std::path::Path;
use zeroize::Zeroizing;

pub(super) async fn read(api: &Api) -> Result<Vec<PlanView>> {
    match api.get(endpoints::LIST_PLANS).await {
        Ok(catalog) => Ok(catalog.plans),
        // The roles `seller` and `factory` may not read it.
        Err(error) if refusal_of(&error) == Some(RefusalCode::Forbidden) => Ok(Vec::new()),
        Err(error) => Err(error),
    }
}

/// Warns if the catalog lacks the plan of the codes. Otherwise returns its lease in seconds.
pub(super) fn check(catalog: &[PlanView], codes: &IssuedCodes) -> Result<Option<u32>> {
    let plan = &codes.sold.plan;
    let missing = missing_plan(&plan.name, &Vec::from_iter(catalog.iter().map(|it| it.name.as_str())));
    // Such a card only adds time, whatever its plan is called.
    if let Some(mut warning) = missing.filter(|_| !matches!(codes.top_up, Some(TopUpKind::AnyPlan))) {
        if plan.entitlements.is_empty() {
            warning += ", so the codes grant no entitlement unless earlier codes of that plan do";
        }
        match Confirmation::current() {
            Confirmation::AtTerminal => ask_despite(&warning)?,
            _ => pages::warn(Some(&warning)),
        }
    }
    Ok(catalog.iter().find(|it| it.name.eq_ignore_ascii_case(plan.name.trim())).map(|it| it.lease_seconds))
}

/// Corrects the lease of codes that were saved while the catalog could not be read, and have never been sent.
pub(super) async fn complete(api: &Api, codes: &mut IssuedCodes, file: &Path) -> Result<()> {
    if let Some(seconds) = check(&read(api).await?, codes)?.filter(|it| *it != codes.sold.plan.lease_seconds)
    {
        codes.sold.plan.lease_seconds = seconds;
        let has_mark = Zeroizing::new(fs::read(file)?).starts_with(BYTE_ORDER_MARK);
        let file = file.canonicalize()?;
        let corrected = file.with_added_extension(codes.batch.to_string());
        // An interrupted run may have left it.
        _ = fs::remove_file(&corrected);
        codes.write_csv_for(&corrected, has_mark)?;
        fs::rename(&corrected, &file)?;
        File::open(file.parent().unwrap_or(&file))?.sync_all()?;
    }
    Ok(())
}
