//! Formats a back-test report for terminal output.

use super::time_text::when;
use events::time::Timestamp;
use ops_present::output::{Table, counted};
use ops_present::views::month_report::lasted;
use ops_present::views::rules::gaps;
use projector::policy::takes;
use projector::rule::{BackTestReport, Comparison, Hit, Reactions, RuleHits, Tally};
use projector::view::FlagView;

/// How many flags and devices are shown of each kind.
const LISTED: usize = 20;

pub(crate) fn human_report(report: &BackTestReport) -> String {
    let mut text = format!(
        "tested on {} to {}: {}, {}, up to log index {}\n\n",
        when(report.from),
        when(report.until),
        lasted(report.until.millis_since(report.from)),
        counted(report.signals, "signal"),
        report.through
    );
    let mut table = Table::with_head(&["", "", "actual", "would be", "more", "fewer"]);
    let mut head = "flags";
    let mut row = |head: &str, what: String, compared: &Comparison| {
        let Comparison { was, would, more, fewer } = compared;
        let numbers = [was, would, more, fewer].map(ToString::to_string);
        table.row([head.to_owned(), what].into_iter().chain(numbers));
    };
    for (rule, compared) in &report.flags_by_rule {
        row(std::mem::take(&mut head), rule.clone(), compared);
    }
    let Reactions { steps, paying, reported, banned, asked, stopped, .. } = &report.reactions;
    let mut head = "devices";
    for (kind, compared) in steps {
        row(std::mem::take(&mut head), kind.to_string(), compared);
    }
    if steps.keys().any(|kind| takes(*kind)) {
        row("", "restricted, with a license".to_owned(), paying);
    }
    let others = [
        ("flags that only notify operators", reported),
        ("banned sources", banned),
        ("steps that need approval", asked),
        ("circuit breaker trips", stopped),
    ];
    for (what, compared) in others {
        if *compared != Comparison::default() {
            row(std::mem::take(&mut head), what.to_owned(), compared);
        }
    }
    match report.flags_by_rule.is_empty() && report.reactions.is_nothing() {
        true => text.push_str("no flags with either the old or the new rules\n"),
        false => text.push_str(&table.to_string()),
    }
    text.push_str(&human_hits(report));
    text.push_str(&human_quiet(&report.rules));
    for hits in &report.rules {
        text.extend(gaps(hits).iter().map(|gap| format!("{}: {gap}\n", hits.rule)));
    }
    text.push_str(&human_lists(report));
    text.push_str(&human_limits(&report.reactions));
    text
}

fn human_hits(report: &BackTestReport) -> String {
    let hits = || report.rules.iter().filter(|hits| hits.raised > 0);
    if hits().next().is_none() {
        return String::new();
    }
    let heads = ["rule", "status", "flags", "per day", "devices", "with license", "first", "last"];
    let mut table = Table::with_head(&heads);
    let time = |time: Option<Timestamp>| time.map_or_else(|| "-".to_owned(), |time| time.to_string());
    for hits in hits() {
        table.row([
            hits.rule.clone(),
            hits.status.as_str().to_owned(),
            hits.raised.to_string(),
            format!("{:.1}", hits.per_day),
            hits.devices.to_string(),
            hits.licensed.to_string(),
            time(hits.first),
            time(hits.last),
        ]);
    }
    format!("\n{table}")
}

/// Rules that raised no flag, and how close they came to their threshold.
fn human_quiet(rules: &[RuleHits]) -> String {
    let (mut table, mut without) =
        (Table::with_head(&["rule without flags", "signals", "fullest bucket"]), Vec::new());
    for hits in rules.iter().filter(|hits| hits.raised == 0) {
        match hits.counted.signals {
            0 => without.push(hits.rule.as_str()),
            signals => table.row([hits.rule.clone(), signals.to_string(), fullest(hits)]),
        }
    }
    let mut text = String::new();
    if without.len() < rules.iter().filter(|hits| hits.raised == 0).count() {
        text.push_str(&format!("\n{table}"));
    }
    if !without.is_empty() {
        text.push_str(&format!("\nno signals for {}\n", without.join(", ")));
    }
    text
}

