//! Finds the differences between two moments of a log, or between two nodes' logs, by device, with the entry that
//! caused each.
//!
//! Routine heartbeats change only a count and a time, and appear as numbers, not as differences.

use super::affected::in_words;
use super::replay::{Replay, ReplayedEntry};
use anyhow::{Context as _, Result};
use events::batch::access;
use events::ids::{DeviceId, LogIndex, Slot};
use events::log::record::EntryBody;
use events::time::Timestamp;
use nodes_client::exit::{USAGE, coded};
use nodes_storage::log_reader::HistoryEntry;
use ops_present::moment::Moment;
use projector::reasons::evidence;
use projector::view::{FlagSubject, FlagView};
use projector::{Change, Flag, Projector, WantOperation};
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};

/// One state, with its position in the log.
#[derive(Clone, Serialize)]
pub struct StateSummary {
    pub index: LogIndex,
    pub stamp: Timestamp,
    pub digest: String,
    pub devices: u32,
    pub heartbeats: u64,
    /// The events of unknown kinds that were skipped up to this position, by kind.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub skipped: BTreeMap<u16, u64>,
}

/// The differences between two states.
#[derive(Serialize)]
pub struct Differences {
    pub from: StateSummary,
    pub to: StateSummary,
    /// For two logs: the first entry that differs.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub first_other_entry: Option<OtherEntry>,
    pub devices: Vec<DeviceDifference>,
    /// Flags that were raised or cleared and do not concern a device.
    pub flags: Vec<FlagView>,
    /// When two sets of settings are compared: the flags that only one of them raised.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub flags_only: Option<FlagsOnly>,
}

/// Flags that only one of two replays of a log raised.
#[derive(Serialize)]
pub struct FlagsOnly {
    pub from: Vec<FlagView>,
    pub to: Vec<FlagView>,
}

/// The first entry at which two logs differ.
#[derive(Clone, Serialize)]
pub struct OtherEntry {
    pub index: LogIndex,
    pub from: String,
    pub to: String,
}

/// The differences of one device.
#[derive(Serialize)]
pub struct DeviceDifference {
    pub device: DeviceId,
    pub changes: Vec<FactChange>,
}

/// One property (fact) of a device that differs.
#[derive(Serialize)]
pub struct FactChange {
    pub what: &'static str,
    pub from: String,
    pub to: String,
    /// The entry that changed it last.
    pub index: Option<LogIndex>,
    pub cause: Option<String>,
}

const FACTS: [&str; 11] = [
    "imported",
    "legitimacy",
    "epoch",
    "source",
    "suite",
    "license",
    "firmware",
    "boots",
    "condition",
    "directive",
    "flags",
];

type Facts = [String; FACTS.len()];

/// Replays to `from`, then to `to`, and returns what changed between them.
pub fn between(
    replay: &mut Replay,
    from: Moment,
    to: Moment,
    mut on_entry: impl FnMut(&Replay),
) -> Result<Differences> {
    replay.run_showing(from, &mut on_entry)?;
    if !to.covers(replay.state().applied(), replay.stamp()) {
        return Err(coded(USAGE, format!("{to} is before {from}; specify the earlier point first")));
    }
    let (mut before, skipped) = (replay.state().clone(), replay.skipped().clone());
    let mut causes = Causes::default();
    while causes.fold_next(replay, to)?.is_some() {
        on_entry(replay);
    }
    replay.check_reached(to)?;
    let mut differences = compare(&mut before, replay, None, |slot, fact| causes.of(slot, fact))?;
    (differences.from.skipped, differences.to.skipped) = (skipped, replay.skipped().clone());
    Ok(differences)
}

