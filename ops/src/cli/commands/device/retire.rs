//! `muster device retire`.

use super::send::{ListedDevice, OrderArguments, OrderTotals, for_list, post_part};
use super::theft::result;
use crate::cli::shared::options::{Global, Signature};
use anyhow::{Context as _, Result};
use clap::Args;
use nodes_api::{RefusalCode, RetireDevices, endpoints};
use nodes_client::Api;
use nodes_client::exit::{REFUSED, refused, usage};

/// Retire a scrapped device permanently
///
/// This closes the device's commands, flags and cases, and deletes its keys, label and history from the state. The
/// device can never connect or be imported again. For a device that may return, use `muster device revoke`.
#[derive(Args)]
pub(crate) struct RetireArguments {
    #[command(flatten)]
    devices: OrderArguments,
    /// Also retire a device whose license has paid time left. The license can then be attached to another device
    #[arg(long)]
    detach_license: bool,
}

pub(super) async fn run(global: &Global, arguments: RetireArguments) -> Result<()> {
    let RetireArguments { devices, detach_license } = arguments;
    let OrderArguments { device, list, consent, signature: Signature { reason, by } } = devices;
    let request =
        |devices| RetireDevices { devices, detach_license, by: Some(by.clone()), reason: reason.clone() };
    consent.require("A retired device can never be used again. Continue?")?;
    if let Some(list) = list {
        let send = async |api: &Api, some: &[ListedDevice], totals: &mut OrderTotals| {
            post_part(api, endpoints::RETIRE_DEVICES, request, some, totals).await
        };
        return for_list(global, (&list, consent, true), ("retire", ""), send).await;
    }
    let device = device.ok_or_else(|| usage("specify a device or --list"))?;
    let mut response = global.api()?.post(endpoints::RETIRE_DEVICES, &request(vec![device])).await?;
    let outcome = response.devices.pop().context("the response lists no device")?;
    let why = format!("{device}: {}", outcome.refused.unwrap_or_default());
    let done = outcome.done.ok_or_else(|| refused(REFUSED, Some(RefusalCode::Declined), why))?;
    global.print(&done, |done| format!("{device} is retired; {}", result(done.duplicate, done.index)))
}
