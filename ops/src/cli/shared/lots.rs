//! Lists lots and their stations.

use anyhow::Result;
use nodes_api::{Cursor, LotPage};
use nodes_client::Api;

/// Lots per request.
const PAGE: usize = 500;

/// Fetches all pages and merges them.
pub(crate) async fn all(api: &Api) -> Result<LotPage> {
    let mut all: LotPage = api.get_where("/v1/lots", &[("limit", PAGE.to_string())]).await?;
    while let Some(Cursor(after)) = all.next.take() {
        let page: LotPage =
            api.get_where("/v1/lots", &[("limit", PAGE.to_string()), ("after", after)]).await?;
        all.lots.extend(page.lots);
        all.stations.extend(page.stations);
        all.next = page.next;
    }
    Ok(all)
}
