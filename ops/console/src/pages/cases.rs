//! The Cases page: a table of pending decisions by rule, the complete lists of one rule or one status, and decided cases.

use super::bulk_change;
use super::case_lists::Lists;
use super::case_rows::{COLUMNS, List, Row, case_link, labels_of, rows_of, total};
use super::flag_groups::{group_form, stopped_badge};
use super::forms::Forms;
use super::labels::named;
use super::parts::{address, brief, since, table, time, words};
use super::rule_titles::RuleTitles;
use super::{Page, in_common, page};
use crate::{Console, Shared};
use anyhow::Result;
use axum::extract::{Query, State};
use events::time::Timestamp;
use events::vocabulary::policy::Decision;
use maud::{Html, html};
use nodes_api::{FlagGroupQuery, endpoints};
use ops_present::output::thousands;
use ops_present::views::cases::{
    PAGE, Selection, decided, flag_groups, group_contents, grouped_rules, waiting,
};
use projector::view::{FlagGroup, FlagSubject};
use projector::{CaseStatus, CaseView};
use serde::Deserialize;
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// The number of rows on one page of a list.
pub(crate) const SHOWN: usize = 50;
/// The table by rule divides about this many rows between the rules, within these bounds for each.
const ROWS_BY_RULE: usize = 30;
const ROWS_PER_RULE_MIN: usize = 2;
const ROWS_PER_RULE_MAX: usize = 10;
/// Explains the Confirm button.
pub(super) const CONFIRM: &str = "“Confirm” only records that the detection was correct. It does not change whether or when the restriction ends.";

#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct Filter {
    pub(super) rule: String,
    /// Shows only this [`List`].
    pub(super) list: String,
    /// Counts from 1.
    pub(super) page: String,
    /// Shows decided cases instead of open ones.
    pub(super) decided: String,
    /// Selects the rows of this [`List`]. This is a link, so that the page needs no script.
    pub(super) all: String,
}

impl Filter {
    /// The index of the first row on the page. Past the end of a list, that is its last page.
    fn first_row(&self, rows: usize) -> usize {
        let page = self.page.parse::<usize>().unwrap_or(1).saturating_sub(1);
        page.min(rows.saturating_sub(1) / SHOWN) * SHOWN
    }

    pub(super) fn page_of<'a, T>(&self, rows: &'a [T]) -> &'a [T] {
        let first = self.first_row(rows.len());
        &rows[first..rows.len().min(first + SHOWN)]
    }

    /// This page, with the rows of `list` selected.
    pub(super) fn selecting(&self, list: &str) -> String {
        cases_address(&[("rule", &self.rule), ("list", &self.list), ("page", &self.page), ("all", list)])
    }
}

/// The URL of the Cases page, without the parameters that are empty.
pub(crate) fn cases_address(query: &[(&str, &str)]) -> String {
    let given = query.iter().copied().filter(|(_, value)| !value.is_empty());
    address("/cases", given).trim_end_matches('?').to_owned()
}

/// The open cases of a rule.
pub(super) fn link(rule: &str) -> String {
    cases_address(&[("rule", rule)])
}

pub(crate) async fn show(State(console): Shared, Query(filter): Query<Filter>) -> Page {
    let titles = RuleTitles::read(&console.api).await;
    let now = ops_present::times::now();
    let title = if filter.rule.is_empty() { "Cases".to_owned() } else { titles.title(&filter.rule) };
    let is_open = filter.decided.is_empty();
    let body = match is_open {
        false => history(&console, &filter, &titles, now).await?,
        true if [&filter.rule, &filter.list, &filter.all].iter().all(|it| it.is_empty()) => {
            by_rule(&console, &titles, now).await?
        }
        true => lists(&console, &filter, &titles, now).await?,
    };
    let main = html! {
        div.live data-live=[is_open.then_some("")] {
            div.title {
                h1 { (title) }
                (tabs(if is_open { "/cases" } else { "/cases?decided=yes" }, Some(filter.rule.as_str()).filter(|rule| !rule.is_empty())))
                @if !filter.rule.is_empty() || is_open && !filter.list.is_empty() { a.aside href="/cases" { "All cases" } }
            }
            @if let Some(summary) = titles.summary(&filter.rule) { p.quiet.summary { (summary) } }
            (body)
        }
    };
    Ok(page(&console, "/cases", &title, &main))
}

