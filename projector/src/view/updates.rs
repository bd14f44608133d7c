//! Read models for rollouts, for nodes and operators.

use super::api_types::{
    DownloadFault, RolloutDeviceState, RolloutDeviceView, RolloutObstacle, RolloutObstacles, RolloutView,
};
use crate::apply::projector::Projector;
use crate::apply::working_state::WorkingState;
use crate::state::device::Record;
use crate::state::flag::Flag;
use crate::state::handle::DeviceHandle;
use crate::state::rollout_progress::Topic;
use crate::state::update::{BOOT_CHECK_FAILED, Rollout, UpdateResult};
use crate::vocabulary::RolloutEnding;
use crate::vocabulary::subject::FlagSubject;
use events::ids::{DeviceId, Epoch, LotId, RecordDigest, RolloutId, Slot};
use events::time::Timestamp;
use events::vocabulary::UpdateReported;
use events::vocabulary::heartbeat::condition;
use events::vocabulary::rollout::RolloutPlan;
use events::vocabulary::shared::{FlagKind, Legitimacy};
use protocol::update::{CANNOT_DOWNLOAD, UpdateFailure};
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// The maximum number of download faults that a rollout's view lists.
const FAULTS_SHOWN: usize = 10;
/// The maximum number of waiting canaries that a rollout's view names.
const CANARIES_SHOWN: usize = 10;

/// An offer for one terminal, and what its operator planned for it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OfferedUpdate<'a> {
    pub signed: &'a [u8],
    /// Set for a device whose agent supports plans.
    pub plan: Option<(&'a RolloutPlan, u16)>,
}