/// Replays two logs up to `until`, or to the end of the shorter one, and returns the differences between their states.
pub fn of_logs(
    left: &mut Replay,
    right: &mut Replay,
    until: Moment,
    mut on_entry: impl FnMut(&Replay),
) -> Result<Differences> {
    let (mut causes, mut other) = (CausePair::default(), None);
    // The logs may have different horizons.
    if let Some(later) = left.started_after.max(right.started_after) {
        left.run_to(Moment::Index(later))?;
        right.run_to(Moment::Index(later))?;
    }
    loop {
        let (one, two) = (left.read_up_to(until)?, right.read_up_to(until)?);
        let (Some(one), Some(two)) = (one, two) else { break };
        if other.is_none() && one.entry != two.entry {
            let place = |entry: &HistoryEntry| {
                format!("{} at offset {} (term {})", entry.file.display(), entry.offset, entry.entry.at.term)
            };
            other = Some(OtherEntry { index: one.entry.at.index, from: place(&one), to: place(&two) });
        }
        if other.is_none() {
            left.apply(&one)?;
            right.apply(&two)?;
        } else {
            causes.left.fold(left, &one)?;
            causes.right.fold(right, &two)?;
        }
        on_entry(left);
    }
    left.check_reached(until)?;
    right.check_reached(until)?;
    let mut differences = compare(left.projector(), right, other, |slot, fact| causes.of(slot, fact))?;
    differences.say_skipped(left, right);
    Ok(differences)
}

impl Differences {
    /// Adds the events that each of two replays skipped.
    pub(super) fn say_skipped(&mut self, left: &Replay, right: &Replay) {
        (self.from.skipped, self.to.skipped) = (left.skipped().clone(), right.skipped().clone());
    }
}

pub(super) fn compare(
    before: &mut Projector,
    replay: &mut Replay,
    first_other_entry: Option<OtherEntry>,
    cause: impl Fn(Slot, &'static str) -> Option<(LogIndex, String)>,
) -> Result<Differences> {
    // Computing a digest needs `&mut` only for its cache.
    let (from, to) = (summary_of(before), summary_of(replay.projector()));
    let (before, after) = (&*before, replay.state());
    let slots: BTreeSet<Slot> = before.devices().chain(after.devices()).map(|device| device.slot()).collect();
    let mut devices = Vec::new();
    for slot in slots {
        let (old, new) = (facts(before, slot), facts(after, slot));
        let Some(device) = after.device(slot).or_else(|| before.device(slot)) else { continue };
        let differing = FACTS.iter().zip(old.iter().zip(&new)).filter(|(_, (old, new))| old != new);
        let changes: Vec<_> = differing
            .map(|(&what, (old, new))| {
                let cause = cause(slot, what);
                let (index, cause) = (cause.as_ref().map(|(index, _)| *index), cause.map(|(_, words)| words));
                FactChange { what, from: old.clone(), to: new.clone(), index, cause }
            })
            .collect();
        if !changes.is_empty() {
            devices.push(DeviceDifference { device: device.id(), changes });
        }
    }
    let is_of_device = |flag: &&Flag| matches!(flag.subject, FlagSubject::Device(_));
    let is_other = |flag: &&Flag| {
        before.flag(&flag.id).is_none_or(|old| old.cleared != flag.cleared) && !is_of_device(flag)
    };
    let flags = shown_flags(replay, after.flags().filter(is_other))?;
    Ok(Differences { from, to, first_other_entry, devices, flags, flags_only: None })
}

fn shown_flags<'a>(replay: &Replay, flags: impl Iterator<Item = &'a Flag>) -> Result<Vec<FlagView>> {
    let shown = replay.shown_state()?;
    Ok(flags.filter_map(|flag| shown.flag(&flag.id)).map(Into::into).collect())
}

/// Finds the flags (by kind, subject and time) that only one of two replays of a log has.
pub(super) fn flags_only(from: &Replay, to: &Replay) -> Result<FlagsOnly> {
    let lacks = |other: &Projector, flag: &Flag| {
        !other.flags_of(&flag.subject).any(|one| one.class() == flag.class() && one.raised == flag.raised)
    };
    let only = |own: &Replay, other: &Replay| {
        shown_flags(own, own.state().flags().filter(|flag| lacks(other.state(), flag)))
    };
    Ok(FlagsOnly { from: only(from, to)?, to: only(to, from)? })
}

fn summary_of(projector: &mut Projector) -> StateSummary {
    let counts = projector.counts();
    StateSummary {
        index: projector.applied(),
        stamp: projector.stamp(),
        digest: projector.digest().to_string(),
        devices: counts.burned,
        heartbeats: counts.heartbeats,
        skipped: BTreeMap::new(),
    }
}

