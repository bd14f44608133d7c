//! `muster license`: manages licenses.

mod assignment;
pub(crate) mod change_list;
mod date_column;
mod import;
mod import_file;
mod import_layout;
mod ledger;
mod renew;
mod set;
pub(crate) mod statement;
mod subscription;

use crate::cli::shared::lists::{Changed, Consent, named};
use crate::cli::shared::naming::LicenseReferenceArguments;
use crate::cli::shared::options::{Global, Signature};
use crate::cli::shared::time_text::when;
use crate::cli::shared::{durations, naming};
use anyhow::Result;
use clap::{Args, Subcommand};
use events::ids::{CodeBatchId, DeviceId, LicenseId};
use events::license::code::ActivationCode;
use events::time::Timestamp;
use events::vocabulary::license::Plan;
use nodes_api::endpoint::Endpoint;
use nodes_api::{
    CancelLicense, LicenseDone, LicenseQuery, PlainCode, RefusalCode, ReissueLicense, SwitchLicense,
    TokenLeft, TransferLicense, endpoints,
};
use nodes_client::Api;
use nodes_client::exit::{REFUSED, coded, refusal_of, usage};
use ops_present::interrupt::Interrupt;
use ops_present::listing::{Listing, pages};
use ops_present::output::Column;
use ops_present::times::{self, Unit};
use ops_present::views::sales::{entitlements_text, license_status};
use platform::entropy::{EntropyRng, OsEntropy};
use projector::view::{LicenseMove, LicenseState, LicenseView, PlanChange};
use provisioning::codes::{IssuedCodes, SaleTerms, read_codes};
use serde::Serialize;
use std::path::{Path, PathBuf};
use zeroize::Zeroizing;

#[derive(Subcommand)]
pub(crate) enum LicenseCommand {
    /// List licenses in order of creation
    List(ListArguments),
    /// Show a license and its change history
    Show {
        /// License ID (lic_…)
        #[arg(required_unless_present = "device")]
        license: Option<LicenseId>,
        /// Show the license of this device
        #[arg(long, value_name = "DEVICE", conflicts_with = "license")]
        device: Option<DeviceId>,
    },
    Statement(statement::StatementArguments),
    Import(import::ImportArguments),
    #[command(flatten)]
    Assignment(assignment::AssignmentCommand),
    #[command(flatten)]
    Ledger(ledger::LedgerCommand),
    Set(set::SetArguments),
    Transfer(TransferArguments),
    /// Set a later end date
    ///
    /// An expired license becomes active again, and any cancellation is undone. The date replaces unused credit and the
    /// extension for a pause; `muster license pay` keeps both.
    Renew(renew::RenewArguments),
    ChangePlan(subscription::PlanArguments),
    TopUp(subscription::TopUpArguments),
    Pause(subscription::PauseArguments),
    Cancel(CancelArguments),
    /// Suspend a license, so that no license tokens are issued until it is resumed
    Suspend(SwitchArguments),
    /// Resume a suspended or paused license
    ///
    /// It lifts every active hold that you may lift. `muster license lift` lifts only one.
    Resume {
        #[command(flatten)]
        arguments: SwitchArguments,
        #[command(flatten)]
        _consent: Consent,
    },
    Undo(subscription::UndoArguments),
    Reissue(ReissueArguments),
    Reference(LicenseReferenceArguments),
    Change(change_list::ChangeArguments),
}

#[derive(Args)]
pub(crate) struct ListArguments {
    /// Only licenses in this state: active, suspended or expired
    #[arg(long, value_name = "STATE", value_parser = parse_state)]
    state: Option<LicenseState>,
    /// Only licenses that this reseller sold
    #[arg(long, value_name = "NAME")]
    reseller: Option<String>,
    /// Only licenses from this code batch (cba_…)
    #[arg(long, value_name = "BATCH")]
    batch: Option<CodeBatchId>,
    /// Only licenses with this customer or order reference
    #[arg(long, value_name = "REFERENCE")]
    reference: Option<String>,
    /// Only licenses that end within this duration, such as 30d; a plain number means days. This includes those that have
    /// ended, unless you add `--state active`
    #[arg(long, value_name = "TIME", value_parser = durations::span(Unit::Days))]
    ends_within: Option<u64>,
    /// Only canceled licenses, whether or not they have ended
    #[arg(long)]
    cancelled: bool,
    /// Sort by this field [default: created]
    #[arg(long, value_name = "FIELD", value_parser = ["created", "changed", "expires"])]
    order: Option<String>,
    #[command(flatten)]
    changed: Changed,
    /// Maximum number of results
    #[arg(long, value_name = "N", default_value_t = usize::MAX, hide_default_value = true)]
    limit: usize,
}

