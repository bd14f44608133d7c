//! The timeline of a license's payments, holds and other changes, newest first, each with its actions.

use super::forms::{Fields, Forms, hidden};
use super::license_acts::date;
use super::parts::{time, with_days};
use events::ids::LogIndex;
use maud::{Html, html};
use nodes_api::endpoints;
use ops_present::views::ledger::{hold_text, payment_text};
use projector::view::{LicenseDetails, LicenseOperation};
use std::cmp::Reverse;
use std::collections::BTreeSet;

/// Authors and reasons are for staff, so a printed statement leaves them out.
pub(super) fn timeline(forms: &Forms, license: &LicenseDetails, title: &Html, head: &Html) -> Html {
    let action = |action: &str, name: &str, index: LogIndex, inputs: &dyn Fn(Fields) -> Html| {
        let id = format!("{action}-{index}");
        let fields = forms.fields(&id);
        html! {
            @if forms.may(endpoints::CHANGE_LICENSES.right()) {
                details.act id=(id) open[fields.is_refused()] {
                    summary { (name) }
                    form method="post" action={ "/act/license/" (action) } aria-label=(name) {
                        (hidden("license", license.license)) (hidden("title", name)) (inputs(fields)) (fields.reason())
                        button.plain { (name) }
                    }
                }
            }
        }
    };
    let undo = |name, index| action("undo", name, index, &|_| hidden("change", index));
    let undo_if_latest = |index| html! { @if license.undoable == Some(index) { (undo("Undo", index)) } };
    let change_at = |index: LogIndex| license.changes.iter().find(|change| change.index == index);
    let author = |index| html! { @if let Some(change) = change_at(index) { span.internal { ", by " bdi { (change.by) } ": " bdi { (change.reason) } } } };
    let mut items = Vec::new();
    for payment in &license.payments {
        let counts = !payment.refunded && !payment.superseded;
        let cause = change_at(payment.index).filter(|_| payment.kind == "end_set");
        let text = cause.map_or_else(|| payment_text(payment), |change| change.summary());
        // The payment of the first code is not a change that can be undone.
        let is_sale = payment.reference.as_ref().is_none_or(|it| *it == license.license.to_string());
        items.push((payment.index, html! {
            li.paid[counts && !payment.goodwill].void[!counts] {
                p { (with_days(&text)) @if payment.refunded { span.state { "refunded" } } @else if payment.superseded { span.state { "superseded" } } }
                small { @if let Some(reference) = &payment.reference { bdi { (reference) } ", " } (time(payment.recorded_at)) (author(payment.index)) }
                div.actions {
                    @if let Some(reference) = payment.reference.as_ref().filter(|_| counts && !payment.goodwill) { (action("refund", "Refund", payment.index, &|_| hidden("reference", reference))) }
                    @if let Some(refund) = payment.refund_index { (undo("Undo the refund", refund)) }
                    @else if counts && !is_sale { (undo("Undo", payment.index)) }
                    @else if counts { (undo_if_latest(payment.index)) }
                }
            }
        }));
    }
    for hold in &license.holds {
        items.push((
            hold.index,
            html! {
                li.held[hold.is_open()].void[!hold.is_open()] {
                    p { (with_days(&hold_text(hold))) span.state.suspect[hold.is_open()] { (hold.status) } }
                    small {
                        @if let Some(reference) = hold.reference.as_ref().filter(|_| hold.name != "pause") { bdi { (reference) } ", " }
                        @match change_at(hold.index) {
                            Some(change) => { (time(change.stamp)) (author(hold.index)) }
                            None => { @if let Some(owner) = &hold.owner { span.internal { "by " bdi { (owner) } } } }
                        }
                    }
                    div.actions {
                        @if hold.is_open() { (action("lift", "Lift", hold.index, &|_| hidden("hold", hold.index))) }
                        @if hold.is_open() && hold.name == "pause" {
                            (action("pause", "Change the pause", hold.index, &|fields| html! { (hidden("hold", hold.index)) (date(fields, "until", "Resume on", true)) }))
                        }
                        (undo_if_latest(hold.index))
                    }
                }
            },
        ));
    }
    let shown: BTreeSet<_> = items.iter().map(|(index, _)| *index).collect();
    for change in license.changes.iter().filter(|change| !shown.contains(&change.index)) {
        if !matches!(change.operation, Some(LicenseOperation::MovedByPause | LicenseOperation::HoldStarted)) {
            let refunded = license.payments.iter().find(|it| it.refund_index == Some(change.index));
            items.push((
                change.index,
                html! {
                    li {
                        p { (with_days(&change.summary())) }
                        small { @if let Some(reference) = refunded.and_then(|it| it.reference.as_ref()) { bdi { (reference) } ", " } (time(change.stamp)) (author(change.index)) }
                        @if refunded.is_none() { div.actions { (undo_if_latest(change.index)) } }
                    }
                },
            ));
        }
    }
    items.reverse();
    items.sort_by_key(|(index, _)| Reverse(*index));
    html! {
        section.panel {
            h2 { (title) }
            (head)
            ol.story.timeline {
                @for (_, item) in items { (item) }
                li { p { "Created" } small { (time(license.created_at)) } }
            }
        }
    }
}
