//! The authorizer's local replica of the device table, which says which devices may play.

use super::activity::Activity;
use super::refusal::Refusal;
use events::identity::hardware_key::HardwareKey;
use events::ids::{DeviceId, LicenseId};
use events::time::{DAY_MILLIS, MINUTE_MILLIS, Timestamp};
use nodes_api::{AuthorizationPage, AuthorizedPlan, DeviceAuthorization};
use parking_lot::{Mutex, MutexGuard, RwLock};
use projector::view::{LostPeriod, ServiceReason};
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// Not a power of two, so that fleets of round sizes do not land just above the capacity of the shards, which then doubles.
const SHARDS: usize = 320;

pub(super) type Shard = HashMap<DeviceId, Device>;

pub(super) struct DeviceTable {
    shards: Vec<Mutex<Shard>>,
    plans: RwLock<Plans>,
    /// The log time up to which the table has every change, in milliseconds.
    as_of: AtomicU64,
    /// A listing of all devices is in progress.
    is_listing: Mutex<bool>,
    lost_periods: RwLock<Vec<LostPeriod>>,
}

#[derive(Default)]
struct Plans {
    by_number: Vec<Arc<AuthorizedPlan>>,
    numbers: BTreeMap<Arc<AuthorizedPlan>, u32>,
}

pub(super) struct Device {
    refusal: Option<ServiceReason>,
    /// The device's current or most recent license; [`NO_LICENSE`] if none is known.
    pub license: LicenseId,
    plan: u32,
    min_lease_to_open: u32,
    min_lease_to_continue: u32,
    /// The listing in progress has not included this device yet.
    is_unlisted: bool,
    has_ended_after_restore: bool,
    pub is_confined: bool,
    pub is_disputed: bool,
    pub owner_lease: u32,
    pub hardware_key: Option<Box<HardwareKey>>,
    pub activity: Option<Box<Activity>>,
}

const NO_LICENSE: LicenseId = LicenseId::from_bytes([0; LicenseId::BYTES]);
const NO_PLAN: u32 = u32::MAX;

impl Device {
    pub(super) fn has_license(&self, license: LicenseId) -> bool {
        license != NO_LICENSE && license == self.license
    }
}

impl Default for Device {
    fn default() -> Self {
        Device {
            refusal: Some(ServiceReason::NoLicense),
            license: NO_LICENSE,
            plan: NO_PLAN,
            min_lease_to_open: 0,
            min_lease_to_continue: 0,
            is_unlisted: false,
            has_ended_after_restore: false,
            is_confined: false,
            is_disputed: false,
            owner_lease: 0,
            hardware_key: None,
            activity: None,
        }
    }
}

/// The claim of a verified token: the device had this license at this log time.
#[derive(Clone, Copy)]
pub(super) struct Licensed {
    pub license: LicenseId,
    pub lease: u32,
    pub as_of: Timestamp,
}

/// The authorization of a device that may play.
pub(super) struct Authorization {
    /// `None` if the token is newer than the table, in which case the token's plan applies.
    pub plan: Option<Arc<AuthorizedPlan>>,
    pub may_open: bool,
    pub may_continue: bool,
    /// Sessions with a lower lease counter can be evicted.
    pub min_lease: u32,
}

impl Default for DeviceTable {
    fn default() -> Self {
        DeviceTable {
            shards: (0..SHARDS).map(|_| Mutex::default()).collect(),
            plans: RwLock::default(),
            as_of: AtomicU64::new(0),
            is_listing: Mutex::new(false),
            lost_periods: RwLock::default(),
        }
    }
}

