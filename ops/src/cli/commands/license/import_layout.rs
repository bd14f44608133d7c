//! Which columns `muster license import` reads, and what the values of a billing system mean.

use super::date_column::DateOrder;
use clap::{Args, ValueEnum};
use ops_present::output::joined;
use ops_present::times::Zone;
use provisioning::table::{self, Row, name_of};

#[derive(Args)]
pub(super) struct ImportFormat {
    /// Read a field (customer, plan, ends, device, reference or status) from this column; can be repeated. Of several columns
    /// for one field, the first with a value applies. `status=` reads no status
    #[arg(long = "column", value_name = "FIELD=NAME", value_parser = parse_column)]
    columns: Vec<(Field, String)>,
    /// The plan for a value in the plan column, such as a price ID; can be repeated. Without PLAN, skip these lines
    #[arg(long = "plan", value_name = "VALUE=PLAN", value_parser = parse_plan)]
    plans: Vec<(String, String)>,
    /// The meaning of a value in the status column, such as 1=active or 0=disabled; can be repeated. `disabled` keeps the
    /// paid time, and suspends the license
    #[arg(long = "status", value_name = "VALUE=STATUS", value_parser = parse_status)]
    statuses: Vec<(String, Status)>,
    /// A value in the end column that means no end, such as NULL or 0; can be repeated
    #[arg(long, value_name = "VALUE", allow_negative_numbers = true)]
    no_end: Vec<String>,
    /// The order of day and month in dates such as 01/02/2028 [default: the only order that fits all dates]
    #[arg(long, value_name = "ORDER", ignore_case = true)]
    pub(super) date_order: Option<DateOrder>,
    /// The time zone of the dates, such as Europe/Berlin
    #[arg(long, value_name = "NAME", default_value_t)]
    pub(super) time_zone: Zone,
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(super) enum Field {
    Customer,
    Plan,
    Ends,
    Device,
    Reference,
    Status,
}

impl Field {
    fn name(self) -> &'static str {
        self.usual_columns()[0]
    }

    /// These must never grow: a license is identified by the columns that were read, so importing an old file again would
    /// create its licenses twice.
    const fn usual_columns(self) -> &'static [&'static str] {
        match self {
            Field::Customer => &["customer"],
            Field::Plan => &["plan"],
            Field::Ends => &["ends", "end_date", "end", "expires", "paid_until"],
            Field::Device => &["device", "label", "device_label"],
            Field::Reference => &["reference", "subscription"],
            Field::Status => &["status"],
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Status {
    Running,
    /// It has service while the billing system retries its payment.
    Overdue,
    /// It has no service, but may be paid later.
    Stopped,
    /// It is paid for, but switched off.
    Disabled,
    /// Like `Disabled`, but its end date may be missing.
    Paused,
    Ended,
}

impl Status {
    /// Reads the statuses of Stripe, WooCommerce Subscriptions, WHMCS and Chargebee.
    fn parse(cell: &str) -> Option<Status> {
        Some(match name_of(cell).trim_start_matches("wc_") {
            "active"
            | "trialing"
            | "in_trial"
            | "non_renewing"
            | "pending_cancel"
            | "pending_cancellation" => Status::Running,
            "past_due" => Status::Overdue,
            "disabled" => Status::Disabled,
            "paused" => Status::Paused,
            "unpaid" | "on_hold" | "suspended" | "pending" | "incomplete" | "future" => Status::Stopped,
            "canceled" | "cancelled" | "expired" | "incomplete_expired" | "terminated" | "completed"
            | "fraud" | "switched" | "transferred" | "trash" => Status::Ended,
            _ => return None,
        })
    }
}

/// The columns that are read, with normalized names.
pub(super) struct Layout(Vec<(Field, String)>);

impl Layout {
    pub(super) fn names(&self) -> Vec<&str> {
        self.0.iter().map(|(_, name)| name.as_str()).collect()
    }

    pub(super) fn has(&self, field: Field) -> bool {
        self.0.iter().any(|(known, _)| *known == field)
    }

    /// Billing systems write a missing date as `0` or `0000-00-00`.
    pub(super) fn cell<'a>(&self, row: &'a Row, field: Field) -> Option<&'a str> {
        let is_missing = |cell: &str| {
            cell.is_empty() || field == Field::Ends && cell.chars().all(|it| "0-/.: ".contains(it))
        };
        self.cells(row, field).find(|cell| !is_missing(cell))
    }

    fn cells<'a>(&self, row: &'a Row, field: Field) -> impl Iterator<Item = &'a str> {
        let columns = self.0.iter().enumerate().filter(move |(_, (known, _))| *known == field);
        columns.map(|(at, _)| row.cell(at))
    }
}

