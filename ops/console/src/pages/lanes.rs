//! Draws a timeline with one lane for each terminal that used an identity. Overlapping lanes mean that two terminals
//! used it at once.

use super::parts::{standing, time};
use events::time::Timestamp;
use maud::{Html, html};
use ops_present::views::holders::{location_of, proof_of};
use projector::view::HolderView;

const WIDTH: u64 = 1_000;
/// The minimum width of a lane, so that it stays visible.
const WIDTH_MIN: u64 = 12;

pub(super) fn lanes(holders: &[HolderView]) -> Html {
    let begins = |holder: &HolderView| holder.sessions.first().copied().unwrap_or(holder.last_heard);
    let first = holders.iter().map(begins).min().unwrap_or_default();
    let last = holders.iter().map(|holder| holder.last_heard).max().unwrap_or_default();
    let whole = last.millis_since(first).max(1);
    let place = |at: Timestamp| at.millis_since(first) * (WIDTH - WIDTH_MIN) / whole;
    html! {
        figure.lanes {
            figcaption { (holders.len()) " terminals use this identity" }
            @for (lane, holder) in holders.iter().enumerate() {
                @let (from, to) = (place(begins(holder)), place(holder.last_heard));
                p {
                    strong { (letter(lane)) " " @match &holder.source { Some(source) => (source), None => "unknown source" } }
                    span data-at-home=[holder.at_home] { (location_of(holder)) }
                    span { "epoch " (holder.epoch) ", boot count " (holder.boot_count) ", firmware " (holder.firmware) }
                    @match holder.legitimacy {
                        Some(state) => {
                            (standing(state))
                            @if let Some(proof) = proof_of(holder) { span { (proof) } }
                        }
                        None if holder.is_current => span.state.restricted { "current session" },
                        None => {}
                    }
                }
                svg viewBox=(format!("0 0 {WIDTH} 16")) preserveAspectRatio="none" role="img"
                    aria-label=(format!("from {} to {}", begins(holder), holder.last_heard)) {
                    rect.rest x="0" y="6" width=(WIDTH) height="4" {}
                    rect.lane.now[is_suspicious(holder)] x=(from) y="3" width=(to.saturating_sub(from) + WIDTH_MIN) height="10" {}
                    @for &began in &holder.sessions {
                        rect.session x=(place(began)) y="0" width="3" height="16" { title { "session started " (began) } }
                    }
                }
            }
            p.axis { span { (time(first)) } span { (time(last)) } }
        }
    }
}

/// Whether to mark a terminal in red: those that lost service, or the latest one if the terminals have not been told
/// apart yet.
fn is_suspicious(holder: &HolderView) -> bool {
    holder.has_lost_service() || (holder.legitimacy.is_none() && holder.is_current)
}

/// A name for each terminal: A, B …
pub(super) fn letter(lane: usize) -> char {
    u8::try_from(lane).map_or('?', |lane| char::from(b'A'.saturating_add(lane.min(25))))
}
