//! `muster license set`: changes the plan, the add-ons or the customer.

use super::ledger::{end_after, future_end, paid_length};
use super::statement::report;
use crate::cli::shared::confirmation::ask_if_warned;
use crate::cli::shared::lists::Consent;
use crate::cli::shared::options::{Global, Signature};
use anyhow::{Context as _, Result};
use clap::{ArgGroup, Args};
use events::ids::LicenseId;
use events::time::Timestamp;
use nodes_api::billing::{SelectPlan, SetAddOns, SetCustomer};
use nodes_api::endpoints;
use nodes_client::Api;
use nodes_client::exit::usage;
use ops_present::times;
use projector::names::same;
use projector::view::LicenseDetails;

/// Change a license's plan, add-ons or customer
#[derive(Args)]
#[command(
    group(ArgGroup::new("change").required(true).args(["plan", "add_on", "remove_add_on", "customer"])),
    mut_arg("reason", |it| it.required(false).default_value("").hide_default_value(true).required_unless_present("customer"))
)]
pub(crate) struct SetArguments {
    /// License ID (lic_…)
    license: LicenseId,
    /// The new plan. The end date and the add-ons stay. To cancel a scheduled change, set the current plan
    #[arg(long, value_name = "NAME")]
    plan: Option<String>,
    /// First day of the new plan, or an exact time [default: now]
    #[arg(long, value_name = "TIME", conflicts_with_all = ["add_on", "remove_add_on", "customer"])]
    on: Option<String>,
    /// Add an entitlement to those of the plan; can be repeated
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    add_on: Vec<String>,
    /// Last day of these add-ons, or an exact time [default: no end]
    #[arg(long, value_name = "TIME", value_parser = future_end, conflicts_with_all = ["plan", "remove_add_on", "customer"])]
    until: Option<Timestamp>,
    /// How long these add-ons last, such as 30d
    #[arg(long = "for", value_name = "DURATION", value_parser = paid_length, conflicts_with_all = ["until", "plan", "remove_add_on", "customer"])]
    duration: Option<u64>,
    /// End this add-on now
    #[arg(long, value_name = "NAME")]
    remove_add_on: Option<String>,
    /// Your ID of the customer. Pass "" to erase it
    #[arg(long, value_name = "TEXT")]
    customer: Option<String>,
    #[command(flatten)]
    _consent: Consent,
    #[command(flatten)]
    signature: Signature,
}

pub(super) async fn run(global: &Global, api: &Api, arguments: SetArguments) -> Result<()> {
    match arguments {
        SetArguments { license, plan: Some(plan), on, signature, .. } => {
            let Signature { reason, by } = signature;
            let starts = on.map(|text| times::start(&text, times::now(), false)).transpose();
            let starts = starts.map_err(|why| usage(format!("--on: {why}")))?;
            let request = SelectPlan { plan, starts, by: Some(by), reason };
            let send = || api.post(endpoints::SELECT_PLAN.at(license), &request);
            ask_if_warned(send()).await?;
            report(global, &send().await?)
        }
        SetArguments { license, customer: Some(customer), .. } => {
            let request = SetCustomer { customer: Some(customer).filter(|it| !it.is_empty()), by: None };
            report(global, &api.post(endpoints::SET_CUSTOMER.at(license), &request).await?)
        }
        SetArguments { license, .. } => {
            let read = || api.get(endpoints::SHOW_LICENSE_DETAILS.at(license));
            let before = read().await?;
            let (add_ons, until) = requested_add_ons(&before, &arguments)?;
            let Signature { reason, by } = arguments.signature;
            let request = SetAddOns { add_ons, until, by: Some(by), reason };
            let is_changed = || async { Ok(read().await?.version > before.version) };
            let send = || {
                api.post_unless_changed(
                    endpoints::SET_ADD_ONS.at(license),
                    &request,
                    before.version,
                    is_changed,
                )
            };
            ask_if_warned(send()).await?;
            report(global, &send().await?.context("the license has just changed; run the command again")?)
        }
    }
}

/// The API takes either all permanent add-ons, or some temporary ones with their end.
fn requested_add_ons(
    license: &LicenseDetails,
    arguments: &SetArguments,
) -> Result<(Vec<String>, Option<Timestamp>)> {
    let temporary = |given: &String| license.temporary_add_ons.iter().find(|(name, _)| same(given, name));
    if let Some(removed) = &arguments.remove_add_on {
        return Ok(match temporary(removed) {
            // This time is in the cluster's past, whatever this machine's clock shows.
            Some((name, _)) => (vec![name.clone()], Some(license.created_at)),
            None => (license.add_ons.iter().filter(|name| !same(removed, name)).cloned().collect(), None),
        });
    }
    let Some(until) = arguments.until.or(end_after(None, arguments.duration)) else {
        let new =
            arguments.add_on.iter().filter(|given| !license.add_ons.iter().any(|name| same(given, name)));
        return Ok((license.add_ons.iter().chain(new).cloned().collect(), None));
    };
    // A duration counts from now, so it would overlap the time that is left.
    let mut running = arguments.add_on.iter().filter_map(temporary);
    match running.find(|(_, end)| arguments.duration.is_some() || **end > until) {
        Some((name, end)) => Err(usage(format!(
            "{name} already lasts until {end}; give a later day in --until, or end it with --remove-add-on. A shorter \
             gift that outlasts a shop's credit can be given in the console"
        ))),
        None => Ok((arguments.add_on.clone(), Some(until))),
    }
}
