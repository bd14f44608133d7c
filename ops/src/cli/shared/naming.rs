//! Sets labels and references of units, codes and licenses, from the command line or a list.

use super::lists::{Consent, ROWS_UNASKED_MAX, by_reason, read_rows, send_in_parts};
use super::options::Global;
use anyhow::Result;
use clap::Args;
use events::ids::{DeviceId, LicenseId};
use events::limits::{LABELS_PER_EVENT_MAX, NAMING_CHARS_MAX};
use events::text::bare;
use nodes_api::endpoint::Address;
use nodes_api::{
    DeviceLabel, LabelUnits, NamingQuery, PartialNaming, PlainCode, ROWS_MAX, ReferToLicense, ReferenceRow,
    RowsDone, SetReferences, endpoints,
};
use nodes_client::Api;
use nodes_client::exit::{REFUSED, answered, in_words, usage};
use nodes_client::files::read_list;
use ops_present::exit_code::code_of;
use ops_present::output::counted;
use projector::Decline;
use provisioning::codes::UniqueCodeReader;
use provisioning::table::Row;
use serde::Serialize;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use zeroize::Zeroizing;

const SKIP_UNKNOWN: NamingQuery = NamingQuery { skip_unknown: Some(true) };

/// Record the label printed on a terminal, so that `muster find` can look the device up by it
///
/// An erased label is removed from the state and from all responses, but remains in the encrypted log.
#[derive(Args)]
pub(crate) struct LabelArguments {
    /// Device ID (dev_…)
    #[arg(value_name = "DEVICE", required_unless_present = "list")]
    device: Option<DeviceId>,
    /// The label printed on the terminal
    #[arg(value_name = "LABEL", required_unless_present_any = ["list", "erase"])]
    label: Option<String>,
    /// Erase the label
    #[arg(long, conflicts_with = "label")]
    erase: bool,
    /// Set many labels from a CSV file with the columns device,label; an empty label erases the existing one
    #[arg(long, value_name = "FILE", conflicts_with_all = ["device", "label", "erase"])]
    list: Option<PathBuf>,
    #[command(flatten)]
    consent: Consent,
}

/// Record a customer or order reference for a license, so that `muster find` can look the license up by it
///
/// An erased reference is removed from the state and from all responses, but remains in the encrypted log.
#[derive(Args)]
pub(crate) struct LicenseReferenceArguments {
    /// License ID (lic_…)
    license: LicenseId,
    /// The customer or order reference
    #[arg(value_name = "REFERENCE", required_unless_present = "erase")]
    reference: Option<String>,
    /// Erase the reference
    #[arg(long, conflicts_with = "reference")]
    erase: bool,
}

/// The outcome of submitting a list.
#[derive(Default, Serialize)]
struct NamingTotals {
    named: usize,
    index: u64,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    refused: Vec<RefusedLine>,
}

#[derive(Serialize)]
struct RefusedLine {
    line: usize,
    why: String,
}

impl NamingTotals {
    /// Sends these lines in one request; the response reports which are `unknown`. If the cluster rejects the whole
    /// request, bisects the list to find the invalid lines, so that they do not block the valid
    /// ones.
    async fn send<T: Clone>(
        &mut self,
        (lines, unknown): (&[(usize, T)], Decline),
        send: impl AsyncFn(Vec<T>) -> Result<PartialNaming>,
    ) -> Result<()> {
        let mut parts = vec![lines];
        while let Some(part) = parts.pop() {
            match (send(part.iter().map(|(_, name)| name.clone()).collect()).await, part) {
                (Ok(done), _) => {
                    let lines = done.unknown.iter().filter_map(|place| part.get(*place));
                    self.refused
                        .extend(lines.map(|(line, _)| RefusedLine { line: *line, why: unknown.to_string() }));
                    self.named += part.len().saturating_sub(done.unknown.len());
                    self.index = done.index;
                }
                (Err(error), _) if code_of(&error) != REFUSED => return Err(error),
                (Err(error), [(line, _)]) => {
                    self.refused.push(RefusedLine { line: *line, why: in_words(&error) });
                }
                (Err(_), _) => {
                    let (first, second) = part.split_at(part.len() / 2);
                    parts.extend([second, first]);
                }
            }
        }
        Ok(())
    }

    /// Whether a name can be stored. If not, its line is rejected without a request.
    fn takes(&mut self, line: usize, name: &str) -> bool {
        let why = if name.chars().count() > NAMING_CHARS_MAX {
            format!("it has more than {NAMING_CHARS_MAX} characters")
        } else if is_scientific(name) {
            // It would replace the real name, and give several customers or orders the same one.
            "a spreadsheet has rounded this number; export the column as text".to_owned()
        } else {
            return true;
        };
        self.refused.push(RefusedLine { line, why });
        false
    }

    /// Prints the totals, and the lines that were refused.
    fn finish(mut self, global: &Global, noun: &str) -> Result<()> {
        self.refused.sort_by_key(|refused| refused.line);
        global.print(&self, |totals| {
            let done = format!("{} updated at log index {}", counted(totals.named, noun), totals.index);
            let refused =
                by_reason(totals.refused.iter().map(|refused| (refused.line, refused.why.as_str())));
            [vec![done], refused].concat().join("\n")
        })?;
        match self.refused.len() {
            0 => Ok(()),
            left => Err(answered(
                REFUSED,
                format!("{} not applied; correct the list and submit it again", counted(left, "line")),
            )),
        }
    }
}

