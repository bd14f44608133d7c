//! `muster license set`: changes the plan, the add-ons or the customer.

use super::assignment::{self, AssignmentCommand};
use super::ledger::end;
use super::subscription::{PlanArguments, change_plan};
use crate::cli::shared::lists::Consent;
use crate::cli::shared::options::{Global, Signature};
use anyhow::Result;
use clap::{ArgGroup, Args};
use control::times::now;
use events::ids::LicenseId;
use events::time::Timestamp;
use nodes_api::endpoints;
use nodes_client::Api;
use nodes_client::exit::usage;
use projector::names::same;

/// Change a license's plan, add-ons or customer
#[derive(Args)]
#[command(
    group(ArgGroup::new("change").required(true).args(["plan", "add_on", "customer"])),
    mut_arg("reason", |it| it.required(false).default_value("").hide_default_value(true).required_unless_present("customer"))
)]
pub(crate) struct SetArguments {
    /// License ID (lic_…)
    license: LicenseId,
    /// The new plan. The end date and the add-ons stay. To cancel a scheduled change, set the current plan
    #[arg(long, value_name = "NAME")]
    plan: Option<String>,
    /// First day of the new plan, or an exact time [default: now]
    #[arg(long, value_name = "TIME", conflicts_with_all = ["add_on", "customer"])]
    on: Option<String>,
    /// An entitlement in addition to the plan; can be repeated. These replace all permanent add-ons, so pass "" for none
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    add_on: Option<Vec<String>>,
    /// Give these add-ons until the end of this day or for a duration, and keep all others
    #[arg(long, visible_alias = "for", value_name = "TIME", value_parser = end, conflicts_with_all = ["plan", "customer"])]
    until: Option<Timestamp>,
    /// Your ID of the customer. Pass "" to erase it
    #[arg(long, value_name = "TEXT")]
    customer: Option<String>,
    #[command(flatten)]
    consent: Consent,
    #[command(flatten)]
    signature: Signature,
}

pub(super) async fn run(global: &Global, api: &Api, arguments: SetArguments) -> Result<()> {
    let SetArguments { license, plan, on, add_on, until, customer, consent, signature } = arguments;
    if let Some(plan) = plan {
        return change_plan(global, api, PlanArguments { license, plan, entitlement: None, on, signature })
            .await;
    }
    // A date in the past is the way to end an add-on.
    if let Some(until) = until.filter(|until| *until > now()) {
        let current = api.get(endpoints::SHOW_LICENSE_DETAILS.at(license)).await?.temporary_add_ons;
        let is_named = |name: &str| add_on.iter().flatten().any(|given| same(given, name));
        if let Some((name, end)) = current.iter().find(|(name, end)| is_named(name) && **end > until) {
            return Err(usage(format!(
                "{name} already lasts until {end}; to shorten it, first end it with --until yesterday"
            )));
        }
    }
    let customer = customer.filter(|it| !it.is_empty());
    let command = match add_on {
        Some(entitlement) => {
            AssignmentCommand::AddOns { license, entitlement, until, _consent: consent, signature }
        }
        None => AssignmentCommand::Customer { license, erase: customer.is_none(), customer },
    };
    assignment::run(global, api, command).await
}
