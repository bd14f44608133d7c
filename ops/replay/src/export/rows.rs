//! The tables and their rows.

use super::data::data_of;
use super::outcome::outcome_value;
use super::sheet::{Cell, Column, json, number, text, time};
use crate::affected::devices_by_event;
use crate::replay::{Replay, ReplayedEntry};
use anyhow::{Context as _, Result};
use events::batch::access;
use events::ids::{DeviceId, LogIndex};
use events::vocabulary::{Event, Tick};
use ops_present::moment::Moment;
use projector::Projector;
use projector::view::LicenseMoveView;
use serde_json::Value;

/// The exported table: events, or the state at the end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Table {
    /// Every event except routine heartbeats, with its outcome
    Events,
    /// Routine heartbeats
    Heartbeats,
    /// The state of devices
    Devices,
    /// Flags, including cleared ones
    Flags,
    /// Commands (operations), including completed ones
    Operations,
    /// The state of licenses, including those without a device
    Licenses,
}

/// The rows to export; empty fields select all.
#[derive(Clone, Debug)]
pub struct Filter {
    pub since: Moment,
    pub devices: Vec<DeviceId>,
    /// Names of events, or of kinds of flags or operations.
    pub kinds: Vec<String>,
    /// Names of the rules whose flags to export.
    pub rules: Vec<String>,
}

const EVENTS: &[Column] = &[
    number("index"),
    number("term"),
    time("time"),
    number("node"),
    number("ordinal"),
    text("kind"),
    text("device"),
    text("outcome"),
    json("data"),
];
const HEARTBEATS: &[Column] = &[
    number("index"),
    time("time"),
    number("node"),
    text("device"),
    number("slot"),
    number("epoch"),
    number("sequence"),
    number("condition"),
    text("outcome"),
];
const DEVICES: &[Column] = &[
    text("device"),
    number("slot"),
    text("lot"),
    text("station"),
    number("unit"),
    time("burned_at"),
    number("imported"),
    text("legitimacy"),
    number("epoch"),
    text("suite"),
    text("source"),
    text("license"),
    number("firmware"),
    number("boot_count"),
    number("condition"),
    number("heartbeats"),
    time("last_heard"),
    number("open_flags"),
];
const FLAGS: &[Column] = &[
    text("flag"),
    number("raised"),
    time("raised_at"),
    json("evidence"),
    number("count"),
    number("cleared"),
    text("cleared_by"),
    text("cleared_reason"),
    text("rule_name"),
    json("about"),
    text("raises"),
];
const OPERATIONS: &[Column] = &[
    number("ordered"),
    time("ordered_at"),
    text("kind"),
    text("device"),
    json("cause"),
    time("expires"),
    number("settled"),
    time("settled_at"),
    text("settlement"),
];
const LICENSES: &[Column] = &[
    text("license"),
    text("device"),
    text("state"),
    text("plan"),
    text("reseller"),
    number("created"),
    time("created_at"),
    time("expires"),
    number("leases"),
    json("moves"),
];

impl Table {
    pub(super) fn columns(self) -> &'static [Column] {
        match self {
            Table::Events => EVENTS,
            Table::Heartbeats => HEARTBEATS,
            Table::Devices => DEVICES,
            Table::Flags => FLAGS,
            Table::Operations => OPERATIONS,
            Table::Licenses => LICENSES,
        }
    }

    /// Whether rows of this table have a kind to filter by.
    #[must_use]
    pub fn has_kinds(self) -> bool {
        matches!(self, Table::Events | Table::Flags | Table::Operations)
    }
}

impl Filter {
    fn wants_device(&self, device: DeviceId) -> bool {
        self.devices.is_empty() || self.devices.contains(&device)
    }

    fn wants_any(&self, devices: &[DeviceId]) -> bool {
        self.devices.is_empty() || devices.iter().any(|device| self.devices.contains(device))
    }

    fn wants_rule(&self, rule: &str) -> bool {
        self.rules.is_empty() || self.rules.iter().any(|wanted| projector::names::same(wanted, rule))
    }

    fn wants_kind(&self, kind: &str) -> bool {
        self.kinds.is_empty() || self.kinds.iter().any(|wanted| wanted.eq_ignore_ascii_case(kind))
    }
}

type Put<'a> = &'a mut dyn FnMut(Vec<Cell>) -> Result<()>;

