//! The page of one license, and its summary on other pages.

use super::act::{Act, action_bar};
use super::forms::Forms;
use super::labels::named;
use super::license_acts::{LicenseActs, sold_plans};
use super::license_timeline::timeline;
use super::parts::{address, time};
use super::plan_bar::plan_bar;
use super::{Page, page};
use crate::Shared;
use axum::extract::{Path, State};
use events::ids::LicenseId;
use maud::{Html, html};
use nodes_api::endpoints;
use ops_present::views::ledger::{credit_text, has_ended, is_in_grace, status_text};
use ops_present::views::sales::{entitlements_text, license_status};
use projector::view::{LicenseDetails, LicenseState, LicenseTerm, LicenseView};

pub(crate) async fn show(State(console): Shared, Path(id): Path<String>) -> Page {
    let id: LicenseId = id.parse().map_err(anyhow::Error::from)?;
    let (license, plans) =
        tokio::join!(console.api.get(endpoints::SHOW_LICENSE_DETAILS.at(id)), sold_plans(&console.api));
    let license = license?;
    let forms = Forms::of(&console);
    let acts = LicenseActs { forms: &forms, device: None, license: id };
    let is_payment = |act: &Act| {
        ["license/pay", "license/extend", "license/credit", "license/top-up"].contains(&act.action)
    };
    let (payments, others): (Vec<_>, Vec<_>) = acts.all(&license, &plans).into_iter().partition(is_payment);
    let main = html! {
        div.live data-live="" {
            div.title.menuhead { h1 { "License" @if let Some(customer) = &license.customer { " of " bdi { (customer) } } } (term_badge(&license.term)) (action_bar(&forms, others, 0)) }
            section.panel #license aria-label="Summary" {
                div.columns {
                    dl { (term_facts(&license)) }
                    dl {
                        dt { "ID" } dd { code.whole { (id) } }
                        dt { "Device" } dd { @match license.device { Some(device) => (named(device, license.device_label.as_deref())), None => span.quiet { "none" } } }
                        (sale_facts(&license))
                    }
                }
            }
            (plan_bar(&license.timeline))
            (timeline(&forms, &license, &html! { "Payments and changes" }, &action_bar(&forms, payments, usize::MAX)))
        }
    };
    Ok(page(&console, "/customers", "License", &main))
}

/// The summary on a device's page.
pub(super) fn license_facts(license: &LicenseDetails) -> Html {
    html! {
        dl {
            dt { "Status" } dd { (term_badge(&license.term)) " " a href={ "/license/" (license.license) } { "Payments and changes" } }
            (term_facts(license))
            (sale_facts(license))
        }
    }
}

pub(super) fn term_facts(license: &LicenseDetails) -> Html {
    let term = &license.term;
    html! {
        dt { @if has_ended(term) && term.ends.is_some() { "Ended" } @else if is_in_grace(term) { "Ran out" } @else { "Ends" } } dd { strong { (end_date(term)) } }
        @if let Some(paid) = term.paid_until.filter(|paid| Some(*paid) != term.ends) { dt { "Paid until" } dd { (time(paid)) } }
        @if let Some(until) = term.grace_until { dt { "Grace period" } dd { "until " (time(until)) } }
        @if let Some(start) = term.ends.and(term.paid_again_at) { dt { "Paid again from" } dd { (time(start)) } }
        @if term.credit_seconds >= 60 { dt { "Unused credit" } dd { (credit_text(term.credit_seconds)) } }
        @if let Some((cancelled, end)) = license.cancellation.as_ref().zip(term.cancels_at) {
            dt { "Cancelled" } dd { @if Some(end) != term.ends { "as of " (time(end)) " " } span.internal { "by " bdi { (cancelled.by) } ": " bdi { (cancelled.reason) } } }
        }
        @if let Some(successor) = license.successor { dt { "Successor" } dd { a href={ "/code/" (successor) } { (successor) } } }
        dt { "Plan" } dd { bdi { (license.plan) } " (" bdi { (entitlements_text(&license.entitlements)) } ")" }
        @for (name, until) in &license.temporary_add_ons {
            dt { "Add-on" }
            dd {
                bdi { (name) } " until " (time(*until))
                @if let Some(shorter) = license.shorter_add_ons.get(name) { " (also given until " (time(*shorter)) ")" }
            }
        }
        @if let Some(next) = &license.next_plan {
            dt { "Next plan" } dd { bdi { (next.name) } " (" bdi { (entitlements_text(&next.entitlements)) } ") from " (time(next.starts)) }
        }
    }
}

fn sale_facts(license: &LicenseDetails) -> Html {
    html! {
        @if let Some(customer) = &license.customer { dt { "Customer" } dd { a href={ "/customer/" (license.license) } { (customer) } } }
        @if let Some(reference) = &license.reference {
            dt { "Reference" } dd { @if license.has_code { a href={ "/sale/" (license.license) } { (reference) } } @else { bdi { (reference) } } }
        }
        dt { "Sold by" }
        dd {
            @if license.has_code { (reseller_link(&license.reseller)) ", in " a href={ "/batch/" (license.batch) } { "this batch" } }
            @else { bdi { (license.reseller) } ", without a code" }
        }
    }
}

pub(super) fn end_date(term: &LicenseTerm) -> Html {
    match (term.ends, term.paid_again_at) {
        (Some(end), _) => time(end),
        (None, _) if term.endless => html! { "never" },
        (None, Some(start)) => html! { "not started; paid from " (time(start)) },
        (None, None) => html! { "no paid time yet" },
    }
}

pub(super) fn term_badge(term: &LicenseTerm) -> Html {
    let color = match term.stage() {
        "active" if is_in_grace(term) => "suspect",
        "active" => "legitimate",
        "paused" | "on_hold" => "suspect",
        "expired" | "cancelled" => "restricted",
        _ => "provisioned",
    };
    html! { span class={ "state " (color) } { (status_text(term)) } }
}

pub(super) fn license_state(license: &LicenseView) -> Html {
    let status = license_status(license);
    html! {
        @match license.state {
            LicenseState::Active if license.cancellation.is_some() => span.state.suspect { "active, cancelled" },
            LicenseState::Active => span.state.legitimate { (status) },
            LicenseState::Suspended => span.state.suspect { (status) },
            LicenseState::Expired if license.starts_at.is_some() => span.state.provisioned { (status) },
            LicenseState::Expired => span.state.restricted { (status) },
        }
    }
}

pub(super) fn reseller_link(name: &str) -> Html {
    html! { a href=(address("/sales", [("reseller", name)])) { (name) } }
}
