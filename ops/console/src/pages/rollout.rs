//! The page of one rollout, with its devices: which have the offer, which are pending, and which failed and why, with
//! the last line of the hook's output.

use super::forms::Forms;
use super::labels::Labels;
use super::parts::{since, table, time, words};
use super::rollouts::{progress, standing, steer};
use super::{Page, page};
use crate::Shared;
use axum::extract::{Path, Query, State};
use events::ids::RolloutId;
use events::time::Timestamp;
use maud::{Html, html};
use nodes_api::{AskUpdateDevices, Cursor, UpdateDevices, endpoints};
use ops_present::output::{name_of, thousands};
use ops_present::rollouts::windows::windows_text;
use ops_present::rollouts::{last_words, obstacle};
use projector::view::{RolloutDeviceState, RolloutDeviceView, RolloutView};
use serde::Deserialize;

const SHOWN: usize = 50;

const STATES: [RolloutDeviceState; 5] = [
    RolloutDeviceState::Failed,
    RolloutDeviceState::NotNow,
    RolloutDeviceState::Pending,
    RolloutDeviceState::Installed,
    RolloutDeviceState::Waiting,
];

#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct Conditions {
    state: Option<RolloutDeviceState>,
    after: Option<String>,
}

pub(crate) async fn show(
    State(console): Shared,
    Path(rollout): Path<String>,
    Query(conditions): Query<Conditions>,
) -> Page {
    let id: RolloutId = rollout.parse().map_err(anyhow::Error::from)?;
    let query =
        AskUpdateDevices { state: conditions.state, after: conditions.after.map(Cursor), limit: Some(SHOWN) };
    let (view, devices) = tokio::join!(
        console.api.get(endpoints::SHOW_UPDATE.at(id)),
        console.api.get(endpoints::UPDATE_DEVICES.at(id).with(&query))
    );
    let (view, devices) = (view?, devices?);
    let labels = Labels::of(&console.api, devices.devices.iter().map(|device| device.device).collect()).await;
    let main =
        screen(&Forms::of(&console), &view, &devices, &labels, conditions.state, ops_present::times::now());
    Ok(page(&console, "/rollouts", &format!("Firmware {}", view.firmware), &main))
}

fn screen(
    forms: &Forms,
    view: &RolloutView,
    devices: &UpdateDevices,
    labels: &Labels,
    state: Option<RolloutDeviceState>,
    now: Timestamp,
) -> Html {
    html! {
        div.live data-live="" {
            div.title { h1 { "Firmware " (view.firmware) } (standing(view)) code.whole { (view.rollout) } }
            section.panel { (progress(view)) (steer(forms, view)) }
            section.panel {
                nav.tabs aria-label="Devices" {
                    a href={ "/rollouts/" (view.rollout) } aria-current=[state.is_none().then_some("true")] { "All" }
                    @for one in STATES {
                        a href={ "/rollouts/" (view.rollout) "?state=" (name_of(&one)) } aria-current=[(state == Some(one)).then_some("true")] { (named(one)) }
                    }
                }
                @if devices.devices.is_empty() { p.quiet { "No devices." } } @else {
                    (table(&["Device", "Status", "Last report", "Firmware.number.minor", "Last seen.minor"], devices.devices.iter().map(|device| row(device, labels, now))))
                }
                @if let Some(Cursor(after)) = &devices.next { (more(view, state, after)) }
            }
            (plan(view))
        }
    }
}

pub(super) fn named(state: RolloutDeviceState) -> &'static str {
    match state {
        RolloutDeviceState::Waiting => "not notified",
        RolloutDeviceState::Pending => "pending",
        RolloutDeviceState::NotNow => "postponed",
        RolloutDeviceState::Installed => "installed",
        RolloutDeviceState::Failed => "failed",
    }
}

fn row(device: &RolloutDeviceView, labels: &Labels, now: Timestamp) -> Html {
    let class = match device.state {
        RolloutDeviceState::Installed => "state legitimate",
        RolloutDeviceState::Failed => "state restricted",
        RolloutDeviceState::NotNow => "state suspect",
        RolloutDeviceState::Pending | RolloutDeviceState::Waiting => "state",
    };
    html! {
        tr {
            td { (labels.link(device.device)) }
            td { span class=(class) { (named(device.state)) } @if let Some(failure) = &device.failure { " " small { (words(&failure.to_lowercase())) } } @if let Some(it) = device.obstacle { " " small { (obstacle(it)) } } }
            td.free { @if let Some(said) = last_words(device) { q { (said) } @if let Some(at) = device.said_at { " " small { (since(at, now)) } } } }
            td.number.minor { (device.firmware) }
            td.minor { (since(device.last_heard, now)) }
        }
    }
}

fn more(view: &RolloutView, state: Option<RolloutDeviceState>, after: &str) -> Html {
    let mut query = form_urlencoded::Serializer::new(String::new());
    query.extend_pairs(state.map(|state| ("state", name_of(&state)))).append_pair("after", after);
    html! { p.more { a.button.plain href={ "/rollouts/" (view.rollout) "?" (query.finish()) } { "More devices" } } }
}

fn plan(view: &RolloutView) -> Html {
    let rules = &view.rules;
    html! {
        section.panel {
            h2 { "Plan" }
            dl {
                dt { "Scope" } dd { (view.scope) }
                dt { "Started" } dd { (time(view.created_at)) " by " bdi { (view.by) } ": " (view.reason) }
                @if let Some(plan) = &view.plan {
                    @if plan.not_before > Timestamp::ZERO { dt { "Starts" } dd { (time(plan.not_before)) } }
                    @if !plan.windows.is_empty() { dt { "Installs" } dd { (windows_text(&plan.windows)) ", in the device's local time" } }
                }
                @if let Some(version) = view.requires { dt { "Requires" } dd { "firmware " (version) " or later" } }
                dt { "Advances" } dd { "when " (rules.success_permille / 10) " % of the notified devices run the update" }
                dt { "Aborts" } dd { "when more than " (rules.failure_permille / 10) "." (rules.failure_permille % 10) " % fail, after at least " (rules.sample_min) " results" }
                dt { "Offer" } dd { (view.kind) ", " (thousands(view.size)) " bytes, expires at " (time(view.not_after)) }
                @if view.attempt > 1 { dt { "Attempt" } dd { (view.attempt) } }
                @if let Some(end) = &view.end { dt { "Ended" } dd { (time(end.at)) " by " bdi { (end.by) } ": " (end.reason) } }
            }
        }
    }
}
