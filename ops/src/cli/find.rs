//! `muster find`: finds a device, license or source by what a customer reads out.

use super::Global;
use super::device::{ask_story, human_present};
use anyhow::Result;
use clap::Args;
use control::api::Api;
use control::exit::{CHECK_FAILED, answered};
use control::output::{Format, Table};
use events::ids::DeviceId;
use nodes::api::shapes::{FoundBy, FoundLicense, SearchAnswer, SearchResult};
use std::collections::BTreeSet;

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
    let words = arguments.words.join(" ");
    let api = global.api()?;
    let answer: SearchAnswer = api.get_where("/v1/search", &[("words", words)]).await?;
    let present = match global.format() {
        Format::Human => present(&api, &answer).await,
        Format::Json => None,
    };
    global.format().print(&answer, |answer| human(answer) + &present.unwrap_or_default())?;
    if !answer.found.is_empty() {
        return Ok(());
    }
    Err(answered(CHECK_FAILED, answer.why.unwrap_or_else(|| "nothing has this name".to_owned())))
}

/// If all that was found is one device: how it stands, why, and what to do.
async fn present(api: &Api, answer: &SearchAnswer) -> Option<String> {
    let device = the_device(answer)?;
    let story = ask_story(api, device, false).await.ok()?;
    Some(format!("\n{}history       `muster device explain {device}`\n", human_present(&story)))
}

fn the_device(answer: &SearchAnswer) -> Option<DeviceId> {
    let devices: BTreeSet<_> = answer.found.iter().map(|found| Some(found.device.as_ref()?.device)).collect();
    let only = devices.first().copied().flatten();
    only.filter(|_| devices.len() == 1 && !answer.more)
}

fn human(answer: &SearchAnswer) -> String {
    match (&answer.found[..], &answer.similar[..]) {
        ([], []) => "nothing found".to_owned(),
        ([], similar) => format!("nothing found, but these are similar:\n{}", table(similar)),
        (found, _) if answer.more => {
            format!("{}there are more results; give more of the name\n", table(found))
        }
        (found, _) => table(found),
    }
}

fn table(found: &[SearchResult]) -> String {
    let mut table =
        Table::with_head(&["found by", "device", "stands", "label", "license", "reference", "source"]);
    for found in found {
        let or_none = |text: Option<String>| text.unwrap_or_else(|| "-".to_owned());
        let device = found.device.as_ref();
        let license = found.license.as_ref();
        table.row([
            in_words(found).to_owned(),
            or_none(device.map(|device| device.device.to_string())),
            or_none(device.map(|device| device.legitimacy.to_string())),
            or_none(device.and_then(|device| device.label.clone())),
            or_none(license.map(sold)),
            or_none(license.and_then(|license| license.reference.clone())),
            or_none(found.source.as_ref().map(ToString::to_string)),
        ]);
    }
    table.to_string()
}

/// How the words matched.
pub(crate) fn in_words(found: &SearchResult) -> &'static str {
    match found.by {
        FoundBy::DeviceId => "id",
        FoundBy::Label => "label",
        FoundBy::Code => "code",
        FoundBy::LicenseId => "license",
        FoundBy::Reference => "reference",
        FoundBy::Source => "source",
        FoundBy::Case => "case",
    }
}

pub(crate) fn sold(license: &FoundLicense) -> String {
    match (&license.license, license.is_void) {
        (Some(license), false) => license.to_string(),
        (Some(license), true) => format!("{license}, which has another code now"),
        (None, true) => "void code".to_owned(),
        (None, false) => "code not redeemed".to_owned(),
    }
}
