//! The page of detection rules (rules), with their counts of flags and false positives. A user can edit the rules
//! here, test them against the log and the simulated legitimate fleet, and adopt them.

use super::chart::small_chart;
use super::forms::{Fields, Forms, hidden};
use super::parts::{prose, sentence, table, time};
use super::policies::policies;
use super::rule_titles::RuleTitles;
use super::{Page, page};
use crate::form::Form;
use crate::{Console, Shared};
use axum::body::Bytes;
use axum::extract::State;
use events::ids::LogIndex;
use events::vocabulary::shared::FlagKind;
use maud::{Html, html};
use nodes_api::{RefusalCode, RuleStanding, RulesInForce, TryRules, endpoints};
use nodes_client::exit::refusal_of;
use ops_present::honest_fleet::HonestFleet;
use ops_present::output::thousands;
use ops_present::views::rules::gaps;
use ops_present::views::rules::{adopted_at, in_force, shown_status, steps_in_words, why_inactive};
use ops_present::views::series::flags_of;
use ops_simulation::Rules;
use projector::rule::{BackTestReport, RuleSet, default_title, shipped};
use projector::view::{AllowanceView, Charts, FlagSubject};

/// The number of days in the chart. Without adopted rules, flags are counted over the same time.
const DAYS: usize = 30;
const FINDINGS_SHOWN: usize = 20;

/// The edited set, and the result of its test.
struct Draft<'a> {
    text: &'a str,
    /// The log index of the adoption that was active when the user loaded this page.
    since: Option<LogIndex>,
    report: Result<BackTestReport, TestFailure>,
    /// The set's effect on the simulated legitimate fleet; `None` if the set cannot be parsed.
    honest_fleet: Option<Html>,
}

/// Why there is no result.
struct TestFailure {
    why: String,
    /// The set is valid, but no node can test it.
    may_be_adopted: bool,
}

impl TestFailure {
    fn of(error: &anyhow::Error) -> Self {
        let refusal = refusal_of(error);
        let may_be_adopted = matches!(refusal, Some(RefusalCode::Declined | RefusalCode::TimedOut));
        TestFailure { why: format!("{error:#}"), may_be_adopted }
    }
}

pub(crate) async fn show(State(console): Shared) -> Page {
    let (known, charts, reactions) = tokio::join!(
        in_force(&console.api),
        console.api.get(endpoints::CHARTS),
        console.api.get(endpoints::POLICIES)
    );
    let charts = charts.unwrap_or_default();
    let known = known?;
    let main = if known.adopted.is_some() {
        screen(&Forms::of(&console), &known, &charts, None)
    } else {
        built_in(&charts)
    };
    // Some roles may not read policies.
    let main = html! { (main) @if let Ok(reactions) = &reactions { (policies(reactions, &RuleTitles::of(&known))) } };
    Ok(page(&console, "/scenarios", "Detection rules", &main))
}

/// Tests the edited set on the log and on the legitimate fleet, and adopts nothing.
pub(crate) async fn try_out(State(console): Shared, body: Bytes) -> Page {
    let form = Form::read(&body);
    let text = form.get("text");
    // The node reads its whole log, so this may take long.
    let (patient, asked) =
        (console.api.patient(), TryRules { since: None, text: Some(text.to_owned()), policies: None });
    let (known, charts, report) = tokio::join!(
        in_force(&console.api),
        console.api.get(endpoints::CHARTS),
        patient.post(endpoints::BACK_TEST, &asked)
    );
    let (known, report) = (known?, report.map_err(|error| TestFailure::of(&error)));
    let is_sound = report.as_ref().err().is_none_or(|failure| failure.may_be_adopted);
    let honest_fleet =
        match RuleSet::read_adopted(&projector::with_released_names(text)).ok().filter(|_| is_sound) {
            Some(set) => Some(on_honest_fleet(&console, &known, set).await?),
            None => None,
        };
    let draft = Draft { text, honest_fleet, since: form.get("since").parse().ok(), report };
    let main = screen(&Forms::of(&console), &known, &charts.unwrap_or_default(), Some(&draft));
    Ok(page(&console, "/scenarios", "Detection rules", &main))
}

/// The effect of a set on the simulated legitimate fleet, under the active policies.
async fn on_honest_fleet(console: &Console, known: &RulesInForce, rules: RuleSet) -> anyhow::Result<Html> {
    let before = RuleSet::read_adopted(known.adopted.as_ref().map_or("", |adopted| &adopted.text))?;
    let policies = console.api.get(endpoints::POLICIES).await?.adopted.map(|adopted| adopted.text);
    let fleet = HonestFleet::judged_by(Rules { rules: rules.clone(), policies }).await?;
    let rows = fleet.rows(|rule| before.get(rule) != rules.get(rule));
    Ok(html! {
        section.panel #honest-fleet {
            h2 { "Simulation with legitimate terminals" }
            p.said.bad[fleet.hit > 0].warn[fleet.hit == 0 && fleet.findings() > 0] { (sentence(&fleet.verdict())) }
            @if !rows.is_empty() { (table(&["Rule", "Flags", "Legitimate terminals", "Response"], rows.iter().map(|row| html! { tr { @for cell in row { td.free { (cell) } } } }))) }
            @if let Some(limit) = fleet.limit() { p.quiet { (sentence(&limit)) } }
        }
    })
}

