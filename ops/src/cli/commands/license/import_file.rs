//! Reads the CSV file of `muster license import`.

use super::date_column::{DateOrder, year_first};
use super::import_layout::{Field, ImportFormat, Layout, Status};
use crate::cli::shared::lists::by_reason;
use anyhow::Result;
use events::text::{bare, is_quote, with_plain_signs};
use events::time::Timestamp;
use nodes_api::billing::ImportedLicense;
use nodes_api::calendar;
use nodes_client::exit::usage;
use nodes_client::stderr::say;
use ops_present::output::counted;
use ops_present::times::{self, TimeRole};
use provisioning::table::{self, Row};
use std::cmp::Reverse;
use std::collections::{HashMap, HashSet};
use std::path::Path;

/// A file with this many invalid lines is read no further.
const INVALID_LINES_MAX: usize = 1_000;
const YEAR_2000: Timestamp = Timestamp::from_millis(946_684_800_000);
/// From the year 2000 to 2286. Dates such as 20270625 are shorter, and times in milliseconds longer.
const UNIX_SECONDS: std::ops::Range<u64> = 946_684_800..10_000_000_000;

pub(super) struct ImportLine {
    pub(super) line: usize,
    pub(super) license: ImportedLicense,
}

/// Fails with all invalid lines, so that nothing is imported from a file that was saved wrongly.
pub(super) fn read(file: &Path, format: &ImportFormat) -> Result<Vec<ImportLine>> {
    let name = file.display();
    let text = nodes_client::files::read_export(file)?;
    let (layout, notes) = format.layout(&text).map_err(|why| usage(format!("{name}: {why}")))?;
    notes.iter().for_each(|note| say(&format!("muster: {note}")));
    let mut reader = LineReader {
        format,
        layout: &layout,
        now: times::now(),
        references: HashSet::new(),
        positions: HashMap::new(),
        notes: Vec::new(),
    };
    let unreadable = |error| usage(format!("{name}: {error}"));
    let mut rows = Vec::new();
    let mut incomplete = 0;
    for row in table::rows(&text, &layout.names()).map_err(unreadable)? {
        let row = row.map_err(unreadable)?;
        incomplete += usize::from(reader.why_skipped(&row).is_none() && !reader.is_complete(&row));
        rows.push(row);
        if incomplete == INVALID_LINES_MAX {
            break;
        }
    }
    let is_cut_short = incomplete == INVALID_LINES_MAX;
    let ends: Vec<_> = rows.iter().map(|row| (row.line, format.end(&layout, row))).collect();
    let (ends, order) =
        year_first(&ends, format.date_order).map_err(|error| usage(format!("{name}, {error}")))?;
    let order = order.map(|order| format!("as {} ", order.in_words())).unwrap_or_default();
    say(&format!("muster: reading dates {order}in {}", format.time_zone));

    let mut lines = Vec::new();
    let mut invalid = Vec::new();
    for (row, ends) in rows.iter().zip(&ends) {
        match reader.read(row, ends) {
            Ok(line) => lines.extend(line),
            Err(why) => invalid.push((row.line, why)),
        }
    }
    invalid.extend(reader.settle_shared_devices(&mut lines));
    if is_cut_short || !invalid.is_empty() {
        let at_least = if is_cut_short { "at least " } else { "" };
        let count = counted(invalid.len(), "invalid line");
        return Err(usage(format!(
            "{name} has {at_least}{count}; nothing was imported\n{}",
            by_reason(invalid.into_iter()).join("\n")
        )));
    }
    by_reason(reader.notes.into_iter()).iter().for_each(|note| say(&format!("muster: {note}")));
    if lines.is_empty() { Err(usage(format!("{name} lists no license"))) } else { Ok(lines) }
}

struct LineReader<'a> {
    format: &'a ImportFormat,
    layout: &'a Layout,
    now: Timestamp,
    references: HashSet<&'a str>,
    /// For each customer, the number of lines without a device and a reference.
    positions: HashMap<&'a str, u32>,
    /// The lines that are not imported as they stand, and why.
    notes: Vec<(usize, &'static str)>,
}

impl<'a> LineReader<'a> {
    fn status(&self, row: &Row) -> Option<Status> {
        match self.layout.has(Field::Status) {
            true => match self.format.status(self.layout.cell(row, Field::Status)?)? {
                Status::Paused if self.format.end(self.layout, row).is_empty() => Some(Status::Stopped),
                status => Some(status),
            },
            false => Some(Status::Running),
        }
    }

