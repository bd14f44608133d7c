//! The overview page: the state of the service, then what needs a decision, then details. Each count links to its list.

use super::attacks::{self, Attack};
use super::bulk_change;
use super::chart::{chart, share};
use super::forms::{Forms, no_default_button};
use super::icons::icon;
use super::parts::{sentence, standing, table, time};
use super::{Page, authorizers, page, service_state};
use crate::Shared;
use axum::extract::State;
use events::time::Timestamp;
use maud::{Html, html};
use nodes_api::health_issues::Severity;
use nodes_api::{Role, endpoints};
use ops_present::output::{counted, thousands};
use ops_present::views::cases::flag_groups;
use ops_present::views::overview::{NodeState, Overview, region_name};
use ops_present::views::series;
use projector::view::{BreakerView, BulkChangeView, FlagGroup, FlagGroups};

/// How many bulk changes are shown besides the pending ones. The Commands page has the rest.
const CHANGES_SHOWN: usize = 5;
const CHANGES_READ: usize = 1_000;

pub(crate) async fn show(State(console): Shared) -> Page {
    let now = console.reader.lock().await.read().await?;
    let stopped = match now.stopped_rules.is_empty() && now.stopped_parts.is_empty() {
        true => FlagGroups::default(),
        false => flag_groups(&console.api, true).await.unwrap_or_default(),
    };
    let attacks = attacks::read(&console.api, &now.flags_by_rule, &stopped, now.log_time).await;
    let changes = most_urgent(bulk_change::read(&console.api, true, CHANGES_READ).await);
    let headline = service_state::headline(&now);
    let main = screen(&now, &headline, &attacks, &stopped.groups, &changes, &Forms::of(&console));
    Ok(page(&console, "/", &headline, &main))
}

fn screen(
    now: &Overview,
    headline: &str,
    attacks: &[Attack],
    stopped: &[FlagGroup],
    changes: &[BulkChangeView],
    forms: &Forms,
) -> Html {
    let (pending, applied): (Vec<_>, Vec<_>) =
        changes.iter().cloned().partition(|it| it.waits_until.is_some());
    html! {
        div.live data-live="" {
            (state(now, headline, attacks::serious(attacks, now.log_time)))
            (service_state::panels(now))
            (health_issues(now))
            (decisions(now, &pending))
            (attacks::list(attacks, stopped, now.log_time))
            div.tiles {
                (devices(now))
                (heartbeats(now))
                (silent(now))
                (flags(now, attacks, stopped))
            }
            (bulk_change::list(&applied, forms, now.log_time))
            section.charts aria-label="Charts" { @for series in series::of(&now.charts) { (chart(&series)) } }
            (nodes(now))
            (authorizers::panel(&now.authorizers))
            (automation(now, forms))
        }
    }
}

/// Routine billing must not push pending changes or a loss of service off the page.
fn most_urgent(mut changes: Vec<BulkChangeView>) -> Vec<BulkChangeView> {
    changes.sort_by_key(|it| (it.waits_until.is_none(), !it.impact.takes_service(), it.impact.count == 0));
    let pending = changes.iter().filter(|change| change.waits_until.is_some()).count();
    changes.truncate(pending + CHANGES_SHOWN);
    changes.sort_by_key(|change| std::cmp::Reverse(change.id));
    changes
}

/// The headline, with the number of health issues and attack types.
fn state(now: &Overview, headline: &str, attack_types: usize) -> Html {
    let (sign, picture) = match now.health_issues.first() {
        Some(worst) if worst.health_issue.severity > Severity::Warning => ("bad", "look"),
        None if attack_types == 0 && now.undecided == 0 => ("good", "well"),
        _ => ("warn", "look"),
    };
    html! {
        div.headline {
            span class={ "sign " (sign) } { (icon(picture)) }
            div {
                h1 { (headline) }
                p.facts {
                    @if now.health_issues.is_empty() { span { "The cluster is healthy" } }
                    @else { a.bad href="#health" { (counted(now.health_issues.len(), "health issue")) } }
                    @if attack_types > 0 { a href="#attacks" { (counted(attack_types, "attack type")) } }
                    (time(now.log_time))
                }
            }
        }
    }
}

