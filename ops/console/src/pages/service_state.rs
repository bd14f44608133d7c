//! The top of the overview: which devices have service, and what the authorizers did with their requests.
//!
//! Device counts come only from the current state. The impact of a change is a count of the past, and covers only that
//! change.

use super::chart::recent_chart;
use super::parts::{address, words};
use super::service::badge;
use maud::{Html, html};
use ops_present::output::{counted, thousands};
use ops_present::views::authorizers::is_shadow;
use ops_present::views::overview::Overview;
use ops_present::views::series;
use projector::view::{PLAYS, ServiceReason};

pub(super) fn headline(now: &Overview) -> String {
    let counts = &now.charts.service;
    let total: u32 = counts.values().sum();
    let devices = counted(total, "device");
    match counts.get(PLAYS).copied().unwrap_or(0) {
        _ if now.devices == 0 => "No devices have been imported".to_owned(),
        _ if total == 0 => "The number of devices with service is unavailable".to_owned(),
        served if served == total && total > 1 => format!("All {devices} have service"),
        1 => format!("1 of {devices} has service"),
        served => format!("{} of {devices} have service", thousands(served)),
    }
}

pub(super) fn panels(now: &Overview) -> Html {
    html! { section.service aria-label="Service" { (requests(now)) (devices(now)) } }
}

fn requests(now: &Overview) -> Html {
    if !now.recent_requests.is_empty() {
        return html! {
            div #requests {
                (recent_chart(&series::of_requests(&now.recent_requests, ops_present::times::now())))
                @if now.authorizers.iter().any(is_shadow) {
                    p.quiet { "An " a href="#authorizers" { "authorizer in shadow mode" } " serves requests that it would otherwise refuse." }
                }
            }
        };
    }
    html! {
        div.nothing #no-requests {
            @if now.authorizers.is_empty() {
                h2 { "No authorizer is connected" }
                p.quiet { "Authorizers check the requests to your service. Once one runs, this chart shows what it serves and refuses." }
            } @else {
                h2 { "No request counts for the last hour" }
                p.quiet { "The " a href="#authorizers" { "authorizers" } " are silent." }
            }
        }
    }
}

fn devices(now: &Overview) -> Html {
    let counts = &now.charts.service;
    let mut without: Vec<_> = counts.iter().filter(|(reason, _)| *reason != PLAYS).collect();
    without.sort_by_key(|(_, count)| std::cmp::Reverse(**count));
    let row = |name: Html, list: &str, count: u32| {
        html! { tr { th scope="row" { (name) } td.number { a href=(list) { (thousands(count)) } } } }
    };
    html! {
        @if !counts.is_empty() {
            section.panel.tile #service {
                h2 { "Devices without service" }
                p.big { a href="/device?may_play=false" { (thousands(without.iter().map(|(_, count)| **count).sum::<u32>())) } }
                table {
                    @for (reason, &count) in without {
                        @let name = badge(Some(reason.parse().unwrap_or(ServiceReason::Other)), &words(reason));
                        (row(name, &address("/device", [("reason", reason.as_str())]), count))
                    }
                }
            }
        }
    }
}
