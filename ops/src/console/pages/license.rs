//! The state of a license, and its changes.

use super::parts::{address, time, with_times};
use control::views::sales::{entitlements_text, license_status};
use maud::{Markup, html};
use projector::view::{LicenseState, LicenseView};

pub(super) fn license_facts(license: &LicenseView) -> Markup {
    html! {
        dl {
            dt { "Status" } dd { (license_state(license)) @if let Some(until) = license.paused_until { " until " (time(until)) } }
            dt { "Expires" } dd { (time(license.expires)) }
            @if let Some(paid) = license.paid_until() { dt { "Paid until" } dd { (time(paid)) } }
            @if let Some(cancelled) = &license.cancellation {
                dt { "Cancelled" } dd { (time(cancelled.stamp)) " by " bdi { (cancelled.by) } ": " bdi { (cancelled.reason) } }
            }
            dt { "Plan" } dd { bdi { (license.plan.name) } }
            dt { "Entitlements" } dd { bdi { (entitlements_text(&license.plan.entitlements)) } }
            @if let Some(next) = &license.next_plan {
                dt { "Next plan" } dd { bdi { (next.name) } " (" bdi { (entitlements_text(&next.entitlements)) } ") from " (time(next.starts)) }
            }
            dt { "Sold by" } dd { (reseller_link(&license.reseller)) ", in " a href={ "/batch/" (license.batch) } { "this batch" } }
            dt { "Order" } dd { @match &license.reference { Some(reference) => a href={ "/sale/" (license.license) } { (reference) }, None => span.quiet { "no reference" } } }
            dt { "License" } dd { code { (license.license) } }
        }
        @if !license.moves.is_empty() {
            details.technical {
                summary { "License history" }
                ul.plainlist {
                    @for done in license.moves.iter().rev() {
                        li { (with_times(&done.summary())) br; small { (time(done.stamp)) " by " bdi { (done.by) } ": " bdi { (done.reason) } } }
                    }
                }
            }
        }
    }
}

pub(super) fn license_state(license: &LicenseView) -> Markup {
    let status = license_status(license);
    html! {
        @match license.state {
            LicenseState::Active if license.cancellation.is_some() => span.state.suspect { "active, cancelled" },
            LicenseState::Active => span.state.legitimate { (status) },
            LicenseState::Suspended => span.state.suspect { (status) },
            LicenseState::Expired => span.state.restricted { (status) },
        }
    }
}

pub(super) fn reseller_link(name: &str) -> Markup {
    html! { a href=(address("/sales", [("reseller", name)])) { (name) } }
}
