//! Approves and rejects the steps that the circuit breaker is holding.

use super::Selection;
use crate::cli::shared::lists::FlagResults;
use crate::cli::shared::options::{Global, Signature};
use anyhow::Result;
use clap::Args;
use events::ids::FlagId;
use nodes_api::{DropHeld, HeldQuery, HeldStepsAnswer, ReleaseHeld, endpoints};
use ops_present::listing::pages;
use ops_present::output::counted;

/// Flags per request.
const FLAGS_AT_ONCE: usize = 1_000;

#[derive(Args)]
pub(super) struct FilterArguments {
    /// Only steps of this policy
    #[arg(long, value_name = "NAME")]
    policy: Option<String>,
    /// Only steps caused by flags of this rule, such as clone
    #[arg(long, value_name = "NAME")]
    rule: Option<String>,
}

impl FilterArguments {
    fn query(&self) -> HeldQuery {
        HeldQuery { policy: self.policy.clone(), rule: self.rule.clone(), ..Default::default() }
    }
}

/// Approval lets automation run the held steps, limited to one policy if the filter names one. Rejection closes their
/// flags. Without a flag, the filter selects the steps.
pub(super) async fn decide(
    global: &Global,
    approves: bool,
    flag: Option<FlagId>,
    arguments: &Selection,
) -> Result<()> {
    let mut flags = Vec::from_iter(flag);
    let api = global.api()?;
    if flags.is_empty() {
        let held = pages::all(&api, endpoints::HELD_STEPS.with(&arguments.filter.query())).await?;
        flags = held.into_iter().map(|held| held.flag).collect();
    }
    let mut results = FlagResults::default();
    let send = async |some: &[FlagId]| {
        let (flags, Signature { by, reason }) = (some.to_vec(), arguments.signature.clone());
        let answered: HeldStepsAnswer = match approves {
            true => {
                let request = ReleaseHeld { flags, policy: arguments.filter.policy.clone(), by, reason };
                api.post(endpoints::RELEASE_HELD, &request).await?
            }
            false => api.post(endpoints::DROP_HELD, &DropHeld { flags, by, reason }).await?,
        };
        results.done.extend(answered.done);
        results.refused.extend(answered.refused);
        Ok(())
    };
    arguments
        .consent
        .send_in_parts(global, None, (flags.len(), "flag"), flags.chunks(FLAGS_AT_ONCE), send)
        .await?;
    let done = if approves { "released" } else { "dropped" };
    let summary = format!("{done} the steps for {}", counted(results.done.len(), "flag"));
    results.finish(global, "flag", summary, "the circuit breaker holds no such step")
}
