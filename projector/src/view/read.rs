//! Read access to the state, for ingress (on every message, so cheap and without allocation) and for operators.

use super::api_types::{Counts, LicenseView, LotView, SourceView, StationView};
use super::breaker::BreakerView;
use super::charts::Charts;
use super::device::DeviceView;
use super::device_history::DeviceHistoryLine;
use super::rule::{AdoptionView, AllowanceView};
use crate::apply::projector::Projector;
use crate::apply::sessions::judgement::Judgement;
use crate::rules::policy::select::{PROVEN, PolicyTargets};
use crate::state::bans::Ban;
use crate::state::checkpoints::CheckpointView;
use crate::state::command::Command;
use crate::state::handle::DeviceHandle;

use crate::state::factory::{Lot, Station};
use crate::state::flag::Flag;
use crate::state::row::HeardHeader;
use crate::state::source::Source;
use crate::vocabulary::FlagClass;
use crate::vocabulary::subject::FlagSubject;
use events::ids::{
    BootId, CodeDigest, DeviceId, FlagId, LicenseId, LogIndex, LotId, NodeId, RecordDigest, Slot, SourceId,
    StationId,
};
use events::vocabulary::MemberPlace;
use events::vocabulary::rejection::RejectionReason;
use sha2::{Digest, Sha256};
use std::collections::BTreeMap;

impl Projector {
    #[must_use]
    pub fn slot_of(&self, device: &DeviceId) -> Option<Slot> {
        self.state.handle_of(device).map(DeviceHandle::slot)
    }