impl Projector {
    /// Rollouts of software update, in the order in which they were created.
    pub fn rollouts(&self) -> impl DoubleEndedIterator<Item = RolloutView> + '_ {
        self.state.rollouts.iter().filter_map(|rollout| self.rollout_view(rollout))
    }

    #[must_use]
    pub fn rollout(&self, rollout: &RolloutId) -> Option<RolloutView> {
        let at = self.state.index.rollouts.get(rollout)?;
        self.state.rollouts.get(*at).and_then(|rollout| self.rollout_view(rollout))
    }

    fn rollout_view(&self, rollout: &Rollout) -> Option<RolloutView> {
        let at = *self.state.index.rollouts.get(&rollout.id())?;
        let is_pending = |slot| {
            let tried =
                self.state.stored_handle(slot).and_then(|handle| tried_of(self.state.record(handle), at));
            tried == Some(UpdateResult::Open)
        };
        let mut counts = BTreeMap::<&str, u32>::new();
        let steering = rollout.steering.as_deref().filter(|_| rollout.is_active());
        for (slot, report) in steering.into_iter().flat_map(|steering| &steering.reports) {
            if report.topic == Topic::CannotDownload && is_pending(*slot) {
                *counts.entry(&report.words).or_default() += 1;
            }
        }
        let mut counts = Vec::from_iter(counts);
        counts.sort_by_key(|(_, devices)| Reverse(*devices));
        let faults = counts.into_iter().take(FAULTS_SHOWN).map(|(words, devices)| DownloadFault {
            reason: printable(words.trim_start_matches(CANNOT_DOWNLOAD).trim_start_matches([':', ' '])),
            devices,
        });
        let view = rollout.view()?;
        let complete = self.is_complete(at, rollout, &view);
        let mut obstacles =
            if rollout.is_active() { self.state.obstacles(at, rollout) } else { RolloutObstacles::default() };
        if complete {
            // No terminal in use needs the offer, so there is no reason to include a lot.
            obstacles.held_back.clear();
        }
        Some(RolloutView {
            installed: rollout.installed.saturating_sub(obstacles.silent),
            obstacles: Some(obstacles).filter(|it| *it != RolloutObstacles::default()),
            scheduled: rollout.is_scheduled(self.state.stamp),
            cannot_download: faults.collect(),
            complete,
            ..view
        })
    }

    /// Depends on each terminal's last heartbeat, however old, so that switching terminals off changes nothing.
    fn is_complete(&self, at: u32, rollout: &Rollout, view: &RolloutView) -> bool {
        let has_expired = rollout.end.as_ref().is_some_and(|end| end.how == RolloutEnding::Expired);
        (has_expired || !rollout.has_next_phase())
            && rollout.installed > 0
            && !rollout.failed.contains_key(&BOOT_CHECK_FAILED)
            && !self.is_any_unfinished(at, view)
    }

    /// Whether any targeted device is behind the rollout's version, or has lost its identity since it got the offer. If
    /// none has, this scans all devices.
    fn is_any_unfinished(&self, at: u32, rollout: &RolloutView) -> bool {
        let lots = self
            .state
            .lots
            .iter()
            .filter(|(id, lot)| rollout.scope.covers(id, &lot.sku) && !rollout.without.contains(id));
        let lots: Vec<_> = lots.map(|(id, _)| id).collect();
        let is_covered = |handle| lots.contains(&&self.state.record(handle).factory.lot);
        let has_lost_identity = |handle| {
            self.state.has_lost_identity(handle)
                && self.state.attempt(handle).is_some_and(|it| it.rollout == at)
        };
        self.state.rows_with_handles().any(|(handle, row)| {
            let is_in_use = row.epoch != Epoch::NONE
                && !matches!(row.legitimacy, Legitimacy::Revoked | Legitimacy::Retired);
            is_in_use && (row.firmware < rollout.firmware || has_lost_identity(handle)) && is_covered(handle)
        })
    }

    /// The signed offer that currently applies to a terminal of this lot that runs `firmware`. `subject` is its device
    /// id, or the record digest of a terminal without a key.
    #[must_use]
    pub fn offer_for(&self, lot: &LotId, subject: &[u8; 16], firmware: u32) -> Option<OfferedUpdate<'_>> {
        let handle = self.state.handle_of(&DeviceId::from_bytes(*subject));
        // A terminal that has lost its identity names the lot of its image, which may not be its own.
        let known = handle.or_else(|| self.state.handle_of_record(&RecordDigest::from_bytes(*subject)));
        let factory = known.map(|handle| &self.state.record(handle).factory);
        let of_own_lot = factory.and_then(|it| self.state.active_rollout_of(it.lot, firmware));
        let at = of_own_lot.or_else(|| self.state.active_rollout_of(*lot, firmware))?;
        let (rollout, active) = (self.state.rollouts.get(at)?, self.state.index.active_rollouts.get(&at)?);
        let subject = factory.map_or(subject, |it| it.device.as_bytes());
        let must_wait = match known {
            Some(known) => {
                self.state.is_held_back(known, rollout)
                    || handle.is_some_and(|handle| self.state.is_on_trial(handle))
            }
            None => self.state.has_later_station(*lot, rollout),
        };
        let knows = |handle| self.state.row(handle).condition & condition::KNOWS_PLANS != 0;
        let knows = handle.is_some_and(knows);
        let steering = rollout.steering.as_deref();
        let is_open = steering.is_none_or(|steering| steering.is_open(self.state.stamp, knows));
        let due = rollout.is_running()
            && is_open
            && !must_wait
            && firmware < active.offer.firmware
            && rollout.includes(subject);
        let plan = steering.filter(|_| knows).map(|steering| (&steering.plan, steering.attempt));
        due.then_some(OfferedUpdate { signed: &rollout.signed[..], plan })
    }

    /// Whether a terminal's report contains anything new; others are not logged.
    #[must_use]
    pub fn is_news(&self, report: &UpdateReported) -> bool {
        self.state.handle_of(&report.device).is_some_and(|handle| self.state.is_news(handle, report))
    }

    /// Whether the device got the offer that it reports on, or may get it now. Other reports would be declined.
    #[must_use]
    pub fn awaits_report(&self, report: &UpdateReported) -> bool {
        let found = self.state.handle_of(&report.device).zip(self.state.index.rollouts.get(&report.rollout));
        found.is_some_and(|(handle, &at)| {
            tried_of(self.state.record(handle), at).is_some() || self.state.is_due(handle, at)
        })
    }

    /// Returns at most `limit` of a rollout's devices that are `wanted`, among `count` slots starting at `from`, in
    /// slot order, and the slot to continue from. The scan is bounded, so that a million devices do not block the
    /// projector.
    pub fn rollout_devices(
        &self,
        rollout: &RolloutId,
        (from, count): (Slot, u32),
        limit: usize,
        wanted: impl Fn(&RolloutDeviceView) -> bool,
    ) -> Option<(Vec<RolloutDeviceView>, Option<Slot>)> {
        let at = *self.state.index.rollouts.get(rollout)?;
        let end = self.state.records.end();
        let until = from.saturating_add(count).min(end);
        let mut found = Vec::new();
        for handle in self.state.handles_in(from..until) {
            if found.len() == limit {
                return Some((found, Some(handle.slot())));
            }
            found.extend(self.state.rollout_device(at, handle).filter(|device| wanted(device)));
        }
        Some((found, (until < end).then_some(until)))
    }

    /// The number of rollouts that cannot continue without an operator.
    #[must_use]
    pub fn stalled_rollouts(&self) -> u64 {
        let active = self.state.index.active_rollouts.keys();
        active.filter_map(|at| self.state.rollouts.get(*at)?.stalled()).count() as u64
    }

    /// Named groups of devices.
    pub fn groups(&self) -> impl Iterator<Item = (&str, &[DeviceId])> {
        self.state.groups.iter().map(|(name, devices)| (name.as_str(), &devices[..]))
    }

    /// The devices of a group, ascending; none if there is no such group.
    #[must_use]
    pub fn group(&self, name: &str) -> Option<&[DeviceId]> {
        self.state.groups.get(name).map(Vec::as_slice)
    }
}

