//! The monthly report as text, shared by the command line and the console.

use crate::output::thousands;
use projector::view::{Delays, FindingCounts, MonthReport, ReportRow};

/// The number of rows displayed per table.
pub const ROWS_SHOWN: usize = 12;

/// A figure's name, and a function that formats it.
pub type Figure = (&'static str, fn(&FindingCounts) -> String);

/// The figures that summarize a whole month.
pub const FIGURES: [Figure; 15] = [
    ("found", |counts| thousands(counts.found)),
    ("confirmed", |counts| thousands(counts.confirmed)),
    ("false positives", |counts| thousands(counts.wrong)),
    ("undecided", |counts| thousands(counts.undecided)),
    ("terminals affected", |counts| thousands(counts.hit)),
    ("licensed, affected, not yet reviewed", |counts| thousands(counts.hit_undecided)),
    ("legitimate, affected", |counts| thousands(counts.honest_hit)),
    ("legitimate, still affected", |counts| thousands(counts.honest_hit_now)),
    ("legitimate, total time affected", honest_time),
    ("legitimate, longest time affected", |counts| if_hit(counts, counts.honest_hit_longest_ms)),
    ("customers affected", |counts| thousands(counts.customers_hit)),
    ("customers wrongly affected", |counts| thousands(counts.honest_customers_hit)),
    ("from attack to detection", |counts| delays(counts.to_finding)),
    ("from attack to automated action", |counts| delays(counts.to_step)),
    ("from attack to operator decision", |counts| delays(counts.to_decision)),
];

/// The columns that follow a row's flag counts for this month and the previous one.
pub const COLUMNS: [Figure; 5] = [
    ("confirmed", |counts| thousands(counts.confirmed)),
    ("false positives", |counts| thousands(counts.wrong)),
    ("legitimate affected", |counts| thousands(counts.honest_hit)),
    ("time affected", honest_time),
    ("to decision", median_to_decision),
];

/// Each table, with a label for its rows.
#[must_use]
pub fn tables(report: &MonthReport) -> [(&'static str, &[ReportRow]); 4] {
    [
        ("rule", &report.by_rule),
        ("reseller", &report.by_reseller),
        ("lot", &report.by_lot),
        ("region", &report.by_region),
    ]
}

/// The rows to display: the first ones, and those with a false positive or an affected legitimate device.
pub fn shown(rows: &[ReportRow]) -> impl Iterator<Item = &ReportRow> {
    let harmed = rows.iter().skip(ROWS_SHOWN).filter(|row| row.total.wrong + row.total.honest_hit > 0);
    rows.iter().take(ROWS_SHOWN).chain(harmed.take(ROWS_SHOWN))
}

#[must_use]
pub fn name_of(row: &ReportRow) -> String {
    let name = row.name.as_deref().unwrap_or("(none or several)");
    if row.experimental { format!("{name} (experimental)") } else { name.to_owned() }
}

fn honest_time(counts: &FindingCounts) -> String {
    if_hit(counts, counts.honest_hit_ms)
}

#[must_use]
pub fn median_to_decision(counts: &FindingCounts) -> String {
    counts.to_decision.map_or_else(|| "-".to_owned(), |delays| lasted(delays.median_ms))
}

fn if_hit(counts: &FindingCounts, millis: u64) -> String {
    if counts.honest_hit == 0 { "-".to_owned() } else { lasted(millis) }
}

fn delays(delays: Option<Delays>) -> String {
    let words = |delays: Delays| format!("{} (p90: {})", lasted(delays.median_ms), lasted(delays.p90_ms));
    delays.map_or_else(|| "-".to_owned(), words)
}

/// `40s`, `3h 21m`, or `30.3 days`.
#[must_use]
pub fn lasted(millis: u64) -> String {
    match millis / 60_000 {
        0 => format!("{}s", millis / 1_000),
        minutes @ 1..60 => format!("{minutes}m"),
        minutes @ 60..2880 => format!("{}h {}m", minutes / 60, minutes % 60),
        _ => format!("{:.1} days", millis as f64 / 86_400_000.0),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use events::time::Timestamp;
    use nodes_api::Month;

    #[test]
    fn a_duration_is_shown_in_suitable_units() {
        const MINUTE: u64 = 60_000;
        let told = [40_000, 59 * MINUTE, 201 * MINUTE, 2_880 * MINUTE].map(lasted);
        assert_eq!(told, ["40s", "59m", "3h 21m", "2.0 days"]);
    }

    #[test]
    fn a_month_parses_in_common_formats() {
        let january_2027 = Timestamp::from_millis(1_800_000_000_000);
        let read = |text| Month::read(text, january_2027).map(|month| month.to_string());
        for text in [
            "2026-12",
            " 2026\u{2013}12\u{a0}",
            "12/2026",
            "2026.12",
            "Dec. 2026",
            "DECEMBER",
            "last",
            "last month",
        ] {
            assert_eq!(read(text), Ok("2026-12".to_owned()), "{text}");
        }
        assert_eq!((read("this"), read("jan")), (Ok("2027-01".to_owned()), Ok("2027-01".to_owned())));
        assert_eq!(read("2027-2"), Err("2027-02 has not started yet".to_owned()));
        for text in ["", "12", "11/12", "2026-13", "2026-0", "2026-12-01", "ju", "0001-01", "4294967295-1"] {
            assert!(read(text).unwrap_err().contains("is not a valid month; use 2027-01"), "{text}");
        }
        let leap = Month::read("2024-02", january_2027).unwrap();
        assert_eq!(leap.after().starts_at().millis_since(leap.starts_at()), 29 * 86_400_000);
    }

    #[test]
    fn a_row_with_a_false_positive_is_always_shown_regardless_of_rank() {
        let row = |wrong| {
            let total = FindingCounts { wrong, ..FindingCounts::default() };
            ReportRow { name: None, experimental: false, total, before: total }
        };
        let rows: Vec<_> = (0..40).map(|at| row(u32::from(at == 30))).collect();
        assert_eq!(shown(&rows).map(|row| row.total.wrong).skip(ROWS_SHOWN).collect::<Vec<_>>(), [1]);
    }
}