/// Replays up to `until`, and writes the rows of `table`.
pub(super) fn write(
    table: Table,
    replay: &mut Replay,
    filter: &Filter,
    until: Moment,
    go_on: &mut dyn FnMut(&Replay) -> Result<()>,
    put: Put<'_>,
) -> Result<()> {
    while let Some(entry) = replay.read_up_to(until)? {
        let devices = if matches!(table, Table::Events) {
            devices_by_event(&entry, replay.state())
        } else {
            Vec::new()
        };
        let folded = replay.apply(&entry)?;
        go_on(replay)?;
        if filter.since.is_after(folded.index, replay.stamp()) {
            continue;
        }
        match table {
            Table::Events => events(&folded, replay.shown_events(&entry)?, devices, filter, put)?,
            Table::Heartbeats => heartbeats(replay, &folded, filter, put)?,
            Table::Devices | Table::Flags | Table::Operations | Table::Licenses => {}
        }
    }
    // There may be a million rows left, so this checks for an interrupt while it writes them.
    let replay = &*replay;
    let put = &mut |cells| {
        go_on(replay)?;
        put(cells)
    };
    match table {
        Table::Events | Table::Heartbeats => Ok(()),
        Table::Devices => devices(&*replay.shown_state()?, filter, put),
        Table::Flags => flags(&*replay.shown_state()?, filter, put),
        Table::Operations => operations(&*replay.shown_state()?, filter, put),
        Table::Licenses => licenses(&*replay.shown_state()?, filter, put),
    }
}

fn events(
    folded: &ReplayedEntry,
    events: Vec<Option<Event>>,
    devices: Vec<Vec<DeviceId>>,
    filter: &Filter,
    put: Put<'_>,
) -> Result<()> {
    let Some((bytes, outcomes)) = &folded.batch else { return Ok(()) };
    let batch = access(bytes).with_context(|| format!("entry {}", folded.index))?;
    for (ordinal, ((event, outcome), devices)) in
        events.into_iter().zip(&outcomes.events).zip(devices).enumerate()
    {
        // The replay has skipped an unknown kind as a tick.
        let event = event.unwrap_or_else(|| Tick {}.into());
        if !filter.wants_kind(event.name()) || !filter.wants_any(&devices) {
            continue;
        }
        put(vec![
            Cell::Number(folded.index),
            Cell::Number(folded.term),
            Cell::Time(outcomes.stamp),
            Cell::Number(batch.batch_id().node),
            Cell::Number(ordinal as u64),
            Cell::text(event.name()),
            Cell::maybe(devices.first()),
            Cell::Text(outcome_value(outcome, outcomes.duplicate)),
            Cell::Json(data_of(&event)?),
        ])?;
    }
    Ok(())
}

fn heartbeats(replay: &Replay, folded: &ReplayedEntry, filter: &Filter, put: Put<'_>) -> Result<()> {
    let Some((bytes, outcomes)) = &folded.batch else { return Ok(()) };
    let batch = access(bytes).with_context(|| format!("entry {}", folded.index))?;
    for (row, outcome) in batch.heartbeats.rows().zip(outcomes.heartbeats.iter()) {
        let device = replay.state().device(row.slot);
        if !filter.devices.is_empty() && !device.is_some_and(|device| filter.wants_device(device.id())) {
            continue;
        }
        // A routine heartbeat belongs to the device's current epoch, so take the high bits of the epoch from the
        // device.
        let epoch = device.map(|device| device.epoch().with_low_bits(row.epoch_low));
        put(vec![
            Cell::Number(folded.index),
            Cell::Time(outcomes.stamp),
            Cell::Number(batch.batch_id().node),
            Cell::maybe(device.map(|device| device.id())),
            Cell::Number(row.slot.into()),
            epoch.map_or(Cell::Null, |epoch| Cell::Number(epoch.into())),
            Cell::Number(row.sequence.into()),
            Cell::Number(row.condition.into()),
            Cell::text(outcome.status.into_str()),
        ])?;
    }
    Ok(())
}

fn devices(state: &Projector, filter: &Filter, put: Put<'_>) -> Result<()> {
    for view in state.devices().filter(|view| filter.wants_device(view.id())) {
        let device = view.summary();
        put(vec![
            Cell::text(device.device),
            Cell::Number(device.slot.into()),
            Cell::text(device.lot),
            Cell::text(device.station),
            Cell::Number(device.unit.into()),
            Cell::time(device.burned_at),
            Cell::Number(device.imported),
            Cell::text(device.legitimacy),
            Cell::Number(device.epoch.into()),
            Cell::maybe(device.suite),
            Cell::maybe(device.source),
            Cell::maybe(device.license),
            Cell::Number(device.firmware.into()),
            Cell::Number(device.boot_count.into()),
            Cell::Number(device.condition.into()),
            Cell::Number(device.heartbeats),
            Cell::time(device.last_heard),
            Cell::Number(device.flags.len() as u64),
        ])?;
    }
    Ok(())
}

