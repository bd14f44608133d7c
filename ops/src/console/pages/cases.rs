//! The page of cases that await a decision, most severe first, with their evidence. Several can be decided at once.

use super::bulk::{self, overview};
use super::bulk_change::{self, Reader};
use super::finding::{attack, title};
use super::flag_groups::group_forms;
use super::forms::{Fields, Forms};
use super::held::{held_form, read_held};
use super::labels::{Labels, named};
use super::lanes::lanes;
use super::parts::{
    address, brief, event_text, participant, prose, sentence, since, standing, table, time, times, words,
};
use super::{Page, page};
use crate::console::Shared;
use axum::extract::{Query, State};
use control::views::cases::{
    PAGE, PendingDecisions, Selection, WithHistory, decided, flag_groups, grouped_rules, waiting,
};
use events::ids::LogIndex;
use events::time::Timestamp;
use events::vocabulary::policy::Decision;
use events::vocabulary::shared::FlagKind;
use maud::{Markup, html};
use nodes_api::roles::Right;
use nodes_api::{HeldPage, endpoints};
use projector::view::{FlagGroups, FlagSubject, FlagView};
use projector::{AskView, CaseStatus, CaseView};
use serde::Deserialize;
use std::collections::BTreeSet;

/// The maximum number of cases on the page. The next ones appear after a decision.
pub(in crate::console) const SHOWN: usize = 50;
const EVIDENCE_SHOWN: usize = 6;
/// Explains the Confirm button.
pub(super) const CONFIRM: &str =
    "“Confirm” only records that the detection was correct. The restriction still expires as scheduled.";

#[derive(Default, Deserialize)]
#[serde(default)]
pub(in crate::console) struct Conditions {
    #[serde(alias = "kind")]
    rule: String,
    /// Shows decided cases instead of open ones.
    decided: String,
    /// Selects all cases. This is a link, because the page has no script.
    all: String,
    /// Lists the contents of flag groups individually, as a list of one rule does.
    ungrouped: String,
}

pub(in crate::console) async fn show(State(console): Shared, Query(conditions): Query<Conditions>) -> Page {
    let rule = Some(conditions.rule.as_str()).filter(|rule| !rule.is_empty());
    let now = control::times::now();
    let main = if conditions.decided.is_empty() {
        let groups = match rule.is_none() && conditions.ungrouped.is_empty() {
            true => flag_groups(&console.api, false).await?,
            false => FlagGroups::default(),
        };
        let except_groups = grouped_rules(&groups);
        let selection = Selection { rule: &conditions.rule, except_groups: &except_groups };
        let waiting = waiting(&console.api, selection).await?;
        let held = read_held(&console.api, selection).await?;
        let without_story = waiting.findings.iter().take(SHOWN).filter(|item| item.story.is_none());
        let findings = without_story.map(|item| &item.what.subject);
        let unnamed = findings.chain(held.steps.iter().map(|step| &step.subject));
        let unnamed = unnamed.filter_map(FlagSubject::device).collect();
        let (overview, labels) =
            tokio::join!(overview(&console.api, &waiting, rule), Labels::of(&console.api, unnamed));
        let mut changes = bulk_change::read(&console.api, true, PAGE).await;
        changes.retain(|change| change.waits_until.is_some() && rule.is_none());
        let changes = bulk_change::current(&changes, &Reader::of(&console), now);
        let forms = Forms::of(&console);
        let lists = open(&forms, &waiting, &held, &labels, &conditions, selection, now);
        html! { div.live data-live="" { (head(rule, false)) (changes) (group_forms(&forms, &groups, now)) (overview) (lists) } }
    } else {
        html! { (head(rule, true)) (history(&decided(&console.api, rule).await?, now)) }
    };
    Ok(page(&console, "/cases", "Cases", &main))
}

/// The tabs of this page; `present` is the path of the active one.
pub(super) fn tabs(present: &str, rule: Option<&str>) -> Markup {
    let of_rule = rule.map(|rule| form_urlencoded::byte_serialize(rule.as_bytes()).collect::<String>());
    let with = |start: &str| of_rule.as_ref().map_or_else(String::new, |rule| format!("{start}rule={rule}"));
    let lists = [
        ("/cases", "Open", with("?")),
        ("/cases?decided=yes", "Decided", with("&")),
        ("/orders", "Commands", String::new()),
    ];
    html! {
        nav.tabs aria-label="Cases" {
            @for (path, name, query) in lists { a href={ (path) (query) } aria-current=[(path == present).then_some("true")] { (name) } }
        }
    }
}

