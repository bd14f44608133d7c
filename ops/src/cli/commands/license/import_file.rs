//! Reads the CSV file of `muster license import`.

use super::date_column::{DateOrder, year_first};
use crate::cli::shared::lists::by_reason;
use anyhow::Result;
use control::output::counted;
use control::times::{self, TimeRole, Zone};
use events::text::{bare, with_plain_signs};
use events::time::Timestamp;
use nodes_api::billing::ImportedLicense;
use nodes_api::calendar;
use nodes_client::exit::usage;
use nodes_client::stderr::say;
use provisioning::table::{self, Row};
use std::collections::{HashMap, HashSet};
use std::path::Path;

/// The accepted names of each column, the documented one first. The first three columns are required.
const COLUMNS: [&[&str]; 5] = [
    &["customer"],
    &["plan"],
    &["ends", "end_date", "end", "expires", "paid_until"],
    &["device", "label", "device_label"],
    &["reference", "subscription"],
];
/// A file with this many invalid lines is read no further.
const INVALID_LINES_MAX: usize = 1_000;
const YEAR_2000: Timestamp = Timestamp::from_millis(946_684_800_000);

pub(super) struct ImportLine {
    pub(super) line: usize,
    pub(super) license: ImportedLicense,
}

/// Fails with all invalid lines, so that nothing is imported from a file that was saved wrongly.
pub(super) fn read(file: &Path, date_order: Option<DateOrder>, zone: &Zone) -> Result<Vec<ImportLine>> {
    let name = file.display();
    let text = nodes_client::files::read_list(file)?;
    let found = COLUMNS.map(|names| names.iter().copied().find(|name| table::has_column(&text, name)));
    // A missing optional column is read as `customer`, and ignored.
    let columns: [&str; 5] =
        std::array::from_fn(|at| found[at].unwrap_or(COLUMNS[if at < 3 { at } else { 0 }][0]));
    let read = if found[..3].contains(&None) { &columns[..3] } else { &columns };
    let mut reader = LineReader {
        zone,
        found,
        now: times::now(),
        devices: HashSet::new(),
        references: HashSet::new(),
        positions: HashMap::new(),
    };
    let unreadable = |error| usage(format!("{name}: {error}"));
    let mut rows = Vec::new();
    let mut incomplete = 0;
    for row in table::rows(&text, read).map_err(unreadable)? {
        let row = row.map_err(unreadable)?;
        incomplete += usize::from(!reader.is_complete(&row));
        rows.push(row);
        if incomplete == INVALID_LINES_MAX {
            break;
        }
    }
    let is_cut_short = incomplete == INVALID_LINES_MAX;
    let ends: Vec<_> = rows.iter().map(|row| (row.line, row.cell(2))).collect();
    let (ends, order) = year_first(&ends, date_order).map_err(|error| usage(format!("{name}, {error}")))?;
    let order = order.map(|order| format!("as {} ", order.in_words())).unwrap_or_default();
    say(&format!(
        "muster: reading the columns {}, and dates {order}in {zone}",
        Vec::from_iter(found.into_iter().flatten()).join(", ")
    ));

    let mut lines = Vec::new();
    let mut invalid = Vec::new();
    for (row, ends) in rows.iter().zip(&ends) {
        match reader.read(row, ends) {
            Ok(license) => lines.push(ImportLine { line: row.line, license }),
            Err(why) => invalid.push((row.line, why)),
        }
    }
    if is_cut_short || !invalid.is_empty() {
        let at_least = if is_cut_short { "at least " } else { "" };
        let count = counted(invalid.len(), "invalid line");
        return Err(usage(format!(
            "{name} has {at_least}{count}; nothing was imported\n{}",
            by_reason(invalid.into_iter()).join("\n")
        )));
    }
    if lines.is_empty() { Err(usage(format!("{name} lists no license"))) } else { Ok(lines) }
}

struct LineReader<'a> {
    zone: &'a Zone,
    found: [Option<&'a str>; 5],
    now: Timestamp,
    devices: HashSet<String>,
    references: HashSet<&'a str>,
    /// For each customer, the number of lines without a device and a reference.
    positions: HashMap<&'a str, u32>,
}

impl<'a> LineReader<'a> {
    /// Whether the row has a customer, a plan, and an end that is valid in some date order.
    fn is_complete(&self, row: &Row) -> bool {
        let has_end = |order| {
            year_first(&[(row.line, row.cell(2))], Some(order))
                .is_ok_and(|(ends, _)| self.end(&ends[0]).is_ok())
        };
        !row.cell(0).is_empty()
            && !row.cell(1).is_empty()
            && (has_end(DateOrder::Dmy) || has_end(DateOrder::Mdy))
    }

    fn read(&mut self, row: &'a Row, ends: &str) -> Result<ImportedLicense, &'static str> {
        let [customer, plan, _, device, reference] =
            std::array::from_fn(|at| self.found[at].map(|_| row.cell(at)).filter(|cell| !cell.is_empty()));
        if [customer, device, reference].into_iter().flatten().any(is_rounded_number) {
            return Err(
                "a spreadsheet has rounded a long number (such as 1.23E+15); format the column as text",
            );
        }
        let customer = customer.ok_or("the customer is empty")?;
        let plan = plan.ok_or("the plan is empty")?;
        let paid_until = self.end(ends)?;
        if device.is_some_and(|device| !self.devices.insert(device.to_lowercase())) {
            return Err("an earlier line has the same device");
        }
        if reference.is_some_and(|reference| !self.references.insert(reference)) {
            return Err("an earlier line has the same reference");
        }
        let position = device
            .or(reference)
            .is_none()
            .then(|| *self.positions.entry(customer).and_modify(|last| *last += 1).or_default());
        Ok(ImportedLicense {
            customer: customer.to_owned(),
            plan: plan.to_owned(),
            paid_until,
            endless: paid_until.is_none(),
            device: device.map(str::to_owned),
            reference: reference.map(str::to_owned),
            position,
        })
    }

    /// Relative times are refused, because each run would read them differently.
    fn end(&self, cell: &str) -> Result<Option<Timestamp>, &'static str> {
        let text = with_plain_signs(bare(cell));
        if text.eq_ignore_ascii_case("never") {
            return Ok(None);
        }
        // Spreadsheets and databases append midnight to a plain date.
        let text = [" 00:00:00", " 0:00:00", " 00:00", " 0:00"]
            .iter()
            .find_map(|time| text.strip_suffix(time))
            .unwrap_or(&text);
        match calendar::read(text).and_then(|_| self.zone.time(text, self.now, TimeRole::End).ok()) {
            Some(_) if text.starts_with("9999") => Ok(None),
            Some(end) if end >= YEAR_2000 => Ok(Some(end)),
            _ if text.is_empty() => Err("the end date is empty; write `never` for a license without an end"),
            _ if text.parse::<f64>().is_ok() => {
                Err("the end date is a number; format the column as dates, such as 2027-06-25")
            }
            _ => Err(
                "the end date is invalid; expected a date from the year 2000 on, such as 2027-06-25, or `never`",
            ),
        }
    }
}

fn is_rounded_number(cell: &str) -> bool {
    cell.contains('+') && !cell.starts_with('+') && cell.replace(',', ".").parse::<f64>().is_ok()
}
