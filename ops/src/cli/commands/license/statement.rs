//! `muster license statement`: shows licenses with their payments and holds.

use crate::cli::shared::options::Global;
use anyhow::Result;
use clap::{ArgGroup, Args};
use events::ids::{DeviceId, LicenseId};
use nodes_api::billing::{LicenseChanged, LicenseDetailsQuery};
use nodes_api::endpoints;
use nodes_client::Api;
use nodes_client::exit::{REFUSED, coded};
use ops_present::listing::{Listing, pages};
use ops_present::output::{Column, or_dash};
use ops_present::views::ledger::{credit_text, hold_text, payment_text, status_text, term_summary};
use ops_present::views::sales::entitlements_text;
use projector::view::LicenseDetails;

/// Show a license's payments and holds, or list a customer's licenses
#[derive(Args)]
#[command(group(ArgGroup::new("which").required(true).args(["license", "device", "customer", "unassigned"])))]
pub(crate) struct StatementArguments {
    /// License ID (lic_…)
    license: Option<LicenseId>,
    /// Show the license of this device
    #[arg(long, value_name = "DEVICE")]
    device: Option<DeviceId>,
    /// List the licenses with this customer reference
    #[arg(long, value_name = "TEXT")]
    customer: Option<String>,
    /// List the licenses that have no device
    #[arg(long)]
    unassigned: bool,
}

pub(crate) const COLUMNS: &[Column<LicenseDetails>] = &[
    ("license", |it| it.license.to_string()),
    ("status", |it| status_text(&it.term)),
    ("plan", |it| it.plan.clone()),
    ("ends", |it| if it.term.endless { "never".to_owned() } else { or_dash(it.term.ends) }),
    ("device", |it| or_dash(it.device)),
    ("customer", |it| or_dash(it.customer.as_ref())),
    ("reference", |it| or_dash(it.reference.as_ref())),
];

pub(super) async fn run(global: &Global, api: &Api, arguments: StatementArguments) -> Result<()> {
    let license = match arguments.device {
        Some(device) => Some(license_of(api, device).await?),
        None => arguments.license,
    };
    if let Some(license) = license {
        return global.print(&api.get(endpoints::SHOW_LICENSE_DETAILS.at(license)).await?, statement);
    }
    let query = LicenseDetailsQuery {
        has_device: arguments.customer.is_none().then_some(false),
        customer: arguments.customer,
        ..Default::default()
    };
    Listing::new(global.format(), COLUMNS)
        .print(api, endpoints::LIST_LICENSE_DETAILS.with(&query), usize::MAX, "license")
        .await
}

async fn license_of(api: &Api, device: DeviceId) -> Result<LicenseId> {
    let detail = api.get(endpoints::DEVICE.at(device)).await?;
    let license = detail.license.map(|license| license.license);
    license.ok_or_else(|| coded(REFUSED, format!("{device} has no license")))
}

pub(super) fn report(global: &Global, changed: &LicenseChanged) -> Result<()> {
    pages::warn(changed.warning.as_deref());
    global.print(changed, |changed| match changed.duplicate {
        true => format!("{}this was already the case, so nothing changed", summary(&changed.license)),
        false => format!("{}done at log index {}", summary(&changed.license), changed.index),
    })
}

fn summary(license: &LicenseDetails) -> String {
    let term = &license.term;
    let is_unpaid = term.status == "not_started" && term.paid_again_at.is_none();
    let facts = [
        ("customer", license.customer.clone()),
        ("reference", license.reference.clone()),
        ("device", Some(license.device.map_or_else(|| "none".to_owned(), |device| device.to_string()))),
        ("plan", Some(format!("{} ({})", license.plan, entitlements_text(&license.entitlements)))),
        ("next plan", license.next_plan.as_ref().map(|next| format!("{} from {}", next.name, next.starts))),
        ("unused credit", (term.credit_seconds > 0).then(|| credit_text(term.credit_seconds))),
        ("cancelled", term.cancels_at.map(|end| format!("as of {end}"))),
        ("paid until", term.paid_until.filter(|paid| Some(*paid) != term.ends).map(|paid| paid.to_string())),
        ("next period", term.paid_again_at.map(|start| format!("from {start}"))),
        ("successor", license.successor.map(|successor| successor.to_string())),
        ("next step", is_unpaid.then(|| "record a payment with `muster license pay …`".to_owned())),
    ];
    let holds =
        license.holds.iter().filter(|hold| hold.is_open()).map(|hold| ("hold", Some(hold_text(hold))));
    let add_ons =
        license.temporary_add_ons.iter().map(|(name, end)| ("add-on", Some(format!("{name} until {end}"))));
    let mut text = format!("{} is {}\n", license.license, term_summary(term));
    text.extend(
        facts
            .into_iter()
            .chain(add_ons)
            .chain(holds)
            .filter_map(|(name, value)| Some(format!("{name:<15}{}\n", value?))),
    );
    text
}

fn statement(license: &LicenseDetails) -> String {
    let named =
        |reference: &Option<String>| reference.as_ref().map(|it| format!(" ({it})")).unwrap_or_default();
    let payments = license.payments.iter().map(|it| {
        let note = if it.refunded {
            ", refunded"
        } else if it.superseded {
            ", superseded"
        } else {
            ""
        };
        (it.index, format!("{}{}{note}", payment_text(it), named(&it.reference)))
    });
    let holds = license.holds.iter().map(|it| {
        (
            it.index,
            format!(
                "{}{}, {}, owner: {}",
                hold_text(it),
                named(&it.reference),
                it.status,
                or_dash(it.owner.as_ref())
            ),
        )
    });
    let changes =
        license.changes.iter().map(|it| (it.index, format!("{} by {}: {}", it.summary(), it.by, it.reason)));
    let mut lines: Vec<_> = payments.chain(holds).chain(changes).collect();
    lines.sort_by_key(|(index, _)| *index);
    let mut text = summary(license);
    text.extend(lines.into_iter().map(|(index, line)| format!("log index {index}: {line}\n")));
    text
}