fn head(rule: Option<&str>, is_decided: bool) -> Markup {
    let list = if is_decided { "/cases?decided=yes" } else { "/cases" };
    html! {
        div.title {
            h1 { "Cases" }
            (tabs(list, rule))
            @if let Some(rule) = rule {
                a.chip href=(list) aria-label="Show all rules" { (name_of(rule)) span aria-hidden="true" { " ×" } }
            }
        }
    }
}

/// The open cases of a rule.
pub(super) fn link(rule: &str) -> String {
    address("/cases", [("rule", rule)])
}

/// A rule's name in words. A protocol check is named by its kind.
pub(super) fn name_of(rule: &str) -> String {
    rule.parse().map_or_else(|_| words(rule), |kind| attack(kind).to_owned())
}

/// The checkboxes and buttons of one list. They are hidden from users without the permission.
pub(super) struct Choice<'a> {
    pub(super) may: bool,
    fields: Fields<'a>,
    is_all: bool,
}

impl<'a> Choice<'a> {
    pub(super) fn of(forms: &'a Forms, list: &'a str, right: Right, is_all: bool) -> Self {
        Choice { may: forms.may(right), fields: forms.fields(list), is_all }
    }

    pub(super) fn tick(&self, name: &'static str, value: &str, id: &str) -> Markup {
        let is_ticked = self.is_all || self.fields.has(name, value);
        html! { @if self.may { input type="checkbox" name=(name) value=(value) id=(id) checked[is_ticked]; } @else { span {} } }
    }

    pub(super) fn bar(&self, every: &Markup, buttons: &Markup) -> Markup {
        html! { @if self.may { div.bar { (every) (self.fields.reason()) (buttons) } } }
    }
}

fn open(
    forms: &Forms,
    waiting: &PendingDecisions,
    held: &HeldPage,
    labels: &Labels,
    conditions: &Conditions,
    selection: Selection<'_>,
    now: Timestamp,
) -> Markup {
    let (asking, taken): (Vec<_>, Vec<_>) =
        waiting.cases.iter().partition(|item| item.what.standing == CaseStatus::Asks);
    let is_chosen = |list: &str| conditions.all == list;
    let choice = |list, right| Choice::of(forms, list, right, is_chosen(list));
    let (approvals, restrictions, flags) = (
        choice("asking", endpoints::APPROVE_STEP.right()),
        choice("taken", endpoints::DECIDE_CASES.right()),
        choice("findings", endpoints::CONFIRM_FLAG.right()),
    );
    let choose = |list: &'static str, may: bool, count: usize| {
        let query = [("rule", conditions.rule.as_str()), ("all", if is_chosen(list) { "" } else { list })];
        let query =
            query.into_iter().chain((!conditions.ungrouped.is_empty()).then_some(("ungrouped", "yes")));
        let words = if is_chosen(list) {
            "Select none".to_owned()
        } else {
            format!("Select all {}", bulk::count(count))
        };
        html! { @if count > 1 && may { a href={ (address("/cases", query)) "#" (list) } { (words) } } }
    };
    let every = |list: &str, count: usize, newest: Option<LogIndex>| {
        let is_ticked = is_chosen(list) || forms.fields(list).has("every", list);
        html! { @if count > SHOWN && forms.may(Right::Many) { (bulk::every((list, is_ticked), count, selection, newest.unwrap_or_default())) } }
    };
    let newest_of = |cases: &[&WithHistory<CaseView>]| cases.iter().map(|item| item.what.opened).max();
    // Restoring service to a cloned device also restores it to the clone.
    let has_copies = taken.iter().any(|item| item.what.kind == FlagKind::Clone);
    html! {
        @if waiting.cases.is_empty() && waiting.findings.is_empty() && held.steps.is_empty() && selection.except_groups.is_empty() {
            div.nothing { h2 { "No open cases" } p.quiet { "Devices that automation has restricted, and steps that need your approval, appear here." } }
        }
        @if !asking.is_empty() {
            form.decide #asking method="post" action="/act/decide" {
                (list_head("Approval needed", asking.len(), &choose("asking", approvals.may, asking.len())))
                (ways_back(&asking))
                @for item in asking.iter().take(SHOWN) { (one(item, &approvals, now)) }
                (approvals.bar(&every("asking", asking.len(), newest_of(&asking)), &html! {
                    button name="decision" value="approve" { "Approve" }
                    button.plain name="decision" value="reject" { "Reject" }
                }))
            }
        }
        (held_form(forms, held, labels, is_chosen("held"), &choose("held", true, held.steps.len()), now))
        @if !taken.is_empty() {
            form.decide #taken method="post" action="/act/decide" {
                (list_head("Restrictions to review", taken.len(), &choose("taken", restrictions.may, taken.len())))
                (ways_back(&taken))
                @if restrictions.may { p.ways { (CONFIRM) @if forms.may(endpoints::ORDER_MANY.right()) { " To keep a device restricted, open its page and use “Restrict indefinitely”." } } }
                @for item in taken.iter().take(SHOWN) { (one(item, &restrictions, now)) }
                (restrictions.bar(&every("taken", taken.len(), newest_of(&taken)), &html! {
                    button.plain[has_copies].danger[has_copies] name="decision" value="reversed" { "Restore service" }
                    button.plain name="decision" value="upheld" { "Confirm" }
                }))
            }
        }
        @if !waiting.findings.is_empty() {
            form.decide #findings method="post" action="/act/decide" {
                (list_head("Other open flags", waiting.findings.len(), &choose("findings", flags.may, waiting.findings.len())))
                @if flags.may { p.ways { "Closing a flag stops automation for it. “Close as false positive” also lowers the precision of its rule." } }
                @for item in waiting.findings.iter().take(SHOWN) { (finding(item, labels, &flags, now)) }
                (flags.bar(&every("findings", waiting.findings.len(), waiting.findings.iter().map(|item| item.what.raised).max()), &html! {
                    button name="decision" value="settle" { "Confirm and close" }
                    button.plain name="decision" value="clear" { "Close as false positive" }
                }))
            }
        }
    }
}

