//! `muster flag clear`: closes one or more flags.

use super::{CLEAR, FilterArguments, ListArguments, flags, judge};
use crate::cli::shared::lists::{FlagResults, REQUESTS_AT_ONCE, print_selection, send_in_parts};
use crate::cli::shared::options::{Global, Signature};
use anyhow::Result;
use clap::Args;
use events::ids::FlagId;
use futures::stream::{StreamExt as _, iter};
use nodes_api::{ClearFlag, FlagPage, FlagQuery, RefusedStep, endpoints};
use nodes_client::Api;
use nodes_client::exit::{catch_refusal, usage};
use ops_present::output::{agrees, counted};
use std::pin::pin;

/// Flags to clear between progress updates and checks for an interrupt.
const FLAGS_PER_PART: usize = 64;

/// Close flags after reviewing them
///
/// A closed flag counts as a false positive unless an operator confirms it. With filters instead of IDs, the command
/// selects all open flags that `muster flag list` shows for the same filters.
///
/// Closing a flag does not lift a restriction that it caused. `muster case decide --reverse` lifts the restriction and
/// also closes the flag.
#[derive(Args)]
pub(crate) struct ClearArguments {
    /// Flag IDs (fla_…). Alternatively, use --rule, --device or --source
    #[arg(value_name = "FLAG", conflicts_with_all = ["device", "source", "rule"])]
    flags: Vec<FlagId>,
    #[command(flatten)]
    filter: FilterArguments,
    #[command(flatten)]
    signature: Signature,
    /// Do not prompt for confirmation
    #[arg(long)]
    yes: bool,
    /// Show which flags would be closed, and change nothing
    #[arg(long)]
    dry_run: bool,
}

pub(super) async fn run(global: &Global, api: &Api, arguments: ClearArguments) -> Result<()> {
    let ClearArguments { flags: named, filter, signature: Signature { reason, by }, yes, dry_run } =
        arguments;
    let said = ClearFlag { by, reason };
    if let [flag] = named[..]
        && !dry_run
    {
        return judge(global, api, flag, said, CLEAR).await;
    }
    let named = match (named.is_empty(), filter.query() == FlagQuery::default()) {
        (false, _) => named,
        (true, true) => {
            let why = "no flags selected; specify flag IDs (fla_…), or --rule, --device or --source";
            return Err(usage(why));
        }
        (true, false) => {
            let open = flags::<FlagPage>(api, &ListArguments { all: false, filter }, usize::MAX).await?;
            let question = format!("Close {}?", counted(open.len(), "flag"));
            if !open.is_empty() && !yes && !dry_run && !agrees(&question)? {
                return global.print(&FlagResults::default(), |_| "nothing was changed".to_owned());
            }
            open.iter().map(|flag| flag.id).collect()
        }
    };
    if dry_run {
        return print_selection(global, &named, "flag");
    }
    let clear = async |flag: FlagId| api.post(endpoints::CLEAR_FLAG.at(flag), &said).await;
    let mut results = FlagResults::default();
    let send = async |some: &[FlagId]| {
        let mut answers =
            pin!(iter(some).map(|&flag| clear(flag)).buffered(REQUESTS_AT_ONCE).zip(iter(some)));
        while let Some((answer, &flag)) = answers.next().await {
            match catch_refusal(answer)? {
                Ok(_) => results.done.push(flag),
                Err(why) => results.refused.push(RefusedStep { flag, why }),
            }
        }
        Ok(())
    };
    send_in_parts(global, (named.len(), "flag"), named.chunks(FLAGS_PER_PART), send).await?;
    let summary = format!("{} cleared", counted(results.done.len(), "flag"));
    results.finish(global, "flag", summary, "there is no such open flag")
}