/// The tabs of this page; `present` is the path of the active one.
pub(super) fn tabs(present: &str, rule: Option<&str>) -> Html {
    let rule = ("rule", rule.unwrap_or_default());
    let tabs = [
        ("/cases", "Open", cases_address(&[rule])),
        ("/cases?decided=yes", "Decided", cases_address(&[("decided", "yes"), rule])),
        ("/orders", "Commands", "/orders".to_owned()),
    ];
    html! {
        nav.tabs aria-label="Cases" {
            @for (path, name, address) in tabs { a href=(address) aria-current=[(path == present).then_some("true")] { (name) } }
        }
    }
}

/// The pending decisions of one rule.
#[derive(Default)]
struct RuleRows<'a> {
    rows: Vec<&'a Row<'a>>,
    /// Set if the rule is stopped or has very many flags. Its flags and held steps are then counted, and not read.
    group: Option<&'a FlagGroup>,
}

/// The totals, and the most urgent rows of each rule.
async fn by_rule(console: &Console, titles: &RuleTitles, now: Timestamp) -> Result<Html> {
    let api = &console.api;
    let groups = flag_groups(api, false).await?;
    let except_groups = grouped_rules(&groups);
    let selection = Selection { rule: "", except_groups: &except_groups };
    let (pending, mut changes) = tokio::join!(waiting(api, selection), bulk_change::read(api, true, PAGE));
    let pending = pending?;
    changes.retain(|change| change.waits_until.is_some());

    let rows = rows_of(&pending);
    let mut rules = BTreeMap::<&str, RuleRows<'_>>::new();
    rows.iter().for_each(|row| rules.entry(row.rule).or_default().rows.push(row));
    groups.groups.iter().for_each(|group| rules.entry(&group.rule).or_default().group = Some(group));
    let mut rules = Vec::from_iter(rules);
    rules.sort_by_key(|(_, it)| {
        (it.group.is_none(), it.rows.first().map(|row| row.list), Reverse(it.rows.len()))
    });
    let per_rule = (ROWS_BY_RULE / rules.len().max(1)).clamp(ROWS_PER_RULE_MIN, ROWS_PER_RULE_MAX);
    let shown = Vec::from_iter(rules.iter().flat_map(|(_, it)| it.rows.iter().copied().take(per_rule)));
    let labels = labels_of(api, &shown).await;

    let count = |list| {
        let in_group = |group: &FlagGroup| match list {
            List::Held => group.held,
            List::Flags => group.flags.values().sum::<u32>().saturating_sub(group.cases + group.held),
            List::Approvals | List::Restrictions => 0,
        };
        rows.iter().filter(|row| row.list == list).count()
            + groups.groups.iter().map(in_group).sum::<u32>() as usize
    };
    Ok(html! {
        @if rules.is_empty() {
            div.nothing { h2 { "No open cases" } p.quiet { "Devices that automation has restricted, and steps that need your approval, appear here." } }
        } @else {
            div.tiles.totals {
                @for list in List::ALL {
                    a.tile id=(list.id()) href=(cases_address(&[("list", list.id())])) {
                        h2 { (list.heading()) }
                        p.big { (total(count(list), pending.is_partial)) }
                    }
                }
            }
        }
        (bulk_change::current(&changes, &Forms::of(console), now))
        @if !rules.is_empty() {
            section.panel.cases { div.wide { table.list.byrule {
                thead { tr { @for column in COLUMNS { th.minor[column.ends_with(".minor")] { (column.trim_end_matches(".minor")) } } } }
                @for (rule, of_rule) in &rules {
                    tbody id={ "rule-" (rule) } {
                        (rule_heading(rule, of_rule, per_rule, titles, pending.is_partial))
                        @for row in of_rule.rows.iter().take(per_rule) { tr { (row.cells(&labels, now)) } }
                    }
                }
            } } }
        }
    })
}

