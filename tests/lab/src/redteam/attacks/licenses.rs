//! Attacks in which operators are tricked into transferring licenses to the wrong terminals.

use super::network;
use crate::redteam::trial::Trial;
use anyhow::{Context as _, Result};
use events::ids::DeviceId;
use nodes_api::billing::{AssignDevice, LicenseChanged};
use nodes_api::endpoints;
use std::time::Duration;

/// The node being read may lag behind the one that granted the license.
const KNOWN_WITHIN: Duration = Duration::from_secs(5);

/// The attacker buys used terminals whose owners kept their licenses, and then persuades support to transfer other
/// customers' licenses to them.
pub async fn moved_to_one_address(trial: &mut Trial<'_>) -> Result<()> {
    let rule = trial.rule("licenses-moved-to-one-address")?;
    let bought = trial.size() as usize;
    let lot = trial.environment.lot(3 * bought as u32).await?;
    let town = trial.environment.line().await?;
    let (mut used, mut customers) = (Vec::new(), Vec::new());
    for number in 0..bought {
        let mut terminal = lot.scripted(number)?;
        let line = trial.environment.line_from_elsewhere(&terminal, network(64)).await?;
        terminal.redeem(&line).await?;
        move_license(trial, terminal.device, lot.terminal(bought + number)?.device).await?;
        used.push(terminal.device);
        let mut customer = lot.scripted(2 * bought + number)?;
        customer.redeem(&town).await?;
        customers.push(customer.device);
    }
    trial.begin()?;
    for (number, (from, to)) in customers.into_iter().zip(used).enumerate() {
        trial.check_at_threshold(&rule, number)?;
        trial.uses(to);
        move_license(trial, from, to).await?;
    }
    trial
        .end_at(&rule, format!("{bought} licenses that others paid for, until an operator moves them back"))
        .await
}

/// Transfers a license as support would. Returns when the entry is applied.
async fn move_license(trial: &Trial<'_>, from: DeviceId, to: DeviceId) -> Result<()> {
    let environment = &trial.environment;
    let license =
        environment.ask_until(KNOWN_WITHIN, |fold| fold.device(fold.slot_of(&from)?)?.license()).await?;
    let license = license.context("a terminal without a license")?;
    let (by, reason) = (Some("the suite".to_owned()), "a part of the attack".to_owned());
    let moved = AssignDevice { device: to.to_string(), swap: false, by, reason };
    let LicenseChanged { index, .. } =
        environment.local.nodes.api.post(endpoints::ASSIGN_DEVICE.at(license), &moved).await?;
    environment.wait_until_applied(index).await
}
