//! The form that issues codes, and the only display of those codes.

use super::forms::{Fields, collapsed, hidden};
use crate::catalog_actions::{KEY, KEY_BYTES};
use crate::form::Form;
use maud::{Html, html};
use nodes_api::PlainCode;
use nodes_client::random::random_text;
use ops_present::views::sales::DEFAULT_RESELLER;
use platform::entropy::OsEntropy;
use projector::view::PlanView;

const KINDS: [(&str, &str); 3] = [
    ("activation", "Activation code"),
    ("top-up", "Top-up for any license"),
    ("same-plan", "Top-up for licenses with this plan"),
];

pub(super) fn form(fields: Fields, plans: &[PlanView], reseller: Option<&str>) -> Html {
    if plans.is_empty() {
        return html! { p.quiet { "To issue codes here, first " a href="/plans" { "create a plan" } "." } };
    }
    let new_key = random_text(&OsEntropy, KEY_BYTES);
    let key =
        Some(fields.value(KEY, "")).filter(|key| key.len() == new_key.len()).unwrap_or(new_key.as_str());
    let contents = html! {
        p.effect { "The codes are shown once. The cluster stores only their digests." }
        (fields.id())
        (hidden(KEY, key))
        (fields.text("Number of codes", "count", "1 to 1,000", true))
        label { "Plan" select name="plan" { @for plan in plans { option value=(plan.name) selected[fields.has("plan", &plan.name)] { (plan.name) } } } }
        (fields.text("Term (0 for no end)", "term", "such as 365 days", true))
        label { "Kind" select name="kind" { @for (value, name) in KINDS { option value=(value) selected[fields.has("kind", value)] { (name) } } } }
        label { "Reseller" input name="reseller" value=(fields.value("reseller", reseller.unwrap_or(DEFAULT_RESELLER))) autocomplete="off"; }
        (fields.text("Order (optional)", "order", "the shop's order number", false))
    };
    collapsed("Issue codes", "/sales", fields, &contents)
}

/// The download button sends `form` again, which returns the same codes. An error opens in a new tab, so that this page
/// keeps them.
pub(super) fn issued(codes: &[PlainCode], form: &Form) -> Html {
    html! {
        form method="post" action="/sales" target="_blank" {
            @for (name, value) in form.fields() { (hidden(name, value)) }
            button name="download" value="csv" { "Download as CSV" }
            p { "Save them now. They cannot be shown after you leave or reload this page." }
        }
        ol.newcodes tabindex="0" aria-label="New codes" { @for code in codes { li { code { (code.0.as_str()) } } } }
    }
}
