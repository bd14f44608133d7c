//! `muster operation`: commands sent to terminals, and the circuit breaker.

use crate::cli::shared::lists::Consent;
use crate::cli::shared::options::{Global, Signature};
use anyhow::Result;
use clap::{Args, Subcommand};
use events::ids::DeviceId;
use events::vocabulary::operation::Cause;
use events::vocabulary::shared::OperationKind;
use nodes_api::endpoint::Endpoint;
use nodes_api::{Done, OperationQuery, SetBreaker, endpoints};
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
