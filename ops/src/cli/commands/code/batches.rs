//! Lists code batches and resellers, with their code counts.

use crate::cli::shared::options::Global;
use anyhow::Result;
use nodes_api::{BatchQuery, CodePage, endpoints};
use ops_present::listing::{Listing, pages};
use ops_present::output::{Column, or_dash, table};
use ops_present::views::sales::{kind_text, quotas_text, sold_term};
use projector::view::{CodeBatchView, ResellerView};

const BATCHES: &[Column<CodeBatchView>] = &[
    ("batch", |batch| batch.batch.to_string()),
    ("plan", |batch| batch.plan.name.clone()),
    ("reseller", |batch| batch.reseller.clone()),
    ("issued", |batch| batch.issued.to_string()),
    ("used", |batch| batch.used.to_string()),
    ("void", |batch| batch.void.to_string()),
    ("term", |batch| or_dash(sold_term(batch.kind, &batch.plan))),
    ("kind", |batch| kind_text(batch.kind).to_owned()),
];

pub(crate) const RESELLERS: &[Column<ResellerView>] = &[
    ("reseller", |reseller| reseller.reseller.clone()),
    ("batches", |reseller| reseller.batches.to_string()),
    ("issued", |reseller| reseller.issued.to_string()),
    ("used", |reseller| reseller.used.to_string()),
    ("void", |reseller| reseller.void.to_string()),
    ("unused", |reseller| reseller.unused().to_string()),
    ("days left", |reseller| quotas_text(&reseller.quotas)),
];

pub(super) async fn list(global: &Global, reseller: Option<String>) -> Result<()> {
    let query = BatchQuery { reseller, ..Default::default() };
    let batches = pages::all(&global.api()?, endpoints::CODES.with(&query)).await?;
    global.print(&CodePage { batches, next: None, warning: None }, |page| table(&page.batches, BATCHES))
}

pub(super) async fn resellers(global: &Global) -> Result<()> {
    let listing = Listing::new(global.format(), RESELLERS);
    listing.print(&global.api()?, endpoints::LIST_RESELLERS, usize::MAX, "reseller").await
}
