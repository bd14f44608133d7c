//! Reports whether a device may play, in machine-readable codes.

use super::DeviceView;
use crate::apply::projector::Projector;
use crate::state::ledger::Hold;
use crate::state::row::marks;
use crate::view::legacy;
use crate::vocabulary::LicenseState;
use events::case_number::CaseNumber;
use events::ids::{Epoch, Slot};
use events::service::{CustomerAction, ServiceNotice, ServiceReason};
use events::time::Timestamp;
use events::vocabulary::billing::HoldName;
use events::vocabulary::challenge::extensions;
use events::vocabulary::heartbeat::condition;
use events::vocabulary::operation::Cause;
use events::vocabulary::shared::{Factor, Legitimacy};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

/// Whether a device may play. A device that cannot reach the cluster can continue until its license token expires.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct Service {
    pub may_play: bool,
    /// Why not: `stolen`, `revoked`, `banned`, `restricted`, `hardware_changed`, `paused`, `suspended`, `cancelled`,
    /// `expired` or `no_license`. Later versions may add more.
    #[cfg_attr(feature = "schema", schema(value_type = Option<String>))]
    pub reason: Option<ServiceReason>,
    /// Further reasons, which remain when the first one is gone.
    #[cfg_attr(feature = "schema", schema(value_type = Vec<String>))]
    pub also: Vec<ServiceReason>,
    /// When `may_play` changes automatically: at the end of the license, or when all reasons have ended. Null if it
    /// does not.
    pub until: Option<Timestamp>,
    /// What the customer can do about `reason`: `enter_code`, `renew`, `wait` or `contact_support`. Later versions may add more.
    #[cfg_attr(feature = "schema", schema(value_type = Option<String>))]
    pub action: Option<CustomerAction>,
    /// The case number that the customer quotes to support, if automation blocked the service.
    pub case: Option<CaseNumber>,
}

/// The key for devices that may play, in counts by reason.
pub const PLAYS: &str = "plays";

/// The devices whose service a ban may affect.
#[derive(Default)]
pub struct BannedDevices {
    sources: BTreeSet<u32>,
    slots: BTreeSet<Slot>,
}

impl Service {
    /// The notice for the terminal; `None` if it may play.
    #[must_use]
    pub fn notice(&self) -> Option<ServiceNotice> {
        Some(ServiceNotice {
            reason: self.reason?,
            action: self.action?,
            until: self.until.unwrap_or_default(),
        })
    }
}

impl Projector {
    #[must_use]
    pub fn banned_devices(&self) -> BannedDevices {
        let mut banned = BannedDevices::default();
        for ban in self.state.bans.iter() {
            match ban.source.at_gate().and_then(|who| self.state.handle_of(&who.parse().ok()?)) {
                Some(handle) => _ = banned.slots.insert(handle.slot()),
                None => banned.sources.extend(self.state.index.sources.get(&ban.source)),
            }
        }
        banned
    }

    /// Adds the devices in `slots` to `counts`, by the reason why they may not play. For most devices it reads only the
    /// row.
    pub fn count_service(
        &self,
        slots: Range<Slot>,
        banned: &BannedDevices,
        counts: &mut BTreeMap<Option<ServiceReason>, u32>,
    ) {
        for handle in self.state.handles_in(slots) {
            let row = self.state.row(handle);
            let is_plain = row.condition & condition::RESTRICTED == 0
                && !banned.sources.contains(&row.source)
                && !banned.slots.contains(&handle.slot());
            let reason = match row.legitimacy {
                Legitimacy::Legitimate if is_plain && row.has(marks::LICENSED) => None,
                Legitimacy::Provisioned if is_plain => Some(ServiceReason::NoLicense),
                _ => DeviceView::of(&self.state, handle).service().reason,
            };
            *counts.entry(reason).or_default() += 1;
        }
    }

    /// The service notice for the terminal that uses this epoch, if its agent reads one. Other terminals than the primary
    /// one are told only that the license does not play, since one of them may be the owner's.
    #[must_use]
    pub fn service_notice(&self, slot: Slot, epoch: Epoch) -> Option<ServiceNotice> {
        let device = self.device(slot).filter(|_| !legacy::omits_service_notices(&self.state))?;
        let (row, session) = self.state.speaker(device.handle, epoch);
        let is_about_license = !device.row.has(marks::LICENSED)
            && [row, device.row].iter().all(|it| it.legitimacy != Legitimacy::Restricted);
        if device.record.session.find(epoch).is_none() && !is_about_license {
            return None;
        }
        let abilities = session.find(epoch)?.link().abilities;
        extensions::is_logged(abilities, extensions::READS_SERVICE_NOTICES)
            .then(|| device.service().notice())?
    }

    /// The devices among `slots` that have no active license. Reads only their rows.
    #[must_use]
    pub fn without_active_license(&self, slots: impl Iterator<Item = Slot>) -> BTreeSet<Slot> {
        slots.filter(|slot| self.state.rows.get(*slot).is_some_and(|row| !row.has(marks::LICENSED))).collect()
    }
}

/// One reason that blocks service, with its end (zero means never) and its cause.
struct Obstacle<'a> {
    reason: ServiceReason,
    until: Timestamp,
    cause: Option<&'a Cause>,
    is_unpaid: bool,
}

