//! Shows the end date that a change of a license would give, and asks for confirmation.

use super::forms::hidden;
use super::license::{end_date, term_badge};
use super::page;
use super::parts::{table, time, with_days, with_times};
use crate::Console;
use crate::form::Form;
use axum::response::Html as Document;
use maud::{Html, html};
use ops_present::times::{far_off_warning, now};
use ops_present::views::ledger::{change_text, credit_text, hold_text, payment_text};
use projector::view::{Impact, LicenseDetails, LicenseTerm};

pub(crate) fn preview(
    console: &Console,
    license: &LicenseDetails,
    impact: &Impact,
    action: &str,
    form: &Form,
    back: &str,
) -> Document<String> {
    let after = impact.result.as_deref().unwrap_or(&license.term);
    let credit = |term: &LicenseTerm| {
        if term.credit_seconds < 60 { "none".to_owned() } else { credit_text(term.credit_seconds) }
    };
    let rows = [
        html! { tr { td { "Status" } td { (term_badge(&license.term)) } td { (term_badge(after)) } } },
        html! { tr { td { "Ends" } td { (end_date(&license.term)) } td { b { (end_date(after)) } } } },
        html! { tr { td { "Unused credit" } td { (credit(&license.term)) } td { (credit(after)) } } },
    ];
    let mut rows = Vec::from(rows);
    for (name, dates) in [
        ("Grace period until", [license.term.grace_until, after.grace_until]),
        ("Paid again from", [license.term.paid_again_at, after.paid_again_at]),
    ] {
        if dates != [None; 2] {
            rows.push(html! { tr { td { (name) } @for date in dates { td { @match date { Some(date) => (time(date)), None => "none" } } } } });
        }
    }
    let far_off = after.ends.and_then(|end| far_off_warning(end, now()));
    let main = html! {
        div.alone.preview {
            h1 { (form.get("title")) }
            section.panel {
                p { "The license " bdi { (license.reference.clone().unwrap_or(license.license.to_string())) } @if let Some(customer) = &license.customer { " of " bdi { (customer) } } " has not been changed yet." }
                @if impact.needs_second_person { p { "This change needs a second approver." } }
                (subject(license, action, form))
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
    page(console, "/customers", "Confirm", &main)
}

/// The payment, hold or change that the form is about, and what the user has entered.
fn subject(license: &LicenseDetails, action: &str, form: &Form) -> Html {
    let change = form.get("change").parse().ok();
    let payment = license.payments.iter().find(|it| match change {
        Some(index) => it.index == index || it.refund_index == change,
        None => action == "refund" && it.reference.as_deref() == Some(form.get("reference")),
    });
    let hold = license.holds.iter().rfind(|hold| form.get("hold").parse() == Ok(hold.index));
    let what = payment.map(payment_text).or(hold.map(hold_text)).or_else(|| change_text(license, change?));
    let entered = [
        ("Invoice", payment.and_then(|it| it.reference.as_deref()).unwrap_or(form.get("reference"))),
        ("Cause", form.get("name")),
        ("New plan", form.get("plan")),
        ("Add-ons", form.get("add_ons")),
        ("Days", form.get("days")),
        ("From", form.get("starts")),
        (if action == "pause" { "Resume on" } else { "Last day" }, form.get("until")),
    ];
    html! {
        dl {
            @if let Some(what) = what { dt { "Concerns" } dd { (with_days(&what)) } }
            @for (name, value) in entered { @if !value.is_empty() { dt { (name) } dd { bdi { (value) } } } }
        }
        @if action == "refund" { p { "This removes the time of the payment. Return the money in your shop." } }
    }
}
