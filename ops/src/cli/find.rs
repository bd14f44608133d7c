//! `muster find`: finds a device, license or source by what a customer reads out.

use super::Global;
use super::device::ask_story;
use super::device_text::human_present;
use anyhow::Result;
use clap::Args;
use control::api::Api;
use control::exit::{CHECK_FAILED, answered};
use control::output::{Format, or_dash, table};
use control::views::search::{found_by, license_text, only_device, search, service_text};
use nodes::api::shapes::{SearchAnswer, SearchResult};

/// Find a device, a license or a source by what a customer reads out.
///
/// Takes the beginning of a device's id, the label printed on its case, an activation code, a customer's or an order's
/// reference, a source, or the number that a restricted terminal shows. Upper case, blanks and dashes do not matter. If
/// it finds one device, it also says how that stands, why, until when, and what to do. Ends with 5 if nothing is found;
/// then it lists what differs by a typing error or two.
#[derive(Args)]
pub(crate) struct FindArguments {
    /// The words that were read out
    #[arg(value_name = "WORDS", required = true)]
    words: Vec<String>,
}

pub(crate) async fn run(global: &Global, arguments: FindArguments) -> Result<()> {
    let api = global.api()?;
    let answer = search(&api, &arguments.words.join(" ")).await?;
    let present = match global.format() {
        Format::Human => present(&api, &answer).await,
        Format::Json => None,
    };
    global.print(&answer, |answer| human(answer) + &present.unwrap_or_default())?;
    if !answer.found.is_empty() {
        return Ok(());
    }
    Err(answered(CHECK_FAILED, answer.why.unwrap_or_else(|| "nothing has this name".to_owned())))
}

/// If all that was found is one device: how it stands, why, and what to do.
async fn present(api: &Api, answer: &SearchAnswer) -> Option<String> {
    let device = only_device(answer)?;
    let story = ask_story(api, device, false).await.ok()?;
    Some(format!("\n{}history       `muster device explain {device}`\n", human_present(&story)))
}

fn human(answer: &SearchAnswer) -> String {
    match (&answer.found[..], &answer.similar[..]) {
        ([], []) => "nothing found".to_owned(),
        ([], similar) => format!("nothing found, but these are similar:\n{}", human_table(similar)),
        (found, _) if answer.more => {
            format!("{}there are more results; give more of the name\n", human_table(found))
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
            ("stands", |found| or_dash(found.device.as_ref().map(|device| device.legitimacy))),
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