fn screen(forms: &Forms, known: &RulesInForce, charts: &Charts, draft: Option<&Draft<'_>>) -> Html {
    let adopted = known.adopted.as_ref();
    let fields = forms.may(endpoints::ADOPT_RULES.right()).then(|| forms.fields("adopt"));
    let of_rules = known.rules.iter().map(|rule| (rule, shown_status(rule)));
    let mut rules: Vec<_> = of_rules.chain(known.proven.iter().map(|proof| (proof, "proven"))).collect();
    // List rules that have raised flags first.
    rules.sort_by_key(|(rule, _)| std::cmp::Reverse((rule.open, rule.raised)));
    let titles = RuleTitles::of(known);
    let text = draft.map(|draft| draft.text).or(adopted.map(|adopted| adopted.text.as_str()));
    html! {
        div.title {
            h1 { "Detection rules" }
            @if let Some(adopted) = adopted { p.quiet { "adopted by " bdi { (adopted.by) } ": " bdi { (adopted.reason) } } }
        }
        @if let Some(newer) = adopted.filter(|_| draft.and_then(|draft| draft.since).is_some_and(|since| since < adopted_at(known))) {
            p.said.warn role="alert" {
                "While you were editing, other rules were adopted by " bdi { (newer.by) } ". Your version has not been adopted. "
                "If you adopt your version unchanged, you overwrite that change."
            }
            details.panel.edit {
                summary { "Currently active rules" }
                textarea readonly rows="22" aria-label="Currently active rules" { (projector::with_standard_names(&newer.text)) }
            }
        }
        @if let Some(honest_fleet) = draft.and_then(|draft| draft.honest_fleet.as_ref()) { (honest_fleet) }
        @match draft.map(|draft| (draft.text, &draft.report)) {
            Some((text, Ok(report))) => (test_result(fields, report, text, adopted_at(known))),
            Some((text, Err(untested))) => {
                p.said.bad role="alert" { (sentence(&untested.why)) }
                @if untested.may_be_adopted { section.panel { (adoption(fields, text, adopted_at(known), "Adopt without testing")) } }
            }
            None => {}
        }
        section.panel { (table(&["Rule", "Status.minor", &format!("{DAYS} days.minor"), "Per day.number.minor", "Open.number", "Precision.number.minor", "Policy.minor"], rules.into_iter().map(|(rule, status)| row(rule, status, known, &titles, charts)))) }
        details.panel.edit open[draft.is_some()] {
            summary { "Edit rules" }
            form method="post" action="/scenarios" {
                input type="hidden" name="since" value=(adopted_at(known));
                label { "Rules (scenarios) in TOML. A rule that you remove here is deactivated."
                    textarea name="text" rows="22" spellcheck="false" maxlength="65536" { (projector::with_standard_names(text.unwrap_or_default())) }
                }
                button { "Test against the log" }
                p.quiet { "The rules are also tested against a simulated fleet of legitimate terminals. Testing changes nothing." }
            }
        }
        (left_alone(&known.allowed))
    }
}

fn row(
    rule: &RuleStanding,
    status: &str,
    known: &RulesInForce,
    titles: &RuleTitles,
    charts: &Charts,
) -> Html {
    // Charts count by kind, so one describes a rule only if no other rule has raised that kind.
    let of_kind =
        known.rules.iter().chain(&known.proven).filter(|it| it.raised > 0 && it.raises == rule.raises);
    let has_chart = rule.raised > 0 && of_kind.count() == 1;
    html! {
        tr id={ "rule-" (rule.name) } {
            td.free.rule {
                a href=(super::cases::link(&rule.name)) { (titles.title(&rule.name)) } " " code.minor { (rule.name) }
                @if let Some(summary) = titles.summary(&rule.name) { br; small { (summary) } }
                @if let Some(why) = why_inactive(rule) { br; small.inactive { (sentence(&why)) } }
            }
            td.minor { span.state.suspect[matches!(status, "experimental" | "inactive")] { (status) } }
            td.minor { @if has_chart { (drawn(rule.raises.as_str(), charts)) } }
            td.number.minor { @if rule.raised == 0 { span.quiet { "0" } } @else { (format!("{:.1}", rule.raised_per_day)) } }
            td.number { @if rule.open == 0 { span.quiet { "0" } } @else { (thousands(rule.open)) } }
            td.number.minor { @match rule.precision { Some(part) => (format!("{:.0} %", part * 100.0)), None => span.quiet { "–" } } }
            td.minor {
                @if rule.answered_by.is_empty() { span.quiet { "none" } }
                @for (at, policy) in rule.answered_by.iter().enumerate() { @if at > 0 { ", " } a href="#policies" { (policy) } }
            }
        }
    }
}

