//! `muster flag clear`: closes one finding, or many at once.

use super::{CLEAR, FilterArguments, ListArguments, flags, judge};
use crate::cli::Global;
use anyhow::Result;
use clap::Args;
use control::api::Api;
use control::exit::{REFUSED, USAGE, answered, code_of, coded, in_words};
use control::output::{agrees, thousands};
use control::views::counted::counted;
use events::ids::FlagId;
use futures::stream::{StreamExt as _, iter};
use nodes::api::shapes::{ClearFlag, Done, FlagPage, RefusedStep};
use serde::Serialize;

/// Requests that are under way at one time. A node accepts 16 of one caller, unless it is configured otherwise.
const AT_ONCE: usize = 8;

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
    /// The reason; stored in the log
    #[arg(long, value_name = "TEXT")]
    reason: String,
    /// Who says so; stored in the log
    #[arg(long, value_name = "NAME", env = "USER", default_value = "operator")]
    by: String,
    /// Do not ask for a confirmation
    #[arg(long)]
    yes: bool,
}

/// Which flags were closed, and which ones were refused, with the reason.
#[derive(Default, Serialize)]
struct Cleared {
    done: Vec<FlagId>,
    refused: Vec<RefusedStep>,
}

pub(super) async fn run(global: &Global, api: &Api, arguments: ClearArguments) -> Result<()> {
    let ClearArguments { flags: named, filter, reason, by, yes } = arguments;
    let said = ClearFlag { by, reason };
    if let [flag] = named[..] {
        return judge(global, api, flag, said, CLEAR).await;
    }
    let named = match (named.is_empty(), filter.query().is_empty()) {
        (false, _) => named,
        (true, true) => {
            let why = "which flags? Give their ids (fla_…), or --kind, --device, --source or --scenario";
            return Err(coded(USAGE, why));
        }
        (true, false) => {
            let open = flags::<FlagPage>(api, &ListArguments { all: false, filter }, usize::MAX).await?;
            let question = format!("Close {}?", counted(open.len() as u64, "flag"));
            if !open.is_empty() && !yes && !agrees(&question)? {
                return global.format().print(&Cleared::default(), |_| "nothing was changed".to_owned());
            }
            open.iter().map(|flag| flag.id).collect()
        }
    };
    let cleared = clear(api, &named, &said).await?;
    global.format().print(&cleared, human)?;
    match cleared.refused.len() {
        0 => Ok(()),
        some => {
            let of = counted(named.len() as u64, "flag");
            Err(answered(REFUSED, format!("{} of {of} refused", thousands(some as u64))))
        }
    }
}

async fn clear(api: &Api, flags: &[FlagId], said: &ClearFlag) -> Result<Cleared> {
    let one = |&flag: &FlagId| async move {
        (flag, api.post::<_, Done>(&format!("/v1/flags/{flag}/clear"), said).await)
    };
    let mut answers = std::pin::pin!(iter(flags).map(one).buffered(AT_ONCE));
    let mut cleared = Cleared::default();
    while let Some((flag, answer)) = answers.next().await {
        match answer {
            Ok(_) => cleared.done.push(flag),
            Err(error) if code_of(&error) == REFUSED => {
                cleared.refused.push(RefusedStep { flag, why: in_words(&error) });
            }
            Err(error) => {
                let done = thousands((cleared.done.len() + cleared.refused.len()) as u64);
                let of = counted(flags.len() as u64, "flag");
                return Err(error.context(format!("{done} of {of} done; give the same command again")));
            }
        }
    }
    Ok(cleared)
}

fn human(Cleared { done, refused }: &Cleared) -> String {
    if done.is_empty() && refused.is_empty() {
        return "there is no such open flag".to_owned();
    }
    let refused = refused.iter().map(|RefusedStep { flag, why }| format!("{flag} refused: {why}"));
    let first = format!("{} cleared", counted(done.len() as u64, "flag"));
    std::iter::once(first).chain(refused).collect::<Vec<_>>().join("\n")
}
