//! `muster operation`: commands sent to terminals, approvals, and the circuit breaker.

pub(super) mod held;

use crate::cli::shared::case_text;
use crate::cli::shared::lists::Consent;
use crate::cli::shared::options::{Global, Signature};
use anyhow::Result;
use clap::{Args, Subcommand};
use events::case_number::CaseNumber;
use events::ids::DeviceId;
use events::vocabulary::operation::Cause;
use events::vocabulary::shared::OperationKind;
use held::{AnswerHeldArguments, Decision, HeldArguments};
use nodes_api::endpoint::Endpoint;
use nodes_api::{CaseDetail, Done, OperationQuery, SetBreaker, StepDecision, endpoints};
use ops_present::listing::Listing;
use ops_present::output::Column;
use projector::view::OperationView;

#[derive(Subcommand)]
pub(crate) enum OperationCommand {
    /// List commands sent to terminals, newest first, with their cause and outcome
    List(ListArguments),
    /// Reset the circuit breaker and resume automation
    ///
    /// The circuit breaker stops a rule that restricts more devices in an hour, a day or a week than its
    /// limits allow. `muster status` shows its state. Before you reset it, review the flags to determine
    /// whether the cause is an attack, a bad lot or a faulty rule. A reset clears all counters, and the policies
    /// continue under the same limits. To settle a single rule, use `muster case decide --rule`.
    ResetBreaker {
        #[command(flatten)]
        consent: Consent,
        #[command(flatten)]
        signature: Signature,
    },
    /// Trip the circuit breaker, which stops automation until it is reset
    ///
    /// Use this if you suspect that automated restrictions are wrong. Flags are still raised, and operators can still
    /// send commands. `muster operation reset-breaker` resumes automation, including all pending steps.
    TripBreaker(Signature),
    /// List the steps that the circuit breaker is holding
    Held(HeldArguments),
    /// Run held steps without resetting the circuit breaker
    ///
    /// Released steps do not count toward the limits, and the circuit breaker keeps holding the others. A flag that
    /// has no held step is rejected.
    Release(AnswerHeldArguments),
    /// Discard held steps and close their flags
    ///
    /// The flags count as false positives unless an operator has confirmed them. A flag that has no held step is
    /// rejected and left unchanged. To close any flag, use `muster flag clear`.
    Drop(AnswerHeldArguments),
    /// Approve the pending step of a case
    ///
    /// `muster approval list` lists the cases that await approval. A step with `approvals = 2` needs two approvers,
    /// each with their own token or certificate.
    Approve {
        #[command(flatten)]
        answer: AnswerArguments,
        #[command(flatten)]
        consent: Consent,
    },
    /// Reject the pending step of a case
    Reject(AnswerArguments),
}

#[derive(Args)]
pub(crate) struct AnswerArguments {
    /// Case number, such as 100-073
    pub(super) case: CaseNumber,
    #[command(flatten)]
    pub(super) signature: Signature,
}

#[derive(Args)]
pub(crate) struct ListArguments {
    /// Only commands that are still open
    #[arg(long)]
    open: bool,
    /// Only commands of this kind, such as restrict
    #[arg(long, value_name = "KIND")]
    kind: Option<OperationKind>,
    /// Only commands for this device (dev_…)
    #[arg(long, value_name = "DEVICE")]
    device: Option<DeviceId>,
    /// Maximum number of results
    #[arg(long, value_name = "N", default_value_t = usize::MAX, hide_default_value = true)]
    limit: usize,
}

pub(crate) async fn run(global: &Global, command: OperationCommand) -> Result<()> {
    match command {
        OperationCommand::List(arguments) => list(global, &arguments).await,
        OperationCommand::ResetBreaker { signature, .. } => {
            set_breaker(global, endpoints::RESET_BREAKER, signature, "automation resumed").await
        }
        OperationCommand::TripBreaker(signature) => {
            let tells = "automation is stopped until `muster operation reset-breaker`";
            set_breaker(global, endpoints::TRIP_BREAKER, signature, tells).await
        }
        OperationCommand::Held(arguments) => held::list(global, &arguments).await,
        OperationCommand::Release(arguments) => held::answer(global, Decision::Release, &arguments).await,
        OperationCommand::Drop(arguments) => held::answer(global, Decision::Drop, &arguments).await,
        OperationCommand::Approve { answer, .. } => answer_ask(global, endpoints::APPROVE_STEP, answer).await,
        OperationCommand::Reject(answer) => answer_ask(global, endpoints::REJECT_STEP, answer).await,
    }
}

async fn set_breaker(
    global: &Global,
    endpoint: Endpoint<(), SetBreaker, Done>,
    signature: Signature,
    tells: &str,
) -> Result<()> {
    let Signature { by, reason } = signature;
    let done = global.api()?.post(endpoint, &SetBreaker { by, reason }).await?;
    global.print(&done, |done| format!("{tells}, at log index {}", done.index))
}

pub(super) async fn answer_ask(
    global: &Global,
    endpoint: Endpoint<CaseNumber, StepDecision, Done>,
    answer: AnswerArguments,
) -> Result<()> {
    let AnswerArguments { case, signature: Signature { by, reason } } = answer;
    let api = global.api()?;
    let done = api.post(endpoint.at(case), &StepDecision { by, reason }).await?;
    let CaseDetail { case: now, .. } = api.get(endpoints::SHOW_CASE.at(case)).await?;
    global.print(&done, |done| {
        let when = match done.duplicate {
            true => "your decision was already recorded".to_owned(),
            false => format!("at log index {}", done.index),
        };
        format!("{when}: {}", case_text::human_ask(&now))
    })
}

async fn list(global: &Global, arguments: &ListArguments) -> Result<()> {
    let query = OperationQuery {
        open: arguments.open.then_some(true),
        kind: arguments.kind,
        device: arguments.device,
        ..Default::default()
    };
    let (listing, api) = (Listing::new(global.format(), COLUMNS), global.api()?);
    listing.print(&api, endpoints::OPERATIONS.with(&query), arguments.limit, "operation").await
}

const COLUMNS: &[Column<OperationView>] = &[
    ("log index", |operation| operation.directive.id.index.to_string()),
    ("issued", |operation| operation.ordered_at.to_string()),
    ("operation", |operation| operation.directive.kind.to_string()),
    ("device", |operation| operation.device.to_string()),
    ("outcome", |operation| {
        operation.settled.map_or_else(|| "pending".to_owned(), |settled| settled.settlement.to_string())
    }),
    ("cause", |operation| match &operation.cause {
        Cause::Flag(flag) => format!("policy, for {flag}"),
        Cause::Operator { name, reason } => format!("{name}: {reason}"),
    }),
];
