//! `muster flag report`: prints a short summary of each attack, or monthly statistics.

use crate::cli::shared::moments::moment;
use crate::cli::shared::options::Global;
use anyhow::Result;
use clap::Args;
use events::vocabulary::shared::OperationKind;
use nodes_api::{Month, ReportQuery, endpoints};
use nodes_client::Api;
use ops_present::moment::Moment;
use ops_present::output::{Table, counted, thousands};
use ops_present::times::now;
use ops_present::views::month_report::{COLUMNS, FIGURES, name_of, shown, tables};
use ops_present::views::report::{FindingSummary, LatestFinding, OrderSummary, Report, StepCounts, read};
use ops_present::views::shared_properties::SharedProperty;
use projector::view::MonthReport;

/// Summarize detections, automated responses and operator commands
///
/// The report is meant for a shift handover. For each rule, it shows the devices, what most of them have in
/// common, what muster did, and what still needs an operator. Older flags are included if they have a pending step or
/// were acted on during the period.
///
/// With --month, the report compares a month with the previous one: confirmed flags, false positives, affected
/// legitimate terminals and time to decision, by rule, reseller, lot and region.
#[derive(Args)]
pub(crate) struct ReportArguments {
    /// Start of the period: a time, a day, a duration before now (2h), or a log index (4711)
    #[arg(long, value_name = "MOMENT", value_parser = moment, allow_hyphen_values = true, default_value = "24h")]
    since: Moment,
    /// Report on this month, in UTC: 2026-11, november, last or this
    #[arg(long, value_name = "MONTH", value_parser = month, conflicts_with = "since")]
    month: Option<String>,
}

/// Validates the month but keeps it as text, because `this` is resolved with the cluster's clock.
fn month(text: &str) -> Result<String, String> {
    Month::read(text, now()).map(|_| text.to_owned())
}

pub(super) async fn run(global: &Global, api: &Api, arguments: &ReportArguments) -> Result<()> {
    if let Some(month) = &arguments.month {
        let report =
            api.get_whole(endpoints::MONTH_REPORT.with(&ReportQuery { month: Some(month.clone()) })).await?;
        return global.show(&report, month_in_words);
    }
    global.print(&read(api, arguments.since).await?, in_words)
}

fn month_in_words(report: &MonthReport) -> String {
    let month = Month::of(report.starts_at);
    let mut figures = Table::with_head(&["", &month.in_words(), &month.before().in_words()]);
    for (name, value) in FIGURES {
        figures.row([name.to_owned(), value(&report.total), value(&report.before)]);
    }
    let mut text = figures.to_string();
    for (noun, rows) in tables(report).into_iter().filter(|(_, rows)| !rows.is_empty()) {
        let mut table = Table::with_head(
            &[&[noun, "found", month.before().name()][..], &COLUMNS.map(|(name, _)| name)].concat(),
        );
        for row in shown(rows) {
            let first = [name_of(row), thousands(row.total.found), thousands(row.before.found)];
            table.row(first.into_iter().chain(COLUMNS.map(|(_, value)| value(&row.total))));
        }
        text.push_str(&format!("\n{table}"));
        let more = rows.len() - shown(rows).count();
        if more > 0 {
            text.push_str(&format!("… and {more} more; --json lists all\n"));
        }
    }
    text.push_str(&format!("\ntimes are medians; includes decisions made up to {}\n", report.made_at));
    report.missing.iter().for_each(|missing| text.push_str(&format!("{missing}\n")));
    text
}

fn in_words(report: &Report) -> String {
    let Report { found, ordered } = report;
    let mut text = String::new();
    let mut say = |head: &str, what: String| text.push_str(&format!("{head:<14}{what}\n"));
    if found.is_empty() {
        say("found", "nothing".to_owned());
    }
    for found in found {
        say("found", of_rule(found));
        if found.earlier > 0 {
            let flags = counted(found.earlier, "flag");
            say(
                "  earlier",
                format!("{flags} from before the period, acted on during it or awaiting an operator"),
            );
        }
        found.means.iter().for_each(|means| say("  means", (*means).to_owned()));
        found.latest.iter().for_each(|latest| say("  latest", one(latest)));
        if found.flagged > 0 {
            let devices = counted(found.flagged, "device");
            let licensed = thousands(found.licensed);
            say("  customers", format!("{licensed} with a license, of {devices} with an open flag"));
        }
        found.common.iter().for_each(|common| say("  in common", in_common(common)));
        found.taken.iter().for_each(|(step, taken)| say("  automation", done(*step, taken)));
        if found.held > 0 {
            let steps = counted(found.held, "step");
            say("  held", format!("{steps}, by the circuit breaker: `muster approval list`"));
        }
        if found.asks > 0 {
            let cases = counted(found.asks, "case");
            say("  approval", format!("needed in {cases}: `muster approval list`"));
        }
    }
    for OrderSummary { operation, count, by, reason, first } in ordered {
        let noun = if *operation == OperationKind::BanSource { "source" } else { "device" };
        let whom = counted(*count, noun);
        say("command", format!("{operation} for {whom}, {first}, by {by}: {reason}"));
    }
    text
}

fn of_rule(found: &FindingSummary) -> String {
    let FindingSummary { rule_name, findings, open, first, last, devices, .. } = found;
    let findings = counted(*findings, "flag");
    let on = if *devices == 0 { String::new() } else { format!(" on {}", counted(*devices, "device")) };
    let when = if first == last { format!("{first}") } else { format!("{first} to {last}") };
    format!("{rule_name}: {findings}{on}, {when}; {} open", thousands(*open))
}

fn one(LatestFinding { flag, subject, says, .. }: &LatestFinding) -> String {
    format!("{flag}, {}", says.clone().unwrap_or_else(|| subject.to_string()))
}

fn in_common(SharedProperty { property, value, devices }: &SharedProperty) -> String {
    format!("{property} {value}: {}", counted(*devices, "device"))
}

fn done(step: OperationKind, taken: &StepCounts) -> String {
    let StepCounts { cases, in_force, reversed } = taken;
    format!("{step} in {}: {in_force} in force, {reversed} reversed by operators", counted(*cases, "case"))
}