impl ImportFormat {
    /// Also returns the lines that tell the user which columns are read, and which are not.
    pub(super) fn layout(&self, text: &str) -> Result<(Layout, Vec<String>), String> {
        let mut layout = Layout(Vec::new());
        let omits_status = self.columns.contains(&(Field::Status, String::new()));
        for (field, name) in self.columns.iter().filter(|(_, name)| !name.is_empty()) {
            if !table::has_column(text, &name_of(name)) {
                return Err(format!("--column: the header has no column `{name}`"));
            }
            layout.0.push((*field, name_of(name)));
        }
        let is_end_given = layout.has(Field::Ends);
        for field in Field::value_variants().iter().filter(|field| **field != Field::Status || !omits_status)
        {
            if !layout.has(*field)
                && let Some(name) = field.usual_columns().iter().find(|name| table::has_column(text, name))
            {
                layout.0.push((*field, (*name).to_owned()));
            }
        }
        let missing = Vec::from_iter(
            [Field::Customer, Field::Plan, Field::Ends]
                .into_iter()
                .filter(|it| !layout.has(*it))
                .map(Field::name),
        );
        if let Some(first) = missing.first() {
            return Err(format!(
                "the header has no column `{}`; name each, as in --column {first}=NAME",
                missing.join("` or `")
            ));
        }
        if !self.statuses.is_empty() && !layout.has(Field::Status) {
            return Err(
                "--status needs the column of the statuses; name it with --column status=NAME".to_owned()
            );
        }

        let header = table::header(text, &layout.names()).map_err(|error| error.to_string())?;
        let ignored = Vec::from_iter(
            header.iter().filter(|(name, is_read)| !is_read && !name.is_empty()).map(|(name, _)| name),
        );
        let read = layout.0.iter().map(|(field, name)| {
            let column = header.iter().find(|(cell, is_read)| {
                *is_read && [name.clone(), format!("{name}_id")].contains(&name_of(cell))
            });
            format!("{} from `{}`", field.name(), column.map_or(name, |(cell, _)| cell))
        });
        let mut notes = vec![format!("reading {}", joined(read, ", "))];
        if !ignored.is_empty() {
            notes.push(format!(
                "ignoring the columns `{}`; to read one, pass --column FIELD=NAME",
                joined(&ignored, "`, `")
            ));
        }
        let ignored_like = |parts: &[&str]| {
            ignored.iter().find(|name| parts.iter().any(|part| name_of(name).contains(part)))
        };
        let lacks_status = !layout.has(Field::Status) && !omits_status;
        if let Some(name) = ignored_like(&["status", "enabled"]).filter(|_| lacks_status) {
            return Err(format!(
                "`{name}` may say which subscriptions have ended; read it with --column status=NAME, or pass --column status= to give time to every line"
            ));
        }
        if let Some(name) =
            ignored_like(&["next_payment", "next_due", "next_billing"]).filter(|_| !is_end_given)
        {
            return Err(format!(
                "the end date may be that of the contract, and `{name}` that of the paid time; choose with --column ends=NAME"
            ));
        }
        Ok((layout, notes))
    }

    pub(super) fn status(&self, cell: &str) -> Option<Status> {
        let stated = self.statuses.iter().find(|(value, _)| value.eq_ignore_ascii_case(cell));
        stated.map(|(_, status)| *status).or_else(|| Status::parse(cell))
    }

    pub(super) fn means_no_end(&self, cell: &str) -> bool {
        self.no_end.iter().any(|value| value.trim().eq_ignore_ascii_case(cell))
    }

    /// The end date of a row, or `never`.
    pub(super) fn end<'a>(&self, layout: &Layout, row: &'a Row) -> &'a str {
        match layout.cell(row, Field::Ends) {
            Some(cell) if !self.means_no_end(cell) => cell,
            _ if layout.cells(row, Field::Ends).any(|cell| self.means_no_end(cell)) => "never",
            _ => "",
        }
    }

    /// `None` if lines with this value are skipped. WooCommerce lists products as `product_id:12|name:…;product_id:…`.
    pub(super) fn plan<'a>(&'a self, cell: &'a str) -> Option<&'a str> {
        let parts = || cell.split(['|', ';']).chain([cell]);
        let matching = self
            .plans
            .iter()
            .filter(|(value, _)| parts().any(|part| part.trim().eq_ignore_ascii_case(value)));
        match matching.min_by_key(|(_, plan)| plan.is_empty()) {
            Some((_, plan)) => Some(plan.as_str()).filter(|plan| !plan.is_empty()),
            None => parts().find(|part| part.starts_with("product_id:")).or(Some(cell)),
        }
    }
}

fn parse_column(text: &str) -> Result<(Field, String), &'static str> {
    let column = text
        .split_once('=')
        .and_then(|(field, name)| Some((Field::from_str(field.trim(), true).ok()?, name.trim().to_owned())));
    column
        .filter(|(field, name)| !name.is_empty() || *field == Field::Status)
        .ok_or("expected FIELD=NAME, where FIELD is customer, plan, ends, device, reference or status")
}

fn parse_plan(text: &str) -> Result<(String, String), &'static str> {
    let (value, plan) = text.rsplit_once('=').ok_or("expected VALUE=PLAN")?;
    Ok((value.trim().to_owned(), plan.trim().to_owned()))
}

fn parse_status(text: &str) -> Result<(String, Status), &'static str> {
    let status =
        text.rsplit_once('=').and_then(|(value, name)| Some((value.trim().to_owned(), Status::parse(name)?)));
    status.ok_or("expected VALUE=STATUS, where STATUS is one such as active, disabled, unpaid or canceled")
}