/// Transfer a license to another device, for example after a hardware replacement
///
/// The new device gets service automatically. The old device loses the license but keeps its identity, and it is not
/// treated as an attacker if it uses the code again. Its license token remains valid offline until the lease expires.
#[derive(Args)]
pub(crate) struct TransferArguments {
    /// License ID (lic_…)
    license: LicenseId,
    /// The new device
    #[arg(long, value_name = "DEVICE")]
    to: DeviceId,
    /// Fail unless this device has the license [default: the device that has it now]
    #[arg(long, value_name = "DEVICE")]
    from: Option<DeviceId>,
    #[command(flatten)]
    signature: Signature,
}

/// Cancel a license, immediately or on a date
///
/// The terminal loses service when the license ends, and can then redeem another code. `muster license undo` reverts
/// the cancellation.
#[derive(Args)]
pub(crate) struct CancelArguments {
    /// License ID (lic_…)
    license: LicenseId,
    /// Last day of the license, or an exact time, such as 2027-12-31 or 2027-12-31T12:00:00Z
    #[arg(long, value_name = "TIME", required_unless_present = "now")]
    on: Option<String>,
    /// End the license immediately
    #[arg(long, conflicts_with = "on")]
    now: bool,
    /// With --now, convert the remaining paid time into a new code and write it to this file (CSV, mode 0600). If the
    /// file exists, its code is sent again
    #[arg(long, value_name = "FILE", conflicts_with = "on")]
    keep_code: Option<PathBuf>,
    #[command(flatten)]
    signature: Signature,
}

#[derive(Args)]
pub(crate) struct SwitchArguments {
    /// License ID (lic_…)
    license: LicenseId,
    #[command(flatten)]
    signature: Signature,
}

/// Issue a new code for a license whose owner has lost the original
///
/// The device that has the license can activate with the new code, and the old code becomes invalid. The cluster
/// stores only a keyed digest, so the output file is the only copy of the code. If the file exists, its code is sent
/// again, so you can safely repeat an interrupted command.
#[derive(Args)]
pub(crate) struct ReissueArguments {
    /// License ID (lic_…)
    license: LicenseId,
    /// Output file for the code (CSV, mode 0600)
    #[arg(long, value_name = "FILE")]
    out: PathBuf,
    #[command(flatten)]
    signature: Signature,
}

pub(crate) async fn run(global: &Global, command: LicenseCommand) -> Result<()> {
    let api = global.api()?;
    match command {
        LicenseCommand::List(arguments) => list(global, &api, &arguments).await,
        LicenseCommand::Show { license, device } => {
            let id = match (license, device) {
                (Some(id), _) => id,
                (None, Some(device)) => license_of(&api, device).await?,
                (None, None) => return Err(usage("specify a license or --device")),
            };
            global.show(&api.get_whole(endpoints::SHOW_LICENSE.at(id)).await?, human_license)
        }
        LicenseCommand::Statement(arguments) => statement::run(global, &api, arguments).await,
        LicenseCommand::Import(arguments) => import::run(global, &api, arguments).await,
        LicenseCommand::Assignment(command) => assignment::run(global, &api, command).await,
        LicenseCommand::Ledger(command) => ledger::run(global, &api, command).await,
        LicenseCommand::Set(arguments) => set::run(global, &api, arguments).await,
        LicenseCommand::Transfer(arguments) => transfer(global, &api, arguments).await,
        LicenseCommand::Renew(arguments) => renew::run(global, &api, arguments).await,
        LicenseCommand::ChangePlan(arguments) => subscription::change_plan(global, &api, arguments).await,
        LicenseCommand::TopUp(arguments) => subscription::top_up(global, &api, arguments).await,
        LicenseCommand::Pause(arguments) => subscription::pause(global, &api, arguments).await,
        LicenseCommand::Undo(arguments) => subscription::undo(global, &api, arguments).await,
        LicenseCommand::Cancel(arguments) => cancel(global, &api, arguments).await,
        LicenseCommand::Change(arguments) => change_list::run(global, &api, arguments).await,
        LicenseCommand::Suspend(arguments) => {
            switch(global, &api, endpoints::SUSPEND_LICENSE, arguments).await
        }
        LicenseCommand::Resume { arguments, .. } => {
            subscription::ask_about_holds(&api, arguments.license).await?;
            switch(global, &api, endpoints::RESUME_LICENSE, arguments).await
        }
        LicenseCommand::Reissue(arguments) => reissue(global, &api, arguments).await,
        LicenseCommand::Reference(arguments) => naming::refer_to_license(global, arguments).await,
    }
}