    #[must_use]
    pub fn device(&self, slot: Slot) -> Option<DeviceView<'_>> {
        self.state.handle(slot).map(|handle| DeviceView::of(&self.state, handle))
    }

    /// All devices in the order of their slots.
    pub fn devices(&self) -> impl DoubleEndedIterator<Item = DeviceView<'_>> + '_ {
        self.state.handles().map(|handle| DeviceView::of(&self.state, handle))
    }

    /// The device whose OTP record has this digest.
    #[must_use]
    pub fn slot_of_record(&self, record: &RecordDigest) -> Option<Slot> {
        self.state.handle_of_record(record).map(DeviceHandle::slot)
    }

    /// Classifies a heartbeat whose authentication tag is valid.
    #[must_use]
    pub fn judge(&self, slot: Slot, heard: &HeardHeader) -> Judgement {
        if heard.seen > self.state.applied {
            return Judgement::BehindSeen;
        }
        self.judge_regardless(slot, heard)
    }

    /// Like [`Projector::judge`], but ignores the sender's claim to have seen later entries. Use it if the node knows
    /// that there are none.
    #[must_use]
    pub fn judge_regardless(&self, slot: Slot, heard: &HeardHeader) -> Judgement {
        let Some(handle) = self.state.handle(slot) else { return Judgement::UnknownEpoch };
        self.state.judge_regardless(handle, heard)
    }

    /// Whether the device may activate with this code, or re-key without one.
    pub fn judge_code(&self, slot: Slot, code: Option<&CodeDigest>) -> Result<(), RejectionReason> {
        let handle = self.state.handle(slot).ok_or(RejectionReason::NotAuthentic)?;
        if code.is_none() && self.state.is_reserved_for_owner(handle, None) {
            return Err(RejectionReason::NotLicensed);
        }
        self.state.judge_code(handle, code)
    }

    /// Whether this activation would be granted: its code is valid, and neither the code nor the re-key comes too
    /// early. A retry is granted again.
    pub fn judge_activation(
        &self,
        slot: Slot,
        code: Option<&CodeDigest>,
        boot: &BootId,
        transcript: &[u8],
    ) -> Result<(), RejectionReason> {
        let handle = self.state.handle(slot).ok_or(RejectionReason::NotAuthentic)?;
        if self.state.record(handle).transcripts().contains(&Sha256::digest(transcript).into()) {
            return Ok(());
        }
        if code.is_some_and(|code| self.state.code_must_wait(handle, code)) {
            return Err(RejectionReason::RateExceeded);
        }
        self.state.judge_root(handle, code, boot)
    }

    /// Whether a login from this network lets the device re-key despite its cooldown.
    #[must_use]
    pub fn login_ends_cooldown(&self, slot: Slot, network: &[u8; 8]) -> bool {
        self.state.handle(slot).is_some_and(|handle| self.state.login_ends_cooldown(handle, network))
    }

    #[must_use]
    pub fn license(&self, license: &LicenseId) -> Option<LicenseView> {
        self.state.license_by_id(license).and_then(|at| self.license_view(at))
    }

    /// The licenses that have a device, in the order in which they were created.
    pub fn licenses(&self) -> impl Iterator<Item = LicenseView> + '_ {
        self.state
            .licenses
            .numbered()
            .filter_map(|(at, _)| self.license_view(at))
            .filter(|license| !license.unassigned)
    }

    /// The license that was created as number `at`, counted from 0.
    #[must_use]
    pub fn license_numbered(&self, at: u32) -> Option<LicenseView> {
        self.license_view(at)
    }

    /// A lot as the state keeps it, with the wrapped key for tamper reports.
    #[must_use]
    pub fn lot(&self, lot: &LotId) -> Option<&Lot> {
        self.state.lots.get(lot)
    }

    pub fn lots(&self) -> impl Iterator<Item = LotView> + '_ {
        self.state.lots.iter().map(|(&id, lot)| LotView {
            lot: id,
            sku: lot.sku.clone(),
            required: lot.required.clone(),
            optional: lot.optional.clone(),
            threshold: lot.threshold,
            devices: lot.devices,
        })
    }

    /// A station as the state keeps it, with its certificate.
    #[must_use]
    pub fn station(&self, station: &StationId) -> Option<&Station> {
        self.state.stations.get(station)
    }

    /// The first device that was imported with this unit number.
    #[must_use]
    pub fn slot_of_unit(&self, station: StationId, unit: u32) -> Option<Slot> {
        self.state.handle_of_unit(station, unit).map(DeviceHandle::slot)
    }

    pub fn stations(&self) -> impl Iterator<Item = StationView> + '_ {
        self.state.stations.iter().map(|(&id, station)| StationView {
            station: id,
            lot: station.lot,
            quota: station.quota,
            used: station.used,
            until: station.until,
            revoked: station.revoked,
        })
    }

    pub fn sources(&self) -> impl Iterator<Item = SourceView> + '_ {
        self.state.sources.iter().map(source_view)
    }

    /// Banned sources, by name.
    pub fn bans(&self) -> impl Iterator<Item = &Ban> + '_ {
        self.state.bans.iter()
    }

    #[must_use]
    pub fn is_banned(&self, source: &SourceId) -> bool {
        self.state.bans.get(source).is_some()
    }

    /// Whether the auth callout refuses the terminal with this id, or a keyless terminal of this lot.
    #[must_use]
    pub fn is_banned_at_gate(&self, who: &str) -> bool {
        self.state.bans.has_at_gate(who)
    }

    /// A counter that changes with each change of the bans.
    #[must_use]
    pub fn bans_revision(&self) -> u64 {
        self.state.bans.revision()
    }

    /// Index of the last ban, so that a caller can see without a search whether there are new ones.
    #[must_use]
    pub fn last_ban(&self) -> LogIndex {
        self.state.bans.last()
    }

    /// The source at this position in order of first appearance.
    #[must_use]
    pub fn source_numbered(&self, at: u32) -> Option<SourceView> {
        self.state.sources.get(at).map(source_view)
    }

    #[must_use]
    pub fn source(&self, source: &SourceId) -> Option<SourceView> {
        let at = *self.state.index.sources.get(source)?;
        self.state.sources.get(at).map(source_view)
    }

    #[must_use]
    pub fn flag(&self, flag: &FlagId) -> Option<&Flag> {
        self.state.flags.get(*self.state.index.flags.get(flag)?)
    }

    /// Flags of one subject, cleared ones included.
    pub fn flags_of(&self, subject: &FlagSubject) -> impl Iterator<Item = &Flag> + '_ {
        self.state.flags_of(subject)
    }

    /// When and by whom the rules were adopted.
    #[must_use]
    pub fn adoption(&self) -> Option<AdoptionView> {
        self.state.detection.adopted.as_ref().map(Into::into)
    }

    /// Subjects that rules do not flag.
    pub fn allowances(&self) -> impl Iterator<Item = AllowanceView> + '_ {
        self.state.detection.allowances()
    }

    #[must_use]
    pub fn open_flag(&self, class: impl Into<FlagClass>, subject: &FlagSubject) -> Option<&Flag> {
        self.state.open_flag(class, subject)
    }

    /// All commands, including completed ones, in order of issue.
    pub fn operations(&self) -> impl DoubleEndedIterator<Item = &Command> + '_ {
        self.state.operations.iter()
    }

    /// All commands for a device, including completed ones, in order of issue.
    pub fn operations_of(&self, device: &DeviceId) -> impl DoubleEndedIterator<Item = &Command> + '_ {
        let theirs = self.state.index.operations_of.get(device).map(Vec::as_slice).unwrap_or_default();
        theirs.iter().filter_map(|&at| self.state.operations.get(at))
    }

    /// The latest signed checkpoints of the log, by size.
    pub fn checkpoints(&self) -> impl DoubleEndedIterator<Item = &CheckpointView> + '_ {
        self.state.checkpoints.iter()
    }

    /// The state of the circuit breaker.
    #[must_use]
    pub fn breaker(&self) -> BreakerView {
        self.state.breaker_view()
    }

    /// Membership changes that operators have made since the cluster was formed. `None` means that the node was
    /// removed.
    pub fn members(&self) -> impl Iterator<Item = (NodeId, Option<&MemberPlace>)> + '_ {
        self.state.members.iter()
    }

    /// The data of charts. Devices that are silent now are not included: see [`Projector::silent_by_region`].
    #[must_use]
    pub fn charts(&self) -> Charts {
        self.state.charts_view()
    }

    /// Silent devices by region, among `count` slots starting at `from`; `None` if `from` is past the end. The caller
    /// scans the fleet in chunks, so that it blocks the projector for only one chunk at a time.
    #[must_use]
    pub fn silent_by_region(&self, from: Slot, count: u32) -> Option<BTreeMap<String, u32>> {
        let is_there = from < self.state.rows.end();
        is_there.then(|| self.state.silent_by_region(from, count))
    }

    #[must_use]
    pub fn counts(&self) -> Counts {
        Counts {
            burned: u32::try_from(self.state.rows.len()).unwrap_or(u32::MAX),
            legitimacy: self.state.index.legitimacy.clone(),
            licenses: self.state.index.licenses.clone(),
            heartbeats: self.state.heartbeats,
            flags_by_rule: self.state.index.open_flags_by_rule.clone(),
            unsettled: self.state.index.unsettled_count.clone(),
        }
    }

    /// The number of open flags of each rule in force and each protocol check. All other rules share the name
    /// `(removed)`, so the number of names is bounded.
    #[must_use]
    pub fn open_flags_by_active_rule(&self) -> BTreeMap<String, u32> {
        let mut counts: BTreeMap<_, _> = self.active_rules().map(|rule| (rule.to_owned(), 0)).collect();
        for (rule, count) in &self.state.index.open_flags_by_rule {
            // Before a cluster adopts rules, its built-in counters are named by their kinds.
            let is_active = counts.contains_key(rule) || self.rules().is_none();
            let name = if is_active { rule } else { "(removed)" };
            *counts.entry(name.to_owned()).or_default() += count;
        }
        counts
    }

    /// The names of the rules in force and of the protocol checks.
    pub(crate) fn active_rules(&self) -> impl Iterator<Item = &str> {
        let rules = self.rules().into_iter().flat_map(|set| set.iter()).map(|rule| rule.name.as_str());
        rules.chain(PROVEN.iter().map(|kind| kind.as_str()))
    }

    /// The first and the latest lines of a device's history. Empty for an unknown device.
    #[must_use]
    pub fn story(&self, device: &DeviceId) -> Vec<DeviceHistoryLine> {
        let mut lines = self.story_without_reasons(device);
        self.add_reasons(device, &mut lines);
        lines
    }

    pub(crate) fn story_without_reasons(&self, device: &DeviceId) -> Vec<DeviceHistoryLine> {
        let record = self.state.handle_of(device).map(|handle| self.state.record(handle));
        let mut lines = record.map(|record| record.story.lines()).unwrap_or_default();
        if let ([only], Some(horizon)) = (&mut lines[..], &self.retention().horizon)
            && only.left_out.is_some()
        {
            (only.index, only.stamp) = (horizon.index, horizon.stamp);
        }
        lines
    }

    /// How many lines a device's history has had so far, dropped ones included, which shows whether an entry added
    /// some.
    pub(crate) fn story_length(&self, handle: DeviceHandle) -> u64 {
        self.state.record(handle).story.told()
    }

    /// The last line of a device's history. An event that spans many messages, such as a spool upload, is one line
    /// whose text changes.
    pub(crate) fn story_end(&self, handle: DeviceHandle) -> Option<DeviceHistoryLine> {
        self.state.record(handle).story.end_line()
    }

    /// How many flags were raised, cleared ones included.
    #[must_use]
    pub fn flag_count(&self) -> u32 {
        self.state.flags.next_number()
    }

    /// The flag that was raised as number `at`, counted from 0.
    #[must_use]
    pub fn flag_numbered(&self, at: u32) -> Option<&Flag> {
        self.state.flags.get(at)
    }

    /// The number of commands issued, including completed ones.
    #[must_use]
    pub fn operation_count(&self) -> u32 {
        self.state.operations.next_number()
    }

    /// The command that was issued as number `at`, counted from 0.
    #[must_use]
    pub fn operation_numbered(&self, at: u32) -> Option<&Command> {
        self.state.operations.get(at)
    }

    /// The entry that applied the request with this idempotency key, if the key is still retained.
    #[must_use]
    pub fn request(&self, key: &[u8; 16]) -> Option<LogIndex> {
        let written = self.state.index.keyed_writes.get(key).map(|(_, first)| *first);
        written.or_else(|| self.state.requests.find(key).map(|(_, first)| first))
    }

    /// What policies can select now.
    #[must_use]
    pub fn selectable(&self) -> PolicyTargets {
        let rules = self.rules().map(PolicyTargets::rules_of).unwrap_or_default();
        PolicyTargets { rules, lots: Some(self.lots().map(|lot| lot.lot).collect()) }
    }
}

fn source_view(source: &Source) -> SourceView {
    SourceView {
        source: source.name.clone(),
        first_heard: source.first_heard,
        last_heard: source.last_heard,
        heartbeats: source.heartbeats,
        refused: source.refused.iter().map(|(reason, &count)| (reason.to_string(), count)).collect(),
    }
}
