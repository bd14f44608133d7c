//! Reads paginated lists from the operator API.

use anyhow::Result;
use nodes_api::billing::LicenseDetailsPage;
use nodes_api::endpoint::{Address, NoBody};
use nodes_api::{
    AuditPage, BanPage, BatchPage, BulkChangePage, CasePage, CodePage, Cursor, DeviceGroup, DeviceGroups,
    DevicePage, FlagPage, HeldPage, LicensePage, OperationPage, PageQuery, ResellerPage, SalePage, SoldCode,
};
use nodes_client::Api;
use nodes_client::stderr::say;
use projector::view::{
    AuditEntry, BanView, BulkChangeView, CodeBatchView, DeviceSummary, FlagView, LicenseDetails, LicenseView,
    OperationView, ResellerView,
};
use projector::{CaseView, HeldStep};
use serde::de::DeserializeOwned;
use std::time::{Duration, Instant};

/// Items per request.
const ITEMS: usize = 1_000;

/// One page of a list.
pub trait Page: DeserializeOwned + Send {
    type Item: DeserializeOwned + Send;
    /// The name of the field that contains the items.
    const ITEMS: &str;
    fn into_parts(self) -> (Vec<Self::Item>, Option<Cursor>);
    /// The node's warning about the filter conditions, if any.
    fn warning(&self) -> Option<&str> {
        None
    }
}

macro_rules! pages {
    ($($page:ident { $items:ident: $item:ident $(, $warning:ident)? })*) => {$(
        impl Page for $page {
            type Item = $item;
            const ITEMS: &str = stringify!($items);
            fn into_parts(self) -> (Vec<$item>, Option<Cursor>) {
                (self.$items, self.next)
            }
            $(fn warning(&self) -> Option<&str> {
                self.$warning.as_deref()
            })?
        }
    )*};
}

pages! {
    AuditPage { changes: AuditEntry, warning }
    BanPage { bans: BanView, warning }
    CasePage { cases: CaseView, warning }
    BatchPage { codes: SoldCode }
    CodePage { batches: CodeBatchView, warning }
    ResellerPage { resellers: ResellerView }
    DeviceGroups { groups: DeviceGroup, warning }
    DevicePage { devices: DeviceSummary, warning }
    FlagPage { flags: FlagView, warning }
    HeldPage { steps: HeldStep, warning }
    BulkChangePage { large_changes: BulkChangeView }
    LicenseDetailsPage { licenses: LicenseDetails }
    LicensePage { licenses: LicenseView, warning }
    OperationPage { operations: OperationView, warning }
    SalePage { codes: SoldCode, warning }
}

/// Reads up to `limit` items of a list. `take` receives each page's items, and returns whether to continue. Returns
/// whether there may be more items.
pub async fn read<P: Page>(
    api: &Api,
    list: impl Address<NoBody, P>,
    limit: usize,
    mut take: impl FnMut(Vec<P::Item>) -> Result<bool>,
) -> Result<bool> {
    let (mut left, mut after) = (limit, None);
    while left > 0 {
        let page = api.get(list.with_common(&PageQuery { after, limit: Some(left.min(ITEMS)) })).await?;
        warn(page.warning());
        let (items, next) = page.into_parts();
        left = left.saturating_sub(items.len());
        if !take(items)? || next.is_none() {
            return Ok(next.is_some());
        }
        after = next;
    }
    Ok(after.is_some())
}

/// Prints a node's warning to standard error, also with `--json`.
pub fn warn(warning: Option<&str>) {
    if let Some(warning) = warning {
        say(&format!("muster: warning: {warning}"));
    }
}

/// Reads a whole list.
pub async fn all<P: Page>(api: &Api, list: impl Address<NoBody, P>) -> Result<Vec<P::Item>> {
    first::<P>(api, list, usize::MAX, Duration::MAX).await
}

/// Reads the first items of a list, up to `limit`. Each page scans only part of a long list and may be nearly empty, so
/// no more pages are requested once `within` has elapsed.
pub async fn first<P: Page>(
    api: &Api,
    list: impl Address<NoBody, P>,
    limit: usize,
    within: Duration,
) -> Result<Vec<P::Item>> {
    let (began, mut found) = (Instant::now(), Vec::new());
    let take = |items| {
        found.extend(items);
        Ok(began.elapsed() < within)
    };
    read::<P>(api, list, limit, take).await?;
    Ok(found)
}