impl<'a> DeviceView<'a> {
    #[must_use]
    pub fn service(&self) -> Service {
        let expires = self.state.license_at(self.handle).map(|license| license.service_ends());
        let expires = expires.filter(|end| *end != Timestamp::ZERO);
        let obstacles = self.obstacles();
        let Some(first) = obstacles.first() else {
            return Service {
                may_play: true,
                reason: None,
                also: Vec::new(),
                until: expires,
                action: None,
                case: None,
            };
        };
        let ends = obstacles.iter().map(|obstacle| obstacle.until);
        let all_end = ends.clone().all(|end| end != Timestamp::ZERO);
        let case_of = |obstacle: &Obstacle<'_>| match obstacle.cause? {
            Cause::Flag(flag) => self.state.case_of_flag(*self.state.index.flags.get(flag)?),
            Cause::Operator { .. } => None,
        };
        Service {
            may_play: false,
            reason: Some(first.reason),
            also: obstacles
                .chunk_by(|one, next| one.reason == next.reason)
                .skip(1)
                .map(|same| same[0].reason)
                .collect(),
            until: ends
                .max()
                .filter(|last| all_end && expires.is_none_or(|end| *last < end || end <= self.state.stamp)),
            action: Some(self.action_against(first)),
            case: obstacles.iter().find_map(case_of).map(|(at, _)| CaseNumber::of(at)),
        }
    }

    /// In the order in which they must be resolved: a banned device cannot redeem a code, and a restricted one gets no
    /// token.
    fn obstacles(&self) -> Vec<Obstacle<'a>> {
        let lasting = |reason| Obstacle { reason, until: Timestamp::ZERO, cause: None, is_unpaid: false };
        let ordered = |reason, order: Option<u32>| match order.and_then(|at| self.state.operations.get(at)) {
            Some(order) => Obstacle {
                reason,
                until: order.directive.expires,
                cause: Some(&order.cause),
                is_unpaid: false,
            },
            None => lasting(reason),
        };
        let incidents = &self.record.incidents;
        let is_revoked = matches!(self.legitimacy(), Legitimacy::Revoked | Legitimacy::Retired);
        let why_revoked =
            if incidents.theft.is_some() { ServiceReason::Stolen } else { ServiceReason::Revoked };
        let revoked = is_revoked.then(|| ordered(why_revoked, incidents.bound_by));
        let banned = self.ban().map(|ban| Obstacle {
            reason: ServiceReason::Banned,
            until: ban.until,
            cause: Some(&ban.cause),
            is_unpaid: false,
        });
        let is_restricted = self.legitimacy() == Legitimacy::Restricted;
        let restricted = is_restricted.then(|| ordered(ServiceReason::Restricted, incidents.bound_by));
        let hardware =
            (self.condition() & condition::RESTRICTED != 0).then(|| lasting(ServiceReason::HardwareChanged));
        let by_policy = incidents.license_held_by.map(|order| ordered(ServiceReason::Suspended, Some(order)));
        let mut obstacles: Vec<_> =
            [revoked, banned, restricted, hardware, by_policy].into_iter().flatten().collect();
        match self.record.license.zip(self.state.license_at(self.handle)) {
            Some((_, license)) if license.state == LicenseState::Active => {}
            Some((at, _)) => obstacles.extend(self.license_obstacles(at)),
            None => obstacles.push(lasting(ServiceReason::NoLicense)),
        }
        obstacles
    }

    fn license_obstacles(&self, at: u32) -> Vec<Obstacle<'a>> {
        let status = self.state.status_with(at, &self.state.ledger(at));
        // Without paid time, only the holds that paying would not end matter.
        let matters =
            |hold: &&Hold| status.is_running || hold.id.owner.is_some() && hold.id.name < HoldName::Unpaid;
        let holds = status.active_holds.iter().filter(matters).map(|hold| Obstacle {
            reason: if hold.id.name == HoldName::Pause {
                ServiceReason::Paused
            } else {
                ServiceReason::Suspended
            },
            until: if Some(hold.until) < status.service_ends() {
                hold.until.to_expiry()
            } else {
                Timestamp::ZERO
            },
            cause: None,
            is_unpaid: hold.id.name == HoldName::Unpaid,
        });
        let is_cancelled = status.cancelled_at.is_some_and(|end| end <= self.state.stamp);
        let is_overdue = status.active_holds.iter().any(|hold| hold.id.name == HoldName::Unpaid);
        let ended = (!status.is_running).then(|| Obstacle {
            reason: if is_cancelled { ServiceReason::Cancelled } else { ServiceReason::Expired },
            until: status.paid_again_at.unwrap_or_default(),
            cause: None,
            // A customer who has paid for a later period must not be asked to pay again.
            is_unpaid: status.paid_again_at.is_none() || is_overdue,
        });
        holds.chain(ended).collect()
    }

    fn action_against(&self, obstacle: &Obstacle<'_>) -> CustomerAction {
        match obstacle.reason {
            ServiceReason::NoLicense => CustomerAction::EnterCode,
            ServiceReason::Restricted if self.asks(self.epoch()).has(Factor::Code) => {
                CustomerAction::EnterCode
            }
            _ if obstacle.is_unpaid => CustomerAction::Renew,
            _ if obstacle.until != Timestamp::ZERO => CustomerAction::Wait,
            _ => CustomerAction::ContactSupport,
        }
    }
}
