//! `muster device confirm-owner`.

use crate::cli::shared::options::{Global, Signature};
use anyhow::Result;
use clap::Args;
use events::ids::{DeviceId, Epoch};
use nodes_api::billing::ConfirmOwner;
use nodes_api::endpoints;

/// Confirm which terminal is the customer's, as entering the activation code would
///
/// That terminal keeps or regains service, and its copies lose their license tokens. Verify the caller's identity first.
///
/// From then on, a terminal that was reset gets no service. If the customer resets theirs, run this command again while it is
/// switched on.
#[derive(Args)]
pub(crate) struct OwnerArguments {
    /// Device ID (dev_…)
    device: DeviceId,
    /// The terminal's epoch, as shown by `muster device explain`. Required if several terminals use the identity
    #[arg(long, value_name = "N")]
    epoch: Option<Epoch>,
    #[command(flatten)]
    signature: Signature,
}

pub(super) async fn confirm(global: &Global, arguments: OwnerArguments) -> Result<()> {
    let OwnerArguments { device, epoch, signature: Signature { reason, by } } = arguments;
    let request = ConfirmOwner { epoch, by: Some(by), reason };
    let done = global.api()?.post(endpoints::CONFIRM_OWNER.at(device), &request).await?;
    let terminal = epoch.map_or("the terminal that holds the session".to_owned(), |epoch| {
        format!("the terminal of epoch {epoch}")
    });
    global.print(&done, |done| {
        format!(
            "{terminal} is confirmed as the owner of {device}, and all others lose service; done at log index {}\n\
             if the customer's terminal was reset, run `muster device explain {device}` in five minutes, and confirm its new \
             epoch if it lists several",
            done.index
        )
    })
}