async fn show(api: &Api, license: LicenseId) -> Result<LicenseView> {
    api.get(endpoints::SHOW_LICENSE.at(license)).await
}

type Change<B> = Endpoint<LicenseId, B, LicenseDone>;

async fn change<B: Serialize>(
    api: &Api,
    license: LicenseId,
    endpoint: Change<B>,
    request: &B,
) -> Result<LicenseDone> {
    let done = api.post(endpoint.at(license), request).await?;
    Ok(LicenseDone { duplicate: done.duplicate && !has_moved(&done), ..done })
}

/// Whether the log entry in this response changed the license. `duplicate` is not enough to tell, because a second node
/// that received the same request reports a duplicate.
fn has_moved(done: &LicenseDone) -> bool {
    done.license.moves.iter().any(|moved| moved.index == done.index)
}

async fn license_of(api: &Api, device: DeviceId) -> Result<LicenseId> {
    let detail = api.get(endpoints::DEVICE.at(device)).await?;
    let license = detail.license.map(|license| license.license);
    license.ok_or_else(|| coded(REFUSED, format!("{device} has no license")))
}

async fn list(global: &Global, api: &Api, arguments: &ListArguments) -> Result<()> {
    let query = LicenseQuery {
        // Nodes of 0.5.0 default to `false`.
        include_unassigned: Some(true),
        state: arguments.state,
        reseller: arguments.reseller.clone(),
        batch: arguments.batch,
        reference: arguments.reference.clone(),
        ends_before: arguments
            .ends_within
            .map(|seconds| ops_present::times::now().plus_millis(seconds.saturating_mul(1_000))),
        cancelled: arguments.cancelled.then_some(true),
        order: named(arguments.order.as_deref())?,
        changed_since: arguments.changed.changed_since,
        descending: arguments.changed.descending.then_some(true),
        ..Default::default()
    };
    let listing = Listing::new(global.format(), COLUMNS);
    listing.print(api, endpoints::LICENSES.with(&query), arguments.limit, "license").await
}

async fn transfer(global: &Global, api: &Api, arguments: TransferArguments) -> Result<()> {
    let TransferArguments { license, to, from, signature } = arguments;
    let from = match from {
        Some(from) => from,
        None => owner_before(&show(api, license).await?, to)
            .ok_or_else(|| coded(REFUSED, format!("{to} already has {license}")))?,
    };
    let Signature { reason, by } = signature;
    let request = TransferLicense { from, to, by: Some(by), reason };
    let done = change(api, license, endpoints::TRANSFER_LICENSE, &request).await?;
    let how = "if the new device is online, it gets service within one heartbeat; an agent older than 0.2.0 \
        needs a restart, or the same code entered again";
    report(global, &done, &format!("{license} is transferred from {from} to {to}; {how}"))
}

