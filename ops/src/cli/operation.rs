//! `muster operation`: orders and their results.

mod held;

use super::lists::Consent;
use super::{Global, Signature};
use anyhow::Result;
use clap::{Args, Subcommand};
use control::listing::Listing;
use control::output::Column;
use events::case_number::CaseNumber;
use events::ids::DeviceId;
use events::vocabulary::operation::Cause;
use events::vocabulary::shared::OperationKind;
use held::{AnswerHeldArguments, Decision, HeldArguments};
use nodes::api::shapes::{CaseDetail, Done, OperationPage, SetBreaker, StepDecision};
use projector::view::OperationView;

#[derive(Subcommand)]
pub(crate) enum OperationCommand {
    /// List operations, the latest first: the device, the reason, and whether the device obeyed
    List(ListArguments),
    /// Resume automation, after somebody checked what it restricted
    ///
    /// If policies restrict more devices within an hour, a day or a week than allowed, the breaker stops them (`muster
    /// cluster status` shows it). Check the flags first: is it an attack, one bad lot, or a wrong rule? This command
    /// resets all counts of the breaker, and the policies go on, up to the same limits.
    ResetBreaker {
        #[command(flatten)]
        consent: Consent,
        #[command(flatten)]
        signature: Signature,
    },
    /// Stop automation until somebody resets the breaker
    ///
    /// Use it if you doubt that the restrictions are right. Flags are still raised, and people's orders are still
    /// carried out. `muster operation reset-breaker` resumes automation, with all pending steps.
    TripBreaker(Signature),
    /// List the steps that the breaker holds: for whom, why, and who has a license
    Held(HeldArguments),
    /// Let automation take steps that the breaker holds, without a reset
    ///
    /// They do not count for the breaker, which goes on to hold the others. A finding for which it holds nothing is refused.
    Release(AnswerHeldArguments),
    /// Drop steps that the breaker holds: their findings are closed, and count as wrong unless somebody confirmed them
    ///
    /// A finding for which the breaker holds nothing is refused, and stays as it is. `muster flag clear` closes any flag.
    Drop(AnswerHeldArguments),
    /// Allow the step that automation asks for in a case (`muster case list --asks`)
    ///
    /// A step with `approvals = 2` needs two people, each with a token or certificate of their own.
    Approve {
        #[command(flatten)]
        answer: AnswerArguments,
        #[command(flatten)]
        consent: Consent,
    },
    /// Refuse the step that automation asks for in a case
    Reject(AnswerArguments),
}

#[derive(Args)]
pub(crate) struct AnswerArguments {
    /// The case's number, such as 100-073
    case: CaseNumber,
    #[command(flatten)]
    signature: Signature,
}

#[derive(Args)]
pub(crate) struct ListArguments {
    /// Only open operations
    #[arg(long)]
    open: bool,
    /// Only of this kind, such as restrict
    #[arg(long, value_name = "KIND")]
    kind: Option<OperationKind>,
    /// Only for this device (dev_…)
    #[arg(long, value_name = "DEVICE")]
    device: Option<DeviceId>,
    /// Show at most this many
    #[arg(long, value_name = "N", default_value_t = usize::MAX, hide_default_value = true)]
    limit: usize,
}

pub(crate) async fn run(global: &Global, command: OperationCommand) -> Result<()> {
    match command {
        OperationCommand::List(arguments) => list(global, &arguments).await,
        OperationCommand::ResetBreaker { signature, .. } => {
            set_breaker(global, "reset", signature, "automation goes on").await
        }
        OperationCommand::TripBreaker(signature) => {
            let tells = "automation is stopped until `muster operation reset-breaker`";
            set_breaker(global, "trip", signature, tells).await
        }
        OperationCommand::Held(arguments) => held::list(global, &arguments).await,
        OperationCommand::Release(arguments) => held::answer(global, Decision::Release, &arguments).await,
        OperationCommand::Drop(arguments) => held::answer(global, Decision::Drop, &arguments).await,
        OperationCommand::Approve { answer, .. } => answer_ask(global, "approve", answer).await,
        OperationCommand::Reject(answer) => answer_ask(global, "reject", answer).await,
    }
}

async fn set_breaker(global: &Global, how: &str, signature: Signature, tells: &str) -> Result<()> {
    let Signature { by, reason } = signature;
    let done: Done = global.api()?.post(&format!("/v1/breaker/{how}"), &SetBreaker { by, reason }).await?;
    global.print(&done, |done| format!("{tells}, at log index {}", done.index))
}

async fn answer_ask(global: &Global, how: &str, answer: AnswerArguments) -> Result<()> {
    let AnswerArguments { case, signature: Signature { by, reason } } = answer;
    let api = global.api()?;
    let done: Done = api.post(&format!("/v1/cases/{case}/{how}"), &StepDecision { by, reason }).await?;
    let CaseDetail { case: now, .. } = api.get(&format!("/v1/cases/{case}")).await?;
    global.print(&done, |done| {
        let when = match done.duplicate {
            true => "you said this before".to_owned(),
            false => format!("at log index {}", done.index),
        };
        format!("{when}: {}", super::case_text::human_ask(&now))
    })
}

async fn list(global: &Global, arguments: &ListArguments) -> Result<()> {
    let conditions = [
        arguments.open.then(|| ("open", "true".to_owned())),
        arguments.kind.map(|kind| ("kind", kind.to_string())),
        arguments.device.map(|device| ("device", device.to_string())),
    ];
    let query: Vec<_> = conditions.into_iter().flatten().collect();
    let (listing, api) = (Listing::new(global.format(), COLUMNS), global.api()?);
    listing.print::<OperationPage>(&api, "/v1/operations", &query, arguments.limit, "operation").await
}

const COLUMNS: &[Column<OperationView>] = &[
    ("log index", |operation| operation.directive.id.index.to_string()),
    ("ordered", |operation| operation.ordered_at.to_string()),
    ("operation", |operation| operation.directive.kind.to_string()),
    ("device", |operation| operation.device.to_string()),
    ("settled", |operation| {
        operation.settled.map_or_else(|| "not yet".to_owned(), |settled| settled.settlement.to_string())
    }),
    ("cause", |operation| match &operation.cause {
        Cause::Flag(flag) => format!("policy, for {flag}"),
        Cause::Operator { name, reason } => format!("{name}: {reason}"),
    }),
];
