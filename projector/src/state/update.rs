//! Software update rollouts: their offers, progress and results.
//!
//! Invariants:
//! - If two rollouts that have not ended share a lot, one both requires and offers a higher version than the other.
//! - `offered` counts the devices that got the offer; each has at most one result. An ended rollout is no longer
//!   offered.

use super::level::Since;
use super::rollout_progress::RolloutProgress;
use crate::vocabulary::{RolloutEnding, RolloutStatus};
use events::ids::{DeviceId, LogIndex, LotId, RolloutId};
use events::time::{MINUTE_MILLIS, Timestamp};
use events::vocabulary::update::RolloutRules;
use protocol::update::{Offer, SignedOffer, cohort};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Rollout {
    /// The signed offer, which `offer` parses.
    pub signed: Vec<u8>,
    pub rules: RolloutRules,
    pub created: LogIndex,
    /// Its event's position in the batch.
    pub ordinal: u16,
    pub created_at: Timestamp,
    pub by: String,
    pub reason: String,
    pub standing: RolloutStatus,
    /// Counted from 0.
    pub phase: u8,
    pub phase_began: Timestamp,
    /// The phase's duration has elapsed; results decide when the next one begins.
    pub awaits_results: bool,
    pub offered: u32,
    pub installed: u32,
    /// By number of `UpdateFailure`.
    pub failed: BTreeMap<u8, u32>,
    /// The number of devices that got the offer during `minute`, in log time.
    pub told: u32,
    pub minute: u64,
    pub end: Option<RolloutEnd>,
    /// The lots that another rollout took over from this one, in ascending order.
    pub without: Vec<LotId>,
    /// The operator's plan; none if the rollout was created before there were plans.
    pub steering: Option<Box<RolloutProgress>>,
    /// The lowest running version that gets the offer.
    #[serde(with = "Since::<15>")]
    pub requires: u32,
    /// The lots that an operator has included since the rollout began, each with the log index of that decision.
    #[serde(with = "Since::<15>")]
    pub included: BTreeMap<LotId, LogIndex>,
    /// The terminals that kept their lot file when they first ran the new version.
    #[serde(with = "Since::<15>")]
    pub keeping_lot_file: u32,
    /// When the working terminals were last counted.
    #[serde(with = "Since::<15>")]
    pub counted_at: Timestamp,
}

/// The number of the failure that only the cluster observes. It is above those of `UpdateFailure`.
pub(crate) const BOOT_CHECK_FAILED: u8 = 0x80;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RolloutEnd {
    pub index: LogIndex,
    pub at: Timestamp,
    pub how: RolloutEnding,
    pub by: String,
    pub reason: String,
}

/// The result of the last rollout that a device was offered.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct UpdateAttempt {
    /// Index of the rollout.
    pub rollout: u32,
    pub result: UpdateResult,
    /// The index of an earlier rollout that the device was offered and has not finished. An agent without plan support
    /// finishes that rollout first, so its next failure belongs to it.
    pub after: Option<u32>,
    /// The terminal failed its boot check before it got the offer.
    #[serde(with = "Since::<15>")]
    pub was_restricted: bool,
    /// When the terminal last started with the new version, in seconds since 1970.
    #[serde(with = "Since::<15>")]
    pub started: u32,
}

impl UpdateAttempt {
    pub(crate) fn new(rollout: u32, result: UpdateResult) -> Self {
        UpdateAttempt { rollout, result, after: None, was_restricted: false, started: 0 }
    }

    /// Whether the terminal has run the new version.
    pub(crate) fn has_booted(&self) -> bool {
        matches!(self.result, UpdateResult::Installed | UpdateResult::Failed(BOOT_CHECK_FAILED))
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum UpdateResult {
    /// Offered; no result yet.
    Open,
    Installed,
    /// Number of the `UpdateFailure`.
    Failed(u8),
}

/// The fields of an offer that are read often; derived from `signed` and kept in the index.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ActiveRollout {
    pub offer: Offer,
    /// Like [`Rollout::without`].
    pub without: Vec<LotId>,
    /// Like [`Rollout::requires`].
    pub requires: u32,
}

impl ActiveRollout {
    pub(crate) fn of(rollout: &Rollout, offer: Offer) -> Self {
        ActiveRollout { offer, without: rollout.without.clone(), requires: rollout.requires }
    }

    /// Whether the two can share a lot, because one both requires and offers a higher version.
    pub(crate) fn runs_beside(&self, requires: u32, firmware: u32) -> bool {
        self.requires != requires && self.requires.cmp(&requires) == self.offer.firmware.cmp(&firmware)
    }

    pub(crate) fn covers(&self, lot: &LotId, sku: &str) -> bool {
        self.offer.scope.covers(lot, sku) && !self.without.contains(lot)
    }
}

impl Rollout {
    pub(crate) fn is_active(&self) -> bool {
        self.end.is_none()
    }

    pub(crate) fn failures(&self) -> u32 {
        self.failed.values().sum()
    }

    /// The share of terminals that get the offer now.
    pub(crate) fn permille(&self) -> u16 {
        let planned = self.rules.phases.get(usize::from(self.phase)).map_or(0, |phase| phase.permille);
        match &self.steering {
            Some(steering) if steering.in_first => 0,
            Some(steering) => planned.max(steering.enlarged),
            None => planned,
        }
    }

