//! The rollouts page: the state of each rollout, with buttons to control it, followed by the open commands.

use super::forms::{Forms, no_default_button};
use super::labels::Labels;
use super::new_rollout::new_rollout;
use super::parts::{cause, since, table, time, words};
use super::{Page, page};
use crate::Shared;
use axum::extract::State;
use events::time::Timestamp;
use events::vocabulary::update::RolloutPhase;
use maud::{Html, html};
use nodes_api::{GroupQuery, OperationPage, OperationQuery, endpoints};
use ops_present::listing::pages;
use ops_present::output::thousands;
use ops_present::rollouts::phases::percent;
use ops_present::rollouts::{failures, held_back, obstacles, pending, waiting_canaries};
use projector::view::{RolloutEnding, RolloutStatus, RolloutView};

/// How many open commands are shown.
const ORDERS_SHOWN: usize = 10;

pub(crate) async fn show(State(console): Shared) -> Page {
    let query = OperationQuery { open: Some(true), limit: Some(ORDERS_SHOWN), ..Default::default() };
    let only_counted = GroupQuery { devices: Some(false), ..Default::default() };
    let (updates, orders, groups) = tokio::join!(
        console.api.get(endpoints::UPDATES),
        console.api.get(endpoints::OPERATIONS.with(&query)),
        pages::all(&console.api, endpoints::DEVICE_GROUPS.with(&only_counted))
    );
    let (updates, orders) = (updates?, orders?);
    // Some roles may not list groups.
    let groups = groups.unwrap_or_default();
    let labels = Labels::of(&console.api, orders.operations.iter().map(|order| order.device).collect()).await;
    let now = ops_present::times::now();
    let (ended, running): (Vec<_>, Vec<_>) =
        updates.updates.iter().partition(|update| matches!(update.standing, RolloutStatus::Ended(_)));
    let forms = Forms::of(&console);
    let main = html! {
        div.live data-live="" {
            div.title { h1 { "Rollouts" } a href="/keys" { "Keys and trust bundles" } }
            @if running.is_empty() {
                div.nothing {
                    h2 { "No active rollouts" }
                    p.quiet { code { "muster rollout sign" } " signs an update on the machine that holds the update key. Then start the rollout below." }
                }
            }
            @for update in &running {
                section.panel {
                    h2 { a href={ "/rollouts/" (update.rollout) } { "Firmware " (update.firmware) } " " (standing(update)) }
                    (progress(update))
                    (steer(&forms, update))
                }
            }
            @if forms.may(endpoints::CREATE_UPDATE.right()) { (new_rollout(forms.fields("start"), &groups)) }
            @if !ended.is_empty() { (over(&ended, now)) }
            @if updates.left_out > 0 { p.quiet { (thousands(updates.left_out)) " older rollouts are not shown." } }
            @if !orders.operations.is_empty() { (unsettled(&orders, &labels, now)) }
        }
    };
    Ok(page(&console, "/rollouts", "Rollouts", &main))
}

pub(super) fn standing(update: &RolloutView) -> Html {
    html! {
        @match update.standing {
            RolloutStatus::Running | RolloutStatus::Ended(RolloutEnding::Expired) if update.complete => span.state.legitimate { "complete" },
            RolloutStatus::Running if update.scheduled => span.state { "scheduled" },
            RolloutStatus::Running if update.stalled.is_some() => span.state.suspect { "needs attention" },
            RolloutStatus::Running => span.state.legitimate { "running" },
            RolloutStatus::Paused => span.state.suspect { "paused" },
            RolloutStatus::Ended(RolloutEnding::Aborted) => span.state.restricted { "aborted" },
            RolloutStatus::Ended(RolloutEnding::Replaced) => span.state { "replaced" },
            RolloutStatus::Ended(RolloutEnding::Expired) => span.state { "expired" },
        }
    }
}