fn health_issues(now: &Overview) -> Html {
    html! {
        @if !now.health_issues.is_empty() {
            ul.health_issues #health aria-label="Health issues" {
                @for one in &now.health_issues {
                    li.warn[one.health_issue.severity == Severity::Warning] {
                        strong { (sentence(&one.cause())) }
                        p { (super::advice::health_advice(&one.health_issue)) " " code title=(one.health_issue.guide) { (one.health_issue.code) } }
                    }
                }
            }
        }
    }
}

/// What waits for an operator, each with a link to the page on which it is decided.
fn decisions(now: &Overview, pending: &[BulkChangeView]) -> Html {
    let item = |what: &str, detail: &str, to: &str| {
        html! { li { div { strong { (what) } p.quiet { (detail) } } a.button.plain href=(to) { "Review" } } }
    };
    let mut items = Vec::new();
    for change in pending {
        let detail = format!(
            "{}. Requested by {}: {}",
            bulk_change::says(change),
            change.asked.by,
            change.asked.reason
        );
        let what = format!("A change needs a second approver: {}", change.what);
        items.push(item(&what, &detail, &format!("/large-change/{}", change.id)));
    }
    if now.breaker.open
        || now.breaker.tripped
        || !now.stopped_rules.is_empty()
        || !now.stopped_parts.is_empty()
    {
        items.push(item(
            "Automation is stopped for some or all rules",
            "Their steps are held until you release them or resume automation.",
            "#automation",
        ));
    }
    let flags: u32 = now.flags_by_rule.values().sum();
    if let Some(work) = now.work() {
        items.push(item(&work, "Confirm or reverse what automation did, or approve what it asks.", "/cases"));
    } else if flags > 0 {
        let detail = "No case waits for a decision. Confirmed flags stay open until they are closed.";
        items.push(item(&counted(flags, "open flag"), detail, "/cases"));
    }
    html! {
        section.panel #decisions {
            h2 { "Needs a decision" }
            @if items.is_empty() { p.quiet { "Nothing is waiting." } } @else { ul.decisions { @for item in items { (item) } } }
        }
    }
}

fn devices(now: &Overview) -> Html {
    let counts = || now.legitimacy.iter().filter(|(_, count)| **count > 0);
    html! {
        section.tile {
            h2 { "Devices" }
            p.big { a href="/device" { (thousands(now.devices)) } }
            (share(counts().map(|(state, &count)| (state.as_str(), u64::from(count))), now.devices.into()))
            table {
                @for (&state, &count) in counts() {
                    tr {
                        th scope="row" { (standing(state)) }
                        td.number { a href={ "/device?legitimacy=" (state) } { (thousands(count)) } }
                    }
                }
            }
        }
    }
}

fn heartbeats(now: &Overview) -> Html {
    let hour = now.charts.hours.last();
    html! {
        section.tile {
            h2 { "Heartbeats per second" }
            p.big {
                @match now.heartbeats_per_second {
                    Some(rate) if rate < 0.05 => "0",
                    Some(rate) if rate < 10.0 => (format!("{rate:.1}")),
                    Some(rate) => (thousands(format!("{rate:.0}").parse::<u64>().unwrap_or_default())),
                    None => "…",
                }
            }
            p.quiet { "Total this hour, by region:" }
            table {
                @for (region, counted) in hour.iter().flat_map(|hour| &hour.regions) {
                    tr { th scope="row" { (region_name(region)) } td.number { (thousands(counted.heartbeats)) } }
                }
            }
        }
    }
}

fn silent(now: &Overview) -> Html {
    let count: u64 = now.silent.values().copied().map(u64::from).sum();
    html! {
        section.tile {
            h2 { "Silent devices" }
            p.big { a href="/device?silent=true" { (thousands(count)) } }
            @if count == 0 { p.quiet { "No device is silent." } } @else { p.quiet { "missed more than three heartbeats" } }
            table {
                @for (region, &count) in &now.silent {
                    tr {
                        th scope="row" { (region_name(region)) }
                        td.number { a href={ "/device?silent=true&region=" (region) } { (thousands(count)) } }
                    }
                }
            }
        }
    }
}

fn flags(now: &Overview, attacks: &[Attack], stopped: &[FlagGroup]) -> Html {
    let mut rules: Vec<_> = now.flags_by_rule.iter().filter(|(_, count)| **count > 0).collect();
    rules.sort_by_key(|(_, count)| std::cmp::Reverse(**count));
    let count: u64 = rules.iter().map(|(_, count)| u64::from(**count)).sum();
    html! {
        section.tile {
            h2 { "Open flags" }
            p.big { a href="/cases" { (thousands(count)) } }
            @if count == 0 { p.quiet { "No open flags." } } @else { p.quiet { "by rule" } }
            table {
                @for (rule, &count) in rules {
                    tr {
                        th scope="row" { (attacks::title_of(rule, attacks, stopped)) }
                        td.number { a href=(super::cases::link(rule)) { (thousands(count)) } }
                    }
                }
            }
        }
    }
}

