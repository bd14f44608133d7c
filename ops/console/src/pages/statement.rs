//! A reseller's statement: the codes and licenses that it issued, or that were used, within a range of days.

use super::PageError;
use super::csv_file::download;
use super::forms::hidden;
use super::sale::COLUMNS;
use crate::Shared;
use crate::time_zone::zone;
use anyhow::anyhow;
use axum::extract::{Query, State};
use axum::response::Response;
use events::time::Timestamp;
use maud::{Html, html};
use nodes_api::{BatchQuery, endpoints};
use ops_present::listing::pages;
use ops_present::times::{self, TimeRole};
use ops_present::views::sales::Sale;
use serde::Deserialize;

/// Each batch costs at least one request.
const BATCHES_MAX: usize = 5_000;

#[derive(Deserialize)]
pub(crate) struct Request {
    reseller: String,
    from: String,
    until: String,
}

pub(super) fn form(reseller: &str) -> Html {
    html! {
        form.filter method="get" action="/statement.csv" aria-label="Statement" {
            (hidden("reseller", reseller))
            label { "Issued or used from" input type="date" name="from" required; }
            label { "Until" input type="date" name="until" required; }
            button { "Statement as CSV" }
        }
    }
}

pub(crate) async fn export(
    State(console): Shared,
    Query(Request { reseller, from, until }): Query<Request>,
) -> Result<Response, PageError> {
    let time = |day, role| zone().time(day, times::now(), role).map_err(anyhow::Error::from);
    // The end of a day is its last second.
    let days = time(&from, TimeRole::Start)?..time(&until, TimeRole::End)?.plus_millis(1_000);
    if days.is_empty() {
        return Err(anyhow!("the first day is after the last").into());
    }
    let is_included = |time: Option<Timestamp>| time.is_some_and(|time| days.contains(&time));
    let query = BatchQuery { reseller: Some(reseller), ..Default::default() };
    let mut batches = pages::all(&console.api, endpoints::CODES.with(&query)).await?;
    batches.retain(|it| is_included(it.issued_at) || it.used > 0 && it.issued_at < Some(days.end));
    if batches.len() > BATCHES_MAX {
        return Err(
            anyhow!("this reseller has more than {BATCHES_MAX} batches; read them through the API").into()
        );
    }
    let mut codes = Vec::new();
    for batch in batches {
        let all = Sale::Batch(batch.batch).codes(&console.api).await?;
        codes.extend(all.into_iter().filter(|code| is_included(code.issued_at) || is_included(code.used_at)));
    }
    download("statement", &codes, COLUMNS)
}