/// The highest level that any bucket of this rule reached, such as `4 of 5, source eu.shop-7`.
pub(crate) fn fullest(hits: &RuleHits) -> String {
    let Tally { most, about, .. } = &hits.counted;
    let whose = about.as_ref().map_or_else(String::new, |whose| format!(", {whose}"));
    // A bucket can exceed its capacity without a flag only if its subject has an open flag.
    let is_known = *most > u64::from(hits.capacity);
    let known = if is_known { "; it already had an open flag" } else { "" };
    format!("{most} of {}{whose}{known}", hits.capacity)
}

fn human_lists(report: &BackTestReport) -> String {
    let gained = |flag: &FlagView| {
        let says = flag.says().map_or_else(String::new, |says| format!(": {says}"));
        format!(
            "+ {} on {} at {}, log index {}{says}",
            flag.rule(),
            flag.subject,
            flag.raised_at,
            flag.raised
        )
    };
    let hit = |mark: char, hit: &Hit| {
        let pays = if hit.licensed { ", has a license" } else { "" };
        format!("{mark} {} {} at {}, log index {}{pays}", hit.step, hit.device, hit.at, hit.index)
    };
    let BackTestReport { reactions, lost, .. } = report;
    let lost = lost.iter().map(|flag| {
        format!("- {} on {} at {}, log index {}", flag.rule_name, flag.subject, flag.at, flag.index)
    });
    list(report.gained_count, report.gained.iter().map(gained))
        + &list(report.lost_count, lost)
        + &list(reactions.more_count, reactions.more.iter().map(|one| hit('+', one)))
        + &list(reactions.fewer_count, reactions.fewer.iter().map(|one| hit('-', one)))
}

/// The first lines, and how many more there are.
fn list(count: u32, lines: impl Iterator<Item = String>) -> String {
    let lines: Vec<_> = lines.take(LISTED).collect();
    let left = (count as usize).saturating_sub(lines.len());
    let mut text = if lines.is_empty() { String::new() } else { format!("\n{}\n", lines.join("\n")) };
    if left > 0 {
        text.push_str(&format!("… and {left} more; --json lists up to a thousand\n"));
    }
    text
}

fn human_limits(reactions: &Reactions) -> String {
    let mut text = String::new();
    if reactions.held_most > 0 {
        text.push_str(&format!(
            "\nThe circuit breaker would have held up to {} steps at once, because these rules exceed its \
             limits. Investigate this before you adopt them.\n",
            reactions.held_most
        ));
    }
    if reactions.unable > 0 {
        text.push_str(&format!(
            "\n{} devices would be challenged, but their agent does not support challenges. They keep their \
             service, and operators are notified.\n",
            reactions.unable
        ));
    }
    if !reactions.not_known.is_empty() {
        text.push_str("\ncannot be determined from a log:\n");
        reactions.not_known.iter().for_each(|what| text.push_str(&format!("  {what}\n")));
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use events::vocabulary::shared::FlagKind;
    use projector::rule::Status;
    use projector::view::FlagSubject;

    fn hits(rule: &str, signals: u64, most: u64) -> RuleHits {
        let about = (most > 0).then(|| "source eu.shop-7".parse::<FlagSubject>().unwrap());
        RuleHits {
            rule: rule.to_owned(),
            status: Status::Stable,
            raises: FlagKind::CodeBruteforce,
            group_by: None,
            raised: 0,
            per_day: 0.0,
            devices: 0,
            licensed: 0,
            first: None,
            last: None,
            counted: Tally { signals, most, about, ..Tally::default() },
            memory: Default::default(),
            capacity: 5,
        }
    }

    #[test]
    fn rules_without_matches_report_how_close_they_came() {
        let text = human_quiet(&[hits("near", 30, 4), hits("late", 9, 6), hits("deaf", 0, 0)]);
        for says in [
            "near                30       4 of 5, source eu.shop-7\n",
            "late                9        6 of 5, source eu.shop-7; it already had an open flag\n",
            "\nno signals for deaf\n",
        ] {
            assert!(text.contains(says), "{text}");
        }
        assert_eq!(human_quiet(&[hits("deaf", 0, 0)]), "\nno signals for deaf\n");
        assert_eq!(human_quiet(&[]), "");
    }
}