fn flags(state: &Projector, filter: &Filter, put: Put<'_>) -> Result<()> {
    for flag in state.flags() {
        if !filter.wants_any(&Vec::from_iter(flag.devices()))
            || !filter.wants_kind(flag.raises().map_or("", |kind| kind.as_str()))
            || !filter.wants_rule(flag.rule())
            || is_before(filter, flag.raised, flag.raised_at)
        {
            continue;
        }
        let cleared = flag.cleared.as_ref();
        put(vec![
            Cell::text(flag.id),
            Cell::Number(flag.raised),
            Cell::time(flag.raised_at),
            Cell::Json(serde_json::json!(flag.evidence)),
            Cell::Number(flag.count),
            cleared.map_or(Cell::Null, |cleared| Cell::Number(cleared.index)),
            Cell::maybe(cleared.map(|cleared| &cleared.by)),
            Cell::maybe(cleared.map(|cleared| &cleared.reason)),
            Cell::text(flag.rule()),
            Cell::Json(serde_json::json!(flag.subject)),
            Cell::maybe(flag.raises()),
        ])?;
    }
    Ok(())
}

fn operations(state: &Projector, filter: &Filter, put: Put<'_>) -> Result<()> {
    for order in state.operations() {
        let (ordered, kind) = (order.directive.id.index, order.directive.kind);
        let wanted = filter.wants_device(order.device) && filter.wants_kind(kind.as_str());
        if !wanted || is_before(filter, ordered, order.ordered_at) {
            continue;
        }
        put(vec![
            Cell::Number(ordered),
            Cell::time(order.ordered_at),
            Cell::text(kind),
            Cell::text(order.device),
            Cell::Json(serde_json::to_value(&order.cause).context("encoding a cause")?),
            Cell::time(order.directive.expires),
            order.settled.map_or(Cell::Null, |settled| Cell::Number(settled.index)),
            order.settled.map_or(Cell::Null, |settled| Cell::time(settled.stamp)),
            Cell::maybe(order.settled.map(|settled| settled.settlement)),
        ])?;
    }
    Ok(())
}

fn licenses(state: &Projector, filter: &Filter, put: Put<'_>) -> Result<()> {
    for license in (0..state.license_count()).filter_map(|at| state.license_numbered(at)) {
        let device = (!license.unassigned).then_some(license.device);
        if !filter.wants_any(device.as_slice()) || is_before(filter, license.created, license.created_at) {
            continue;
        }
        let moves = moves_of(&license.moves)?;
        put(vec![
            Cell::text(license.license),
            Cell::maybe(device),
            Cell::Text(format!("{:?}", license.state).to_lowercase()),
            Cell::Text(license.plan.name),
            Cell::Text(license.reseller),
            Cell::Number(license.created),
            Cell::time(license.created_at),
            Cell::time(license.expires),
            Cell::Number(license.leases.into()),
            Cell::Json(moves),
        ])?;
    }
    Ok(())
}

/// The changes of a license. Each `what` is an object, so that other programs always find the same type.
fn moves_of(moves: &[LicenseMoveView]) -> Result<Value> {
    let mut moves = serde_json::to_value(moves).context("encoding what was done to a license")?;
    for done in moves.as_array_mut().into_iter().flatten() {
        if let Some(Value::String(name)) = done.get("what").cloned() {
            done["what"] = serde_json::json!({ name: true });
        }
    }
    Ok(moves)
}

fn is_before(filter: &Filter, index: LogIndex, stamp: events::time::Timestamp) -> bool {
    filter.since.is_after(index, stamp)
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test that panics has failed")]
mod tests {
    use super::*;
    use crate::export::one_type::assert_one_type_for_each_name;
    use events::ids::{CodeDigest, FlagId, LicenseId};
    use events::time::Timestamp;
    use events::vocabulary::operation::Cause;
    use projector::view::LicenseMove;

    #[test]
    fn a_field_name_has_one_type_across_all_license_changes() {
        let device = DeviceId::from_bytes([1; 16]);
        let done = [
            LicenseMove::Transferred { from: device, to: device },
            LicenseMove::Renewed { expires: Timestamp::from_millis(1) },
            LicenseMove::Suspended,
            LicenseMove::Resumed,
            LicenseMove::Reissued { code: CodeDigest::from_bytes([2; 16]) },
        ];
        let moves = done.map(|what| LicenseMoveView {
            index: 1,
            stamp: Timestamp::from_millis(1),
            license: LicenseId::from_bytes([3; 16]),
            what,
            by: "kim".into(),
            reason: "asked for".into(),
            cancelled: true,
            reference: None,
            operation: None,
            plan: None,
            paused_until: None,
            code: None,
            undoes: None,
        });
        assert_one_type_for_each_name([("moves", moves_of(&moves).unwrap())]);
    }

    #[test]
    fn a_field_name_has_one_type_across_all_operation_causes() {
        let causes = [
            Cause::Flag(FlagId::from_bytes([1; 8])),
            Cause::Operator { name: "kim".into(), reason: "asked for".into() },
        ];
        assert_one_type_for_each_name(causes.map(|cause| ("cause", serde_json::to_value(cause).unwrap())));
    }
}
