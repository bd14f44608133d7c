//! `muster license reissue` and `cancel --keep-code`, which write a new code to a file.

use crate::cli::shared::options::{Global, Signature};
use anyhow::Result;
use clap::Args;
use events::ids::LicenseId;
use events::license::code::ActivationCode;
use events::vocabulary::license::Plan;
use nodes_api::endpoint::Endpoint;
use nodes_api::{
    CodeFound, FindCode, LicenseDone, PlainCode, RefusalCode, ReissueLicense, TokenLeft, endpoints,
};
use nodes_client::Api;
use nodes_client::exit::{refusal_of, usage};
use ops_present::interrupt::Interrupt;
use platform::entropy::{EntropyRng, OsEntropy};
use provisioning::codes::{IssuedCodes, SaleTerms, read_codes};
use serde::Serialize;
use std::path::{Path, PathBuf};
use zeroize::Zeroizing;

/// End a license now, and convert its remaining paid time into a new code
///
/// `muster license undo` reverts this until the code is used. To cancel a license without a code, use `muster license
/// cancellation`.
#[derive(Args)]
pub(crate) struct ConvertArguments {
    /// License ID (lic_…)
    license: LicenseId,
    /// End the license immediately
    #[arg(long, required = true)]
    now: bool,
    /// Write the code to this file (CSV, mode 0600). If the file exists, its code is sent again
    #[arg(long, value_name = "FILE")]
    keep_code: PathBuf,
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

type Change = Endpoint<LicenseId, ReissueLicense, LicenseDone>;

/// The output of a change that makes a code. The code itself is only in the file.
#[derive(Serialize)]
struct ReissueOutput {
    #[serde(flatten)]
    done: LicenseDone,
    file: PathBuf,
}

pub(super) async fn convert(global: &Global, api: &Api, arguments: ConvertArguments) -> Result<()> {
    let ConvertArguments { license, keep_code: out, signature, .. } = arguments;
    let what = format!("{license} has ended; its remaining time is now the code in {}", out.display());
    let arguments = ReissueArguments { license, out, signature };
    with_new_code(global, api, endpoints::CONVERT_LICENSE_TO_CODE, arguments, &what).await
}

pub(super) async fn reissue(global: &Global, api: &Api, arguments: ReissueArguments) -> Result<()> {
    let what = format!("the code in {} activates {} from now on", arguments.out.display(), arguments.license);
    with_new_code(global, api, endpoints::REISSUE_LICENSE, arguments, &what).await
}

async fn with_new_code(
    global: &Global,
    api: &Api,
    endpoint: Change,
    arguments: ReissueArguments,
    what: &str,
) -> Result<()> {
    let ReissueArguments { license, out, signature: Signature { reason, by } } = arguments;
    let current = api.get(endpoints::SHOW_LICENSE.at(license)).await?;
    let is_reissue = endpoint.route == endpoints::REISSUE_LICENSE.route;
    let interrupt = Interrupt::watch_write()?;
    let is_new = !out.exists();
    let code = code_in(&out, SaleTerms { plan: current.plan, reseller: current.reseller })?;
    let code = || PlainCode(Zeroizing::new(code.to_string()));
    let request = ReissueLicense { code: Some(code()), by: Some(by), reason };
    let done = interrupt.or_result_of(api.post(endpoint.at(license), &request)).await.map_err(|error| {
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
    if !is_reissue {
        let found: CodeFound = api.look_up(endpoints::FIND_CODE, &FindCode { code: code() }).await?;
        state_plan(&out, found.plan)?;
    }
    // A second node that received the same request reports a duplicate.
    let has_changed = done.license.moves.iter().any(|change| change.index == done.index);
    let done = LicenseDone { duplicate: done.duplicate && !has_changed, ..done };
    global.print(&ReissueOutput { done, file: out }, |output| human_done(&output.done, what))
}

/// Only the cluster knows how much time was left. A file that the user wrote stays as it is.
fn state_plan(file: &Path, plan: Plan) -> Result<()> {
    if let Ok(mut issued) = IssuedCodes::read_csv(file)
        && issued.is_reissue()
    {
        issued.sold.plan = plan;
        nodes_client::files::write_secret(file, &issued.to_csv(false)?)?;
    }
    Ok(())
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

fn human_done(done: &LicenseDone, what: &str) -> String {
    let said = match done.duplicate {
        true => format!("{what}; this was already the case, so nothing changed"),
        false => format!("{what}; done at log index {}", done.index),
    };
    match done.token {
        None => said,
        Some(TokenLeft { device, until, .. }) => format!(
            "{said}\n{device} deletes its license token with its next heartbeat; if it is offline, the token stays valid until {until}"
        ),
    }
}
