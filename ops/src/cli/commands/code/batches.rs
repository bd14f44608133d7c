//! Lists code batches and resellers, with their code counts.

use crate::cli::shared::options::Global;
use anyhow::Result;
use control::listing::{Listing, pages};
use control::output::{Column, table};
use control::views::sales::{kind_text, term_text};
use nodes_api::{CodePage, ResellerPage};
use projector::view::{CodeBatchView, ResellerView};

const BATCHES: &[Column<CodeBatchView>] = &[
    ("batch", |batch| batch.batch.to_string()),
    ("plan", |batch| batch.plan.name.clone()),
    ("reseller", |batch| batch.reseller.clone()),
    ("issued", |batch| batch.issued.to_string()),
    ("used", |batch| batch.used.to_string()),
    ("void", |batch| batch.void.to_string()),
    ("term", |batch| term_text(&batch.plan)),
    ("kind", |batch| kind_text(batch.kind).to_owned()),
];

const RESELLERS: &[Column<ResellerView>] = &[
    ("reseller", |reseller| reseller.reseller.clone()),
    ("batches", |reseller| reseller.batches.to_string()),
    ("issued", |reseller| reseller.issued.to_string()),
    ("used", |reseller| reseller.used.to_string()),
    ("void", |reseller| reseller.void.to_string()),
    ("unused", |reseller| reseller.unused().to_string()),
];

pub(super) async fn list(global: &Global, reseller: Option<String>) -> Result<()> {
    let query = Vec::from_iter(reseller.map(|name| ("reseller", name)));
    let batches = pages::all::<CodePage>(&global.api()?, "/v1/codes", &query).await?;
    global.print(&CodePage { batches, next: None, warning: None }, |page| table(&page.batches, BATCHES))
}

pub(super) async fn resellers(global: &Global) -> Result<()> {
    let listing = Listing::new(global.format(), RESELLERS);
    listing.print::<ResellerPage>(&global.api()?, "/v1/resellers", &[], usize::MAX, "reseller").await
}