/// The phases, and the results of the devices with the offer.
pub(super) fn progress(update: &RolloutView) -> Html {
    let (failed, pending) = (failures(update), pending(update));
    let first = update.plan.as_ref().and_then(|plan| plan.first.as_ref());
    let link = |state: &str, words: &str, count: u32| {
        html! { a href={ "/rollouts/" (update.rollout) "?state=" (state) } { strong { (thousands(count)) } " " (words) } }
    };
    html! {
        ol.phases {
            @if let Some(first) = first {
                li aria-current=[(update.phase == 0).then_some("step")] {
                    @match &first.group { Some(group) => (group), None => "selected devices" }
                    small { (thousands(first.devices.len())) " devices" }
                }
            }
            @for (at, phase) in (1_u8..).zip(&update.rules.phases) {
                li.done[at < update.phase] aria-current=[(update.phase == at).then_some("step")] { (percent(phase.permille)) " %" small { (lasts(phase)) } }
            }
        }
        (super::chart::share([("installed", u64::from(update.installed)), ("failed", failed.into()), ("pending", pending.into())].into_iter(), update.offered.into()))
        p.counts {
            (link("installed", "installed", update.installed))
            (link("failed", "failed", failed))
            (link("pending", "pending", pending))
            span { "of " strong { (thousands(update.offered)) } " notified devices" }
        }
        @for fault in &update.cannot_download {
            p.said.bad { (thousands(fault.devices)) " cannot download " bdi { (fault.reason) } }
        }
        @for obstacle in obstacles(update) { p.quiet { (obstacle) } }
        @if let Some(canaries) = waiting_canaries(update) { p.quiet { (canaries) "." } }
        @for (_, why) in held_back(update) { p.said.bad { (why) "." } }
        @if let Some(since) = update.stalled {
            p.said.bad { "Stalled since " (time(since)) ": too few devices installed the update. Check the failed devices, then retry, start the next phase anyway, or abort." }
        } @else if update.awaits_results {
            p.quiet { "The next phase starts when more devices run the new version." }
        }
    }
}

fn lasts(phase: &RolloutPhase) -> String {
    match phase.seconds {
        0 => "final".to_owned(),
        seconds => events::span::in_words(seconds.into()),
    }
}

/// The possible actions. None needs a new signature.
pub(super) fn steer(forms: &Forms, update: &RolloutView) -> Html {
    let has_failed = failures(update) > 0;
    let is_last = usize::from(update.phase) >= update.rules.phases.len();
    let retry = has_failed.then_some(("retry", "Retry failed devices"));
    let push = if update.scheduled {
        Some(("start", "Start now"))
    } else {
        (!is_last).then_some(("push", "Start next phase"))
    };
    let acts: Vec<(&str, &str)> = match update.standing {
        RolloutStatus::Running => {
            [retry, push, Some(("pause", "Pause")), Some(("abort", "Abort"))].into_iter().flatten().collect()
        }
        RolloutStatus::Paused => {
            [Some(("resume", "Resume")), retry, Some(("abort", "Abort"))].into_iter().flatten().collect()
        }
        RolloutStatus::Ended(RolloutEnding::Aborted) => retry.into_iter().collect(),
        RolloutStatus::Ended(_) => Vec::new(),
    };
    html! {
        @if !acts.is_empty() && forms.may(endpoints::PAUSE_UPDATE.right()) {
            form method="post" action="/act/update" {
                input type="hidden" name="rollout" value=(update.rollout);
                input type="hidden" name="phase" value=(update.phase);
                (forms.fields(&update.rollout.to_string()).reason())
                (no_default_button())
                @for (at, (act, words)) in acts.into_iter().enumerate() { button.plain[at > 0 || act == "pause"].danger[act == "abort"] name="do" value=(act) { (words) } }
                @for (lot, _) in held_back(update) { button.plain name="include" value=(lot) { "Include " (lot) } }
            }
        }
    }
}

fn over(ended: &[&RolloutView], now: Timestamp) -> Html {
    html! {
        section.panel {
            h2 { "Ended" }
            (table(&["Firmware", "Status", "Ended", "Notified.number", "Installed.number", "Failed.number", "Reason"], ended.iter().map(|update| html! {
                tr {
                    td { strong { a href={ "/rollouts/" (update.rollout) } { (update.firmware) } } }
                    td { (standing(update)) }
                    td { @if let Some(end) = &update.end { (since(end.at, now)) } }
                    td.number { (thousands(update.offered)) }
                    td.number { (thousands(update.installed)) }
                    td.number { (thousands(failures(update))) }
                    td.free { @if let Some(end) = &update.end { bdi { (end.reason) } " " small { (end.by) } } }
                }
            })))
        }
    }
}

fn unsettled(orders: &OperationPage, labels: &Labels, now: Timestamp) -> Html {
    html! {
        section.panel {
            h2 { "Commands that devices have not acknowledged" }
            (table(&["Command", "Device", "Sent", "Reason"], orders.operations.iter().map(|order| html! {
                tr {
                    td { strong { (words(order.directive.kind.as_str())) } }
                    td { (labels.link(order.device)) }
                    td { (since(order.ordered_at, now)) }
                    td.free { (cause(&order.cause)) }
                }
            })))
            @if orders.next.is_some() { p.quiet { a href="/orders" { "All commands" } } }
        }
    }
}
