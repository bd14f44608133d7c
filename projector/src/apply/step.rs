//! An entry that is being applied: the state, the entry's index, and the collected effects.

use super::changes::Change;
use super::clones::holder::Terminal;
use super::detect::notes::Note;
use super::effects::{DeviceChanges, Effect, Notice};
use super::legacy;
use super::outcome::{HeartbeatOutcome, HeartbeatStatus, LicenseGrant};
use super::working_state::WorkingState;
use super::writes::bulk_change::GuardedWrite;
use super::writes::request::RequestStatus;
use crate::rules::signal::{LicenseChangeKind, Signal};
use crate::state::device::HeldLease;
use crate::state::device_history::HistoryEvent;
use crate::state::handle::DeviceHandle;
use crate::state::index::Index;
use crate::state::license::license_id;
use crate::state::row::marks;
use crate::state::source::Source;
use crate::vocabulary::LicenseState;
use events::ids::{AddressDigest, BootId, DeviceId, LogIndex, SourceId};
use events::limits::RENEWALS_PER_LEASE;
use events::time::Timestamp;
use events::vocabulary::network::NetworkFacts;
use events::vocabulary::shared::Legitimacy;
use events::vocabulary::{AbilitiesSeen, BundleVersionSeen, HardwareKeyProven, LotFileSeen, WriteAttributed};
use std::collections::{BTreeMap, BTreeSet};

/// Each token costs a resume and a signature, so a million terminals get theirs within 33 minutes.
pub(crate) const RENEWALS_APART_MILLIS: u64 = 2;

pub(crate) struct Step<'a> {
    pub state: &'a mut WorkingState,
    pub index: LogIndex,
    pub now: Timestamp,
    pub effects: Vec<Effect>,
    pub changes: Vec<Change>,
    pub changed_devices: DeviceChanges,
    /// Signals for detectors, evaluated at the end of the entry.
    pub signals: Vec<Signal>,
    /// Signals that still lack the facts of their license, with its number.
    pub license_signals: Vec<(u32, Signal)>,
    /// Who sent the API write. It is not yet set while timers run.
    pub caller: Option<WriteAttributed>,
    /// The reseller whose token sent the API write.
    pub reseller: Option<String>,
    /// The addresses that this entry has described so far.
    pub networks: BTreeMap<AddressDigest, NetworkFacts>,
    /// Operator decisions, for projectors that keep signals.
    pub noted: Vec<Note>,
    /// Licenses that ended early or were paused. Their tokens are recalled at the end of the entry.
    pub recalls: Vec<u32>,
    /// The effect of the batch's idempotency key on its events.
    pub keyed: RequestStatus,
    pub guarded: GuardedWrite,
    /// The batch repeats changes after a restore.
    pub is_repeating: bool,
    /// What a node reported about the next resume or activation.
    pub seen: Option<AbilitiesSeen>,
    pub proven_key: Option<HardwareKeyProven>,
    pub bundle_seen: Option<BundleVersionSeen>,
    pub lot_file_seen: Option<LotFileSeen>,
    /// For each NATS user, whether too many terminals share it for an automated ban. Computed on first use.
    pub shared_sources: Option<Vec<bool>>,
    /// Rules with an open circuit breaker whose flags an operator decided in this entry.
    pub reviewed_rules: BTreeSet<String>,
}

impl<'a> Step<'a> {
    /// Time never goes back, whatever the timestamp says.
    pub(crate) fn begin(state: &'a mut WorkingState, index: LogIndex, stamp: Timestamp) -> Self {
        state.applied = index;
        state.stamp = state.stamp.max(stamp);
        let now = state.stamp;
        let mut step = Step {
            state,
            index,
            now,
            effects: Vec::new(),
            changes: Vec::new(),
            changed_devices: DeviceChanges::default(),
            signals: Vec::new(),
            license_signals: Vec::new(),
            caller: None,
            reseller: None,
            networks: BTreeMap::new(),
            noted: Vec::new(),
            recalls: Vec::new(),
            keyed: RequestStatus::No,
            guarded: GuardedWrite::default(),
            is_repeating: false,
            seen: None,
            proven_key: None,
            bundle_seen: None,
            lot_file_seen: None,
            shared_sources: None,
            reviewed_rules: BTreeSet::new(),
        };
        step.pass_time();
        step
    }

