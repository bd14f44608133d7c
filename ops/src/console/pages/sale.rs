//! What one order bought: its codes and their licenses. A lost code is replaced here, and a refunded order is voided.

use super::act::Act;
use super::forms::{Forms, hidden};
use super::labels::Labels;
use super::license::license_state;
use super::parts::time;
use super::{Page, page};
use crate::console::Shared;
use anyhow::Context as _;
use axum::extract::{Path, State};
use control::output::counted;
use control::views::search::search;
use events::ids::LicenseId;
use maud::{Markup, html};
use nodes::api::shapes::{CodeFate, SalePage, SoldCode};
use nodes::config::Right;
use projector::view::LicenseState;

/// The address names one of the order's codes by its id, since a reference may be a customer's name.
pub(in crate::console) async fn show(State(console): Shared, Path(id): Path<String>) -> Page {
    let id: LicenseId = id.parse().map_err(anyhow::Error::from)?;
    let found = search(&console.api, &id.to_string()).await?.found;
    let reference = found.into_iter().find_map(|found| found.license?.reference);
    let reference = reference.with_context(|| format!("{id} belongs to no order"))?;
    let sale: SalePage = console.api.get_where("/v1/sales", &[("reference", reference.clone())]).await?;
    let devices = sale.codes.iter().filter_map(|code| Some(code.redeemed.as_ref()?.device));
    let labels = Labels::of(&console.api, devices.collect()).await;
    let forms = Forms::of(&console);
    let main = html! {
        div.live data-live="" {
            div.title { h1 { "Order " bdi { (reference) } } span.quiet { (counted(sale.codes.len(), "code")) @if sale.next.is_some() { ", and more" } } }
            section.panel { ul.sold { @for code in &sale.codes { (sold(&forms, id, code, &labels)) } } }
            @if let Some(act) = void(&forms, id, &reference, &sale).filter(|act| forms.may(act.right)) {
                section.panel { h2 { "Refunded?" } (act.open(&forms, false)) }
            }
        }
    };
    Ok(page(&console, "/device", "Order", &main))
}

fn sold(forms: &Forms, sale: LicenseId, code: &SoldCode, labels: &Labels) -> Markup {
    html! {
        li {
            p.facts {
                strong { bdi { (code.plan.name) } }
                @match (&code.redeemed, code.fate) {
                    (Some(license), _) => {
                        (license_state(license))
                        span { "on " (labels.link(license.device)) }
                        span { "used " (time(license.created_at)) }
                        span { "ends " (time(license.expires)) }
                    }
                    (None, CodeFate::Void) => span.state.restricted { "void" },
                    (None, CodeFate::Unused | CodeFate::Used) => span.state { "not used yet" },
                }
                span { "sold by " bdi { (code.reseller) } }
            }
            @if code.fate == CodeFate::Unused && forms.may(Right::License) { (replace(forms, sale, code.license)) }
        }
    }
}

fn replace(forms: &Forms, sale: LicenseId, code: LicenseId) -> Markup {
    let id = code.to_string();
    let fields = forms.fields(&id);
    html! {
        details.act open[fields.is_refused()] {
            summary { "Send a new code" }
            form method="post" action="/act/code-replace" aria-label="Send a new code" {
                p.effect { "This code ends, and the next page shows the new one, once. Check the proof of purchase first." }
                (hidden("sale", sale)) (hidden("license", code))
                (fields.reason_called("Proof of purchase that you checked"))
                button { "Send a new code" }
            }
        }
    }
}

/// None if nothing is left of the order.
fn void(forms: &Forms, id: LicenseId, reference: &str, sale: &SalePage) -> Option<Act> {
    let unused = sale.codes.iter().filter(|code| code.fate == CodeFate::Unused).count();
    let redeemed = sale.codes.iter().filter_map(|code| code.redeemed.as_ref());
    let running = redeemed.filter(|license| license.state != LicenseState::Expired).count();
    (unused + running > 0 || sale.next.is_some()).then(|| Act {
        id: "sale-void",
        action: "sale-void",
        name: "Void the order",
        right: Right::License,
        is_risky: true,
        effect: html! {
            "This voids " strong { (counted(unused, "unused code")) } " for ever, and ends " strong { (counted(running, "license")) } " now."
            @if sale.next.is_some() { strong { " It does the same to all codes of the order that this page does not show." } }
        },
        fields: html! { (hidden("sale", id)) (hidden("reference", reference)) (forms.fields("sale-void").reason()) },
    })
}