fn list_head(words: &str, count: usize, choose: &Markup) -> Markup {
    html! {
        div.listhead {
            h2 { (words) " " span.count { (bulk::count(count)) } }
            @if count > SHOWN { span.quiet { "showing the first " (SHOWN) } }
            (choose)
        }
    }
}

/// How service is restored, once for all cases of a list.
fn ways_back(cases: &[&WithHistory<CaseView>]) -> Markup {
    let ways = cases.iter().take(SHOWN).map(|item| (item.what.flag_name(), item.what.way_back.as_str()));
    let ways: BTreeSet<_> = ways.filter(|(_, way)| !way.is_empty()).collect();
    html! {
        @if !ways.is_empty() {
            ul.ways { @for (rule, way) in ways { li { strong { (words(rule)) } ": " (prose(way)) "." } } }
        }
    }
}

fn one(item: &WithHistory<CaseView>, choice: &Choice, now: Timestamp) -> Markup {
    let WithHistory { what: case, story } = item;
    let id = format!("case-{}", case.case);
    html! {
        article.case.asks[case.standing == CaseStatus::Asks] {
            (choice.tick("case", &case.case.to_string(), &id))
            div {
                h3 { label for=(id) { (case.reason) } }
                p.facts {
                    (subject(&case.subject, case.label.as_deref()))
                    @if let Some(story) = story { (standing(story.summary.legitimacy)) }
                    span { (words(case.flag_name())) }
                    span { "case " strong { (case.case) } }
                    span { (since(case.opened_at, now)) }
                    a href={ "/flag/" (case.flag) } { "Details" }
                }
                @if !case.effect.is_empty() { p { (sentence(&case.effect)) " " (ends(case.until)) } }
                @if let Some(ask) = case.asks.as_ref().filter(|ask| !ask.settled) {
                    (asked(ask))
                    @if let Some(device) = case.device.filter(|_| !ask.effect.is_empty()) {
                        p { strong { (sentence(&ask.effect)) } " " a href={ "/device/" (device) "#confirm-owner" } { "Choose the owner's terminal" } }
                    }
                }
                (evidence(item, &case.evidence, &case.observations))
            }
        }
    }
}

/// Shows when a restriction expires.
pub(super) fn ends(until: Timestamp) -> Markup {
    html! { @if until > Timestamp::ZERO { "This expires at " strong { (time(until)) } "." } @else { strong { "This does not expire." } } }
}

fn asked(ask: &AskView) -> Markup {
    html! {
        p {
            "Requested action: " strong { (words(ask.kind.as_str())) } ". The request expires at " (time(ask.until)) "."
            @if ask.needed > 1 { " Approved by " (ask.given.len()) " of " (ask.needed) " approvers" @for given in &ask.given { ", " bdi { (given.by) } " (" bdi { (given.reason) } ")" } "." }
        }
    }
}