    pub(crate) fn notice(&mut self, notice: Notice) {
        self.effects.push(Effect::Notice(notice));
    }

    pub(crate) fn changed(&mut self, change: Change) {
        self.remember_change(&change);
        self.changes.push(change);
    }

    pub(crate) fn add_history(&mut self, handle: DeviceHandle, what: HistoryEvent) {
        if !what.is_routine() {
            self.device_changed(handle);
        }
        self.state.record_mut(handle).story.add_history(self.index, self.now, what);
    }

    pub(crate) fn set_legitimacy(&mut self, handle: DeviceHandle, to: Legitimacy) {
        self.set_legitimacy_of(Terminal::primary(handle), to);
    }

    pub(crate) fn set_legitimacy_of(&mut self, Terminal { handle, is_primary }: Terminal, to: Legitimacy) {
        let row = self.state.row_mut(handle);
        if row.legitimacy == Legitimacy::Retired {
            return;
        }
        let from = std::mem::replace(&mut row.legitimacy, to);
        if from != to {
            // A restricted device may have deleted its token.
            self.state.record_mut(handle).held = HeldLease::default();
            Index::recount(&mut self.state.index.legitimacy, Some(from), to);
            if !is_primary {
                let epoch = self.state.row(handle).epoch;
                return self.add_history(handle, HistoryEvent::OtherStands { epoch, to });
            }
            self.add_history(handle, HistoryEvent::Legitimacy { from, to });
            let device = self.state.device_at(handle);
            let stolen = self.state.theft(handle).is_some();
            self.changed(Change::Legitimacy { device, from, to, stolen });
        }
    }

    /// The legitimacy of a device with no flags or commands against it.
    pub(crate) fn normal_legitimacy(&self, handle: DeviceHandle) -> Legitimacy {
        match self.state.record(handle).license {
            Some(_) => Legitimacy::Legitimate,
            None => Legitimacy::Provisioned,
        }
    }

    /// The index of a NATS user, which is added if it is new.
    pub(crate) fn source(&mut self, name: &SourceId) -> u32 {
        if let Some(&at) = self.state.index.sources.get(name) {
            if let Some(source) = self.state.sources.get_mut(at) {
                source.last_heard = self.now;
            }
            return at;
        }
        let at = self.state.sources.push(Source::new(name.clone(), self.now));
        self.state.index.sources.insert(name.clone(), at);
        at
    }

    /// `v1_state` disregards the holds that only API version 2 knows. These keep the license suspended.
    pub(crate) fn set_license_state(&mut self, at: u32, v1_state: LicenseState) {
        let is_held =
            v1_state == LicenseState::Active && self.state.has_active_hold(at, |hold| !hold.is_v1());
        let to = if is_held { LicenseState::Suspended } else { v1_state };
        let Some(license) = self.state.licenses.existing_mut(at) else { return };
        license.has_only_v2_holds = is_held;
        let from = std::mem::replace(&mut license.state, to);
        let code = license.code;
        if v1_state != LicenseState::Suspended {
            license.subscription.paused_until = Timestamp::ZERO;
        }
        let handle = self.state.handle_of_license_at(at);
        if is_held && let Some(handle) = handle {
            self.let_license_go(handle);
        }
        if from == to {
            return;
        }
        Index::recount(&mut self.state.index.licenses, Some(from), to);
        if to == LicenseState::Expired {
            self.signal_license(at, LicenseChangeKind::Expired);
        }
        let Some(handle) = handle else { return };
        let (row, record) = self.state.device_mut(handle);
        row.set(marks::LICENSED, to == LicenseState::Active);

        // The device deletes its token when a directive says so.
        record.held = HeldLease::default();

        // A policy's suspension outlasts the paid time, so that a renewal does not lift it.
        let outlasts = to == LicenseState::Expired && !legacy::ends_suspension_at_expiry(self.state);
        if from == LicenseState::Suspended && !outlasts {
            self.end_suspension(handle);
        }
        let Some(license) = self.state.codes.get(code).map(|code| license_id(&code.digest)) else { return };
        let what = match to {
            LicenseState::Active => HistoryEvent::LicenseResumed { license },
            LicenseState::Suspended => HistoryEvent::LicenseSuspended { license },
            LicenseState::Expired => HistoryEvent::LicenseExpired { license },
        };
        self.add_history(handle, what);
        let device = self.state.device_at(handle);
        self.changed(Change::License { license, device, from, to, reference: None });
    }

