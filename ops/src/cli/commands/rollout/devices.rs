//! `muster rollout status --devices` and `group`: lists the devices of a rollout, and manages groups of canary devices.

use crate::cli::shared::lists::{Consent, ROWS_UNASKED_MAX};
use crate::cli::shared::options::{Global, Signature};
use crate::cli::shared::time_text::when;
use anyhow::Result;
use clap::{Args, ValueEnum};
use events::ids::{DeviceId, RolloutId};
use events::time::Timestamp;
use nodes_api::{AskUpdateDevices, ChangeGroup, DeviceGroups, Done, GroupQuery, UpdateDevices, endpoints};
use nodes_client::exit::usage;
use ops_present::device_list::DeviceList;
use ops_present::listing::pages;
use ops_present::output::{Format, Table, name_of, or_dash, table, thousands};
use ops_present::rollouts::{failures, last_words, obstacle, pending};
use projector::view::{RolloutDeviceState, RolloutDeviceView, RolloutEnding, RolloutStatus, RolloutView};
use std::path::PathBuf;

#[derive(Args)]
pub(crate) struct DevicesArguments {
    /// List the status on each device. A failure comes with its reason, or the install hook's last line
    #[arg(long, requires = "rollout")]
    pub(super) devices: bool,
    /// Only devices in this state
    #[arg(long, value_enum, requires = "devices")]
    state: Option<DeviceState>,
    /// Maximum number of results
    #[arg(long, value_name = "N", default_value_t = 100, requires = "devices")]
    limit: usize,
}

#[derive(Clone, Copy, ValueEnum)]
pub(crate) enum DeviceState {
    /// Not offered yet
    Waiting,
    /// Offered, with no result yet
    Pending,
    /// Deferred by the install hook
    #[value(alias = "not_now", alias = "not now")]
    NotNow,
    Installed,
    Failed,
}

/// List device groups, or add or remove their devices
///
/// A rollout can start with a group: `muster rollout create … --first-group lab`.
#[derive(Args)]
#[command(mut_arg("reason", |reason| reason.required(false).default_value("chosen for updates")))]
pub(crate) struct GroupArguments {
    /// Group name (a-z, 0-9 and `-`). If omitted, all groups are listed
    group: Option<String>,
    /// Device to add; can be repeated
    #[arg(long = "add", value_name = "DEVICE", requires = "group")]
    joined: Vec<DeviceId>,
    /// File of devices to add: one ID per line, or a CSV table with a `device` column
    #[arg(long, value_name = "FILE", requires = "group")]
    add_file: Option<PathBuf>,
    #[command(flatten)]
    consent: Consent,
    /// Device to remove; can be repeated
    #[arg(long = "remove", value_name = "DEVICE", requires = "group")]
    left: Vec<DeviceId>,
    #[command(flatten)]
    signature: Signature,
}

impl From<DeviceState> for RolloutDeviceState {
    fn from(state: DeviceState) -> Self {
        match state {
            DeviceState::Waiting => RolloutDeviceState::Waiting,
            DeviceState::Pending => RolloutDeviceState::Pending,
            DeviceState::NotNow => RolloutDeviceState::NotNow,
            DeviceState::Installed => RolloutDeviceState::Installed,
            DeviceState::Failed => RolloutDeviceState::Failed,
        }
    }
}

pub(super) async fn devices(global: &Global, rollout: RolloutId, arguments: DevicesArguments) -> Result<()> {
    let api = global.api()?;
    let state = arguments.state.map(RolloutDeviceState::from);
    let mut found = UpdateDevices { devices: Vec::new(), next: None };
    loop {
        let query = AskUpdateDevices { state, after: found.next.take(), limit: Some(1_000) };
        let page = api.get(endpoints::UPDATE_DEVICES.at(rollout).with(&query)).await?;
        found.devices.extend(page.devices);
        found.next = page.next;
        if found.next.is_none() || found.devices.len() >= arguments.limit {
            break;
        }
    }
    let more = found.next.is_some() || found.devices.len() > arguments.limit;
    found.devices.truncate(arguments.limit);
    global.print(&found, |found| {
        let mut table = Table::with_head(&["device", "state", "firmware", "last seen", "last output"]);
        for device in &found.devices {
            let is_heard = device.last_heard > Timestamp::ZERO;
            table.row([
                device.device.to_string(),
                state_of(device),
                or_dash(is_heard.then_some(device.firmware)),
                when(device.last_heard),
                last_words(device).unwrap_or_default().to_owned(),
            ]);
        }
        format!("{table}{}", if more { "there are more devices; increase --limit\n" } else { "" })
    })
}

