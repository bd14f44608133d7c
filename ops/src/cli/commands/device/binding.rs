//! `muster device bind` and `unbind`.

use super::send::{ListedDevice, OrderArguments, OrderTotals, for_list, post_part};
use super::theft::result;
use crate::cli::shared::options::{Global, Signature};
use anyhow::Result;
use clap::Args;
use events::identity::hardware_key::HardwareKey;
use nodes_api::{BindDevice, ChangeBindings, SwitchLicense, endpoints};
use nodes_client::Api;
use nodes_client::exit::usage;

/// Bind a device to its hardware key, so that copies cannot start a session
///
/// The command binds the key that signed the device's most recent session request. The cluster cannot verify that this
/// key is stored in a chip, or rule out that a copy sent it while the original was switched off.
#[derive(Args)]
pub(crate) struct BindArguments {
    #[command(flatten)]
    devices: OrderArguments,
    /// Bind only if the device has this key, as printed by `muster-agent hardware-key public` on the customer's
    /// terminal
    #[arg(long, value_name = "KEY", conflicts_with = "list")]
    key: Option<HardwareKey>,
    /// Bind --key even if the device is bound to another key, has not proven this one, or has been copied. Use this after
    /// a chip was replaced, or a restore lost the binding
    #[arg(long, requires = "key", conflicts_with = "list")]
    replace: bool,
}

pub(super) async fn bind(global: &Global, arguments: BindArguments) -> Result<()> {
    change(global, arguments.devices, true, arguments.key, arguments.replace).await
}

pub(super) async fn unbind(global: &Global, devices: OrderArguments) -> Result<()> {
    change(global, devices, false, None, false).await
}

async fn change(
    global: &Global,
    devices: OrderArguments,
    bound: bool,
    key: Option<HardwareKey>,
    replace: bool,
) -> Result<()> {
    let OrderArguments { device, list, consent, signature: Signature { reason, by } } = devices;
    let (verb, by) = (if bound { "bind" } else { "unbind" }, Some(by));
    if let Some(list) = list {
        // A user who adds a key column expects the keys to be checked.
        let has_keys = |text: &str| {
            text.split(|sign: char| !sign.is_ascii_hexdigit())
                .any(|cell| cell.len() >= 2 * HardwareKey::BYTES)
        };
        if bound && has_keys(&nodes_client::files::read_list(&list)?) {
            return Err(usage(format!(
                "{} contains public keys, which --list does not check; remove them, or bind each device with --key",
                list.display()
            )));
        }
        let send = async |api: &Api, some: &[ListedDevice], totals: &mut OrderTotals| {
            let request = |devices| ChangeBindings { devices, bound, by: by.clone(), reason: reason.clone() };
            post_part(api, endpoints::CHANGE_BINDINGS, request, some, totals).await
        };
        return for_list(global, (&list, consent, true), (verb, ""), send).await;
    }
    let device = device.ok_or_else(|| usage("specify a device or --list"))?;
    let api = global.api()?;
    let done = match bound {
        true => api.post(endpoints::BIND_DEVICE.at(device), &BindDevice { key, replace, by, reason }).await?,
        false => api.post(endpoints::UNBIND_DEVICE.at(device), &SwitchLicense { by, reason }).await?,
    };
    let state = if bound { "bound to its hardware key" } else { "unbound, and needs no hardware key" };
    global.print(&done, |done| format!("{device} is {state}; {}", result(done.duplicate, done.index)))
}
