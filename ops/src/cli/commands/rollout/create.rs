//! `muster rollout create`: starts the rollout of a signed offer.

use super::plan::PlanArguments;
use super::{phase_lines, time_lines};
use crate::cli::shared::lists::{Consent, ROWS_UNASKED_MAX};
use crate::cli::shared::options::{Global, Signature};
use anyhow::Result;
use clap::Args;
use events::vocabulary::update::RolloutRules;
use nodes_api::CreateUpdate;
use ops_present::rollouts::phases::{Phases, parse_permille, parse_phases, percent};
use ops_present::rollouts::{
    FAILURE_PERMILLE, PER_MINUTE_MAX, SAMPLE_MIN, SUCCESS_PERMILLE, SignedFiles, start,
};
use ops_present::times;
use provisioning::ceremony::load_update_public;
use std::path::PathBuf;

/// Start the rollout of a signed offer
///
/// The update is offered in phases. The next phase starts when the current phase's duration has elapsed and enough of
/// its terminals run the new version. Too many failures abort the rollout.
#[derive(Args)]
pub(crate) struct CreateArguments {
    /// Offer file written by `muster rollout sign`
    offer: PathBuf,
    /// The public update key that the terminals pin: the file update.pub from `muster keys create --update-key`
    #[arg(long, value_name = "FILE")]
    public_key: PathBuf,
    /// A phase, as PERMILLE:DURATION. For example, 10:24h (or 1%:24h) offers the update to 1% of the terminals for one
    /// day. Repeat in increasing order
    #[arg(long = "phase", value_name = "PHASE", value_parser = parse_phases,
        default_values = ["10:24h", "100:24h", "500:24h", "1000:0h"])]
    phases: Vec<Phases>,
    /// Additional phases that follow one --phase without repeating the flag, as the default value is printed
    #[arg(hide = true, requires = "phases", value_parser = parse_phases)]
    more_phases: Vec<Phases>,
    /// Share of the offered terminals that must run the new version before the next phase, in permille or as a
    /// percentage (95%)
    #[arg(long, value_name = "PERMILLE", value_parser = parse_permille, default_value_t = SUCCESS_PERMILLE)]
    success: u16,
    /// Abort the rollout if the share of failures among all results exceeds this, in permille or as a percentage (5%)
    #[arg(long, value_name = "PERMILLE", value_parser = parse_permille, default_value_t = FAILURE_PERMILLE)]
    failure: u16,
    /// Minimum number of results before --failure applies
    #[arg(long, value_name = "N", default_value_t = SAMPLE_MIN)]
    sample: u32,
    /// Maximum number of terminals that receive the offer per minute
    #[arg(long, value_name = "N", default_value_t = PER_MINUTE_MAX)]
    per_minute: u32,
    #[command(flatten)]
    consent: Consent,
    #[command(flatten)]
    plan: PlanArguments,
    /// Do not warn if the same artifact was already rolled out as another version
    #[arg(long)]
    same_artifact: bool,
    #[command(flatten)]
    signature: Signature,
}

pub(super) async fn run(global: &Global, arguments: CreateArguments) -> Result<()> {
    let text = provisioning::files::read_public(&arguments.offer)?;
    let key = load_update_public(&arguments.public_key)?;
    let files = SignedFiles::read(&arguments.offer, &text, key)?;
    let rollout = files.rollout;
    let phases = arguments.phases.into_iter().chain(arguments.more_phases);
    let rules = RolloutRules {
        phases: phases.flat_map(|Phases(some)| some).collect(),
        success_permille: arguments.success,
        failure_permille: arguments.failure,
        sample_min: arguments.sample,
        per_minute_max: arguments.per_minute,
    };
    let first_list = arguments.plan.first_list()?;
    if let Some(count) =
        first_list.as_ref().map(|list| list.ids().count()).filter(|count| *count > ROWS_UNASKED_MAX)
    {
        arguments
            .consent
            .ask(global, &format!("Offer the update to {count} devices at once in the first phase?"))?;
    }
    let body = CreateUpdate {
        plan: arguments.plan.plan(first_list.as_ref()),
        same_artifact: arguments.same_artifact,
        ..files.with_rules(rules, arguments.signature.by, arguments.signature.reason)
    };
    let done = start(&global.api()?, rollout, &body).await;
    let done = done.map_err(|refused| match &first_list {
        Some(list) => list.explain(refused, body.plan.as_ref().map_or(&[], |plan| &plan.first_devices)),
        None => refused,
    })?;
    global.print(&done, |done| match done.duplicate {
        true => format!("{rollout} was already started"),
        false => format!(
            "{rollout} {} at log index {}\n{}\nNext: muster rollout status {rollout}{}",
            if done.update.as_ref().is_some_and(|view| view.scheduled) { "scheduled" } else { "started" },
            done.index,
            understood(&body).join("\n"),
            done.warning.as_ref().map_or_else(String::new, |warning| format!("\nwarning: {warning}"))
        ),
    })
}

/// Describes the phases and times of a request.
fn understood(body: &CreateUpdate) -> Vec<String> {
    let plan = body.plan.clone().unwrap_or_default();
    let first = format!("first      chosen devices for {}", times::in_words(plan.first_seconds.into()));
    let first = (plan.first_group.is_some() || !plan.first_devices.is_empty()).then_some(first);
    let times = time_lines(plan.not_before.unwrap_or_default(), &plan.windows, plan.utc_offset_minutes);
    let (success, failure) = (percent(body.rules.success_permille), percent(body.rules.failure_permille));
    let rules = format!(
        "rules      the next phase needs {success} % installed; the rollout aborts if more than {failure} % fail"
    );
    first
        .into_iter()
        .chain(phase_lines(&body.rules.phases, 0))
        .chain([rules])
        .chain(times)
        .chain(plan.requires.map(super::requires_line))
        .collect()
}
