//! `muster license change-plan`, `top-up`, `pause` and `undo`.

use super::{change, report, show};
use crate::cli::shared::code_input::code_or_id;
use crate::cli::shared::confirmation::ask_despite;
use crate::cli::shared::options::{Global, Signature};
use crate::cli::shared::time_text::when;
use anyhow::Result;
use clap::Args;
use events::ids::{LicenseId, LogIndex};
use events::time::Timestamp;
use nodes_api::{ChangePlan, PauseLicense, UndoLicenseChange, endpoints};
use nodes_client::Api;
use nodes_client::confirmation::Confirmation;
use nodes_client::exit::{REFUSED, coded, usage};
use ops_present::times;
use ops_present::times::now;
use ops_present::views::ledger::hold_text;
use ops_present::views::sales::{entitlements_text, license_status};
use projector::view::LicenseState;

/// Change a license's plan and entitlements, immediately or on a date
///
/// The end date and the add-ons stay. To cancel a scheduled change, change to the current plan.
#[derive(Args)]
pub(crate) struct PlanArguments {
    /// License ID (lic_…)
    license: LicenseId,
    /// The name of the new plan
    #[arg(long, value_name = "NAME")]
    plan: String,
    /// An entitlement of the plan; can be repeated. Pass "" for none [default: those in the catalog, or else of
    /// the newest codes with this plan]
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    entitlement: Option<Vec<String>>,
    /// First day of the new plan, or an exact time [default: now]
    #[arg(long, value_name = "TIME")]
    on: Option<String>,
    #[command(flatten)]
    signature: Signature,
}

/// Extend a license by the term of an unused code
///
/// Any unused code works, and it is consumed. The license keeps its plan. Type the code at the prompt or pass it on
/// standard input, which keeps it out of the shell history.
#[derive(Args)]
pub(crate) struct TopUpArguments {
    /// License ID (lic_…)
    license: LicenseId,
    /// Select the code by its ID (lic_…), as shown by `muster code list`, instead of its text
    #[arg(long, value_name = "ID")]
    code_id: Option<LicenseId>,
    #[command(flatten)]
    signature: Signature,
}

/// Pause a license until a date
///
/// The terminal loses service and regains it automatically when the pause ends. The license is extended by the length
/// of the pause. `muster license resume` ends the pause early.
#[derive(Args)]
pub(crate) struct PauseArguments {
    /// License ID (lic_…)
    license: LicenseId,
    /// When service resumes: a day, a time, or a duration such as 60d
    #[arg(long, value_name = "TIME")]
    until: String,
    #[command(flatten)]
    signature: Signature,
}

/// Undo a renewal, top-up, cancellation, refund, pause, suspension or plan change
#[derive(Args)]
pub(crate) struct UndoArguments {
    /// License ID (lic_…)
    license: LicenseId,
    /// Log index of the change, as shown by `muster license statement`. Always pass it in scripts: without it, each run
    /// undoes one more change [default: the latest change]
    #[arg(long, value_name = "INDEX")]
    change: Option<LogIndex>,
    #[command(flatten)]
    signature: Signature,
}

pub(super) fn plan_start(on: Option<String>) -> Result<Option<Timestamp>> {
    on.map(|text| times::start(&text, now(), false)).transpose().map_err(|why| usage(format!("--on: {why}")))
}

pub(super) async fn change_plan(global: &Global, api: &Api, arguments: PlanArguments) -> Result<()> {
    let PlanArguments { license, plan: name, entitlement, on, signature: Signature { reason, by } } =
        arguments;
    let starts = plan_start(on)?;
    let names = |given: Vec<String>| {
        given.iter().map(|name| name.trim().to_owned()).filter(|name| !name.is_empty()).collect()
    };
    let request = ChangePlan { name, entitlements: entitlement.map(names), starts, by: Some(by), reason };
    let done = change(api, license, endpoints::CHANGE_PLAN, &request).await?;
    let (plan, next) = (&done.license.plan, done.license.next_plan.as_ref());
    let next = next.map(|next| {
        format!(
            "; at {} it changes to {} ({})",
            next.starts,
            next.name,
            entitlements_text(&next.entitlements)
        )
    });
    let what = format!(
        "{license} has the plan {} ({}){}",
        plan.name,
        entitlements_text(&plan.entitlements),
        next.unwrap_or_default()
    );
    report(global, &done, &what)
}

