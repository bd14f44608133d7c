//! `muster device`: lists and explains devices, and sends commands to them.

mod add;
mod binding;
mod owner;
mod retire;
mod send;
mod theft;

use crate::cli::shared::device_text::{epoch_text, human_detail, human_replayed_story, human_story};
use crate::cli::shared::lists::named;
use crate::cli::shared::log_files::warn_of_damage;
use crate::cli::shared::naming::LabelArguments;
use crate::cli::shared::options::Global;
use crate::cli::shared::time_text::when;
use crate::cli::shared::{lists, naming, options};
use anyhow::Result;
use clap::{Args, Subcommand};
use events::ids::{DeviceId, LotId, RegionName, SourceId};
use events::vocabulary::shared::{Legitimacy, OperationKind};
use nodes_api::endpoint::Address;
use nodes_api::{DeviceQuery, endpoints};
use nodes_client::Api;
use ops_present::listing::Listing;
use ops_present::output::{Column, or_dash};
use ops_present::progress::Progress;
use ops_present::views::search::service_text;
use ops_replay::device_history::device_story;
use ops_replay::{Moment, Span, open_replay, read_keyring};
use projector::view::{DeviceSummary, ServiceReason};
use send::{ChallengeArguments, OrderArguments, TimedOrderArguments};
use serde::de::DeserializeOwned;
use std::path::PathBuf;

#[derive(Subcommand)]
pub(crate) enum DeviceCommand {
    Add(Box<add::AddArguments>),
    /// List devices in import order
    List(ListArguments),
    /// Show a device's session, license, flags and commands
    Show {
        /// Device ID (dev_…)
        device: DeviceId,
    },
    /// Show a device's history
    ///
    /// The history covers provisioning, boots, activation, flags with their evidence, and commands.
    Explain(ExplainArguments),
    /// Restrict a device to software updates only
    Restrict(TimedOrderArguments),
    /// Reinstate a restricted or revoked device and close its flags
    Reinstate(OrderArguments),
    /// Revoke a device, which denies it service until it is reinstated
    Revoke(OrderArguments),
    /// Make a device start a new session
    ///
    /// The device uses its own key, so no activation code is needed. This also ends any copies of the old session.
    Rekey(TimedOrderArguments),
    /// Send a notification about a device
    ///
    /// The notification appears in the event stream, and webhooks receive it as `device.notified`.
    Notify(TimedOrderArguments),
    /// Challenge a device to prove that it is not a copy
    ///
    /// A challenge asks for factors beyond the session key, which a copy may lack. The terminal responds automatically
    /// within one or two heartbeats, except for the `code` factor, which the customer must type. `muster device
    /// explain` shows what each terminal with this identity has proven.
    Challenge(ChallengeArguments),
    Bind(binding::BindArguments),
    /// Allow a device to start sessions without its hardware key, for example after a repair
    ///
    /// Copies of the device can then start sessions too, so check the proof of purchase first. A terminal that is
    /// waiting regains service within a minute.
    Unbind(OrderArguments),
    ConfirmOwner(owner::OwnerArguments),
    MarkStolen(theft::StolenArguments),
    MarkFound(theft::FoundArguments),
    Label(LabelArguments),
    Retire(retire::RetireArguments),
}

#[derive(Args)]
pub(crate) struct ListArguments {
    /// Only devices in this legitimacy state: provisioned, legitimate, suspect, restricted, revoked or retired
    #[arg(long, value_name = "STATE")]
    legitimacy: Option<Legitimacy>,
    /// Only devices of this lot (lot_…)
    #[arg(long, value_name = "LOT")]
    lot: Option<LotId>,
    /// Only devices whose last message came from this NATS user (source): REGION.NAME, or NAME for all regions
    #[arg(long, value_name = "NAME")]
    source: Option<SourceId>,
    /// Only devices with an open flag of this rule, such as clone
    #[arg(long, value_name = "NAME")]
    rule: Option<String>,
    /// Only devices whose license is in this state: active, suspended or expired
    #[arg(long, value_name = "STATE", value_parser = ["active", "suspended", "expired"])]
    license: Option<String>,
    /// Only silent devices, which have missed more than three heartbeats
    #[arg(long)]
    silent: bool,
    /// Only devices whose activation was lost in a restore and that need their activation code again
    #[arg(long)]
    activation_lost: bool,
    /// Only devices whose last message came through this region
    #[arg(long, value_name = "NAME")]
    region: Option<RegionName>,
    /// Only devices with this exact label
    #[arg(long, value_name = "LABEL")]
    label: Option<String>,
    /// Only devices whose license has this exact reference
    #[arg(long, value_name = "REFERENCE")]
    reference: Option<String>,
    /// Only devices that run this firmware version
    #[arg(long, value_name = "VERSION")]
    firmware: Option<u32>,
    /// Only devices that have been seen and run a firmware version below this one
    #[arg(long, value_name = "VERSION")]
    firmware_below: Option<u32>,
    /// Only devices that are allowed service (true) or denied service (false)
    #[arg(long, value_name = "true|false")]
    may_play: Option<bool>,
    /// Only devices that are denied service for this reason, such as expired, paused or stolen
    #[arg(long, value_name = "REASON")]
    reason: Option<ServiceReason>,
    /// Only devices whose hardware key is in this state: none, proven (ready to bind), bound, or refused (bound, and
    /// denied a session)
    #[arg(long, value_name = "STATE", value_parser = ["none", "proven", "bound", "refused"])]
    hardware_key: Option<String>,
    /// Sort by this field [default: imported]
    #[arg(long, value_name = "FIELD", value_parser = ["imported", "changed", "last_heard", "firmware"])]
    order: Option<String>,
    #[command(flatten)]
    changed: lists::Changed,
    /// Maximum number of results
    #[arg(long, value_name = "N", default_value_t = usize::MAX, hide_default_value = true)]
    limit: usize,
}

