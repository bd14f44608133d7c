//! `muster device`: a device's identity, its state, and the reasons.

mod binding;
mod orders;
mod theft;

use super::Global;
use super::device_text::{human_detail, human_replayed_story, human_story};
use super::log_files::warn_of_damage;
use super::naming::LabelArguments;
use super::progress::Progress;
use super::time_text::when;
use anyhow::Result;
use clap::{Args, Subcommand};
use control::api::Api;
use control::listing::Listing;
use control::offline::story::device_story;
use control::offline::{Fold, Moment, open_logs, read_keyring};
use control::output::{Column, or_dash};
use control::views::search::service_text;
use events::ids::{DeviceId, LotId, RegionName, SourceId};
use events::vocabulary::shared::{FlagKind, Legitimacy, OperationKind};
use nodes::api::shapes::DevicePage;
use orders::{ChallengeArguments, OrderArguments, TimedOrderArguments};
use projector::view::{DeviceSummary, ServiceReason};
use serde::de::DeserializeOwned;
use std::path::PathBuf;

#[derive(Subcommand)]
pub(crate) enum DeviceCommand {
    /// List devices, in the order of their import
    List(ListArguments),
    /// Show the state of one device: session, license, flags, operations
    Show {
        /// The device's id (dev_…)
        device: DeviceId,
    },
    /// Show the history of a device: burning, boots, activation, flags with evidence, operations
    Explain(ExplainArguments),
    /// Order a device to do nothing but software update
    Restrict(TimedOrderArguments),
    /// Reinstate a restricted or revoked device, and close its findings
    Reinstate(OrderArguments),
    /// Revoke a device: it gets no service until somebody reinstates it
    Revoke(OrderArguments),
    /// Order a device to begin a new session with its key, without a code; this also ends copies of the old session
    Rekey(TimedOrderArguments),
    /// Notify people about this device: through the event stream, and webhooks as `device.notified`
    Notify(TimedOrderArguments),
    /// Ask a device to prove more than the key of its session: what a copy may lack
    ///
    /// The terminal answers by itself, within a heartbeat or two; `code` is for its customer to type. `muster device explain`
    /// shows what each terminal with this identity has proven.
    Challenge(ChallengeArguments),
    Bind(binding::BindArguments),
    /// Let a device open sessions without its hardware key, as after a repair
    ///
    /// Copies of the device then can too, so check the proof of purchase first. A waiting terminal plays again within a minute.
    Unbind(OrderArguments),
    MarkStolen(theft::StolenArguments),
    MarkFound(theft::FoundArguments),
    Label(LabelArguments),
}

#[derive(Args)]
pub(crate) struct ListArguments {
    /// Only devices of this legitimacy: provisioned, legitimate, suspect, restricted, revoked or retired
    #[arg(long, value_name = "STATE")]
    legitimacy: Option<Legitimacy>,
    /// Only devices of this lot (lot_…)
    #[arg(long, value_name = "LOT")]
    lot: Option<LotId>,
    /// Only devices whose last message came through this source: REGION.NAME, or NAME in all regions
    #[arg(long, value_name = "NAME")]
    source: Option<SourceId>,
    /// Only devices with an open flag of this kind, such as clone
    #[arg(long, value_name = "KIND")]
    flag: Option<FlagKind>,
    /// Only devices whose license is in this state: active, suspended or expired
    #[arg(long, value_name = "STATE", value_parser = ["active", "suspended", "expired"])]
    license: Option<String>,
    /// Only silent devices, which missed more than three heartbeats
    #[arg(long)]
    silent: bool,
    /// Only devices whose activation a restore has lost, and that need their code again
    #[arg(long)]
    activation_lost: bool,
    /// Only devices whose last message came through this region
    #[arg(long, value_name = "NAME")]
    region: Option<RegionName>,
    /// Only devices with this whole label
    #[arg(long, value_name = "LABEL")]
    label: Option<String>,
    /// Only devices whose license has this whole reference
    #[arg(long, value_name = "REFERENCE")]
    reference: Option<String>,
    /// Only devices that run this version
    #[arg(long, value_name = "VERSION")]
    firmware: Option<u32>,
    /// Only devices that were heard, and run a lower version
    #[arg(long, value_name = "VERSION")]
    firmware_below: Option<u32>,
    /// Only devices that may play, or only those that may not
    #[arg(long, value_name = "true|false")]
    may_play: Option<bool>,
    /// Only devices that may not play for this reason, such as expired, paused or stolen
    #[arg(long, value_name = "REASON")]
    reason: Option<ServiceReason>,
    /// Only devices with no hardware key, with a proven one that can be bound, bound ones, or bound ones that get no session
    #[arg(long, value_name = "STATE", value_parser = ["none", "proven", "bound", "refused"])]
    hardware_key: Option<String>,
    /// Order by this [default: imported]
    #[arg(long, value_name = "FIELD", value_parser = ["imported", "changed", "last_heard", "firmware"])]
    order: Option<String>,
    #[command(flatten)]
    changed: super::lists::Changed,
    /// Show at most this many
    #[arg(long, value_name = "N", default_value_t = usize::MAX, hide_default_value = true)]
    limit: usize,
}