/// The facts of a device, in the order of [`FACTS`]; `-` for a missing one.
fn facts(projector: &Projector, slot: Slot) -> Facts {
    let none = || "-".to_owned();
    let Some(view) = projector.device(slot) else { return std::array::from_fn(|_| none()) };
    let summary = view.summary();
    let license = summary.license.and_then(|license| projector.license(&license));
    let open: Vec<_> =
        view.flags().filter(|flag| flag.cleared.is_none()).map(|flag| flag.rule().to_owned()).collect();
    [
        format!("at log index {}", summary.imported),
        summary.legitimacy.to_string(),
        summary.epoch.to_string(),
        summary.source.map_or_else(none, |source| source.to_string()),
        summary.suite.map_or_else(none, |suite| suite.to_string()),
        license.map_or_else(none, |license| {
            let end = match license.expires {
                Timestamp::ZERO => "without end".to_owned(),
                end => format!("until {end}"),
            };
            format!("{} {} {end}", license.license, format!("{:?}", license.state).to_lowercase())
        }),
        summary.firmware.to_string(),
        summary.boot_count.to_string(),
        format!("{:#04x}", summary.condition),
        summary
            .directive
            .map_or_else(none, |directive| format!("{} ({})", directive.kind, directive.id.index)),
        if open.is_empty() { none() } else { open.join(", ") },
    ]
}

/// The causes of changes in each of two replays.
#[derive(Default)]
pub(super) struct CausePair {
    pub(super) left: Causes,
    pub(super) right: Causes,
}

impl CausePair {
    /// The later of the two replays' causes, which is the entry after which the replays differ.
    pub(super) fn of(&self, slot: Slot, fact: &'static str) -> Option<(LogIndex, String)> {
        let both = [self.left.of(slot, fact), self.right.of(slot, fact)];
        both.into_iter().flatten().max_by_key(|(index, _)| *index)
    }
}

/// The last entry that changed each fact.
#[derive(Default)]
pub(super) struct Causes {
    known: BTreeMap<Slot, Facts>,
    last: BTreeMap<(Slot, &'static str), LogIndex>,
    words: BTreeMap<(LogIndex, Slot), String>,
}

impl Causes {
    fn of(&self, slot: Slot, fact: &'static str) -> Option<(LogIndex, String)> {
        let index = *self.last.get(&(slot, fact))?;
        Some((index, self.words.get(&(index, slot)).cloned().unwrap_or_else(|| "time passed".to_owned())))
    }

    fn fold_next(&mut self, replay: &mut Replay, until: Moment) -> Result<Option<ReplayedEntry>> {
        match replay.read_up_to(until)? {
            Some(entry) => self.fold(replay, &entry).map(Some),
            None => Ok(None),
        }
    }

    /// Applies the commands that policies request only in this replay, after the last entry.
    pub(super) fn order(&mut self, replay: &mut Replay, want: WantOperation, ordinal: u16) {
        let (device, kind) = (want.device, want.kind);
        let Some(slot) = replay.state().slot_of(&device) else { return };
        let index = replay.state().applied();
        let before = facts(replay.state(), slot);
        let _ = replay.projector().danger_order(want, ordinal);
        let after = facts(replay.state(), slot);
        for at in (0..FACTS.len()).filter(|&at| before[at] != after[at]) {
            self.last.insert((slot, FACTS[at]), index);
        }
        if before != after {
            let description = self.words.entry((index, slot)).or_default();
            let what = format!("{kind} would have been ordered");
            *description = if description.is_empty() { what } else { format!("{description}; {what}") };
        }
        self.known.insert(slot, after);
    }

