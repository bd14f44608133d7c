//! The plan catalog, with the form that adds a plan.

use super::forms::{Fields, Forms, collapsed};
use super::parts::table;
use super::{Page, page};
use crate::Shared;
use axum::extract::State;
use maud::{Html, html};
use nodes_api::endpoints;
use nodes_api::roles::Right;
use ops_present::times::in_words;
use ops_present::views::ledger::grace_text;
use ops_present::views::sales::entitlements_text;
use projector::view::PlanView;

pub(crate) async fn show(State(console): Shared) -> Page {
    let plans = console.api.get(endpoints::LIST_PLANS).await?.plans;
    let forms = Forms::of(&console);
    let main = html! {
        div.title { h1 { "Plans" } (super::customers::tabs("/plans")) }
        @if forms.may(endpoints::DEFINE_PLAN.right()) && forms.may(Right::Sell) { (form(forms.fields("plan-create"))) }
        @if plans.is_empty() {
            div.nothing { h2 { "The catalog has no plans" } p.quiet { "A plan names what its licenses may play." } }
        } @else {
            section.panel {
                (table(&["Plan", "Entitlements", "Grace period", "Plays offline for.minor"], plans.iter().map(row)))
                p.quiet { "Edit a plan with " code { "muster plan set" } "." }
            }
        }
    };
    Ok(page(&console, "/customers", "Plans", &main))
}

fn row(plan: &PlanView) -> Html {
    html! {
        tr {
            td { strong { bdi { (plan.name) } } }
            td.free { bdi { (entitlements_text(&plan.entitlements)) } }
            td { (grace_text(plan.grace_seconds)) }
            td.minor { (in_words(plan.lease_seconds.into())) }
        }
    }
}

fn form(fields: Fields) -> Html {
    let contents = html! {
        (fields.text("Name", "name", "such as family", true))
        (fields.text("Entitlements, separated by commas", "entitlements", "such as tv, kids", false))
        (fields.text("Grace period (optional)", "grace", "3 days", false))
        (fields.text("Plays offline for (optional)", "lease", "72 hours", false))
        (fields.reason())
    };
    collapsed("Create a plan", "/plans", fields, &contents)
}