/// The device from which the license is transferred: the current owner or, if that is already `to`, the previous one.
/// `None` if `to` has always been the owner.
fn owner_before(license: &LicenseView, to: DeviceId) -> Option<DeviceId> {
    if license.device != to {
        return Some(license.device);
    }
    license.moves.iter().rev().find_map(|done| match done.what {
        LicenseMove::Transferred { from, to: taker } if taker == to => Some(from),
        _ => None,
    })
}

async fn cancel(global: &Global, api: &Api, arguments: CancelArguments) -> Result<()> {
    let CancelArguments { license, on, keep_code, signature, .. } = arguments;
    if let Some(out) = keep_code {
        let what = format!("{license} has ended; its remaining time is now the code in {}", out.display());
        return with_new_code(
            global,
            api,
            endpoints::CONVERT_LICENSE_TO_CODE,
            ReissueArguments { license, out, signature },
            &what,
        )
        .await;
    }
    let Signature { reason, by } = signature;
    let ends = on.map(|text| times::end(&text, ops_present::times::now(), false)).transpose();
    let ends = ends.map_err(|why| usage(format!("--on: {why}")))?;
    let done = change(api, license, endpoints::CANCEL_LICENSE, &CancelLicense { ends, by: Some(by), reason })
        .await?;
    // The fields of version 1 do not describe a license that starts later.
    if done.license.state == LicenseState::Expired
        && !done.duplicate
        && let Some(ends) = ends.filter(|ends| *ends > ops_present::times::now())
    {
        return report(global, &done, &format!("{license} ends {} at the latest", when(ends)));
    }
    let verb = if done.license.state == LicenseState::Expired { "ended" } else { "ends" };
    let paid = done.license.paid_until().map(|paid| match paid {
        Timestamp::ZERO => "; it had no end".to_owned(),
        paid => format!("; it was paid for until {paid}"),
    });
    let way_back = format!(
        "; `muster license cancel {license} --now --keep-code FILE` converts the remaining time into a new code"
    );
    let paid = paid.map(|paid| paid + &way_back).unwrap_or_default();
    report(global, &done, &format!("{license} {verb} {}{paid}", when(done.license.expires)))
}

async fn switch(
    global: &Global,
    api: &Api,
    endpoint: Change<SwitchLicense>,
    arguments: SwitchArguments,
) -> Result<()> {
    let SwitchArguments { license, signature: Signature { reason, by } } = arguments;
    let request = SwitchLicense { by: Some(by), reason };
    let done = change(api, license, endpoint, &request).await?;
    report(
        global,
        &done,
        &format!("{license} is {}, and ends {}", done.license.state.into_str(), when(done.license.expires)),
    )
}

/// The output of a change that makes a code. The code itself is only in the file.
#[derive(Serialize)]
struct ReissueOutput {
    #[serde(flatten)]
    done: LicenseDone,
    file: PathBuf,
}

async fn reissue(global: &Global, api: &Api, arguments: ReissueArguments) -> Result<()> {
    let what = format!("the code in {} activates {} from now on", arguments.out.display(), arguments.license);
    with_new_code(global, api, endpoints::REISSUE_LICENSE, arguments, &what).await
}

async fn with_new_code(
    global: &Global,
    api: &Api,
    endpoint: Change<ReissueLicense>,
    arguments: ReissueArguments,
    what: &str,
) -> Result<()> {
    let ReissueArguments { license, out, signature: Signature { reason, by } } = arguments;
    let current = show(api, license).await?;
    let is_reissue = endpoint.route == endpoints::REISSUE_LICENSE.route;
    let term_seconds = match (is_reissue, current.paid_until().unwrap_or(current.expires)) {
        (true, _) => current.plan.term_seconds,
        (_, paid) => paid.millis_since(current.paused_until.unwrap_or_else(ops_present::times::now)) / 1_000,
    };
    let (plan, reseller) = (Plan { term_seconds, ..current.plan }, current.reseller);
    let interrupt = Interrupt::watch_write()?;
    let is_new = !out.exists();
    let code = code_in(&out, SaleTerms { plan, reseller })?;
    let code = PlainCode(Zeroizing::new(code.to_string()));
    let request = ReissueLicense { code: Some(code), by: Some(by), reason };
    let done = interrupt.or_result_of(change(api, license, endpoint, &request)).await.map_err(|error| {
        if !is_reissue && refusal_of(&error) == Some(RefusalCode::Declined) {
            return match is_new && std::fs::remove_file(&out).is_ok() {
                true => error,
                false => error.context(format!("{} exists, and its code was not accepted", out.display())),
            };
        }
        error.context(format!(
            "the code in {} may not be valid yet; run the command again with the same file",
            out.display()
        ))
    })?;
    global.print(&ReissueOutput { done, file: out }, |output| human_done(&output.done, what))
}

