//! The page of one code: what became of it, and what support can do with it.

use super::act::Act;
use super::forms::{Forms, hidden};
use super::labels::named;
use super::license::reseller_link;
use super::license_acts::LicenseActs;
use super::parts::sentence;
use super::{Page, page};
use crate::console::Shared;
use anyhow::Context as _;
use axum::extract::{Path, State};
use control::views::sales::{entitlements_text, kind_text, term_text};
use control::views::search::search;
use events::ids::LicenseId;
use maud::{Markup, html};
use nodes::api::shapes::{FoundBy, FoundDevice, FoundLicense, SearchResult};
use nodes::config::Right;

/// The address has the code's id, from which nobody can derive the code.
pub(in crate::console) async fn show(State(console): Shared, Path(id): Path<String>) -> Page {
    let id: LicenseId = id.parse().map_err(anyhow::Error::from)?;
    let answer = search(&console.api, &id.to_string()).await?;
    let found = answer.found.iter().find(|found| found.by == FoundBy::LicenseId);
    let (found, sold) =
        found.and_then(|found| Some((found, found.license.as_ref()?))).context("no code has this id")?;
    Ok(page(&console, "/sales", "Code", &screen(&Forms::of(&console), found, sold, None)))
}

pub(super) fn order_page(sold: &FoundLicense) -> Option<String> {
    Some(format!("/sale/{}", sold.license.or(sold.code).filter(|_| sold.reference.is_some())?))
}

fn link(device: &FoundDevice) -> Markup {
    named(device.device, device.label.as_deref())
}

pub(super) fn screen(
    forms: &Forms,
    found: &SearchResult,
    sold: &FoundLicense,
    typing_error: Option<&str>,
) -> Markup {
    let owner = found.device.as_ref().zip(sold.license);
    let mut acts = sold.code.map(|code| acts(forms, code, sold)).unwrap_or_default();
    let next = (sold.refused_by.is_some() && !acts.is_empty()).then(|| acts.remove(0));
    html! {
        div.title { h1 { "Activation code" } }
        section.why.bad[sold.is_void || owner.is_some() || !found.whole] #next {
            @if let Some(error) = typing_error { p.lead { (sentence(error)) } }
            p.lead[typing_error.is_none()] {
                @if found.whole { "This code " } @else { "The right code " }
                @match (owner, sold.is_void) {
                    (None, false) => "is valid, and nobody has used it.",
                    (None, true) => "is void: it was voided, or a new code took its place.",
                    (Some((device, _)), false) if sold.is_top_up => { "is used: it has extended the license on " (link(device)) "." }
                    (Some((device, _)), false) => { "is used: its license is on " (link(device)) "." }
                    (Some((device, _)), true) => { "has ended, because its license on " (link(device)) " got a new code." }
                }
            }
            @match (owner, &sold.refused_by) {
                (None, Some(device)) => {
                    p { "It was typed at " (link(device)) ", which already has a license." }
                    @if let Some(next) = next { (next.open(forms, true)) }
                }
                (None, None) if sold.is_void => {}
                (None, None) => p { strong { "Next: " } "The customer types it at the terminal. If that fails, find the device by its label." },
                (Some(_), _) if sold.is_top_up => {
                    p { strong { "Next: " } "Ask whether that device is the caller's. If not, undo the top-up on its page, and the code is unused again." }
                }
                (Some((device, license)), _) => {
                    p { strong { "Next: " } "Ask whether that device is the caller's. If not, somebody else has the license: check the proof of purchase before you move it." }
                    (LicenseActs { forms, device: device.device, license }.transfer().open(forms, true))
                }
            }
        }
        section.panel {
            h2 { "Code" }
            (facts(sold))
            @if acts.iter().any(|act| forms.may(act.right)) { div.acts { @for act in &acts { (act.folded(forms)) } } }
        }
    }
}

fn facts(sold: &FoundLicense) -> Markup {
    html! {
        dl {
            @if let Some(plan) = &sold.plan {
                dt { "Kind" } dd { (kind_text(sold.kind)) }
                dt { "Plan" } dd { bdi { (plan.name) } ", " (term_text(plan)) }
                dt { "Entitlements" } dd { bdi { (entitlements_text(&plan.entitlements)) } }
            }
            @if let Some((reseller, batch)) = sold.reseller.as_ref().zip(sold.batch) {
                dt { "Sold by" } dd { (reseller_link(reseller)) ", in " a href={ "/batch/" (batch) } { "this batch" } }
            }
            @if let Some((page, reference)) = order_page(sold).zip(sold.reference.as_ref()) { dt { "Order" } dd { a href=(page) { (reference) } } }
        }
    }
}

/// For a code that nobody has redeemed. If a device has refused it, applying it comes first.
fn acts(forms: &Forms, code: LicenseId, sold: &FoundLicense) -> Vec<Act> {
    let act = |id: &'static str, name, right, effect: &str, fields: Markup| Act {
        id,
        action: id,
        name,
        right,
        is_risky: id == "code-void",
        effect: html! { (effect) },
        fields: html! { (hidden("code_id", code)) (fields) },
    };
    if sold.is_void {
        let effect = "The code can be redeemed again. A code that replaced it becomes void.";
        let restore = act(
            "code-restore",
            "Restore the code",
            Right::Void,
            effect,
            forms.fields("code-restore").reason(),
        );
        return Vec::from_iter(sold.is_restorable.then_some(restore));
    }
    let apply = forms.fields("code-apply");
    let target = html! {
        @match &sold.refused_by {
            Some(device) => (hidden("to", device.device)),
            None => label { "To device" input name="to" value=(apply.value("to", "")) required placeholder="label or id" autocomplete="off"; },
        }
        (apply.reason())
    };
    let proof = forms.fields("code-replace").reason_called("Proof of purchase that you checked");
    vec![
        act(
            "code-apply",
            "Apply the code",
            Right::License,
            "Adds the code's time to the license of the device, and uses the code up.",
            target,
        ),
        act(
            "code-replace",
            "Send a new code",
            Right::License,
            "This code ends, and the next page shows the new one, once. Check the proof of purchase first.",
            proof,
        ),
        act(
            "code-void",
            "Void the code",
            Right::Void,
            "Nobody can redeem it any more. It can be restored on this page.",
            forms.fields("code-void").reason(),
        ),
    ]
}