    /// Grants the next lease of the device's license, if it has one and is legitimate. A lease is valid offline and
    /// cannot be revoked, so a restricted device gets no new one.
    pub(crate) fn lease(&mut self, Terminal { handle, is_primary }: Terminal) -> Option<LicenseGrant> {
        match self.state.row(handle).legitimacy {
            Legitimacy::Provisioned | Legitimacy::Legitimate | Legitimacy::Suspect => {}
            Legitimacy::Restricted | Legitimacy::Revoked | Legitimacy::Retired => return None,
        }
        // A new token would let a copy pass the lease floor of the terminal that owns the identity.
        if !is_primary
            && !legacy::gives_leases_to_copies(self.state)
            && self.state.ownership(handle).is_decided()
            && !self.state.is_provisional(handle)
        {
            return None;
        }
        let at = self.state.record(handle).license?;
        let license = self.state.licenses.get_mut(at).filter(|l| l.state == LicenseState::Active)?;
        license.leases = license.leases.saturating_add(1);
        let lease = license.leases;
        let grant = self.state.lease_as_given(handle, lease, self.now)?;
        let lease_millis = u64::from(grant.plan.lease_seconds) * 1000;
        let due = self.now.plus_millis(lease_millis / RENEWALS_PER_LEASE);
        self.state.row_mut(handle).lease_due = due;
        Some(grant)
    }

    /// Whether the reply to a resume needs a license token, which costs a signature. It needs none if the device is
    /// known to hold the latest lease and half of that lease is left. A verdict announces the next lease long before
    /// this one ends, and a device that lacks it resumes.
    pub(crate) fn lease_is_wanted(&self, handle: DeviceHandle) -> bool {
        let record = self.state.record(handle);
        let Some(license) = record.license.and_then(|at| self.state.licenses.get(at)) else { return false };
        let Some(batch) = self.state.batch_of(license) else { return false };
        let half_millis = u64::from(batch.plan.lease_seconds) * 1000 / 2;
        let held = record.held;
        self.state.awaits_sighting(handle)
            || held.license != record.license
            || held.lease != license.leases
            || self.now >= held.given.plus_millis(half_millis)
    }

    /// What the node reported about the resume or activation of this agent start.
    pub(crate) fn take_seen(&mut self, device: &DeviceId, boot: &BootId) -> Option<AbilitiesSeen> {
        self.seen.take().filter(|seen| seen.device == *device && seen.boot == *boot)
    }

    /// The reply to a known device's heartbeat: its status, and what the device must know.
    pub(crate) fn answer(&self, handle: DeviceHandle, status: HeartbeatStatus) -> HeartbeatOutcome {
        let mut outcome = HeartbeatOutcome { status, ..HeartbeatOutcome::usual(self.state.heartbeat_millis) };
        let row = self.state.row(handle);
        outcome.legitimacy = row.legitimacy;
        outcome.interval_millis = self.state.interval_of(handle);
        if row.has(marks::DIRECTED) {
            outcome.directive = self.state.record(handle).directive();
        }
        outcome
    }
}
