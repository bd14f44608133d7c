//! Shows the end date that a change of a license would give, and asks for confirmation.

use super::forms::hidden;
use super::license::{end_date, term_badge};
use super::page;
use super::parts::{table, with_times};
use crate::console::Console;
use crate::console::form::Form;
use axum::response::Html;
use control::times::{far_off_warning, now};
use control::views::ledger::credit_text;
use maud::html;
use projector::view::{Impact, LicenseDetails, LicenseTerm};

pub(in crate::console) fn preview(
    console: &Console,
    license: &LicenseDetails,
    impact: &Impact,
    action: &str,
    form: &Form,
    back: &str,
) -> Html<String> {
    let after = impact.result.as_deref().unwrap_or(&license.term);
    let credit = |term: &LicenseTerm| {
        if term.credit_seconds < 60 { "none".to_owned() } else { credit_text(term.credit_seconds) }
    };
    let rows = [
        html! { tr { td { "Status" } td { (term_badge(&license.term)) } td { (term_badge(after)) } } },
        html! { tr { td { "Ends" } td { (end_date(&license.term)) } td { b { (end_date(after)) } } } },
        html! { tr { td { "Unused credit" } td { (credit(&license.term)) } td { (credit(after)) } } },
    ];
    let far_off = after.ends.and_then(|end| far_off_warning(end, now()));
    let main = html! {
        div.alone {
            h1 { (form.get("title")) }
            section.panel {
                p { "The license " bdi { (license.reference.clone().unwrap_or(license.license.to_string())) } @if let Some(customer) = &license.customer { " of " bdi { (customer) } } " has not been changed yet." }
                @if impact.needs_second_person { p { "This change needs a second approver." } }
                (table(&["License", "Now", "Afterwards"], rows.into_iter()))
                @for warning in impact.warning.iter().chain(&far_off) { p.said.warn role="alert" { strong { "Warning: " } (with_times(warning)) "." } }
                form method="post" action={ "/act/license/" (action) } aria-label="Confirm" {
                    @for (name, value) in form.fields() { (hidden(name, value)) }
                    (hidden("version", license.version))
                    button { "Confirm" }
                    a.button.plain href=(back) { "Back" }
                }
            }
        }
    };
    page(console, "/sales", "Confirm", &main)
}
