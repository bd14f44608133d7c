//! `muster device mark-stolen` and `mark-found`.

use crate::cli::shared::options::{Global, Signature};
use anyhow::Result;
use clap::Args;
use events::ids::DeviceId;
use nodes_api::{MarkStolen, SwitchLicense, endpoints};

/// Mark a device as stolen, and optionally transfer its license
///
/// The device loses service and accepts no activation code until an operator runs `muster device mark-found`.
#[derive(Args)]
pub(crate) struct StolenArguments {
    /// The stolen device (dev_…)
    device: DeviceId,
    /// Replacement device that receives the license. You can also transfer it later with `muster license assign`
    #[arg(long, value_name = "DEVICE")]
    to: Option<DeviceId>,
    #[command(flatten)]
    signature: Signature,
}

/// Remove the stolen mark from a device
///
/// The device is reinstated, unless it was already revoked before it was marked. A transferred license stays with the
/// new device.
#[derive(Args)]
pub(crate) struct FoundArguments {
    /// Device ID (dev_…)
    device: DeviceId,
    #[command(flatten)]
    signature: Signature,
}

pub(super) async fn mark_stolen(global: &Global, arguments: StolenArguments) -> Result<()> {
    let StolenArguments { device, to, signature: Signature { reason, by } } = arguments;
    let request = MarkStolen { to, by: Some(by), reason };
    let done = global.api()?.post(endpoints::MARK_STOLEN.at(device), &request).await?;
    global.print(&done, |done| {
        let moved = done
            .transfer
            .as_ref()
            .map(|moved| format!(", and {} now has {}", moved.license.device, moved.license.license));
        format!(
            "{device} is marked as stolen{}; {}",
            moved.unwrap_or_default(),
            result(done.duplicate, done.index)
        )
    })
}

pub(super) async fn mark_found(global: &Global, arguments: FoundArguments) -> Result<()> {
    let FoundArguments { device, signature: Signature { reason, by } } = arguments;
    let request = SwitchLicense { by: Some(by), reason };
    let done = global.api()?.post(endpoints::MARK_FOUND.at(device), &request).await?;
    global.print(&done, |done| {
        format!("{device} is not marked as stolen; {}", result(done.duplicate, done.index))
    })
}

pub(super) fn result(is_duplicate: bool, index: u64) -> String {
    match is_duplicate {
        true => "this was already the case, so nothing changed".to_owned(),
        false => format!("done at log index {index}"),
    }
}