impl WorkingState {
    pub(super) fn rollout_device(&self, at: u32, handle: DeviceHandle) -> Option<RolloutDeviceView> {
        let rollout = self.rollouts.get(at)?;
        let record = self.record(handle);
        let row = self.row(handle);
        let steering = rollout.steering.as_deref();
        let report = steering.and_then(|steering| steering.reports.get(&handle.slot()));
        let now_not = report.is_some_and(|report| report.result == 0 && report.topic == Topic::Result);
        let obstacle = self.obstacle(handle, at, rollout);
        let (state, failure) = match tried_of(record, at) {
            Some(UpdateResult::Installed) if obstacle.is_some() => (RolloutDeviceState::Pending, None),
            Some(UpdateResult::Open) if now_not => (RolloutDeviceState::NotNow, None),
            Some(UpdateResult::Open) => (RolloutDeviceState::Pending, None),
            Some(UpdateResult::Installed) => (RolloutDeviceState::Installed, None),
            Some(UpdateResult::Failed(code)) => (RolloutDeviceState::Failed, Some(failure_name(code))),
            None if self.is_in_scope(handle, at) && self.is_behind(handle, at) => {
                (RolloutDeviceState::Waiting, None)
            }
            None => return None,
        };
        Some(RolloutDeviceView {
            device: record.factory.device,
            lot: record.factory.lot,
            state,
            failure,
            words: report.map(|report| printable(&report.words)).filter(|words| !words.is_empty()),
            said_at: report.map(|report| report.at),
            firmware: row.firmware,
            last_heard: row.last_heard,
            knows_plans: row.condition & condition::KNOWS_PLANS != 0,
            obstacle,
        })
    }

    /// Reads every device.
    fn obstacles(&self, at: u32, rollout: &Rollout) -> RolloutObstacles {
        let later = self.stations.values().filter(|it| rollout.predates(it)).map(|it| it.lot);
        let later = later.filter(|lot| self.rollouts_of(*lot).any(|(other, _)| other == at));
        let mut counts =
            RolloutObstacles { held_back: later.map(|lot| (lot, 0)).collect(), ..Default::default() };
        if !rollout.is_scheduled(self.stamp) {
            counts.waiting_canaries = self.waiting_canaries(at).count() as u32;
            counts.waiting_canary_ids = self.waiting_canaries(at).take(CANARIES_SHOWN).collect();
        }
        let holds_any_back = rollout.requires > 0 || !counts.held_back.is_empty();
        let matters = |(handle, record): &(DeviceHandle, &Record)| {
            holds_any_back || tried_of(record, at).is_some() || self.has_lost_identity(*handle)
        };
        for (handle, record) in self.records_with_handles().filter(matters) {
            let obstacle = self.obstacle(handle, at, rollout);
            counts.silent +=
                u32::from(obstacle.is_some() && tried_of(record, at) == Some(UpdateResult::Installed));
            match obstacle {
                Some(RolloutObstacle::IdentityLost) => counts.identity_lost += 1,
                Some(RolloutObstacle::Disputed) => counts.disputed += 1,
                Some(RolloutObstacle::BelowRequired) => counts.below_required += 1,
                Some(RolloutObstacle::HeldBack) => {
                    *counts.held_back.entry(record.factory.lot).or_default() += 1
                }
                Some(RolloutObstacle::Silent | RolloutObstacle::Other) | None => {}
            }
        }
        counts
    }

