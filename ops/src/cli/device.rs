//! `muster device`: a device's identity, its state, and the reasons.

mod binding;
mod orders;
mod theft;

use super::Global;
use super::naming::LabelArguments;
use super::progress::Progress;
use super::replay::warn_of_damage;
use anyhow::Result;
use clap::{Args, Subcommand};
use control::api::Api;
use control::listing::Listing;
use control::offline::story::device_story;
use control::offline::{Fold, Moment, open_logs, read_keyring};
use control::output::{Column, Table, counted, joined, or_dash};
use control::views::holders::proof_of;
use control::views::sales::{entitlements_text, license_status};
use control::views::search::service_text;
use events::ids::{DeviceId, LotId, RegionName, SourceId};
use events::time::Timestamp;
use events::vocabulary::shared::{FlagKind, Legitimacy, OperationKind};
use nodes::api::shapes::{DeviceDetail, DevicePage, Story};
use orders::{ChallengeArguments, OrderArguments, TimedOrderArguments};
use projector::view::{DeviceSummary, Explanation, FlagView, RefusedView, Service, ServiceReason, StoryLine};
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
    global.print(&story, super::replay::human_story)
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

pub(super) fn human_detail(detail: &DeviceDetail) -> String {
    let DeviceSummary { device, legitimacy, lot, station, unit, record, .. } = &detail.summary;
    let summary = &detail.summary;
    let mut text = format!(
        "{device}  {legitimacy}\n\
         burned        unit {unit} of {lot} at {station}, {}; record {record}; imported at log index {}\n\
         session       epoch {} ({} pending, {} superseded kept), suite {}, source {}\n\
         heard         {}, the last {}; boot {}, firmware {}\n",
        when(summary.burned_at),
        summary.imported,
        summary.epoch,
        summary.pending.len(),
        summary.superseded.len(),
        summary.suite.map_or("-", |suite| suite.as_str()),
        summary.source.as_ref().map_or("-", |source| source.as_str()),
        counted(summary.heartbeats, "heartbeat"),
        when(summary.last_heard),
        summary.boot_count,
        summary.firmware,
    );
    if let Some(service @ Service { action, until, .. }) = &summary.service {
        let until = until.map(|until| format!(" until {until}")).unwrap_or_default();
        let action = action.map(|action| format!("; the customer's next step: {action}")).unwrap_or_default();
        text.push_str(&format!("service       {}{until}{action}\n", service_text(Some(service))));
    }
    match &detail.license {
        Some(license) => text.push_str(&format!(
            "license       {} {}, plan {} ({}), from {}, ends {}\n",
            license.license,
            license_status(license),
            license.plan.name,
            entitlements_text(&license.plan.entitlements),
            license.reseller,
            when(license.expires)
        )),
        None => text.push_str("license       none\n"),
    }
    for flag in &detail.flags {
        text.push_str(&format!("flag          {}\n", human_flag(flag)));
    }
    let now = super::now();
    detail.cases.iter().for_each(|case| text.push_str(&super::case::human_lines(case, now)));
    detail.ladders.iter().for_each(|ladder| text.push_str(&super::policy::human_ladder(ladder)));
    for operation in &detail.operations {
        let settled = operation.settled.map_or_else(
            || "not settled".to_owned(),
            |settled| format!("{} at log index {}", settled.settlement, settled.index),
        );
        text.push_str(&format!(
            "operation     {} ordered at log index {} ({}): {settled}\n",
            operation.directive.kind, operation.directive.id.index, operation.ordered_at
        ));
    }
    text
}

fn human_story(story: &Story) -> String {
    let hint = match story.lines.iter().any(|line| line.left_out.is_some()) {
        true => "\n`muster device explain --whole` shows the lines that were left out",
        false => "",
    };
    let ladders: String = story.ladders.iter().map(super::policy::human_ladder).collect();
    format!("{}{ladders}{}{hint}", human_present(story), human_lines(&story.lines))
}

/// How a device stands now, why, and its cases.
pub(super) fn human_present(story: &Story) -> String {
    let Story { summary, explanation, cases, .. } = story;
    let now = super::now();
    let cases: String = cases.iter().map(|case| super::case::human_lines(case, now)).collect();
    let why = match explanation {
        Some(explanation) => human_explanation(summary, explanation),
        None => format!("{} is {}\n", summary.device, summary.legitimacy),
    };
    why + &cases
}

/// The state of a device, what to do next, and the most important facts.
pub(super) fn human_explanation(summary: &DeviceSummary, explanation: &Explanation) -> String {
    let Explanation { sentence, next_step, offline_since, refusals, holders, update, usage, .. } =
        explanation;
    let mut text = format!("{} is {sentence}\n", summary.device);
    let mut say = |head: &str, what: String| text.push_str(&format!("{head:<14}{what}\n"));
    next_step.iter().for_each(|step| say("next step", step.clone()));
    summary.label.iter().for_each(|label| say("label", label.clone()));
    offline_since.iter().for_each(|since| say("offline since", since.to_string()));
    if let Some(key) = &explanation.hardware_key {
        say("hardware key", key.to_string());
        say("public key", key.key.to_string());
    }
    if let Some(update) = update {
        let result = update.failure.clone().unwrap_or_else(|| control::output::name_of(&update.state));
        say("update", format!("to firmware {} by {}: {result}", update.firmware, update.rollout));
        update.words.iter().for_each(|words| say("it said", words.clone()));
    }
    for seen in usage {
        let reports = counted(u64::from(seen.reports), "report");
        say("service", format!("{} ({reports}, the last {})", seen.summary, seen.last));
    }
    for RefusedView { reason, source, count, last } in refusals {
        say("refused", format!("{} as {reason} at {source}, the last {last}", counted(*count, "time")));
    }
    for holder in holders {
        let source = holder.source.as_ref().map_or("an unknown source", |source| source.as_str());
        let now = match holder.legitimacy {
            Some(standing) => {
                let proof = proof_of(holder).map_or_else(String::new, |proof| format!("; {proof}"));
                format!(", {standing}{proof}")
            }
            None if holder.is_current => ", holds the session now".to_owned(),
            None => String::new(),
        };
        say(
            "holder",
            format!(
                "at {source}, start {} of its agent, firmware {}; epoch {} since {}, heard {}{now}",
                holder.boot_count, holder.firmware, holder.epoch, holder.since, holder.last_heard
            ),
        );
    }
    text
}

/// The lines of a history.
pub(super) fn human_lines(lines: &[StoryLine]) -> String {
    let mut table = Table::with_head(&["log index", "when", "what"]);
    for line in lines {
        table.row([line.index.to_string(), when(line.stamp), line.what.clone()]);
    }
    table.to_string()
}

/// One flag in one line, with its evidence.
pub(super) fn human_flag(flag: &FlagView) -> String {
    let cleared = flag.cleared.as_ref().map_or_else(String::new, |cleared| {
        format!("; cleared by {} at log index {}: {}", cleared.by, cleared.index, cleared.reason)
    });
    format!(
        "{} {} on {}, raised {} at log index {}, shown {}, evidence at {}{cleared}",
        flag.id,
        flag.kind,
        flag.subject,
        flag.raised_at,
        flag.raised,
        counted(flag.count, "time"),
        joined(&flag.evidence, ", ")
    )
}

pub(super) fn when(stamp: Timestamp) -> String {
    if stamp == Timestamp::ZERO { "never".to_owned() } else { stamp.to_string() }
}