fn rule_heading(
    rule: &str,
    of_rule: &RuleRows<'_>,
    shown: usize,
    titles: &RuleTitles,
    is_partial: bool,
) -> Html {
    let count = total(of_rule.rows.len(), is_partial);
    html! {
        tr { th scope="rowgroup" colspan=(COLUMNS.len()) { div {
            h2 { a href=(link(rule)) { (titles.title(rule)) } }
            @match of_rule.group {
                Some(group) => {
                    (stopped_badge(group))
                    span.count { (group_contents(group)) }
                    a.rest href={ (link(rule)) "#rule-" (rule) } { "Decide all" }
                }
                None => {
                    span.count { (count) }
                    @if of_rule.rows.len() > shown { a.rest href=(link(rule)) { "Show all " (count) } }
                }
            }
        } } }
    }
}

/// The lists of one rule, or one list of all rules.
async fn lists(console: &Console, filter: &Filter, titles: &RuleTitles, now: Timestamp) -> Result<Html> {
    let api = &console.api;
    let pending = waiting(api, Selection { rule: &filter.rule, except_groups: "" }).await?;
    let rows = rows_of(&pending);
    let wanted = List::ALL.into_iter().filter(|list| filter.list.is_empty() || filter.list == list.id());
    let lists = wanted.map(|list| (list, Vec::from_iter(rows.iter().filter(|row| row.list == list))));
    let lists = Vec::from_iter(lists.filter(|(_, rows)| !rows.is_empty()));
    let shown = Vec::from_iter(lists.iter().flat_map(|(_, rows)| filter.page_of(rows)).copied());
    let labels = labels_of(api, &shown).await;
    let (mut groups, mut common) = (Vec::new(), html! {});
    if !filter.rule.is_empty() {
        let query = FlagGroupQuery { rule: Some(filter.rule.clone()), only_stopped: None };
        groups.extend(api.get(endpoints::LIST_FLAG_GROUPS.with(&query)).await.ok());
        common = in_common::panel(api, &pending).await;
    }
    let forms = Forms::of(console);
    let context =
        Lists { forms: &forms, filter, titles, labels: &labels, is_partial: pending.is_partial, now };
    Ok(html! {
        (common)
        @for read in &groups { @for group in &read.groups { (group_form(&forms, group, read.through, titles)) } }
        @if lists.is_empty() { div.nothing { h2 { "Nothing to decide in this list" } } }
        @for (list, rows) in &lists { (context.form(*list, rows)) }
    })
}

/// The position in a list, and links to the pages before and after. Renders nothing for a list of one page.
pub(super) fn pager(filter: &Filter, list: &str, rows: usize) -> Html {
    let first = filter.first_row(rows);
    let last = rows.min(first + SHOWN);
    let to = |row: usize| {
        let page = (row / SHOWN + 1).to_string();
        cases_address(&[
            ("decided", &filter.decided),
            ("rule", &filter.rule),
            ("list", list),
            ("page", &page),
        ])
    };
    html! {
        @if rows > SHOWN {
            nav.pager aria-label="Pages" {
                span.quiet { (thousands(first + 1)) "–" (thousands(last)) " of " (thousands(rows)) }
                @if first > 0 { a rel="prev" href=(to(first - 1)) { "Previous" } }
                @if last < rows { a rel="next" href=(to(last)) { "Next" } }
            }
        }
    }
}

/// Shows when a restriction expires.
pub(super) fn ends(until: Timestamp) -> Html {
    html! { @if until > Timestamp::ZERO { "This expires at " strong { (time(until)) } "." } @else { strong { "This does not expire." } } }
}