    fn why_skipped(&self, row: &Row) -> Option<&'static str> {
        if self.status(row) == Some(Status::Ended) {
            return Some("skipped, because the subscription has ended");
        }
        self.format.plan(self.layout.cell(row, Field::Plan)?).is_none().then_some("skipped, as --plan says")
    }

    /// Whether the row has a customer, a plan, a status, and an end that is valid in some date order.
    fn is_complete(&self, row: &Row) -> bool {
        let cell = |field| self.layout.cell(row, field);
        let has_end = |order| {
            year_first(&[(row.line, self.format.end(self.layout, row))], Some(order))
                .is_ok_and(|(ends, _)| self.end(&ends[0]).is_ok())
        };
        cell(Field::Customer).and(cell(Field::Plan)).and(self.status(row)).is_some_and(|status| {
            status == Status::Stopped || has_end(DateOrder::Dmy) || has_end(DateOrder::Mdy)
        })
    }

    /// Of several subscriptions on one device, keeps the one that ends last. Returns the others that have not ended, which are
    /// invalid.
    fn settle_shared_devices(&mut self, lines: &mut Vec<ImportLine>) -> Vec<(usize, &'static str)> {
        let device = |line: &ImportLine| line.license.device.as_deref().map(str::to_lowercase);
        let rank = |line: &ImportLine| (line.license.endless, line.license.paid_until, Reverse(line.line));
        let mut best = HashMap::new();
        for line in lines.iter() {
            let known = best.entry(device(line)).or_insert(rank(line));
            *known = rank(line).max(*known);
        }
        let mut invalid = Vec::new();
        for loser in
            lines.extract_if(.., |line| line.license.device.is_some() && best[&device(line)] != rank(line))
        {
            match loser.license.endless || loser.license.paid_until > Some(self.now) {
                true => invalid.push((loser.line, "another line has the same device, and neither has ended")),
                false => {
                    self.notes.push((loser.line, "skipped, because a later subscription has the same device"))
                }
            }
        }
        invalid
    }

    fn read(&mut self, row: &'a Row, ends: &str) -> Result<Option<ImportLine>, &'static str> {
        let [customer, plan, device, reference] =
            [Field::Customer, Field::Plan, Field::Device, Field::Reference]
                .map(|field| self.layout.cell(row, field));
        // A database writes the same word for every missing value.
        let is_null = |cell: &&str| ["NULL", "\\N"].contains(cell) && self.format.means_no_end(cell);
        let [device, reference] = [device, reference].map(|cell| cell.filter(|it| !is_null(it)));
        // Skipped lines count too, so that the others keep their identity in a later export.
        let position = customer
            .filter(|_| device.or(reference).is_none())
            .map(|customer| *self.positions.entry(customer).and_modify(|last| *last += 1).or_default());
        if let Some(why) = self.why_skipped(row) {
            self.notes.push((row.line, why));
            return Ok(None);
        }
        if [customer, device, reference].into_iter().flatten().any(is_rounded_number) {
            return Err(
                "a spreadsheet has rounded a long number (such as 1.23E+15); format the column as text",
            );
        }
        if [customer, device, reference].into_iter().flatten().any(is_quoted) {
            return Err("a cell is in typographic or doubled quotation marks; remove them");
        }
        let customer = customer.ok_or("the customer is empty")?;
        let plan = plan.and_then(|cell| self.format.plan(cell)).ok_or("the plan is empty")?;
        let status = self
            .status(row)
            .ok_or("the status is unknown; expected one such as active, suspended or canceled, or state its meaning, as in --status 1=active --status 0=disabled")?;
        let unpaid = status == Status::Stopped;
        let paid_until = if unpaid { None } else { self.end(ends)? };
        match status {
            Status::Stopped => self.notes.push((
                row.line,
                "adds no paid time, because of the status, and time that the license has stays; for its time and a hold, pass --status VALUE=disabled",
            )),
            Status::Overdue => self.notes.push((row.line, "overdue, but served until the end date")),
            Status::Running | Status::Disabled | Status::Paused | Status::Ended => {}
        }
        if reference.is_some_and(|reference| !self.references.insert(reference)) {
            return Err("an earlier line has the same reference");
        }
        let license = ImportedLicense {
            customer: customer.to_owned(),
            plan: plan.to_owned(),
            paid_until,
            endless: paid_until.is_none() && !unpaid,
            unpaid,
            device: device.map(str::to_owned),
            reference: reference.map(str::to_owned),
            position,
            enabled: (self.layout.has(Field::Status) && !unpaid)
                .then_some(!matches!(status, Status::Disabled | Status::Paused)),
        };
        Ok(Some(ImportLine { line: row.line, license }))
    }

    /// Relative times are refused, because each run would read them differently.
    fn end(&self, cell: &str) -> Result<Option<Timestamp>, &'static str> {
        let text = with_plain_signs(bare(cell));
        if text.eq_ignore_ascii_case("never") {
            return Ok(None);
        }
        if let Ok(seconds) = text.trim_end_matches(".0").parse::<u64>()
            && UNIX_SECONDS.contains(&seconds)
        {
            return Ok(Some(Timestamp::from_millis(seconds * 1_000)));
        }
        // Spreadsheets and databases append midnight to a plain date.
        let text = [" 00:00:00", " 0:00:00", " 00:00", " 0:00"]
            .iter()
            .find_map(|time| text.strip_suffix(time))
            .unwrap_or(&text);
        match calendar::read(text)
            .and_then(|_| self.format.time_zone.time(text, self.now, TimeRole::End).ok())
        {
            Some(_) if text.starts_with("9999") => Ok(None),
            Some(end) if end >= YEAR_2000 => Ok(Some(end)),
            _ if text.is_empty() => Err(
                "the end date is empty or 0; if that means no end, write `never`, or pass --no-end '' or --no-end 0",
            ),
            _ if text.eq_ignore_ascii_case("null") => {
                Err("the end date is NULL; if that means no end, pass --no-end NULL")
            }
            _ if text.parse::<f64>().is_ok() => Err(
                "the end date is a number, but not in Unix seconds; format the column as dates, such as 2027-06-25",
            ),
            _ => Err(
                "the end date is invalid; expected a date from the year 2000 on, such as 2027-06-25, `never`, or a value of --no-end",
            ),
        }
    }
}

fn is_rounded_number(cell: &str) -> bool {
    cell.contains('+') && !cell.starts_with('+') && cell.replace(',', ".").parse::<f64>().is_ok()
}

fn is_quoted(cell: &str) -> bool {
    cell.starts_with(is_quote) && cell.ends_with(is_quote)
}