#[derive(Args)]
pub(crate) struct ExplainArguments {
    /// Device ID (dev_…)
    device: DeviceId,
    /// Show the complete history
    ///
    /// The node reads its entire log, which takes as long as a replay. Without this option, the node returns only the
    /// first and last lines, which it keeps in memory.
    #[arg(long, conflicts_with = "data")]
    whole: bool,
    /// Read the complete history from a node's data directory instead of querying a node; can be repeated for several
    /// nodes of one cluster
    #[arg(long, value_name = "DIR", num_args = 1..)]
    data: Vec<PathBuf>,
    /// Cluster keyring, used with --data [default: the keyring in the context file]
    #[arg(long, value_name = "FILE", requires = "data")]
    keyring: Option<PathBuf>,
    /// Show progress even with --json or when the output is not a TTY
    #[arg(long, requires = "data")]
    progress: bool,
}

pub(crate) async fn run(global: &Global, command: DeviceCommand) -> Result<()> {
    match command {
        DeviceCommand::Add(arguments) => add::run(global, *arguments).await,
        DeviceCommand::List(arguments) => list(global, &arguments).await,
        DeviceCommand::Show { device } => {
            global.show(&global.api()?.get_whole(endpoints::DEVICE.at(device)).await?, human_detail)
        }
        DeviceCommand::Explain(arguments) if arguments.data.is_empty() => {
            let story = ask_story(&global.api()?, arguments.device, arguments.whole).await?;
            global.show(&story, |story| human_story(story, arguments.whole))
        }
        DeviceCommand::Explain(arguments) => explain_from_files(global, arguments),
        DeviceCommand::Restrict(arguments) => send::timed(global, OperationKind::Restrict, arguments).await,
        DeviceCommand::Reinstate(arguments) => {
            send::lasting(global, OperationKind::Reinstate, arguments).await
        }
        DeviceCommand::Revoke(arguments) => send::lasting(global, OperationKind::Revoke, arguments).await,
        DeviceCommand::Rekey(arguments) => send::timed(global, OperationKind::Rekey, arguments).await,
        DeviceCommand::Notify(arguments) => send::timed(global, OperationKind::Notify, arguments).await,
        DeviceCommand::Challenge(arguments) => send::challenge(global, arguments).await,
        DeviceCommand::Bind(arguments) => binding::bind(global, arguments).await,
        DeviceCommand::ConfirmOwner(arguments) => owner::confirm(global, arguments).await,
        DeviceCommand::Unbind(arguments) => binding::unbind(global, arguments).await,
        DeviceCommand::MarkStolen(arguments) => theft::mark_stolen(global, arguments).await,
        DeviceCommand::MarkFound(arguments) => theft::mark_found(global, arguments).await,
        DeviceCommand::Retire(arguments) => retire::run(global, arguments).await,
        DeviceCommand::Label(arguments) => naming::label(global, arguments).await,
    }
}

pub(crate) async fn ask_story<T: DeserializeOwned + Send>(
    api: &Api,
    device: DeviceId,
    whole: bool,
) -> Result<T> {
    match whole {
        true => api.patient().get(endpoints::WHOLE_DEVICE_HISTORY.at(device).read_as()).await,
        false => api.get(endpoints::DEVICE_HISTORY.at(device).read_as()).await,
    }
}

fn explain_from_files(global: &Global, arguments: ExplainArguments) -> Result<()> {
    let keyring = read_keyring(&options::keyring_path(global, arguments.keyring)?)?;
    let mut replay = open_replay(&arguments.data, &keyring, Span::WHOLE)?;
    let mut progress = Progress::new(global.format(), arguments.progress, replay.logs.bytes_total()?);
    let (from, until) = (Moment::Index(0), Moment::END);
    let story = device_story(&mut replay, arguments.device, from, until, |replay| {
        progress.read(replay.bytes_passed(), replay.state().applied())
    })?;
    progress.end();
    warn_of_damage(&replay.compensated_damage());
    global.print(&story, human_replayed_story)
}

async fn list(global: &Global, arguments: &ListArguments) -> Result<()> {
    let (listing, api, query) = (Listing::new(global.format(), COLUMNS), global.api()?, arguments.query()?);
    listing.print(&api, endpoints::DEVICES.with(&query), arguments.limit, "device").await
}

impl ListArguments {
    fn query(&self) -> Result<DeviceQuery> {
        Ok(DeviceQuery {
            legitimacy: self.legitimacy,
            lot: self.lot,
            rule: self.rule.clone(),
            firmware: self.firmware,
            firmware_below: self.firmware_below,
            may_play: self.may_play,
            source: self.source.clone(),
            region: self.region.clone(),
            label: self.label.clone(),
            reference: self.reference.clone(),
            activation_lost: self.activation_lost.then_some(true),
            silent: self.silent.then_some(true),
            reason: self.reason.map(|reason| reason.to_string()),
            license: named(self.license.as_deref())?,
            hardware_key: named(self.hardware_key.as_deref())?,
            order: named(self.order.as_deref())?,
            changed_since: self.changed.changed_since,
            descending: self.changed.descending.then_some(true),
            ..Default::default()
        })
    }
}

const COLUMNS: &[Column<DeviceSummary>] = &[
    ("device", |device| device.device.to_string()),
    ("legitimacy", |device| device.legitimacy.to_string()),
    ("epoch", epoch_text),
    ("source", |device| or_dash(device.source.as_ref())),
    ("heartbeats", |device| device.heartbeats.to_string()),
    ("last seen", |device| when(device.last_heard)),
    ("flags", |device| device.flags.len().to_string()),
    ("service", |device| service_text(device.service.as_ref())),
];
