//! The timeline of a license's payments, holds and other changes, newest first.

use super::parts::{time, with_days};
use control::views::ledger::{hold_text, payment_text};
use events::ids::LogIndex;
use maud::{Markup, html};
use projector::view::{LicenseDetails, LicenseOperation};
use std::cmp::Reverse;
use std::collections::BTreeSet;

pub(super) fn timeline(license: &LicenseDetails) -> Markup {
    let change_at = |index: LogIndex| license.changes.iter().find(|change| change.index == index);
    let author = |index| html! { @if let Some(change) = change_at(index) { ", by " bdi { (change.by) } ": " bdi { (change.reason) } } };
    let mut items = Vec::new();
    for payment in &license.payments {
        let counts = !payment.refunded && !payment.superseded;
        items.push((payment.index, html! {
            li.paid[counts].void[!counts] {
                p { (with_days(&payment_text(payment))) @if payment.refunded { span.state { "refunded" } } @else if payment.superseded { span.state { "superseded" } } }
                small { @if let Some(reference) = &payment.reference { bdi { (reference) } ", " } (time(payment.recorded_at)) (author(payment.index)) }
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
                        @if let Some(reference) = &hold.reference { bdi { (reference) } ", " }
                        @match change_at(hold.index) {
                            Some(change) => { (time(change.stamp)) (author(hold.index)) }
                            None => { @if let Some(owner) = &hold.owner { "by " bdi { (owner) } } }
                        }
                    }
                }
            },
        ));
    }
    let shown: BTreeSet<_> = items.iter().map(|(index, _)| *index).collect();
    for change in license.changes.iter().filter(|change| !shown.contains(&change.index)) {
        if !matches!(change.operation, Some(LicenseOperation::MovedByPause | LicenseOperation::HoldStarted)) {
            items.push((change.index, html! { li { p { (with_days(&change.summary())) } small { (time(change.stamp)) (author(change.index)) } } }));
        }
    }
    items.reverse();
    items.sort_by_key(|(index, _)| Reverse(*index));
    html! {
        section.panel {
            h2 { "Payments and holds" }
            ol.story.timeline {
                @for (_, item) in items { (item) }
                li { p { "Created" } small { (time(license.created_at)) } }
            }
        }
    }
}
