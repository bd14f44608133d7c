//! `muster operation held`, `release` and `drop`: steps that the breaker holds.

use super::SayArguments;
use crate::cli::Global;
use anyhow::Result;
use clap::Args;
use control::exit::{REFUSED, USAGE, answered, coded};
use control::listing::{Column, Listing, pages};
use control::output::thousands;
use control::views::counted::counted;
use events::ids::FlagId;
use events::vocabulary::shared::FlagKind;
use nodes::api::shapes::{DropHeld, HeldPage, HeldStepsAnswer, RefusedStep, ReleaseHeld};
use projector::HeldStep;
use serde::Serialize;

const PATH: &str = "/v1/operations/held";
/// Findings of one request.
const FLAGS_AT_ONCE: usize = 1_000;

#[derive(Args)]
pub(super) struct FilterArguments {
    /// Only steps of this policy
    #[arg(long, value_name = "NAME")]
    policy: Option<String>,
    /// Only because of findings of this kind, such as clone
    #[arg(long, value_name = "KIND")]
    kind: Option<FlagKind>,
    /// Only because of findings of this scenario
    #[arg(long, value_name = "NAME")]
    scenario: Option<String>,
}

#[derive(Args)]
pub(crate) struct HeldArguments {
    #[command(flatten)]
    filter: FilterArguments,
    /// Show at most this many
    #[arg(long, value_name = "N", default_value_t = usize::MAX, hide_default_value = true)]
    limit: usize,
}

#[derive(Args)]
pub(crate) struct AnswerHeldArguments {
    /// The findings (fla_…) whose steps are meant; or --policy, --kind, --scenario or --all
    #[arg(value_name = "FLAG", conflicts_with_all = ["policy", "kind", "scenario", "all"])]
    flags: Vec<FlagId>,
    #[command(flatten)]
    filter: FilterArguments,
    /// All steps that are held now
    #[arg(long, conflicts_with_all = ["policy", "kind", "scenario"])]
    all: bool,
    #[command(flatten)]
    said: SayArguments,
}

impl FilterArguments {
    fn query(&self) -> Vec<(&'static str, String)> {
        let conditions = [
            self.policy.clone().map(|policy| ("policy", policy)),
            self.kind.map(|kind| ("kind", kind.to_string())),
            self.scenario.clone().map(|scenario| ("scenario", scenario)),
        ];
        conditions.into_iter().flatten().collect()
    }
}

pub(super) async fn list(global: &Global, arguments: &HeldArguments) -> Result<()> {
    let HeldArguments { filter, limit } = arguments;
    let listing = Listing::new(global.format(), COLUMNS);
    listing.print::<HeldPage>(&global.api()?, PATH, &filter.query(), *limit, "held step").await
}

/// Which findings' steps were answered, and which ones were refused, with the reason.
#[derive(Default, Serialize)]
struct Said {
    done: Vec<FlagId>,
    refused: Vec<RefusedStep>,
}

/// Lets automation take held steps: those of one policy if the conditions name one.
pub(super) async fn release(global: &Global, arguments: AnswerHeldArguments) -> Result<()> {
    let (policy, SayArguments { by, reason }) = (&arguments.filter.policy, &arguments.said);
    let request = |flags| {
        let (policy, by, reason) = (policy.clone(), by.clone(), reason.clone());
        ReleaseHeld { flags, policy, by, reason }
    };
    answer(global, ("release", "released"), &arguments, request).await
}

/// Closes the findings for which steps are held.
pub(super) async fn drop_steps(global: &Global, arguments: AnswerHeldArguments) -> Result<()> {
    let SayArguments { by, reason } = &arguments.said;
    let request = |flags| DropHeld { flags, by: by.clone(), reason: reason.clone() };
    answer(global, ("drop", "dropped"), &arguments, request).await
}

/// `how` is the last part of the path, `done` the word for people.
async fn answer<T: Serialize>(
    global: &Global,
    (how, done): (&str, &str),
    arguments: &AnswerHeldArguments,
    request: impl Fn(Vec<FlagId>) -> T,
) -> Result<()> {
    let mut flags = arguments.flags.clone();
    if flags.is_empty() && !arguments.all && arguments.filter.query().is_empty() {
        let why = "which steps? Give their findings (fla_…), or --policy, --kind, --scenario or --all";
        return Err(coded(USAGE, why));
    }
    let api = global.api()?;
    if flags.is_empty() {
        let held = pages::all::<HeldPage>(&api, PATH, &arguments.filter.query()).await?;
        flags = held.into_iter().map(|held| held.flag).collect();
    }
    let mut said = Said::default();
    for flags in flags.chunks(FLAGS_AT_ONCE) {
        let answered: HeldStepsAnswer = api.post(&format!("{PATH}/{how}"), &request(flags.to_vec())).await?;
        said.done.extend(answered.done);
        said.refused.extend(answered.refused);
    }
    global.format().print(&said, |said| in_words(said, done))?;
    match said.refused.len() {
        0 => Ok(()),
        some => {
            let all = counted((said.done.len() + some) as u64, "finding");
            let why = format!("{} of {all} refused", thousands(some as u64));
            Err(answered(REFUSED, why))
        }
    }
}

/// One line for what was done, and one for each refusal.
fn in_words(said: &Said, done: &str) -> String {
    if said.done.is_empty() && said.refused.is_empty() {
        return "the breaker holds no such step".to_owned();
    }
    let refused = said.refused.iter().map(|RefusedStep { flag, why }| format!("{flag} refused: {why}"));
    let first = format!("{done} the steps for {}", counted(said.done.len() as u64, "finding"));
    std::iter::once(first).chain(refused).collect::<Vec<_>>().join("\n")
}

const COLUMNS: &[Column<HeldStep>] = &[
    Column { head: "finding", cell: |held| held.flag.to_string() },
    Column { head: "found", cell: |held| held.found_at.to_string() },
    Column { head: "why", cell: |held| held.kind.to_string() },
    Column { head: "scenario", cell: |held| held.scenario.clone().unwrap_or_else(|| "(proven)".to_owned()) },
    Column { head: "about", cell: |held| held.subject.to_string() },
    Column { head: "step", cell: |held| held.step.to_string() },
    Column { head: "policy", cell: |held| held.policy.clone() },
    Column { head: "license", cell: |held| if held.licensed { "pays" } else { "-" }.to_owned() },
];
