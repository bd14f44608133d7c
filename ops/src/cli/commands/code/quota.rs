//! `muster code quota`: gives a reseller license days.

use crate::cli::shared::options::{Global, Signature};
use anyhow::Result;
use clap::Args;
use nodes_api::{ChangeQuota, QuotaDone, endpoints};
use ops_present::listing::pages;
use ops_present::views::sales::quotas_text;

/// Give a reseller license days of one plan, or top them up
///
/// Once a reseller has a quota, its tokens (`muster token create --reseller`) can grant only the plans that have days
/// left. `muster code list --resellers` shows those days.
#[derive(Args)]
pub(crate) struct QuotaArguments {
    /// The name of the reseller
    reseller: String,
    /// A plan in the catalog
    #[arg(long, value_name = "NAME")]
    plan: String,
    /// The days to add, such as 36500 for 100 yearly codes; a negative number takes days away
    #[arg(long, value_name = "DAYS", allow_negative_numbers = true, required_unless_present = "remove")]
    add: Option<i32>,
    /// Remove the quota of this plan. A reseller without any quota has no limit
    #[arg(long, conflicts_with = "add")]
    remove: bool,
    #[command(flatten)]
    signature: Signature,
}

pub(super) async fn run(global: &Global, arguments: QuotaArguments) -> Result<()> {
    let QuotaArguments { reseller, plan, add: add_days, remove, signature: Signature { reason, by } } =
        arguments;
    let request = ChangeQuota { reseller, plan, add_days, remove, by: Some(by), reason };
    let done = global.api()?.post(endpoints::CHANGE_QUOTA, &request).await?;
    pages::warn(done.warning.as_deref());
    global.print(&done, |done: &QuotaDone| {
        format!("days left for {}: {}", request.reseller, quotas_text(&done.quotas))
    })
}