/// What was counted or else the history at these log indices, and the terminals that use the identity if there are several.
fn evidence<T>(
    item: &WithHistory<T>,
    indices: &[LogIndex],
    counted: &[projector::view::ObservationView],
) -> Markup {
    let lines: Vec<_> = item.lines_at(indices).take(EVIDENCE_SHOWN).collect();
    let holders = item.story.as_ref().and_then(|story| story.explanation.as_ref()).map(|why| &why.holders);
    html! {
        @if !counted.is_empty() {
            (super::finding::observations(&counted[counted.len().saturating_sub(EVIDENCE_SHOWN)..]))
        } @else if !lines.is_empty() {
            ol.evidence {
                @for line in &lines { li { (time(line.stamp)) span { (event_text(&line.what)) } } }
            }
        } @else { p.quiet { "The evidence is in " (control::output::counted(indices.len(), "earlier event")) "." } }
        @if let Some(holders) = holders.filter(|holders| !holders.is_empty()) { (lanes(holders)) }
    }
}

pub(super) fn subject(subject: &FlagSubject, label: Option<&str>) -> Markup {
    html! {
        @match (subject.device(), subject) {
            (Some(device), subject) => {
                @if let FlagSubject::Source(_) = subject { span { "connection of" } }
                (named(device, label))
            }
            (None, FlagSubject::Source(source)) => a href={ "/device?source=" (source) } { "source " (source) },
            (None, FlagSubject::Lot(lot)) => a href={ "/device?lot=" (lot) } { "lot " (lot) },
            (None, other) => span title=(other) { (brief(&other.to_string())) },
        }
    }
}

fn finding(item: &WithHistory<FlagView>, labels: &Labels, choice: &Choice, now: Timestamp) -> Markup {
    let flag = &item.what;
    let label = item.story.as_ref().and_then(|story| story.summary.label.as_deref());
    let label = label.or_else(|| labels.get(flag.subject.device()));
    let id = format!("flag-{}", flag.id);
    let found = flag.found.as_ref();
    html! {
        article.case {
            (choice.tick("flag", &flag.id.to_string(), &id))
            div {
                h3 { label for=(id) { (title(flag, label)) } }
                p.facts {
                    (subject(&flag.subject, label))
                    @if let Some(story) = &item.story { (standing(story.summary.legitimacy)) }
                    span { (words(flag.rule())) }
                    span { (times(flag.count)) }
                    span { (since(flag.raised_at, now)) }
                    @if let Some(found) = found { span { "rule " a href="/scenarios" { (found.scenario) } } }
                    a href={ "/flag/" (flag.id) } { "Details" }
                }
                @if let Some(found) = found.filter(|found| !found.members.is_empty()) {
                    p.quiet { "Counted: " @for (at, member) in found.members.iter().take(EVIDENCE_SHOWN).enumerate() { @if at > 0 { ", " } (participant(&member.who)) } @if found.members.len() > EVIDENCE_SHOWN { " and " (found.members.len() - EVIDENCE_SHOWN) " more" } "." }
                }
                @if let Some(found) = found.filter(|found| !found.honest.is_empty()) {
                    p.quiet { "Possible benign causes: " (found.honest.join("; ")) "." }
                }
                (evidence(item, &flag.evidence, flag.observations()))
            }
        }
    }
}

fn history(cases: &[CaseView], now: Timestamp) -> Markup {
    html! {
        @if cases.is_empty() { div.nothing { h2 { "No decided cases" } } } @else {
            section.panel {
                (table(&["Case", "Opened", "Subject", "Kind", "Action", "End", "Decision", "Reason"], cases.iter().map(|case| html! {
                    tr {
                        td { strong { (case.case) } }
                        td { (since(case.opened_at, now)) }
                        td { (subject(&case.subject, case.label.as_deref())) }
                        td { (words(case.flag_name())) }
                        td { @if let Some(step) = case.step { (words(step.as_str())) } }
                        td { @match (case.standing, case.until) { (CaseStatus::Ended, _) => (time(case.ended_at)), (_, Timestamp::ZERO) => "no expiry", (_, until) => (time(until)) } }
                        @match &case.decision {
                            Some(decision) => {
                                td { (verdict(decision.decision)) " " span.quiet { "by " (decision.by) } }
                                td.free { (decision.reason) }
                            }
                            None if case.confirmed => { td { (verdict(Decision::Upheld)) } td {} }
                            None => { td.quiet { "expired" } td {} }
                        }
                    }
                })))
            }
        }
    }
}

pub(super) fn verdict(decision: Decision) -> Markup {
    html! {
        @match decision {
            Decision::Upheld => span.state.restricted { "confirmed" },
            Decision::Reversed => span.state.legitimate { "service restored" },
        }
    }
}