/// The circuit breaker stops automation if it restricts too many devices. An operator can also stop and resume it.
fn automation(now: &Overview, forms: &Forms) -> Html {
    let BreakerView { open, tripped, exempts_clones, period, until, .. } = now.breaker;
    let open = open && !now.breaker.single_rule;
    let is_stopped = open || tripped;
    let rules =
        now.stopped_rules.iter().map(|stopped| (format!("rule {}", stopped.rule), stopped.breaker.period));
    let scopes: Vec<_> =
        rules.chain(now.stopped_parts.iter().map(|stopped| (stopped.scope(), stopped.period))).collect();
    html! {
        section.panel #automation {
            h2 {
                "Automation "
                @if is_stopped { span.state.restricted { "stopped" } }
                @else if scopes.is_empty() { span.state.legitimate { "running" } }
                @else { span.state.restricted { "partly stopped" } }
            }
            p {
                "Devices restricted by automation, and the circuit breaker limits: " strong { (now.breaker.counts()) }
                ". A stopped rule raises flags but restricts nothing."
            }
            @if open && !tripped {
                p { "Automation reached the limit for " strong { (period) } @if until > Timestamp::ZERO { ", and resumes automatically at " (time(until)) } "." }
            }
            @if exempts_clones { p { "This limit does not hold steps against proven clones." } }
            @for (scope, period) in &scopes { p { "Automation is stopped for " strong { (scope) } ", at the limit for " (period) "." } }
            @if forms.may(endpoints::TRIP_BREAKER.right()) {
                @let fields = forms.fields("automation");
                @let may_resume = is_stopped || !scopes.is_empty();
                details open[may_resume || fields.is_refused()] data-expanded[may_resume] {
                    summary { "Actions" }
                    form method="post" action="/act/automation" {
                        (fields.reason())
                        @if may_resume && !tripped { (no_default_button()) }
                        @if may_resume { button name="do" value="reset" { "Resume automation" } }
                        @if !tripped { button.plain.danger name="do" value="trip" { "Stop automation" } }
                    }
                }
            }
        }
    }
}

fn nodes(now: &Overview) -> Html {
    html! {
        section.panel {
            h2 { "Nodes" }
            (table(&["Node", "Region", "Role", "Log index.number.minor", "Lag.number", "Version.minor"], now.nodes.iter().map(|node| row(node, now.applied))))
            p.quiet { "Cluster " code { (now.cluster) } }
        }
    }
}

fn row(node: &NodeState, newest: u64) -> Html {
    html! {
        tr {
            td { strong { (node.name) } }
            td { (region_name(&node.region)) }
            td {
                @match node.role {
                    Some(Role::Leader) => span.state.legitimate { "leader" },
                    Some(role) => (format!("{role:?}").to_lowercase()),
                    None => span.state.restricted { "no response" },
                }
            }
            td.number.minor { @if let Some(applied) = node.applied { (thousands(applied)) } }
            td.number { @if let Some(applied) = node.applied { (thousands(newest.saturating_sub(applied))) } }
            td.minor { @if let Some(version) = &node.version { (version) } }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use projector::view::Impact;
    use serde_json::json;

    #[test]
    fn billing_runs_hide_neither_a_pending_change_nor_a_loss_of_service() {
        let change = |id: u64| {
            let mut impact = json!(Impact::none());
            impact["effects"] =
                json!([{ "effect": if id == 2 { "loses_service" } else { "extended" }, "count": 9 }]);
            let change = json!({ "id": id, "standing": "done", "what": "", "author": "", "right": "", "impact": impact,
                "asked": { "by": "", "reason": "", "at": 0 }, "waits_until": (id == 1).then_some(9), "can_be_undone": true });
            serde_json::from_value(change).unwrap()
        };
        let shown = most_urgent((1..=20).rev().map(change).collect());
        assert_eq!(Vec::from_iter(shown.iter().map(|change| change.id)), [20, 19, 18, 17, 2, 1]);
    }
}
