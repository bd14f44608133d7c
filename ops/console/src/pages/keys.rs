//! The progress of a key rotation or a move. Counting visits every device, so the page does not refresh itself.

use super::labels::Labels;
use super::parts::{since, table};
use super::{Page, page};
use crate::Shared;
use axum::extract::State;
use events::keyring::KeyNumbers;
use maud::{Html, html};
use nodes_api::{OutdatedQuery, endpoints};
use ops_present::output::{or_dash, thousands};

const DEVICES_SHOWN: usize = 50;

pub(crate) async fn show(State(console): Shared) -> Page {
    let (status, mut outdated, all) = tokio::try_join!(
        console.api.get(endpoints::TRUST_STATUS),
        console.api.get(endpoints::OUTDATED_TERMINALS.with(&OutdatedQuery { from: None, cut_off: true })),
        console.api.get(endpoints::OUTDATED_TERMINALS)
    )?;
    outdated.devices.extend(all.devices.into_iter().filter(|it| !it.would_be_cut_off));
    let has_more = outdated.devices.len() > DEVICES_SHOWN;
    outdated.devices.truncate(DEVICES_SHOWN);
    let labels = Labels::of(&console.api, outdated.devices.iter().map(|it| it.device).collect()).await;
    let now = ops_present::times::now();
    let main = html! {
        div.title { h1 { "Keys and trust bundles" } }
        @if status.key_sets.accepts_stolen() || status.ticket_keys.accepts_stolen() {
            p.said.bad { "Stolen keys are accepted until you retire them." }
        }
        section.panel {
            h2 { "Terminals" }
            p {
                "Key set " (status.key_sets.active) " is active. "
                @match &status.bundle {
                    Some(bundle) => { "Trust bundle " (bundle.version) " is published, with key set " (bundle.key_set) "." }
                    None => "No trust bundle is published.",
                }
            }
            (table(&["Key set", "Trust bundle", "Terminals.number", "Online.number"], status.terminals.iter().map(|count| html! {
                tr {
                    td { (key_set(count.key_set, status.key_sets)) }
                    td { (version(count.bundle_version)) }
                    td.number { (thousands(count.terminals)) }
                    td.number { (thousands(count.online)) }
                }
            })))
            p.quiet { "Devices that never had a session, such as unsold stock: " (thousands(status.never_seen)) "." }
        }
        @if !outdated.devices.is_empty() {
            section.panel {
                h2 { "Outdated terminals" }
                (table(&["Device", "Key set", "Trust bundle", "Firmware.minor", "Last seen", "Status"], outdated.devices.iter().map(|it| html! {
                    tr {
                        td { (labels.link(it.device)) }
                        td { (key_set(it.key_set, status.key_sets)) }
                        td { (version(it.bundle_version)) }
                        td.minor { (or_dash(it.firmware)) }
                        td { @if let Some(at) = it.last_heard { (since(at, now)) } }
                        td { @if it.would_be_cut_off { span.state.restricted { "would be cut off" } } @else { "will catch up" } }
                    }
                })))
                @if has_more { p.quiet { code { "muster keys status --devices" } " lists all of them." } }
            }
        }
    };
    Ok(page(&console, "/rollouts", "Keys and trust bundles", &main))
}

fn key_set(number: u32, sets: KeyNumbers) -> Html {
    html! {
        (number)
        @if number <= sets.stolen_through { " " span.state.restricted { "stolen" } }
        @if number < sets.oldest { " " span.state { "retired" } }
    }
}

fn version(version: Option<u16>) -> String {
    match version {
        None => "not supported".to_owned(),
        Some(0) => "none".to_owned(),
        Some(version) => version.to_string(),
    }
}
