//! Draws what a license has from now on as a bar, and lists its segments.

use super::parts::{table, time};
use events::time::DAY_MILLIS;
use maud::{Html, html};
use ops_present::views::sales::entitlements_text;
use projector::view::SegmentView;

/// The width of a segment that has no end.
const ENDLESS_DAYS: u64 = 365;

pub(super) fn plan_bar(segments: &[SegmentView]) -> Html {
    let days = |it: &SegmentView| {
        it.until.map_or(ENDLESS_DAYS, |until| until.millis_since(it.starts).div_ceil(DAY_MILLIS))
    };
    // A day beside a year must stay visible.
    let width_min = segments.iter().map(days).sum::<u64>().div_ceil(50);
    let widths = Vec::from_iter(segments.iter().map(|it| days(it).max(width_min)));
    let starts = widths.iter().scan(0, |end, width| Some(std::mem::replace(end, *end + width)));
    let row = |segment: &SegmentView| {
        html! {
            tr {
                td { span class={ "swatch " (segment.why) } {} " " (label(segment)) }
                td { bdi { (segment.plan) } " (" bdi { (entitlements_text(&segment.entitlements)) } ")" }
                td { @match segment.until { Some(until) => (time(until)), None => "no end" } }
            }
        }
    };
    html! {
        @if !segments.is_empty() {
            section.panel #plans aria-label="From now on" {
                h2 { "From now on" }
                svg.planbar viewBox={ "0 0 " (widths.iter().sum::<u64>()) " 1" } preserveAspectRatio="none" aria-hidden="true" {
                    @for ((segment, width), start) in segments.iter().zip(&widths).zip(starts) {
                        rect class=(segment.why) x=(start) width=(width) height="1" { title { (label(segment)) ": " (segment.plan) } }
                    }
                }
                (table(&["Time", "Plan", "Until"], segments.iter().map(row)))
            }
        }
    }
}

fn label(segment: &SegmentView) -> &str {
    match segment.why.as_str() {
        "period" => "Paid period",
        "credit" => "Credit",
        "trial" => "Trial",
        "goodwill" => "Goodwill",
        "gap" => "Short gap",
        "grace" => "Grace period",
        "paused" => "Paused",
        "unpaid" => "No service",
        other => other,
    }
}