pub(super) async fn top_up(global: &Global, api: &Api, arguments: TopUpArguments) -> Result<()> {
    let TopUpArguments { license, code_id, signature } = arguments;
    let done = change(api, license, endpoints::TOP_UP_LICENSE, &code_or_id(code_id, signature)?).await?;
    report(global, &done, &format!("{license} ends {}", when(done.license.expires)))
}

pub(super) async fn pause(global: &Global, api: &Api, arguments: PauseArguments) -> Result<()> {
    let PauseArguments { license, until, signature: Signature { reason, by } } = arguments;
    let until = times::start(&until, now(), false).map_err(|why| usage(format!("--until: {why}")))?;
    let done =
        change(api, license, endpoints::PAUSE_LICENSE, &PauseLicense { until, by: Some(by), reason }).await?;
    report(
        global,
        &done,
        &format!("{license} is paused until {until}, and ends {}", when(done.license.expires)),
    )
}

/// Whoever resumes a license may know only one of its holds.
pub(super) async fn ask_about_holds(api: &Api, license: LicenseId) -> Result<()> {
    if Confirmation::current() == Confirmation::AtTerminal
        && let Ok(mut details) = api.get(endpoints::SHOW_LICENSE_DETAILS.at(license)).await
    {
        details.holds.retain(|hold| hold.status == "active");
        if details.holds.len() > 1 || details.holds.iter().any(|hold| hold.name == "fraud") {
            let holds = Vec::from_iter(details.holds.iter().map(hold_text)).join("; ");
            ask_despite(&format!(
                "this lifts each of these that you may lift: {holds}. `muster license lift` lifts only one"
            ))?;
        }
    }
    Ok(())
}

pub(super) async fn undo(global: &Global, api: &Api, arguments: UndoArguments) -> Result<()> {
    let UndoArguments { license, change: index, signature: Signature { reason, by } } = arguments;
    if let Ok(details) = api.get(endpoints::SHOW_LICENSE_DETAILS.at(license)).await
        && let Some(change) = index.or(details.undoable).filter(|it| details.undo_needs_v2(*it))
    {
        let request = UndoLicenseChange { change, by: Some(by), reason };
        return super::statement::report(
            global,
            &api.post(endpoints::UNDO_LEDGER_CHANGE.at(license), &request).await?,
        );
    }
    let current = show(api, license).await?;
    let nothing = || {
        coded(
            REFUSED,
            format!(
                "{license} has no change that can be undone; `muster license statement` lists its changes"
            ),
        )
    };
    // If the latest change cannot be undone, the cluster's refusal says why.
    let latest = current
        .moves
        .last()
        .filter(|_| current.state == LicenseState::Expired)
        .filter(|last| last.undoes.is_none());
    let index = index.or(current.undoable).or(latest.map(|last| last.index)).ok_or_else(nothing)?;
    let done = change(
        api,
        license,
        endpoints::UNDO_LICENSE_CHANGE,
        &UndoLicenseChange { change: index, by: Some(by), reason },
    )
    .await?;
    let undone = current
        .moves
        .iter()
        .find(|moved| moved.index == index)
        .map(|moved| moved.summary())
        .unwrap_or_else(|| format!("the change at log index {index}"));
    let (status, plan, ends) =
        (license_status(&done.license), &done.license.plan.name, when(done.license.expires));
    report(
        global,
        &done,
        &format!("undone: {undone}. {license} is {status}, has the plan {plan}, and ends {ends}"),
    )
}
