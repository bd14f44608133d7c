//! `muster operation held`, `release` and `drop`: manage the steps that the circuit breaker is blocking.

use crate::cli::shared::lists::{Consent, FlagResults};
use crate::cli::shared::options::{Global, Signature};
use anyhow::Result;
use clap::Args;
use events::ids::FlagId;
use nodes_api::{DropHeld, HeldQuery, HeldStepsAnswer, ReleaseHeld, endpoints};
use nodes_client::exit::usage;
use ops_present::listing::{Listing, pages};
use ops_present::output::{Column, counted};
use projector::HeldStep;

/// Flags per request.
const FLAGS_AT_ONCE: usize = 1_000;

#[derive(Args)]
pub(crate) struct FilterArguments {
    /// Only steps of this policy
    #[arg(long, value_name = "NAME")]
    policy: Option<String>,
    /// Only steps caused by flags of this rule, such as clone
    #[arg(long = "rule", alias = "scenario", value_name = "NAME")]
    scenario: Option<String>,
}

#[derive(Args)]
pub(crate) struct HeldArguments {
    #[command(flatten)]
    filter: FilterArguments,
    /// Maximum number of results
    #[arg(long, value_name = "N", default_value_t = usize::MAX, hide_default_value = true)]
    limit: usize,
}

#[derive(Args)]
pub(crate) struct AnswerHeldArguments {
    /// Flags (fla_…) whose steps to select. Alternatively, use --policy, --rule or --all
    #[arg(value_name = "FLAG", conflicts_with_all = ["policy", "scenario", "all"])]
    pub(crate) flags: Vec<FlagId>,
    #[command(flatten)]
    pub(crate) filter: FilterArguments,
    /// Select all steps that are currently held
    #[arg(long, conflicts_with_all = ["policy", "scenario"])]
    pub(crate) all: bool,
    #[command(flatten)]
    pub(crate) consent: Consent,
    #[command(flatten)]
    pub(crate) signature: Signature,
}

impl FilterArguments {
    fn query(&self) -> HeldQuery {
        HeldQuery { policy: self.policy.clone(), rule: self.scenario.clone(), ..Default::default() }
    }
}

pub(super) async fn list(global: &Global, arguments: &HeldArguments) -> Result<()> {
    let HeldArguments { filter, limit } = arguments;
    let listing = Listing::new(global.format(), COLUMNS);
    listing.print(&global.api()?, endpoints::HELD_STEPS.with(&filter.query()), *limit, "held step").await
}

#[derive(Clone, Copy)]
pub(crate) enum Decision {
    /// Lets automation run the held steps, limited to one policy if the filters specify one.
    Release,
    /// Closes the flags that have held steps.
    Drop,
}

pub(crate) async fn answer(
    global: &Global,
    decision: Decision,
    arguments: &AnswerHeldArguments,
) -> Result<()> {
    let mut flags = arguments.flags.clone();
    if flags.is_empty() && !arguments.all && arguments.filter.query() == HeldQuery::default() {
        let why = "no steps selected; specify flag IDs (fla_…), or --policy, --rule or --all";
        return Err(usage(why));
    }
    let api = global.api()?;
    if flags.is_empty() {
        let held = pages::all(&api, endpoints::HELD_STEPS.with(&arguments.filter.query())).await?;
        flags = held.into_iter().map(|held| held.flag).collect();
    }
    let mut results = FlagResults::default();
    let send = async |some: &[FlagId]| {
        let (flags, Signature { by, reason }) = (some.to_vec(), arguments.signature.clone());
        let answered: HeldStepsAnswer = match decision {
            Decision::Release => {
                let request = ReleaseHeld { flags, policy: arguments.filter.policy.clone(), by, reason };
                api.post(endpoints::RELEASE_HELD, &request).await?
            }
            Decision::Drop => api.post(endpoints::DROP_HELD, &DropHeld { flags, by, reason }).await?,
        };
        results.done.extend(answered.done);
        results.refused.extend(answered.refused);
        Ok(())
    };
    arguments
        .consent
        .send_in_parts(global, None, (flags.len(), "flag"), flags.chunks(FLAGS_AT_ONCE), send)
        .await?;
    let done = if matches!(decision, Decision::Release) { "released" } else { "dropped" };
    let summary = format!("{done} the steps for {}", counted(results.done.len(), "flag"));
    results.finish(global, "flag", summary, "the circuit breaker holds no such step")
}

const COLUMNS: &[Column<HeldStep>] = &[
    ("flag", |held| held.flag.to_string()),
    ("raised", |held| held.found_at.to_string()),
    ("rule", |held| held.rule_name.clone()),
    ("subject", |held| held.subject.to_string()),
    ("step", |held| held.step.to_string()),
    ("policy", |held| held.policy.clone()),
    ("license", |held| if held.licensed { "yes" } else { "-" }.to_owned()),
];