fn state_of(device: &RolloutDeviceView) -> String {
    let state = name_of(&device.state).replace('_', " ");
    let state = device.obstacle.map_or(state.clone(), |it| format!("{state} ({})", obstacle(it)));
    device.failure.as_ref().map_or(state.clone(), |failure| format!("{state} {failure}"))
}

pub(super) async fn group(global: &Global, arguments: GroupArguments) -> Result<()> {
    let GroupArguments { group, mut joined, add_file, consent, left, signature: Signature { reason, by } } =
        arguments;
    let list = add_file.as_deref().map(DeviceList::read).transpose()?;
    joined.extend(list.iter().flat_map(DeviceList::ids));
    let api = global.api()?;
    if let Some(group) = group.as_ref().filter(|_| !joined.is_empty() || !left.is_empty()) {
        if list.is_some() && joined.len() > ROWS_UNASKED_MAX {
            consent.ask(global, &format!("Add {} devices to the group {group}?", thousands(joined.len())))?;
        }
        let change = ChangeGroup { joined, left, by: Some(by), reason };
        // Use a single request for any number of devices, so that the change is atomic.
        let done: Result<Done> = api.patient().post(endpoints::CHANGE_DEVICE_GROUP.at(group), &change).await;
        let done = done.map_err(|refused| match &list {
            Some(list) => list.explain(refused, &change.joined),
            None => refused,
        })?;
        return global.print(&done, |done| match done.duplicate {
            true => format!("group {group} is unchanged"),
            false => format!("group {group} changed, log index {}", done.index),
        });
    }
    // The table of all groups does not list their devices.
    let are_counted = group.is_none() && global.format() == Format::Human;
    let query =
        GroupQuery { group: group.clone(), devices: are_counted.then_some(false), ..Default::default() };
    let groups = pages::all(&api, endpoints::DEVICE_GROUPS.with(&query)).await?;
    if let Some(name) = group.as_ref().filter(|_| groups.is_empty()) {
        return Err(usage(format!("there is no group `{name}`; create it by adding a device with --add")));
    }
    global.print(&DeviceGroups { groups, next: None, warning: None }, |groups| {
        match (&group, groups.groups.is_empty()) {
            (_, true) => "no groups; create one with `muster rollout group lab --add dev_…`".to_owned(),
            (Some(_), false) => {
                let devices = groups.groups.iter().flat_map(|group| &group.devices);
                devices.map(ToString::to_string).collect::<Vec<_>>().join("\n")
            }
            (None, false) => table(
                &groups.groups,
                &[("group", |it| it.group.clone()), ("devices", |it| it.count.to_string())],
            ),
        }
    })
}

/// What an operator can do if a rollout does not continue by itself.
pub(super) fn advice(view: &RolloutView) -> Option<String> {
    let (id, failed) = (view.rollout, failures(view));
    if view.standing == RolloutStatus::Ended(RolloutEnding::Aborted) {
        let again = format!(
            "next step  muster rollout retry {id} --reason … offers the update again to the devices that failed; if the artifact is at fault, \
                 sign a corrected one with a higher --firmware"
        );
        return Some(again);
    }
    let (since, pending) = (view.stalled?, pending(view));
    // If a device has no offer, it has not asked for one, because it is switched off or offline.
    let state = match (failed, pending) {
        (0, 0) => "waiting",
        (0, _) => "pending",
        _ => "failed",
    };
    Some(format!(
        "stalled    since {since}: of {} notified devices {} installed it, {failed} failed and {pending} are pending. Check them: \
         muster rollout status --devices {id} --state {state}. Then run `muster rollout retry {id} --reason …`, `push` to start the next phase \
         anyway, or `abort`",
        view.offered, view.installed,
    ))
}