fn drawn(kind: &str, charts: &Charts) -> Html {
    let all = flags_of(charts, kind);
    let newest = &all[all.len().saturating_sub(DAYS)..];
    let mut values = vec![0; DAYS - newest.len()];
    values.extend_from_slice(newest);
    let sum: u64 = newest.iter().sum();
    small_chart(&values, &format!("{} flags in {DAYS} days", thousands(sum)))
}

/// The result of the test, and the button that adopts the same text.
fn test_result(fields: Option<Fields>, report: &BackTestReport, text: &str, since: LogIndex) -> Html {
    let tested = RuleSet::read_adopted(&projector::with_released_names(text)).unwrap_or_default();
    let title = |rule: &str| tested.get(rule).map_or_else(|| default_title(rule), |rule| rule.shown_title());
    let findings = |head: &str, count: u32, findings: Vec<(&str, &FlagSubject)>| {
        html! {
            @if count > 0 {
                h3 { (thousands(count)) " " (head) }
                ul.plainlist { @for (rule, subject) in findings.iter().take(FINDINGS_SHOWN) { li { strong { (title(rule)) } " " (subject) } } }
                @if count as usize > FINDINGS_SHOWN { p.quiet { "Further flags are not shown." } }
            }
        }
    };
    html! {
        section.panel {
            h2 { "Test result" }
            p.lead { (thousands(report.gained_count)) " new flags, " (thousands(report.lost_count)) " missing, " (thousands(report.same_count)) " unchanged." }
            p { (sentence(&steps_in_words(report))) }
            @for hits in &report.rules { @for gap in gaps(hits) { p.quiet { (title(&hits.rule)) ": " (prose(&gap)) } } }
            div.columns {
                div { (findings("raised only by the new rules", report.gained_count, report.gained.iter().map(|flag| (flag.rule(), &flag.subject)).collect())) }
                div { (findings("no longer raised by the new rules", report.lost_count, report.lost.iter().map(|flag| (flag.rule_name.as_str(), &flag.subject)).collect())) }
            }
            (adoption(fields, text, since, "Adopt the new rules"))
        }
    }
}

/// `fields` is `None` if the user may test but not adopt.
fn adoption(fields: Option<Fields>, text: &str, since: LogIndex, button: &str) -> Html {
    let Some(fields) = fields else {
        return html! { p.quiet { "An analyst or an operator can adopt these rules." } };
    };
    html! {
        form method="post" action="/act/scenarios" {
            input type="hidden" name="text" value=(text);
            input type="hidden" name="since" value=(since);
            (fields.reason()) button { (button) }
        }
    }
}

fn left_alone(allowed: &[AllowanceView]) -> Html {
    html! {
        @if !allowed.is_empty() {
            section.panel {
                h2 { "Exceptions" }
                ul.plainlist { @for one in allowed { li { strong { (one.subject) } " until " (time(one.until)) br; small { bdi { (one.by) } ": " (one.reason) } } } }
            }
        }
    }
}

/// Before the first adoption only the built-in detection works.
fn built_in(charts: &Charts) -> Html {
    let kinds = FlagKind::ALL.iter().map(|kind| kind.as_str());
    let hits = kinds.map(|kind| (kind, flags_of(charts, kind).iter().rev().take(DAYS).sum::<u64>()));
    let hits: Vec<_> = hits.filter(|(_, count)| *count > 0).collect();
    html! {
        div.title { h1 { "Detection rules" } }
        div.nothing {
            h2 { "No rules are adopted" }
            p.quiet { "Built-in detection covers clones, replays, guessed codes and tampering." }
            form method="post" action="/scenarios" { (hidden("text", shipped().text())) button { "Test the default rules" } }
        }
        @if !hits.is_empty() {
            section.panel {
                table.list {
                    thead { tr { th { "Kind" } th { (DAYS) " days" } th.number { "Flags" } } }
                    tbody { @for (kind, count) in hits { tr { td { a href=(super::cases::link(kind)) { (default_title(kind)) } } td { (drawn(kind, charts)) } td.number { (thousands(count)) } } } }
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rule_that_cannot_fire_names_the_missing_fact() {
        let known: RulesInForce = serde_json::from_value(serde_json::json!({
            "adopted": null, "allowed": [],
            "scenarios": [{
                "name": "rented", "version": 1, "status": "stable", "raises": "code_reuse", "says": "", "raised": 0,
                "raised_per_day": 0.0, "open": 0, "cleared": 0, "precision": null, "missing_facts": ["asn"],
            }],
        }))
        .expect("a list of rules");
        let shown = screen(&Forms::example(&[], ""), &known, &Charts::default(), None).into_string();
        assert!(
            shown.contains(">inactive<") && shown.contains(">asn<") && !shown.contains(">stable<"),
            "{shown}"
        );
    }
}