impl DeviceTable {
    pub(super) fn shard_of(&self, device: &DeviceId) -> MutexGuard<'_, Shard> {
        let [first, second, ..] = *device.as_bytes();
        self.shards[usize::from(u16::from_le_bytes([first, second])) % SHARDS].lock()
    }

    /// Locks the shards one at a time.
    pub(super) fn shards(&self) -> impl Iterator<Item = MutexGuard<'_, Shard>> {
        self.shards.iter().map(Mutex::lock)
    }

    pub(super) fn hardware_key(&self, device: &DeviceId) -> Option<HardwareKey> {
        self.shard_of(device).get(device)?.hardware_key.as_deref().copied()
    }

    pub(super) fn len(&self) -> usize {
        self.shards().map(|shard| shard.len()).sum()
    }

    pub(super) fn as_of(&self) -> Timestamp {
        Timestamp::from_millis(self.as_of.load(Ordering::Acquire))
    }

    /// Applies a page. During a full listing, devices that it has not reached yet keep their earlier state.
    pub(super) fn apply(&self, page: &AuthorizationPage) {
        let mut is_listing = self.is_listing.lock();
        self.lost_periods.write().clone_from(&page.lost_periods);
        if page.reset {
            *is_listing = true;
            self.shards()
                .for_each(|mut shard| shard.values_mut().for_each(|device| device.is_unlisted = true));
        }
        let plans: Vec<u32> = page.plans.iter().map(|plan| self.plan_number(plan)).collect();
        for row in &page.devices {
            let mut shard = self.shard_of(&row.device);
            if row.refusal == Some(ServiceReason::NoLicense)
                && row.license.is_none()
                && row.hardware_key.is_none()
                && !shard.contains_key(&row.device)
            {
                continue;
            }
            let device = shard.entry(row.device).or_default();
            if row.license.is_some_and(|license| license != device.license) && device.license != NO_LICENSE {
                // Lease counters of different licenses cannot be compared.
                device.activity = None;
            }
            if std::mem::replace(&mut device.is_confined, row.confined) != row.confined
                && let Some(activity) = &mut device.activity
            {
                // The next reports must show whether sharing continues.
                (activity.networks, activity.confinement) = Default::default();
            }
            device.refusal = row.refusal;
            device.is_disputed = row.disputed;
            device.owner_lease = row.owner_lease;
            device.has_ended_after_restore = row.ended_after_restore;
            device.license = row.license.unwrap_or(device.license);
            device.plan = row.plan.and_then(|at| plans.get(at as usize).copied()).unwrap_or(NO_PLAN);
            (device.min_lease_to_open, device.min_lease_to_continue) =
                (row.min_lease_to_open, row.min_lease_to_continue);
            device.hardware_key = row.hardware_key.map(Box::new);
            device.is_unlisted = false;
        }
        let Some(as_of) = page.as_of else { return };
        if std::mem::take(&mut *is_listing) {
            self.shards().for_each(|mut shard| shard.retain(|_, device| !device.is_unlisted));
        }
        self.as_of.store(as_of.as_millis(), Ordering::Release);
    }

    pub(super) fn plan_of(&self, device: &Device) -> Option<Arc<AuthorizedPlan>> {
        self.plans.read().by_number.get(device.plan as usize).cloned()
    }

    /// Whether a device has had this plan since the start.
    pub(super) fn knows_plan(&self, name: &str) -> bool {
        self.plans.read().by_number.iter().any(|plan| plan.name == name)
    }

    fn plan_number(&self, plan: &AuthorizedPlan) -> u32 {
        let mut plans = self.plans.write();
        if let Some(number) = plans.numbers.get(plan) {
            return *number;
        }
        let (number, plan) =
            (u32::try_from(plans.by_number.len()).unwrap_or(NO_PLAN), Arc::new(plan.clone()));
        plans.by_number.push(plan.clone());
        plans.numbers.insert(plan, number);
        number
    }

    pub(super) fn export<E>(
        &self,
        mut write: impl FnMut(AuthorizationPage) -> Result<(), E>,
    ) -> Result<(), E> {
        for (at, shard) in self.shards.iter().enumerate() {
            let mut numbers = BTreeMap::new();
            let row = |(id, device): (&DeviceId, &Device)| {
                let next = u32::try_from(numbers.len()).unwrap_or(NO_PLAN);
                DeviceAuthorization {
                    device: *id,
                    refusal: device.refusal,
                    license: Some(device.license).filter(|license| *license != NO_LICENSE),
                    plan: (device.plan != NO_PLAN).then(|| *numbers.entry(device.plan).or_insert(next)),
                    min_lease_to_open: device.min_lease_to_open,
                    min_lease_to_continue: device.min_lease_to_continue,
                    hardware_key: device.hardware_key.as_deref().copied(),
                    confined: device.is_confined,
                    disputed: device.is_disputed,
                    owner_lease: device.owner_lease,
                    ended_after_restore: device.has_ended_after_restore,
                }
            };
            let devices = shard.lock().iter().map(row).collect();
            let mut plans = vec![AuthorizedPlan::default(); numbers.len()];
            for (number, in_page) in numbers {
                plans[in_page as usize] = (*self.plans.read().by_number[number as usize]).clone();
            }
            write(AuthorizationPage { reset: at == 0, plans, devices, ..AuthorizationPage::default() })?;
        }
        Ok(())
    }

    /// The time from which a token counts. One from the future was issued during a jump of log time that a restore has
    /// undone, so it must not overrule the table. After a short jump, it counts as a token of the lost period.
    pub(super) fn credible_time(&self, issued_at: Timestamp, now: Timestamp) -> Timestamp {
        let lost_until = self.lost_periods.read().last().map(|lost| lost.until.as_millis());
        match (issued_at.millis_since(now), lost_until) {
            (ahead, _) if ahead > DAY_MILLIS => Timestamp::ZERO,
            (ahead, Some(until)) if ahead > MINUTE_MILLIS => {
                Timestamp::from_millis(until.saturating_sub(1_000))
            }
            _ => issued_at,
        }
    }

    /// Decides whether a device may play with this token.
    ///
    /// The cluster issues a license token only for an active license. A token that is newer than the table therefore
    /// overrides the table's license state, so a newly activated terminal is served at once. A token never overrides a
    /// restriction of the device itself. A token from a period that was lost in a restore proves an activation or a
    /// renewal.
    pub(super) fn standing(
        &self,
        device: Option<&Device>,
        token: Licensed,
    ) -> Result<Authorization, Refusal> {
        let unknown = Device::default();
        let device = device.unwrap_or(&unknown);
        let is_same_license = device.license == token.license;
        // Token times have whole seconds. If the table has never seen the license, round in the customer's favor.
        let is_newer = token.as_of.plus_millis(if is_same_license { 0 } else { 999 }) > self.as_of();
        match device.refusal {
            None if is_same_license || !is_newer => {
                let lease = if is_same_license { token.lease } else { 0 };
                Ok(Authorization {
                    plan: self.plan_of(device),
                    may_open: lease >= device.min_lease_to_open,
                    may_continue: lease >= device.min_lease_to_continue,
                    min_lease: device.min_lease_to_open,
                })
            }
            Some(reason) if !reason.concerns_license() || !is_newer && !self.is_lost(token, device) => {
                Err(Refusal::Device(reason))
            }
            None | Some(_) => {
                Ok(Authorization { plan: None, may_open: true, may_continue: true, min_lease: 0 })
            }
        }
    }

    fn is_lost(&self, token: Licensed, device: &Device) -> bool {
        let was_issued_in = |lost: &LostPeriod| {
            lost.recovery_point < token.as_of.plus_millis(999) && token.as_of < lost.until
        };
        let may_be_renewed =
            device.refusal == Some(ServiceReason::Expired) && !device.has_ended_after_restore;
        (device.license != token.license || may_be_renewed)
            && self.lost_periods.read().iter().any(was_issued_in)
    }
}
