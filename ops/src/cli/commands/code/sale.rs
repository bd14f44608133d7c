//! Commands for the codes of an order or a batch.

use crate::cli::commands::license::new_code::code_in;
use crate::cli::shared::answer::fields;
use crate::cli::shared::confirmation::ask_if_warned;
use crate::cli::shared::lists::Consent;
use crate::cli::shared::options::{Global, Signature};
use anyhow::{Context as _, Result};
use clap::Args;
use events::ids::{CodeBatchId, LicenseId};
use nodes_api::{
    CodeFate, CodeReplacement, PlainCode, ReplaceCode, SaleQuery, SoldCode, VoidSale, endpoints,
};
use nodes_client::Api;
use nodes_client::exit::{REFUSED, coded};
use ops_present::listing::{Listing, pages};
use ops_present::output::{Column, counted, or_dash};
use ops_present::views::sales::{Sale, code_status};
use provisioning::codes::SaleTerms;
use std::path::PathBuf;
use zeroize::Zeroizing;

/// Replace a code that was lost before it was redeemed
///
/// The new code has the same plan and reference, and the lost code is voided. If the output file exists, its code is
/// sent again, so you can safely repeat an interrupted command. For a redeemed code, use `muster license reissue`.
#[derive(Args)]
pub(crate) struct ReplaceArguments {
    /// Exact order reference
    #[arg(long = "order", value_name = "TEXT")]
    reference: String,
    /// ID (lic_…) of the code to replace if several are unused, as shown by `muster code list --order`
    #[arg(long, value_name = "LICENSE")]
    license: Option<LicenseId>,
    /// Output file for the code (CSV, mode 0600)
    #[arg(long, value_name = "FILE")]
    out: PathBuf,
    #[command(flatten)]
    signature: Signature,
}

const COLUMNS: &[Column<SoldCode>] = &[
    ("license", |code| code.license.to_string()),
    ("state", |code| code_status(code).to_owned()),
    ("plan", |code| code.redeemed.as_ref().map_or(&code.plan, |license| &license.plan).name.clone()),
    ("device", |code| or_dash(code.redeemed.as_ref().filter(|it| !it.unassigned).map(|it| it.device))),
    ("reseller", |code| code.reseller.clone()),
    ("serial", |code| or_dash(code.serial)),
];

pub(super) async fn list(global: &Global, reference: String) -> Result<()> {
    let listing = Listing::new(global.format(), COLUMNS);
    let query = SaleQuery { reference: Some(reference), ..Default::default() };
    listing.print(&global.api()?, endpoints::SALES.with(&query), usize::MAX, "code").await
}

pub(super) async fn list_batch(global: &Global, batch: CodeBatchId) -> Result<()> {
    let listing = Listing::new(global.format(), COLUMNS);
    listing.print(&global.api()?, endpoints::SHOW_CODE_BATCH.at(batch), usize::MAX, "code").await
}

async fn sold(api: &Api, reference: &str) -> Result<Vec<SoldCode>> {
    let codes = Sale::Order(reference.to_owned()).codes(api).await?;
    match codes.is_empty() {
        true => Err(coded(REFUSED, format!("no code has the reference {reference}"))),
        false => Ok(codes),
    }
}

pub(super) async fn void(global: &Global, sale: VoidSale, consent: Consent) -> Result<()> {
    let (api, reference) = (global.api()?, &sale.reference);
    let mut sold = sold(&api, reference).await?;
    sold.retain(|code| sale.reseller.as_ref().is_none_or(|name| name.eq_ignore_ascii_case(&code.reseller)));
    let count = |fate, noun| counted(sold.iter().filter(|code| code.fate == fate).count(), noun);
    let (codes, licenses) = (count(CodeFate::Unused, "unused code"), count(CodeFate::Used, "license"));
    let question = "Void the codes, and end the licenses that have no other payments?";
    consent.ask(global, &format!("{reference} has {codes} and {licenses}. {question}"))?;
    ask_if_warned(api.post(endpoints::VOID_SALE, &sale)).await?;
    let done = api.post(endpoints::VOID_SALE, &sale).await?;
    pages::warn(done.warning.as_deref());
    global.print(&done, |done| {
        let mut what =
            format!("{} void, {} ended", counted(done.codes, "code"), counted(done.licenses, "license"));
        if done.top_ups > 0 {
            what += &format!(", {} reverted", counted(done.top_ups, "top-up"));
        }
        match done.duplicate {
            true => format!("{what}; this was already the case, so nothing changed"),
            false => format!("{what}; done at log index {}", done.index),
        }
    })
}

pub(super) async fn replace(global: &Global, arguments: ReplaceArguments) -> Result<()> {
    let ReplaceArguments { reference, license, out: file, signature: Signature { reason, by } } = arguments;
    let api = global.api()?;
    let mut meant = sold(&api, &reference).await?;
    meant.retain(|code| license.map_or(code.fate == CodeFate::Unused, |license| code.license == license));
    let [SoldCode { license, plan, reseller, .. }] = <[_; 1]>::try_from(meant).map_err(|meant| {
        let how = "`muster code list --order` lists all codes. Choose one with --license, or use `muster license reissue` for a redeemed code";
        coded(REFUSED, format!("found {} for {reference}, expected exactly one; {how}", counted(meant.len(), "unused code")))
    })?;
    let code = PlainCode(Zeroizing::new(code_in(&file, SaleTerms { plan, reseller })?.to_string()));
    let request = ReplaceCode { license, code: Some(code), by: Some(by), reason };
    let done = api.post(endpoints::REPLACE_CODE, &request).await;
    let CodeReplacement { index, duplicate, license, .. } = done.with_context(|| {
        format!(
            "the code in {} may not be valid yet; run the command again with the same --out",
            file.display()
        )
    })?;
    let text = match duplicate {
        true => format!("the code in {} was already valid, so nothing changed", file.display()),
        false => format!(
            "the code in {} is valid, and the lost one is void; done at log index {index}",
            file.display()
        ),
    };
    global.answer(fields! { license, file, index, duplicate }, &text)
}