#[derive(Args)]
pub(crate) struct ExplainArguments {
    /// The device's id (dev_…)
    device: DeviceId,
    /// Show every line. The node reads its whole log for this, which takes as long as a replay; without it the node
    /// returns only the first and last lines, which it has in memory
    #[arg(long, conflicts_with = "data")]
    whole: bool,
    /// Read the complete history from a node's data directory instead of asking a node. May be given again for
    /// several nodes of one cluster
    #[arg(long, value_name = "DIR", num_args = 1..)]
    data: Vec<PathBuf>,
    /// The cluster's keyring, for --data [default: the one that the context names]
    #[arg(long, value_name = "FILE", requires = "data")]
    keyring: Option<PathBuf>,
    /// Show the progress, also with --json and without a terminal
    #[arg(long, requires = "data")]
    progress: bool,
}

pub(crate) async fn run(global: &Global, command: DeviceCommand) -> Result<()> {
    match command {
        DeviceCommand::List(arguments) => list(global, &arguments).await,
        DeviceCommand::Show { device } => {
            global.show(&global.api()?.get(&format!("/v1/devices/{device}")).await?, human_detail)
        }
        DeviceCommand::Explain(arguments) if arguments.data.is_empty() => {
            let story = ask_story(&global.api()?, arguments.device, arguments.whole).await?;
            global.show(&story, human_story)
        }
        DeviceCommand::Explain(arguments) => explain_from_files(global, arguments),
        DeviceCommand::Restrict(arguments) => orders::timed(global, OperationKind::Restrict, arguments).await,
        DeviceCommand::Reinstate(arguments) => {
            orders::lasting(global, OperationKind::Reinstate, arguments).await
        }
        DeviceCommand::Revoke(arguments) => orders::lasting(global, OperationKind::Revoke, arguments).await,
        DeviceCommand::Rekey(arguments) => orders::timed(global, OperationKind::Rekey, arguments).await,
        DeviceCommand::Notify(arguments) => orders::timed(global, OperationKind::Notify, arguments).await,
        DeviceCommand::Challenge(arguments) => orders::challenge(global, arguments).await,
        DeviceCommand::Bind(arguments) => binding::bind(global, arguments).await,
        DeviceCommand::Unbind(arguments) => binding::unbind(global, arguments).await,
        DeviceCommand::MarkStolen(arguments) => theft::mark_stolen(global, arguments).await,
        DeviceCommand::MarkFound(arguments) => theft::mark_found(global, arguments).await,
        DeviceCommand::Label(arguments) => super::naming::label(global, arguments).await,
    }
}

pub(super) async fn ask_story<T: DeserializeOwned + Send>(
    api: &Api,
    device: DeviceId,
    whole: bool,
) -> Result<T> {
    let path = format!("/v1/devices/{device}/story");
    if whole { api.patient().get(&format!("{path}/whole")).await } else { api.get(&path).await }
}

fn explain_from_files(global: &Global, arguments: ExplainArguments) -> Result<()> {
    let keyring = read_keyring(&super::keyring_path(global, arguments.keyring)?)?;
    let logs = open_logs(&arguments.data, &keyring)?;
    let mut progress = Progress::new(global, arguments.progress, logs.bytes_total()?);
    let mut fold = Fold::new(logs);
    let (from, until) = (Moment::Index(0), Moment::END);
    let story = device_story(&mut fold, arguments.device, from, until, |fold| progress.show(fold))?;
    progress.end();
    warn_of_damage(&fold.compensated_damage());
    global.print(&story, human_replayed_story)
}

async fn list(global: &Global, arguments: &ListArguments) -> Result<()> {
    let (listing, api, query) =
        (Listing::new(global.format(), COLUMNS), global.api()?, arguments.conditions());
    listing.print::<DevicePage>(&api, "/v1/devices", &query, arguments.limit, "device").await
}

impl ListArguments {
    fn conditions(&self) -> Vec<(&'static str, String)> {
        let conditions = [
            self.legitimacy.map(|state| ("legitimacy", state.to_string())),
            self.lot.map(|lot| ("lot", lot.to_string())),
            self.source.as_ref().map(|source| ("source", source.to_string())),
            self.flag.map(|kind| ("flag", kind.to_string())),
            self.license.as_ref().map(|state| ("license", state.clone())),
            self.activation_lost.then(|| ("activation_lost", "true".to_owned())),
            self.silent.then(|| ("silent", "true".to_owned())),
            self.region.as_ref().map(|region| ("region", region.to_string())),
            self.label.clone().map(|label| ("label", label)),
            self.reference.clone().map(|reference| ("reference", reference)),
            self.firmware.map(|version| ("firmware", version.to_string())),
            self.firmware_below.map(|version| ("firmware_below", version.to_string())),
            self.may_play.map(|may| ("may_play", may.to_string())),
            self.reason.map(|reason| ("reason", reason.to_string())),
            self.hardware_key.clone().map(|state| ("hardware_key", state)),
            self.order.clone().map(|order| ("order", order)),
        ];
        conditions.into_iter().flatten().chain(self.changed.conditions()).collect()
    }
}

const COLUMNS: &[Column<DeviceSummary>] = &[
    ("device", |device| device.device.to_string()),
    ("legitimacy", |device| device.legitimacy.to_string()),
    ("epoch", |device| device.epoch.to_string()),
    ("source", |device| or_dash(device.source.as_ref())),
    ("heartbeats", |device| device.heartbeats.to_string()),
    ("last heard", |device| when(device.last_heard)),
    ("flags", |device| device.flags.len().to_string()),
    ("service", |device| service_text(device.service.as_ref())),
];