pub(crate) async fn label(global: &Global, arguments: LabelArguments) -> Result<()> {
    let Some(list) = &arguments.list else {
        let device = arguments.device.ok_or_else(|| usage("specify a device and its label, or --list"))?;
        let what = if arguments.label.is_some() { "set" } else { "erased" };
        let body = LabelUnits { labels: vec![DeviceLabel { device, label: arguments.label }], by: None };
        let done = global.api()?.post(endpoints::LABEL_DEVICES, &body).await?;
        let totals = NamingTotals { named: 1, index: done.index, ..NamingTotals::default() };
        return global.print(&totals, |_| format!("label of {device} {what} at log index {}", done.index));
    };
    let (mut labels, api) = (read_labels(list)?, global.api()?);
    let erased = labels.iter().filter(|(_, unit)| unit.label.is_none()).count();
    if erased > ROWS_UNASKED_MAX {
        arguments.consent.ask(global, &format!("Erase the labels of {}?", counted(erased, "unit")))?;
    }
    let (mut totals, rows) = (NamingTotals::default(), labels.len());
    labels.retain(|(line, unit)| totals.takes(*line, unit.label.as_deref().unwrap_or_default()));
    let send = async |labels| {
        api.post(endpoints::LABEL_DEVICES.with(&SKIP_UNKNOWN).read_as(), &LabelUnits { labels, by: None })
            .await
    };
    let send = async |some: &[(usize, DeviceLabel)]| totals.send((some, Decline::UnknownDevice), &send).await;
    send_in_parts(global, (rows, "unit"), labels.chunks(LABELS_PER_EVENT_MAX), send).await?;
    totals.finish(global, "label")
}

/// Whether `text` is in scientific notation, such as `1.23457E+12`.
fn is_scientific(text: &str) -> bool {
    text.to_ascii_uppercase().contains("E+") && text.replace(',', ".").parse::<f64>().is_ok()
}

/// Reads the labels in a list, with their line numbers.
fn read_labels(list: &Path) -> Result<Vec<(usize, DeviceLabel)>> {
    let mut seen = BTreeSet::new();
    let labels = read_rows(list, &read_list(list)?, &["device", "label"], |row| {
        let device: DeviceId = bare(row.cell(0)).to_ascii_lowercase().parse()?;
        anyhow::ensure!(seen.insert(device), "{device} appears twice");
        let label = Some(row.one_line(1)).filter(|label| !label.is_empty());
        Ok((row.line, DeviceLabel { device, label }))
    })?;
    match labels.is_empty() {
        true => Err(usage(format!("{} lists no units", list.display()))),
        false => Ok(labels),
    }
}

pub(crate) async fn refer_to_license(global: &Global, arguments: LicenseReferenceArguments) -> Result<()> {
    let body = ReferToLicense { reference: arguments.reference, by: None };
    let done = global.api()?.post(endpoints::REFER_TO_LICENSE.at(arguments.license), &body).await?;
    global.print(&done, |done| match (&body.reference, done.duplicate) {
        (_, true) => "already up to date; nothing changed".to_owned(),
        (Some(reference), false) => format!("reference {reference} set at log index {}", done.index),
        (None, false) => format!("erased at log index {}", done.index),
    })
}

/// Sets code references from a CSV file with the columns code,reference. An empty reference erases the existing one.
pub(crate) async fn refer_to_codes(global: &Global, list: &Path, consent: Consent) -> Result<()> {
    // Report every error that can be detected locally before sending anything.
    let mut seen = UniqueCodeReader::default();
    let mut rows = read_rows(list, &read_list(list)?, &["code", "reference"], |row| {
        seen.read(row.cell(0))?;
        Ok(row)
    })?;
    rows.sort_by(|one, other| one.cell(1).cmp(other.cell(1)));
    let api = global.api()?;
    let erased = rows.iter().filter(|row| row.cell(1).is_empty()).count();
    if erased > ROWS_UNASKED_MAX {
        consent.ask(global, &format!("Erase the references of {}?", counted(erased, "code")))?;
    }
    let (mut totals, count) = (NamingTotals::default(), rows.len());
    rows.retain(|row| totals.takes(row.line, row.cell(1)));
    let send = async |some: &[Row]| {
        let reference = |row: &Row| Some(row.one_line(1)).filter(|text| !text.is_empty());
        let code = |row: &Row| PlainCode(Zeroizing::new(row.cell(0).to_owned()));
        let line = |row: &Row| {
            (row.line, ReferenceRow { code: Some(code(row)), license: None, reference: reference(row) })
        };
        let lines: Vec<_> = some.iter().map(line).collect();
        totals.send((&lines, Decline::UnknownCode), async |rows| set_references(&api, rows).await).await
    };
    send_in_parts(global, (count, "code"), rows.chunks(ROWS_MAX), send).await?;
    totals.finish(global, "reference")
}

async fn set_references(api: &Api, references: Vec<ReferenceRow>) -> Result<PartialNaming> {
    let RowsDone { index, rows } =
        api.post(endpoints::SET_REFERENCES, &SetReferences { references, by: None }).await?;
    let unknown = rows.into_iter().filter_map(|row| row.refused).flat_map(|refusal| refusal.rows).collect();
    Ok(PartialNaming { index, duplicate: false, unknown })
}
