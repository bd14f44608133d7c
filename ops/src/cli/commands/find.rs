//! `muster find`: looks up a device, license or source by an identifier that a customer provides.

use super::code::batches::RESELLERS;
use super::device::ask_story;
use super::license::statement::COLUMNS;
use crate::cli::shared::device_text::human_present;
use crate::cli::shared::options::Global;
use anyhow::Result;
use clap::Args;
use nodes_api::{SearchAnswer, SearchResult};
use nodes_client::Api;
use nodes_client::exit::{CHECK_FAILED, answered};
use ops_present::output::{Format, or_dash, table};
use ops_present::views::search::{
    found_by, license_text, network_text, only_device, search_with_invoices, service_text,
};

/// Look up a device, license or source by any identifier that a customer provides
///
/// Accepts a device ID prefix, the label printed on the terminal, an activation code, a customer or order reference, an
/// invoice number, a reseller's name, a NATS user (source), an IP address, the `adr_…` or `cst_…` digest in a flag, or the case number that a restricted
/// terminal shows. Case, spaces and dashes are ignored.
///
/// If exactly one device matches, the command also shows its state, the reason, how long it lasts, and what to do. If
/// nothing matches, it lists near matches (one or two typos) and exits with status 5.
#[derive(Args)]
pub(crate) struct FindArguments {
    /// Search terms
    #[arg(value_name = "WORDS", required = true)]
    words: Vec<String>,
}

pub(crate) async fn run(global: &Global, arguments: FindArguments) -> Result<()> {
    let api = global.api()?;
    let answer = search_with_invoices(&api, &arguments.words.join(" ")).await?;
    let present = match global.format() {
        Format::Human => present(&api, &answer).await,
        Format::Json => None,
    };
    let network = answer.network.as_ref().map(|it| network_text(it) + "\n").unwrap_or_default();
    let reseller =
        answer.reseller.as_ref().map(|it| table(std::slice::from_ref(it), RESELLERS)).unwrap_or_default();
    global.print(&answer, |answer| network + &reseller + &human(answer) + &present.unwrap_or_default())?;
    if !answer.found.is_empty() || !answer.licenses.is_empty() || answer.reseller.is_some() {
        return Ok(());
    }
    let unknown =
        "no match found; to find terminals by serial number, record it with `muster device label …`";
    Err(answered(CHECK_FAILED, answer.why.unwrap_or_else(|| unknown.to_owned())))
}

/// If exactly one device matched: its state, the reason, and what to do.
async fn present(api: &Api, answer: &SearchAnswer) -> Option<String> {
    let device = only_device(answer)?;
    let story = ask_story(api, device, false).await.ok()?;
    Some(format!("\n{}history       `muster device explain {device}`\n", human_present(&story)))
}

fn human(answer: &SearchAnswer) -> String {
    match (&answer.found[..], &answer.similar[..]) {
        ([], _) if !answer.licenses.is_empty() => table(&answer.licenses, COLUMNS),
        (found, _) if !answer.licenses.is_empty() => {
            format!("{}\n{}", table(&answer.licenses, COLUMNS), human_table(found))
        }
        ([], _) if answer.reseller.is_some() => String::new(),
        ([], []) => "nothing found".to_owned(),
        ([], similar) => format!("nothing found, but these are similar:\n{}", human_table(similar)),
        (found, _) if answer.more => {
            format!("{}there are more results; narrow the search\n", human_table(found))
        }
        (found, _) => human_table(found),
    }
}

fn human_table(found: &[SearchResult]) -> String {
    table(
        found,
        &[
            ("found by", |found| found_by(found).to_owned()),
            ("device", |found| or_dash(found.device.as_ref().map(|device| device.device))),
            ("state", |found| or_dash(found.device.as_ref().map(|device| device.legitimacy))),
            ("service", |found| {
                service_text(found.device.as_ref().and_then(|device| device.service.as_ref()))
            }),
            ("label", |found| or_dash(found.device.as_ref().and_then(|device| device.label.as_ref()))),
            ("license", |found| or_dash(found.license.as_ref().map(license_text))),
            ("reference", |found| or_dash(found.license.as_ref().and_then(|it| it.reference.as_ref()))),
            ("source", |found| or_dash(found.source.as_ref())),
        ],
    )
}
