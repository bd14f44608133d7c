//! `muster license undo`.

use super::statement::report;
use crate::cli::shared::options::{Global, Signature};
use anyhow::Result;
use clap::Args;
use events::ids::{LicenseId, LogIndex};
use nodes_api::{UndoLicenseChange, endpoints};
use nodes_client::Api;
use nodes_client::exit::{REFUSED, coded};

/// Undo a payment, refund, hold, cancellation or plan change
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

pub(super) async fn run(global: &Global, api: &Api, arguments: UndoArguments) -> Result<()> {
    let UndoArguments { license, change, signature: Signature { reason, by } } = arguments;
    let details = api.get(endpoints::SHOW_LICENSE_DETAILS.at(license)).await?;
    // If the change that ended the license cannot be undone, the cluster's refusal says why.
    let last = details.changes.last().filter(|last| last.code.is_some() && last.undoes.is_none());
    let change = change.or(details.undoable).or(last.map(|last| last.index)).ok_or_else(|| {
        let why = format!(
            "{license} has no change that can be undone; `muster license statement` lists its changes"
        );
        coded(REFUSED, why)
    })?;
    let request = UndoLicenseChange { change, by: Some(by), reason };
    report(global, &api.post(endpoints::UNDO_LEDGER_CHANGE.at(license), &request).await?)
}
