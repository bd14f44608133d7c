//! `muster flag clear`: closes one finding, or many at once.

use super::{CLEAR, FilterArguments, ListArguments, flags, judge};
use crate::cli::lists::{FlagResults, REQUESTS_AT_ONCE, send_in_parts};
use crate::cli::{Global, Signature};
use anyhow::Result;
use clap::Args;
use control::api::Api;
use control::exit::{catch_refusal, usage};
use control::output::{agrees, counted};
use events::ids::FlagId;
use futures::stream::{StreamExt as _, iter};
use nodes::api::shapes::{ClearFlag, Done, FlagPage, RefusedStep};
use std::pin::pin;

/// Flags between two looks at the progress, and for a signal.
const FLAGS_PER_PART: usize = 64;

/// Close flags after somebody examined them; unless somebody confirms them, they count as wrong
///
/// With conditions instead of ids, all open flags are meant that `muster flag list` shows with the same conditions. What was
/// taken because of a flag stays so until its end; `muster case decide --reverse` gives it back, and closes the flag, too.
#[derive(Args)]
pub(crate) struct ClearArguments {
    /// The flags' ids (fla_…); or --kind, --device, --source or --scenario
    #[arg(value_name = "FLAG", conflicts_with_all = ["kind", "device", "source", "scenario"])]
    flags: Vec<FlagId>,
    #[command(flatten)]
    filter: FilterArguments,
    #[command(flatten)]
    signature: Signature,
    /// Do not ask for a confirmation
    #[arg(long)]
    yes: bool,
}

pub(super) async fn run(global: &Global, api: &Api, arguments: ClearArguments) -> Result<()> {
    let ClearArguments { flags: named, filter, signature: Signature { reason, by }, yes } = arguments;
    let said = ClearFlag { by, reason };
    if let [flag] = named[..] {
        return judge(global, api, flag, said, CLEAR).await;
    }
    let named = match (named.is_empty(), filter.query().is_empty()) {
        (false, _) => named,
        (true, true) => {
            let why = "which flags? Give their ids (fla_…), or --kind, --device, --source or --scenario";
            return Err(usage(why));
        }
        (true, false) => {
            let open = flags::<FlagPage>(api, &ListArguments { all: false, filter }, usize::MAX).await?;
            let question = format!("Close {}?", counted(open.len(), "flag"));
            if !open.is_empty() && !yes && !agrees(&question)? {
                return global.print(&FlagResults::default(), |_| "nothing was changed".to_owned());
            }
            open.iter().map(|flag| flag.id).collect()
        }
    };
    let clear = async |flag: FlagId| api.post::<_, Done>(&format!("/v1/flags/{flag}/clear"), &said).await;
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
