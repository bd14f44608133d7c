//! Lists lots and their stations.

use anyhow::Result;
use nodes_api::{LotPage, PageQuery, endpoints};
use nodes_client::Api;

/// Lots per request.
const PAGE: usize = 500;

/// Fetches all pages and merges them.
pub(crate) async fn all(api: &Api) -> Result<LotPage> {
    let mut all = api.get(endpoints::LOTS.with(&PageQuery { after: None, limit: Some(PAGE) })).await?;
    while let after @ Some(_) = all.next.take() {
        let page = api.get(endpoints::LOTS.with(&PageQuery { after, limit: Some(PAGE) })).await?;
        all.lots.extend(page.lots);
        all.stations.extend(page.stations);
        all.next = page.next;
    }
    Ok(all)
}
