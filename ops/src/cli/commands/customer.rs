//! `muster customer`.

use super::retention::status;
use crate::cli::shared::lists::Consent;
use crate::cli::shared::options::Global;
use crate::cli::shared::time_text::when;
use anyhow::Result;
use clap::{Args, Subcommand};
use events::span::in_words;
use nodes_api::{CustomerErasure, EraseCustomer, RetentionStatus, endpoints};
use nodes_client::confirmation::Confirmation;
use nodes_client::stderr::say;
use ops_present::output::joined;
use ops_present::views::erasure::erasure_warnings;
use projector::view::CustomerRecords;

#[derive(Subcommand)]
pub(crate) enum CustomerCommand {
    Erase(EraseArguments),
}

/// Erase a customer's labels, references, reasons and network digests
///
/// No command or route shows them afterwards, and they leave the encrypted files when the log expires (`muster
/// retention`). Service continues; to end it, cancel the license. The command takes no reason, because a reason might name the customer.
#[derive(Args)]
pub(crate) struct EraseArguments {
    /// A whole customer, reference or label, or the ID of a license or a device
    name: String,
    #[command(flatten)]
    consent: Consent,
    /// Name of the operator who makes the change, recorded in the log
    #[arg(long, value_name = "NAME", env = "USER", default_value = "operator")]
    by: String,
}

pub(crate) async fn run(global: &Global, CustomerCommand::Erase(arguments): CustomerCommand) -> Result<()> {
    let (EraseArguments { name, consent, by }, api) = (arguments, global.api()?);
    let request = EraseCustomer { name, confirm: false, by: Some(by) };
    let found: CustomerErasure =
        Confirmation::Unasked.during(api.post(endpoints::ERASE_CUSTOMER, &request)).await.0?;
    let records = records_text(&found.records);
    let retention = status(&api).await?;
    if Confirmation::current() == Confirmation::DryRun {
        let files = files_text(&found, &retention);
        return global.print(&found, |_| format!("{records}\n{files}\nnothing was changed"));
    }
    say(&records);
    consent.require("Erase it?")?;
    let erased = api.post(endpoints::ERASE_CUSTOMER, &EraseCustomer { confirm: true, ..request }).await?;
    let index = erased.index.unwrap_or_default();
    global.print(&erased, |_| format!("erased at log index {index}. {}", files_text(&erased, &retention)))
}

fn files_text(erasure: &CustomerErasure, retention: &RetentionStatus) -> String {
    let age = retention.scheduled_max_age_seconds.or(retention.max_age_seconds);
    let until = match (erasure.files_expire_at, age) {
        (Some(time), _) => format!("until {}", when(time)),
        (None, None) => "until you turn expiry on with `muster retention set`".to_owned(),
        (None, Some(age)) => format!(
            "for about {}, and until these holds are released: {}",
            in_words(age),
            joined(retention.holds.keys(), ", ")
        ),
    };
    format!("The nodes' encrypted files keep the text {until}")
}

fn records_text(records: &CustomerRecords) -> String {
    let licenses = records.licenses.union(&records.former_licenses).map(ToString::to_string);
    let devices = records.devices.union(&records.licensed_devices).map(ToString::to_string);
    let warnings = erasure_warnings(records).into_iter().map(|warning| format!("\nwarning: {warning}"));
    format!(
        "This erases the personal data of:\n  {}{}",
        joined(licenses.chain(devices), "\n  "),
        joined(warnings, "")
    )
}