pub(super) fn subject(subject: &FlagSubject, label: Option<&str>) -> Html {
    html! {
        @match (subject.device(), subject) {
            (Some(device), subject) => {
                @if let FlagSubject::Source(_) = subject { span { "connection of" } " " }
                (named(device, label))
            }
            (None, FlagSubject::Source(source)) => a href={ "/device?source=" (source) } { "source " (source) },
            (None, FlagSubject::Lot(lot)) => a href={ "/device?lot=" (lot) } { (with_noun("lot", &lot.to_string())) },
            (None, FlagSubject::License(license)) => a href={ "/license/" (license) } { "license " (brief(&license.to_string())) },
            (None, FlagSubject::Customer(customer)) => a href={ "/customer/" (customer) } { "customer " (customer) },
            (None, FlagSubject::Reseller(name)) => a href=(address("/sales", [("reseller", name.as_str())])) { (with_noun("reseller", name)) },
            (None, other) => span title=(other) { (with_noun(other.what(), &brief(&other.name()))) },
        }
    }
}

/// A name after the word for what it names, such as `Order 1001`. A name that begins with this word does not repeat it.
pub(super) fn with_noun(noun: &str, name: &str) -> Html {
    let first_word = name.split(|char: char| !char.is_alphanumeric()).next().unwrap_or_default();
    html! {
        @if !first_word.eq_ignore_ascii_case(noun) { (noun) " " bdi { (name) } }
        @else if let Some(rest) = name.get(noun.len()..).filter(|rest| rest.starts_with(' ')) { (noun) bdi { (rest) } }
        @else { bdi { (name) } }
    }
}

/// The decided and ended cases, the latest first.
async fn history(console: &Console, filter: &Filter, titles: &RuleTitles, now: Timestamp) -> Result<Html> {
    let cases = decided(&console.api, &filter.rule).await?;
    let row = |case: &CaseView| {
        html! {
            tr {
                td { (case_link(case.case)) }
                td.subject { (subject(&case.subject, case.label.as_deref())) }
                td.minor { (titles.title(&case.rule_name)) }
                td.minor { @if let Some(step) = case.step { (words(step.as_str())) } }
                td.status {
                    @match &case.decision {
                        Some(decision) => { (verdict(case, decision.decision)) " " small title=(decision.reason) { "by " bdi { (decision.by) } } }
                        None if case.confirmed => (verdict(case, Decision::Upheld)),
                        None => span.quiet { "expired" },
                    }
                }
                td.minor { (since(case.opened_at, now)) }
                td.minor { (time(if case.standing == CaseStatus::Ended { case.ended_at } else { case.until })) }
            }
        }
    };
    let columns = ["Case", "Subject", "Rule.minor", "Action.minor", "Decision", "Opened.minor", "End.minor"];
    Ok(html! {
        @if cases.items.is_empty() { div.nothing { h2 { "No decided cases" } } } @else {
            section.panel.cases {
                (table(&columns, filter.page_of(&cases.items).iter().map(row)))
                (pager(filter, "", cases.items.len()))
                @if cases.is_partial { p.quiet { "Older cases are not listed. You can find one by its number or its device." } }
            }
        }
    })
}

pub(super) fn verdict(case: &CaseView, decision: Decision) -> Html {
    html! {
        @match decision {
            Decision::Upheld => span.state.restricted { "confirmed" },
            Decision::Reversed if case.step.is_none() => span.state { "rejected" },
            Decision::Reversed => span.state.legitimate { "service restored" },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_does_not_repeat_its_noun() {
        let shown = ["1001", "order 1001", "ORDER-7", "orderly <b>"]
            .map(|name| with_noun("Order", name).into_string());
        let expected = [
            "Order <bdi>1001</bdi>",
            "Order<bdi> 1001</bdi>",
            "<bdi>ORDER-7</bdi>",
            "Order <bdi>orderly &lt;b&gt;</bdi>",
        ];
        assert_eq!(shown, expected);
    }
}
