//! `muster license list`.

use crate::cli::shared::durations;
use crate::cli::shared::lists::{Changed, named};
use crate::cli::shared::options::Global;
use crate::cli::shared::time_text::when;
use anyhow::Result;
use clap::Args;
use events::ids::CodeBatchId;
use nodes_api::{LicenseQuery, endpoints};
use nodes_client::Api;
use ops_present::listing::Listing;
use ops_present::output::Column;
use ops_present::times::Unit;
use ops_present::views::sales::license_status;
use projector::view::{LicenseState, LicenseView};

#[derive(Args)]
pub(crate) struct ListArguments {
    /// Only licenses in this state: active, suspended or expired
    #[arg(long, value_name = "STATE", value_parser = parse_state)]
    state: Option<LicenseState>,
    /// Only licenses that this reseller sold
    #[arg(long, value_name = "NAME")]
    reseller: Option<String>,
    /// Only licenses from this code batch (cba_…)
    #[arg(long, value_name = "BATCH")]
    batch: Option<CodeBatchId>,
    /// Only licenses with this customer or order reference
    #[arg(long, value_name = "REFERENCE")]
    reference: Option<String>,
    /// Only licenses that end within this duration, such as 30d; a plain number means days. This includes those that have
    /// ended, unless you add `--state active`
    #[arg(long, value_name = "TIME", value_parser = durations::span(Unit::Days))]
    ends_within: Option<u64>,
    /// Only canceled licenses, whether or not they have ended
    #[arg(long)]
    cancelled: bool,
    /// Sort by this field [default: created]
    #[arg(long, value_name = "FIELD", value_parser = ["created", "changed", "expires"])]
    order: Option<String>,
    #[command(flatten)]
    changed: Changed,
    /// Maximum number of results
    #[arg(long, value_name = "N", default_value_t = usize::MAX, hide_default_value = true)]
    limit: usize,
}

pub(super) async fn run(global: &Global, api: &Api, arguments: &ListArguments) -> Result<()> {
    let query = LicenseQuery {
        // Nodes of 0.5.0 default to `false`.
        include_unassigned: Some(true),
        state: arguments.state,
        reseller: arguments.reseller.clone(),
        batch: arguments.batch,
        reference: arguments.reference.clone(),
        ends_before: arguments
            .ends_within
            .map(|seconds| ops_present::times::now().plus_millis(seconds.saturating_mul(1_000))),
        cancelled: arguments.cancelled.then_some(true),
        order: named(arguments.order.as_deref())?,
        changed_since: arguments.changed.changed_since,
        descending: arguments.changed.descending.then_some(true),
        ..Default::default()
    };
    let listing = Listing::new(global.format(), COLUMNS);
    listing.print(api, endpoints::LICENSES.with(&query), arguments.limit, "license").await
}

fn parse_state(text: &str) -> Result<LicenseState, String> {
    let all = [LicenseState::Active, LicenseState::Suspended, LicenseState::Expired];
    let known = all.into_iter().find(|state| state.into_str().eq_ignore_ascii_case(text));
    known.ok_or_else(|| "expected active, suspended or expired".to_owned())
}

const COLUMNS: &[Column<LicenseView>] = &[
    ("license", |license| license.license.to_string()),
    ("state", |license| license_status(license).to_owned()),
    ("plan", |license| license.plan.name.clone()),
    ("device", device_text),
    ("ends", |license| when(license.expires)),
    ("reseller", |license| license.reseller.clone()),
];

fn device_text(license: &LicenseView) -> String {
    if license.unassigned { "none".to_owned() } else { license.device.to_string() }
}