/// Writes the code to disk before it is registered, so that a valid code is never lost.
pub(crate) fn code_in(file: &Path, sold: SaleTerms) -> Result<ActivationCode> {
    let codes = if file.exists() {
        read_codes(file)?
    } else {
        let issued = IssuedCodes::reissue(sold, &mut EntropyRng(&OsEntropy));
        issued.write_csv(file)?;
        issued.codes
    };
    codes.into_iter().next().ok_or_else(|| usage(format!("{} contains no code", file.display())))
}

fn parse_state(text: &str) -> Result<LicenseState, String> {
    let all = [LicenseState::Active, LicenseState::Suspended, LicenseState::Expired];
    let known = all.into_iter().find(|state| state.into_str().eq_ignore_ascii_case(text));
    known.ok_or_else(|| "expected active, suspended or expired".to_owned())
}

fn report(global: &Global, done: &LicenseDone, what: &str) -> Result<()> {
    pages::warn(done.warning.as_deref());
    global.print(done, |done| human_done(done, what))
}

fn human_done(done: &LicenseDone, what: &str) -> String {
    let said = match done.duplicate {
        true => format!("{what}; this was already the case, so nothing changed"),
        false => format!("{what}; done at log index {}", done.index),
    };
    match done.token {
        None => said,
        Some(TokenLeft { device, recalled: true, until }) => format!(
            "{said}\n{device} deletes its license token with its next heartbeat; if it is offline, the token stays valid until {until}"
        ),
        Some(TokenLeft { device, recalled: false, until }) => format!(
            "{said}\n{device} keeps its license token until {until}: the token cannot be recalled while a node \
             runs an older version"
        ),
    }
}

const COLUMNS: &[Column<LicenseView>] = &[
    ("license", |license| license.license.to_string()),
    ("state", |license| license_status(license).to_owned()),
    ("plan", |license| license.plan.name.clone()),
    ("device", device_text),
    ("ends", |license| when(license.expires)),
    ("reseller", |license| license.reseller.clone()),
];

fn device_text(license: &LicenseView) -> String {
    if license.unassigned { "none".to_owned() } else { license.device.to_string() }
}

fn human_license(license: &LicenseView) -> String {
    let mut text = format!(
        "{}  {}\n\
         plan          {}, sold by {} in {}\n\
         entitlements  {}\n\
         device        {}\n\
         created       {} at log index {}; license token sequence number {}\n\
         ends          {}\n",
        license.license,
        license_status(license),
        license.plan.name,
        license.reseller,
        license.batch,
        entitlements_text(&license.plan.entitlements),
        device_text(license),
        when(license.created_at),
        license.created,
        license.leases,
        when(license.expires),
    );
    let mut say = |head: &str, what: String| text.push_str(&format!("{head:<14}{what}\n"));
    license.reference.iter().for_each(|reference| say("reference", reference.clone()));
    license.paid_until().into_iter().for_each(|paid| say("paid until", when(paid)));
    license.grace_until.into_iter().for_each(|until| say("grace until", when(until)));
    license.paused_until.into_iter().for_each(|until| say("paused until", when(until)));
    if let Some(PlanChange { name, entitlements, starts }) = &license.next_plan {
        say("next plan", format!("{name} ({}) from {starts}", entitlements_text(entitlements)));
    }
    for done in &license.moves {
        let what = done.summary();
        let (stamp, index, by, reason) = (when(done.stamp), done.index, &done.by, &done.reason);
        text.push_str(&format!("{stamp}  log index {index}: {what} by {by}: {reason}\n"));
    }
    text
}
