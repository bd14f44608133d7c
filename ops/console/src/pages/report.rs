//! The monthly report, for screen and print.

use super::chart::{share, whole_chart};
use super::parts::{address, sentence, table, time};
use super::rule_titles::RuleTitles;
use super::{Page, page};
use crate::Shared;
use axum::extract::{Query, State};
use maud::{Html, html};
use nodes_api::{Month, ReportQuery, endpoints};
use ops_present::output::thousands;
use ops_present::views::month_report::{
    COLUMNS, FIGURES, Figure, median_to_decision, name_of, shown, tables,
};
use ops_present::views::series::{DAY_MILLIS, Part, Series};
use projector::view::{FindingCounts, MonthReport, ReportRow};
use serde::Deserialize;

const TILES: [Figure; 4] = [
    ("Flags raised", |counts| thousands(counts.found)),
    ("False positives", |counts| thousands(counts.wrong)),
    ("Customers wrongly affected", |counts| thousands(counts.honest_customers_hit)),
    ("Time from attack to decision", median_to_decision),
];

/// A part of a chart: its name, its color, and its value.
type ChartPart = (&'static str, usize, fn(&FindingCounts) -> u32);

const VERDICTS: [ChartPart; 3] = [
    ("confirmed", 1, |counts| counts.confirmed),
    ("false positives", 2, |counts| counts.wrong),
    ("undecided", 4, |counts| counts.undecided),
];
const HITS: [ChartPart; 2] = [
    ("legitimate", 2, |counts| counts.honest_hit),
    ("others", 0, |counts| counts.hit.saturating_sub(counts.honest_hit)),
];

#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct WhichMonth {
    month: String,
}

pub(crate) async fn show(State(console): Shared, Query(WhichMonth { month }): Query<WhichMonth>) -> Page {
    let month = if month.trim().is_empty() { "this".to_owned() } else { month };
    let mut report =
        console.api.get(endpoints::MONTH_REPORT.with(&ReportQuery { month: Some(month) })).await?;
    let titles = RuleTitles::read(&console.api).await;
    for row in &mut report.by_rule {
        row.name = row.name.as_deref().map(|rule| titles.title(rule));
    }
    Ok(page(&console, "/report", &format!("Report {}", report.month), &screen(&report)))
}

fn screen(report: &MonthReport) -> Html {
    let (month, this) = (Month::of(report.starts_at), Month::of(report.made_at));
    let link = |to: Month| html! { a.button.plain href=(address("/report", [("month", to.to_string().as_str())])) { (to.name()) } };
    let (total, before) = (&report.total, &report.before);
    html! {
        div.report {
            div.title {
                h1 { "Detections in " (month.in_words()) }
                form action="/report" {
                    (link(month.before()))
                    @if month < this { (link(month.after())) }
                    input type="month" name="month" value=(month) max=(this) required aria-label="Month";
                    button { "Show" }
                }
            }
            p.quiet { "A flag counts toward the month in which it was raised. The report includes decisions made up to " (time(report.made_at)) "." }
            @if !report.missing.is_empty() { p.said.warn { @for missing in &report.missing { (sentence(missing)) " " } } }
            div.tiles {
                @for (name, value) in TILES {
                    section.tile { h2 { (name) } p.big { (value(total)) } p.quiet { (month.before().name()) ": " (value(before)) } }
                }
            }
            div.charts {
                (whole_chart(&series(report, "Flags per day", "flags", &VERDICTS), &format!("{} confirmed", thousands(total.confirmed))))
                (whole_chart(&series(report, "Affected terminals per day", "terminals", &HITS), &format!("{} legitimate", thousands(report.days.iter().map(|day| day.honest_hit).sum::<u32>()))))
            }
            section.panel {
                (table(&["", &format!("{}.number", month.name()), &format!("{}.number", month.before().name())], FIGURES.iter().map(|(name, value)| html! {
                    tr { td { (name) } td.number { (value(total)) } td.number.quiet { (value(before)) } }
                })))
                p.quiet { small { "A terminal counts as legitimate if its flag was closed as a false positive, or if it was restricted along with its copy and then proved its identity. Times are medians." } }
            }
            @for (noun, rows) in tables(report) { @if !rows.is_empty() { (breakdown(noun, rows, month)) } }
        }
    }
}

fn series(report: &MonthReport, title: &'static str, unit: &'static str, parts: &[ChartPart]) -> Series {
    let part = |(name, color, value): &ChartPart| Part {
        name: (*name).to_owned(),
        color: *color,
        values: report.days.iter().map(|day| value(day).into()).collect(),
    };
    let sum = |day| parts.iter().map(|(.., value)| u64::from(value(day))).sum();
    let (values, parts) = (report.days.iter().map(sum).collect(), parts.iter().map(part).collect());
    Series { title, unit, latest: "", began: report.starts_at, step: DAY_MILLIS, values, parts }
}

fn breakdown(noun: &str, rows: &[ReportRow], month: Month) -> Html {
    let most = shown(rows).map(|row| row.total.found).max().unwrap_or_default();
    let numbers = ["raised", month.before().name()].into_iter().chain(COLUMNS.map(|(name, _)| name));
    let heads: Vec<_> = [noun.to_owned(), ".minor".to_owned()]
        .into_iter()
        .chain(numbers.map(|name| format!("{name}.number")))
        .collect();
    let row = |row: &ReportRow| {
        let verdicts = VERDICTS.iter().map(|(name, _, value)| (*name, value(&row.total).into()));
        html! {
            tr {
                td.free { bdi { (name_of(row)) } }
                td.minor { (share(verdicts, most.into())) }
                td.number { (thousands(row.total.found)) }
                td.number.quiet { (thousands(row.before.found)) }
                @for (_, value) in COLUMNS { td.number { (value(&row.total)) } }
            }
        }
    };
    let more = rows.len() - shown(rows).count();
    html! {
        section.panel.breakdown {
            h2 { "By " (noun) }
            (table(&heads.iter().map(String::as_str).collect::<Vec<_>>(), shown(rows).map(row)))
            @if more > 0 { p.quiet { (thousands(more)) " more with fewer flags are not shown." } }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use events::time::Timestamp;

    #[test]
    fn the_page_draws_each_day_of_the_month_and_a_resellers_name_stays_text() {
        let counts = FindingCounts { found: 3, wrong: 1, undecided: 2, ..FindingCounts::default() };
        let name = Some("<b>Büro</b>".to_owned());
        let made_at = Timestamp::from_millis(1_800_000_000_000);
        let report = MonthReport {
            month: "2026-12".to_owned(),
            starts_at: Month::of(made_at).before().starts_at(),
            made_at,
            total: counts,
            before: FindingCounts::default(),
            days: vec![counts; 31],
            by_rule: Vec::new(),
            by_reseller: vec![ReportRow { name, experimental: false, total: counts, before: counts }],
            by_lot: Vec::new(),
            by_region: Vec::new(),
            missing: Vec::new(),
        };
        let page = screen(&report).into_string();
        for part in [
            "Detections in December 2026",
            "31 Dec: 3 flags (false positives 1, undecided 2)",
            "&lt;b&gt;Büro",
            "/report?month=2027-01",
        ] {
            assert!(page.contains(part), "{part}: {page}");
        }
        assert_eq!(page.matches("class=\"slot\"").count(), 2 * 31);
    }
}
