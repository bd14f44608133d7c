//! The page of one activation code: its status, and the actions available to support staff.

use super::act::{Act, action_bar};
use super::forms::{Forms, hidden};
use super::labels::named;
use super::license::reseller_link;
use super::license_acts::LicenseActs;
use super::parts::sentence;
use super::{Page, page};
use crate::Shared;
use anyhow::Context as _;
use axum::extract::{Path, State};
use events::ids::LicenseId;
use maud::{Html, html};
use nodes_api::{FoundBy, FoundDevice, FoundLicense, SearchResult, endpoints};
use ops_present::views::sales::{entitlements_text, kind_text};
use ops_present::views::search::search;

/// The URL contains the code's ID, from which the code cannot be derived.
pub(crate) async fn show(State(console): Shared, Path(id): Path<String>) -> Page {
    let id: LicenseId = id.parse().map_err(anyhow::Error::from)?;
    let answer = search(&console.api, &id.to_string()).await?;
    if let Some(license) = answer.licenses.first().filter(|_| answer.found.is_empty()) {
        return super::license::show(State(console), Path(license.license.to_string())).await;
    }
    let found = answer.found.iter().find(|found| found.by == FoundBy::LicenseId);
    let (found, sold) = found
        .and_then(|found| Some((found, found.license.as_ref()?)))
        .context("no activation code has this ID")?;
    Ok(page(&console, "/customers", "Code", &screen(&Forms::of(&console), found, sold, None)))
}

pub(super) fn order_page(sold: &FoundLicense) -> Option<String> {
    Some(format!("/sale/{}", sold.license.or(sold.code).filter(|_| sold.reference.is_some())?))
}

fn link(device: &FoundDevice) -> Html {
    named(device.device, device.label.as_deref())
}

pub(super) fn screen(
    forms: &Forms,
    found: &SearchResult,
    sold: &FoundLicense,
    typing_error: Option<&str>,
) -> Html {
    let owner = found.device.as_ref().zip(sold.license);
    let mut acts = sold.code.map(|code| acts(forms, code, sold)).unwrap_or_default();
    let next = (sold.refused_by.is_some() && !acts.is_empty()).then(|| acts.remove(0));
    let recommended = |words: &str, act: Option<Act>| {
        html! {
            div.recommended { h2 { "Recommended" } p { (words) } @if let Some(act) = act { (act.open(forms, true)) } }
        }
    };
    html! {
        div.title.menuhead { h1 { "Activation code" } (action_bar(forms, acts, 0)) }
        section.why.bad[sold.is_void || owner.is_some() || !found.whole] #next {
            @if let Some(error) = typing_error { p.lead { (sentence(error)) } }
            p.lead[typing_error.is_none()] {
                @if found.whole { "This code " } @else { "The correct code " }
                @match (owner, sold.is_void) {
                    (None, false) => "is valid and has not been used.",
                    (None, true) => "is void: it was voided or replaced by a new code.",
                    (Some((device, _)), false) if sold.is_top_up => { "has been used to extend the license on " (link(device)) "." }
                    (Some((device, _)), false) => { "has been used. Its license is on " (link(device)) "." }
                    (Some((device, _)), true) => { "is no longer valid, because its license on " (link(device)) " was issued a new code." }
                }
            }
            @match (owner, &sold.refused_by) {
                (None, Some(device)) => {
                    p { "It was entered on " (link(device)) ", which already has a license." }
                    (recommended("Add its time to that license, unless it is meant for another terminal.", next))
                }
                (None, None) if sold.is_void => {}
                (None, None) => (recommended("Have the customer enter it at the terminal. If that fails, search for the device by its label.", None)),
                (Some(_), _) if sold.is_top_up => {
                    (recommended("Ask whether that device belongs to the caller. If not, undo the top-up on the license's page, which makes the code usable again.", None))
                }
                (Some((device, license)), _) => {
                    @let transfer = LicenseActs { forms, device: Some(device.device), license }.transfer();
                    (recommended("Ask whether that device belongs to the caller. If not, check the proof of purchase, and move the license.", Some(transfer)))
                }
            }
        }
        section.panel { h2 { "Code" } (facts(sold)) }
    }
}

fn facts(sold: &FoundLicense) -> Html {
    html! {
        dl {
            @if let Some(plan) = &sold.plan {
                dt { "Kind" } dd { (kind_text(sold.kind)) }
                dt { "Plan" } dd { (super::sale::plan_with_term(sold.kind, plan)) }
                dt { "Entitlements" } dd { bdi { (entitlements_text(&plan.entitlements)) } }
            }
            @if let Some((reseller, batch)) = sold.reseller.as_ref().zip(sold.batch) {
                dt { "Sold by" } dd { (reseller_link(reseller)) ", in " a href={ "/batch/" (batch) } { "this batch" } @if let Some(serial) = sold.serial { ", with the serial number " (serial) } }
            }
            @if let Some((page, reference)) = order_page(sold).zip(sold.reference.as_ref()) { dt { "Order" } dd { a href=(page) { (reference) } } }
        }
    }
}

/// The actions for an unredeemed code. If the code was rejected on a device, applying it is listed first.
fn acts(forms: &Forms, code: LicenseId, sold: &FoundLicense) -> Vec<Act> {
    let act = |id: &'static str, name, right, effect: &str, fields: Html| Act {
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
            endpoints::RESTORE_CODE.right(),
            effect,
            forms.fields("code-restore").reason(),
        );
        return Vec::from_iter(sold.is_restorable.then_some(restore));
    }
    let apply = forms.fields("code-apply");
    let target = html! {
        @match &sold.refused_by {
            Some(device) => (hidden("to", device.device)),
            None => label { "To device" input name="to" value=(apply.value("to", "")) required placeholder="label or ID" autocomplete="off"; },
        }
        (apply.reason())
    };
    let proof = forms.fields("code-replace").reason_called("Proof of purchase that you checked");
    vec![
        act(
            "code-apply",
            "Apply the code",
            endpoints::REDEEM_CODE.right(),
            "Redeems the code and adds its time to the license of the device.",
            target,
        ),
        act(
            "code-replace",
            "Send a new code",
            endpoints::REPLACE_CODE.right(),
            "Invalidates this code. The next page shows the new code once. Check the proof of purchase first.",
            proof,
        ),
        act(
            "code-void",
            "Void the code",
            endpoints::VOID_CODE.right(),
            "The code can no longer be redeemed. You can restore it on this page.",
            forms.fields("code-void").reason(),
        ),
    ]
}
