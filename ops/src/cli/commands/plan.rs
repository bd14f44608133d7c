//! `muster plan`: manages the plan catalog.

use crate::cli::shared::durations::span;
use crate::cli::shared::lists::Consent;
use crate::cli::shared::options::{Global, Signature};
use anyhow::Result;
use clap::Subcommand;
use nodes_api::billing::{DefinePlan, PlanCatalog};
use nodes_api::{Done, endpoints};
use nodes_client::exit::usage;
use ops_present::listing::pages;
use ops_present::output::{Column, table};
use ops_present::times::{Unit, in_words};
use ops_present::views::ledger::grace_text;
use ops_present::views::sales::entitlements_text;
use projector::names::same;
use projector::view::PlanView;

#[derive(Subcommand)]
pub(crate) enum PlanCommand {
    /// List the plans in the catalog
    List,
    /// Add a plan to the catalog, or edit it
    ///
    /// An edit applies to all licenses and unused codes that have the plan, and keeps their add-ons. Special orders with
    /// other entitlements stay as they are.
    Set {
        /// The name of the plan
        name: String,
        /// An entitlement of the plan; can be repeated. Pass "" for none [default: unchanged]
        #[arg(long, value_name = "NAME", value_delimiter = ',')]
        entitlement: Option<Vec<String>>,
        /// How long the terminals of new licenses may play offline [default: unchanged, or 72h]
        #[arg(long = "lease", value_name = "DURATION", value_parser = span(Unit::Hours))]
        lease_hours: Option<u64>,
        /// How long service continues after a paid period has run out, such as 7d; at most 30 days [default: unchanged, or 3d]
        #[arg(long, value_name = "DAYS", value_parser = span(Unit::Days))]
        grace: Option<u64>,
        #[command(flatten)]
        _consent: Consent,
        #[command(flatten)]
        signature: Signature,
    },
}

const COLUMNS: &[Column<PlanView>] = &[
    ("plan", |plan| plan.name.clone()),
    ("lease", |plan| in_words(plan.lease_seconds.into())),
    ("grace", |plan| grace_text(plan.grace_seconds)),
    ("entitlements", |plan| entitlements_text(&plan.entitlements)),
];

pub(crate) async fn run(global: &Global, command: PlanCommand) -> Result<()> {
    let api = global.api()?;
    match command {
        PlanCommand::List => global.print(&api.get(endpoints::LIST_PLANS).await?, |catalog: &PlanCatalog| {
            table(&catalog.plans, COLUMNS)
        }),
        PlanCommand::Set {
            name,
            entitlement,
            lease_hours,
            grace,
            signature: Signature { reason, by },
            ..
        } => {
            let mut entitlements = match entitlement {
                Some(entitlements) => entitlements,
                None => {
                    let catalog: PlanCatalog = api.get(endpoints::LIST_PLANS).await?;
                    let known = catalog.plans.into_iter().find(|plan| same(&plan.name, &name));
                    known.ok_or_else(|| usage("a new plan requires --entitlement"))?.entitlements
                }
            };
            entitlements.retain(|name| !name.trim().is_empty());
            let lease_seconds =
                lease_hours.map(u32::try_from).transpose().map_err(|_| usage("--lease is too large"))?;
            let grace_seconds =
                grace.map(u32::try_from).transpose().map_err(|_| usage("--grace is more than 30 days"))?;
            let grace = grace_seconds
                .map(|seconds| format!("the grace period: {}, and ", grace_text(seconds)))
                .unwrap_or_default();
            let what =
                format!("the plan {name} has {grace}the entitlements: {}", entitlements_text(&entitlements));
            let request =
                DefinePlan { name, entitlements, lease_seconds, grace_seconds, by: Some(by), reason };
            let done = api.post(endpoints::DEFINE_PLAN, &request).await?;
            pages::warn(done.warning.as_deref());
            global.print(&done, |done: &Done| match done.duplicate {
                true => format!("{what}; this was already the case, so nothing changed"),
                false => format!("{what}; done at log index {}", done.index),
            })
        }
    }
}
