//! Lists automated and manual commands, newest first, and whether the devices carried them out.

use super::bulk_change;
use super::cases::tabs;
use super::forms::Forms;
use super::labels::Labels;
use super::parts::{address, cause, settlement, since, table, words};
use super::{Page, page};
use crate::Shared;
use axum::extract::{Query, State};
use events::time::Timestamp;
use maud::{Html, html};
use nodes_api::{Cursor, OperationPage, OperationQuery, endpoints};
use projector::view::OperationView;
use serde::Deserialize;

/// Commands per page.
const SHOWN: usize = 50;
/// How many bulk changes are shown above the first page.
const CHANGES_SHOWN: usize = 20;

#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct PageStart {
    after: String,
}

pub(crate) async fn show(State(console): Shared, Query(PageStart { after }): Query<PageStart>) -> Page {
    let changes = match after.is_empty() {
        true => bulk_change::read(&console.api, false, CHANGES_SHOWN).await,
        false => Vec::new(),
    };
    let query = OperationQuery {
        limit: Some(SHOWN),
        after: (!after.is_empty()).then_some(Cursor(after)),
        ..Default::default()
    };
    let orders = console.api.get(endpoints::OPERATIONS.with(&query)).await?;
    let labels = Labels::of(&console.api, orders.operations.iter().map(|order| order.device).collect()).await;
    let now = ops_present::times::now();
    let changes = bulk_change::list(&changes, &Forms::of(&console), now);
    Ok(page(&console, "/cases", "Commands", &screen(&changes, &orders, &labels, now)))
}

fn screen(changes: &Html, orders: &OperationPage, labels: &Labels, now: Timestamp) -> Html {
    let more = orders.next.as_ref().map(|Cursor(after)| address("/orders", [("after", after.as_str())]));
    html! {
        div.live data-live="" {
            div.title { h1 { "Commands" } (tabs("/orders", None)) }
            (changes)
            @if orders.operations.is_empty() {
                div.nothing { h2 { "No commands for individual devices" } p.quiet { "Commands from automation and operators appear here, with their results." } }
            } @else {
                section.panel { (table(&["Sent", "Command", "Device", "Result", "Reason"], orders.operations.iter().map(|order| row(order, labels, now)))) }
            }
            @if let Some(more) = more { p.more { a.button.plain href=(more) { "Older commands" } } }
        }
    }
}

fn row(order: &OperationView, labels: &Labels, now: Timestamp) -> Html {
    html! {
        tr {
            td { (since(order.ordered_at, now)) }
            td { strong { (words(order.directive.kind.as_str())) } }
            td { (labels.link(order.device)) }
            td { (settlement(order)) }
            td.free { (cause(&order.cause)) }
        }
    }
}