    fn obstacle(&self, handle: DeviceHandle, at: u32, rollout: &Rollout) -> Option<RolloutObstacle> {
        let row = self.row(handle);
        if row.epoch == Epoch::NONE {
            return None;
        }
        match self.attempt(handle).filter(|it| it.rollout == at).map(|it| it.result) {
            Some(UpdateResult::Failed(_)) => None,
            Some(_) if self.has_lost_identity(handle) => Some(RolloutObstacle::IdentityLost),
            _ if !rollout.is_active() => None,
            Some(UpdateResult::Installed) => self.is_silent(handle, row).then_some(RolloutObstacle::Silent),
            Some(UpdateResult::Open) => {
                self.has_doubtful_results(handle).then_some(RolloutObstacle::Disputed)
            }
            None if !self.is_behind(handle, at) || !self.is_in_scope(handle, at) => None,
            None if row.firmware < rollout.requires => Some(RolloutObstacle::BelowRequired),
            None if self.is_held_back(handle, rollout) => Some(RolloutObstacle::HeldBack),
            None => self.has_lost_identity(handle).then_some(RolloutObstacle::IdentityLost),
        }
    }

    fn has_lost_identity(&self, handle: DeviceHandle) -> bool {
        self.is_silent(handle, self.row(handle)) && self.identity_lost_at(handle).is_some()
    }

    /// When the device's terminal last reported that it cannot open its record, if it has sent no heartbeat since. Only its
    /// lot's key protects that report, so it explains silence, and decides nothing.
    pub(super) fn identity_lost_at(&self, handle: DeviceHandle) -> Option<Timestamp> {
        let subject = FlagSubject::Record(self.record(handle).factory.record);
        let reports = self.flags_of(&subject).filter(|flag| flag.kind == FlagKind::Tamper);
        let last_heard = self.row(handle).last_heard;
        reports.map(Flag::last_seen).max().filter(|at| *at > last_heard)
    }
}

fn tried_of(record: &Record, at: u32) -> Option<UpdateResult> {
    record.incidents.tried.filter(|tried| tried.rollout == at).map(|tried| tried.result)
}

/// Sanitizes text from a terminal, so that it cannot control an operator's screen.
fn printable(words: &str) -> String {
    words.replace(char::is_control, " ")
}

fn failure_name(code: u8) -> String {
    let other = if code == BOOT_CHECK_FAILED { "BOOT_CHECK" } else { "UNKNOWN" };
    UpdateFailure::from_number(code).map_or(other, UpdateFailure::as_str).to_owned()
}

impl Rollout {
    pub(crate) fn view(&self) -> Option<RolloutView> {
        let offer = self.offer()?;
        let steering = self.steering.as_deref();
        Some(RolloutView {
            rollout: offer.rollout,
            standing: self.shown_standing(),
            scope: offer.scope,
            firmware: offer.firmware,
            floor: offer.floor,
            kind: offer.kind,
            size: offer.size,
            not_after: offer.not_after,
            urls: offer.urls,
            rules: self.rules.clone(),
            phase: self.shown_phase(),
            phase_began: self.phase_began,
            awaits_results: self.awaits_results,
            offered: self.offered,
            installed: self.installed,
            failed: self.failed.iter().map(|(code, count)| (failure_name(*code), *count)).collect(),
            created: self.created,
            created_at: self.created_at,
            by: self.by.clone(),
            reason: self.reason.clone(),
            end: self.end.as_ref().map(Into::into),
            sha384: hex(&offer.digest),
            without: self.without.clone(),
            plan: steering.map(|steering| steering.plan.clone()),
            attempt: steering.map_or(1, |steering| steering.attempt),
            stalled: self.stalled(),
            cannot_download: Vec::new(),
            complete: false,
            scheduled: false,
            requires: (self.requires > 0).then_some(self.requires),
            obstacles: None,
        })
    }
}

fn hex(digest: &[u8; 48]) -> String {
    digest.iter().map(|byte| format!("{byte:02x}")).collect()
}