    /// Whether a terminal gets the offer now, because it was selected for the first phase or falls within the current
    /// phase's share.
    pub(crate) fn includes(&self, subject: &[u8; 16]) -> bool {
        let chosen = |steering: &RolloutProgress| steering.chose(&DeviceId::from_bytes(*subject));
        self.steering.as_deref().is_some_and(chosen) || cohort(&self.id(), subject) < self.permille()
    }

    /// In seconds.
    pub(crate) fn phase_lasts(&self) -> u32 {
        let first = self.steering.as_deref().filter(|steering| steering.in_first);
        match first.and_then(|steering| steering.plan.first.as_ref()) {
            Some(first) => first.seconds,
            None => self.rules.phases.get(usize::from(self.phase)).map_or(0, |phase| phase.seconds),
        }
    }

    pub(crate) fn phase_ends(&self) -> Timestamp {
        self.phase_began.plus_millis(u64::from(self.phase_lasts()) * 1000)
    }

    /// Whether its first phase has not begun.
    pub(crate) fn is_scheduled(&self, now: Timestamp) -> bool {
        self.is_active() && self.steering.as_deref().is_some_and(|steering| now < steering.plan.not_before)
    }

    pub(crate) fn has_next_phase(&self) -> bool {
        self.is_in_first() || usize::from(self.phase) + 1 < self.rules.phases.len()
    }

    /// Whether only the chosen devices get the offer.
    pub(crate) fn is_in_first(&self) -> bool {
        self.steering.as_deref().is_some_and(|steering| steering.in_first)
    }

    /// The phase number as displayed, where 0 is the phase of the chosen devices.
    pub(crate) fn shown_phase(&self) -> u8 {
        if self.is_in_first() { 0 } else { self.phase + 1 }
    }

    pub(crate) fn begin_next_phase(&mut self, now: Timestamp) {
        match &mut self.steering {
            Some(steering) if steering.in_first => {
                steering.in_first = false;
                self.begin_phase(0, now);
            }
            _ => self.begin_phase(self.phase + 1, now),
        }
    }

    pub(crate) fn begin_phase(&mut self, phase: u8, now: Timestamp) {
        self.phase = phase;
        self.phase_began = now;
        self.awaits_results = false;
        if let Some(steering) = &mut self.steering {
            self.phase_began = now.max(steering.plan.not_before);
            steering.stalled = Timestamp::ZERO;
        }
    }

    /// Whether this many successes among `offered` devices let the next phase begin.
    pub(crate) fn is_enough(&self, successes: u32, offered: u32) -> bool {
        u64::from(successes) * 1000 >= u64::from(offered) * u64::from(self.rules.success_permille)
    }

    /// Whether more failed than allowed, so that the rollout must stop.
    pub(crate) fn too_many_failed(&self) -> bool {
        let (failed, results) = (self.failures(), self.failures() + self.installed);
        results >= self.rules.sample_min
            && u64::from(failed) * 1000 > u64::from(results) * u64::from(self.rules.failure_permille)
    }

    /// Takes one offer from this minute's quota, if any is left.
    pub(crate) fn take_place(&mut self, now: Timestamp) -> bool {
        let minute = now.as_millis() / MINUTE_MILLIS;
        if self.minute != minute {
            (self.minute, self.told) = (minute, 0);
        }
        let free = self.told < self.rules.per_minute_max;
        self.told += u32::from(free);
        free
    }

    /// Replaces a device's result in the counts.
    pub(crate) fn recount(&mut self, before: UpdateResult, after: UpdateResult) {
        match before {
            UpdateResult::Open => {}
            UpdateResult::Installed => self.installed = self.installed.saturating_sub(1),
            UpdateResult::Failed(code) => {
                if let Some(count) = self.failed.get_mut(&code) {
                    *count -= 1;
                    if *count == 0 {
                        self.failed.remove(&code);
                    }
                }
            }
        }
        match after {
            UpdateResult::Open => {}
            UpdateResult::Installed => self.installed += 1,
            UpdateResult::Failed(code) => *self.failed.entry(code).or_default() += 1,
        }
    }
}

impl Rollout {
    pub(crate) fn is_running(&self) -> bool {
        self.is_active() && self.standing == RolloutStatus::Running
    }

    /// None only in a forged snapshot, since offers are parsed before they are stored.
    pub(crate) fn offer(&self) -> Option<Offer> {
        SignedOffer::parse(&self.signed).ok().map(|signed| signed.unverified().clone())
    }

    pub(crate) fn id(&self) -> RolloutId {
        // A parsed offer begins with its version, then the rollout's ID.
        let id = self.signed.get(1..).and_then(|rest| rest.first_chunk());
        id.map_or(RolloutId::from_bytes([0; 16]), |id| RolloutId::from_bytes(*id))
    }

    /// When the rollout stalled. Not reported if it is paused or ended, because the operator already knows.
    pub(crate) fn stalled(&self) -> Option<Timestamp> {
        let steering = self.steering.as_deref().filter(|_| self.is_running())?;
        (steering.stalled > Timestamp::ZERO).then_some(steering.stalled)
    }

    /// Running or paused, or how it ended.
    pub(crate) fn shown_standing(&self) -> RolloutStatus {
        match &self.end {
            None => self.standing,
            Some(end) => RolloutStatus::Ended(end.how),
        }
    }
}