    pub(super) fn fold(&mut self, replay: &mut Replay, entry: &HistoryEntry) -> Result<ReplayedEntry> {
        // Which devices an entry changes is known only after replaying it. The facts before it must be stored for all
        // devices that it may change, so its events are read first.
        let about = about(replay, entry)?;
        for device in about.keys() {
            if let Some(slot) = replay.state().slot_of(device) {
                self.known.entry(slot).or_insert_with(|| facts(replay.state(), slot));
            }
        }
        let folded = replay.apply(entry)?;
        let state = replay.state();
        let mut words = about;
        for (device, what) in folded.changes.iter().filter_map(|change| describe_change(change, state)) {
            let description = words.entry(device).or_default();
            *description = [description.as_str(), &what]
                .into_iter()
                .filter(|part| !part.is_empty())
                .collect::<Vec<_>>()
                .join("; ");
        }
        for (device, what) in words {
            let Some(slot) = state.slot_of(&device) else { continue };
            let new = facts(state, slot);
            let differs = |at: usize| match self.known.get(&slot) {
                Some(old) => old[at] != new[at],
                // The change was caused by the passage of time or by another device's event, so the fact's previous
                // value was not recorded.
                None => folded.changes.iter().any(|change| fact_of(change) == Some((device, FACTS[at]))),
            };
            let differing: Vec<_> = (0..FACTS.len()).filter(|&at| differs(at)).collect();
            for &at in &differing {
                self.last.insert((slot, FACTS[at]), folded.index);
            }
            if !differing.is_empty() && !what.is_empty() {
                self.words.insert((folded.index, slot), what);
            }
            self.known.insert(slot, new);
        }
        Ok(folded)
    }
}

/// The devices that an entry's events concern, with descriptions.
fn about(replay: &Replay, entry: &HistoryEntry) -> Result<BTreeMap<DeviceId, String>> {
    let state = replay.state();
    let mut about: BTreeMap<DeviceId, String> = BTreeMap::new();
    let payload = match &entry.entry.body {
        EntryBody::Batch(payload) => payload,
        EntryBody::Blank | EntryBody::Membership(_) => return Ok(about),
    };
    let (_, bytes) = events::batch::split_stamp(payload)
        .with_context(|| format!("{} at offset {}", entry.file.display(), entry.offset))?;
    let batch =
        access(bytes).with_context(|| format!("{} at offset {}", entry.file.display(), entry.offset))?;
    // The projector refuses or skips an event that cannot be read.
    for event in replay.shown_events(entry)?.into_iter().flatten() {
        for device in state.devices_of(&event) {
            about
                .entry(device)
                .and_modify(|description| description.push_str("; "))
                .or_default()
                .push_str(&in_words(&event));
        }
    }
    // A routine heartbeat cannot confirm a command, but it can change the device's condition, or show that the device
    // has not applied a directive.
    for row in batch.heartbeats.rows() {
        let Some(device) = state.device(row.slot) else { continue };
        let unheeded = device.directive().is_some();
        if unheeded || device.condition() != row.condition {
            let why = if unheeded { ", which reports no directive as obeyed" } else { "" };
            about.entry(device.id()).or_insert_with(|| format!("heartbeat {}{why}", row.sequence));
        }
    }
    Ok(about)
}

/// Describes a change of a device.
fn describe_change(change: &Change, state: &Projector) -> Option<(DeviceId, String)> {
    let (device, _) = fact_of(change)?;
    let what = match change {
        Change::FlagRaised { flag, rule_name, .. } => {
            let shown =
                state.flag(flag).map(|flag| format!(", {}", evidence(&flag.evidence))).unwrap_or_default();
            format!("flag {rule_name} raised{shown}")
        }
        Change::License { from, to, .. } => format!("license {from:?} → {to:?}").to_lowercase(),
        Change::Notified { by, .. } => format!("notified by {by}"),
        _ => String::new(),
    };
    Some((device, what))
}

/// The device that a change concerns, and which of the compared facts it changes. `notice` is not compared.
fn fact_of(change: &Change) -> Option<(DeviceId, &'static str)> {
    match change {
        Change::Legitimacy { device, .. } => Some((*device, "legitimacy")),
        Change::FlagRaised { subject: FlagSubject::Device(device), .. }
        | Change::FlagCleared { subject: FlagSubject::Device(device), .. } => Some((*device, "flags")),
        Change::OperationOrdered { device, .. } | Change::OperationSettled { device, .. } => {
            Some((*device, "directive"))
        }
        Change::License { device, .. } => Some((*device, "license")),
        Change::Notified { device, .. } => Some((*device, "notice")),
        Change::FlagRaised { .. }
        | Change::FlagCleared { .. }
        | Change::LicenseMoved(_)
        | Change::Code { .. }
        | Change::LicenseActivated { .. }
        | Change::Update { .. }
        | Change::UpdateStalled { .. }
        | Change::AutomationStopped { .. }
        | Change::AutomationResumed { .. }
        | Change::SourceBanned { .. }
        | Change::SourceUnbanned { .. }
        | Change::PartStopped { .. }
        | Change::PartResumed { .. }
        | Change::CaseOpened { .. }
        | Change::CaseDecided { .. }
        | Change::CaseEnded { .. }
        | Change::ApprovalAsked { .. }
        | Change::OperationHeld { .. }
        | Change::OperationSimulated { .. }
        | Change::FlagNotified { .. }
        | Change::PoliciesAdopted { .. } => None,
    }
}
