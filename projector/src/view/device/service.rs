//! Whether a device may play, in codes that a program can act on.

use super::DeviceView;
use crate::vocabulary::LicenseState;
use events::case_number::CaseNumber;
use events::time::Timestamp;
use events::vocabulary::heartbeat::condition;
use events::vocabulary::operation::Cause;
use events::vocabulary::shared::{Factor, Legitimacy};
use serde::{Deserialize, Serialize};

/// Whether a device may play. One that does not hear the cluster can go on until its license token ends.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct Service {
    pub may_play: bool,
    /// Why not: `revoked`, `banned`, `restricted`, `hardware_changed`, `suspended`, `cancelled`, `expired` or `no_license`. Later
    /// versions may add more.
    #[cfg_attr(feature = "schema", schema(value_type = Option<String>))]
    pub reason: Option<ServiceReason>,
    /// Further reasons, which remain when the first one is gone.
    #[cfg_attr(feature = "schema", schema(value_type = Vec<String>))]
    pub also: Vec<ServiceReason>,
    /// When `may_play` changes by itself: the end of the license, or of all reasons. Null if it does not.
    pub until: Option<Timestamp>,
    /// What the customer can do about `reason`: `enter_code`, `renew`, `wait` or `contact_support`. Later versions may add more.
    #[cfg_attr(feature = "schema", schema(value_type = Option<String>))]
    pub action: Option<CustomerAction>,
    /// The number that the customer tells support, if automation took the service.
    pub case: Option<CaseNumber>,
}

/// Why a device may not play.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ServiceReason {
    Revoked,
    /// Its connection is refused.
    Banned,
    Restricted,
    /// Its boot check does not find the hardware that was burned.
    HardwareChanged,
    Suspended,
    Cancelled,
    Expired,
    NoLicense,
    /// A reason of a later version.
    #[serde(other)]
    Other,
}

/// What the customer can do to play again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum CustomerAction {
    /// Type the activation code at the terminal.
    EnterCode,
    /// Buy a renewal, or a new code.
    Renew,
    Wait,
    ContactSupport,
    /// An action of a later version.
    #[serde(other)]
    Other,
}

/// One reason, with its end (zero is none) and its cause.
struct Obstacle<'a> {
    reason: ServiceReason,
    until: Timestamp,
    cause: Option<&'a Cause>,
}

impl<'a> DeviceView<'a> {
    #[must_use]
    pub fn service(&self) -> Service {
        let expires = self.state.license_at(self.slot).map(|license| license.expires);
        let expires = expires.filter(|end| *end != Timestamp::ZERO);
        let obstacles = self.obstacles();
        let Some((first, others)) = obstacles.split_first() else {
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
            also: others.iter().map(|obstacle| obstacle.reason).collect(),
            until: ends.max().filter(|last| all_end && expires.is_none_or(|end| *last < end)),
            action: Some(self.action_against(first)),
            case: obstacles.iter().find_map(case_of).map(|(at, _)| CaseNumber::of(at)),
        }
    }

    /// In the order in which they must go: a banned device cannot redeem a code, and a restricted one gets no token.
    fn obstacles(&self) -> Vec<Obstacle<'a>> {
        let lasting = |reason| Obstacle { reason, until: Timestamp::ZERO, cause: None };
        let ordered = |reason, order: Option<u32>| match order.and_then(|at| self.state.operations.get(at)) {
            Some(order) => Obstacle { reason, until: order.directive.expires, cause: Some(&order.cause) },
            None => lasting(reason),
        };
        let incidents = &self.record.incidents;
        let is_revoked = matches!(self.legitimacy(), Legitimacy::Revoked | Legitimacy::Retired);
        let revoked = is_revoked.then(|| ordered(ServiceReason::Revoked, incidents.bound_by));
        let banned = self.ban().map(|ban| Obstacle {
            reason: ServiceReason::Banned,
            until: ban.until,
            cause: Some(&ban.cause),
        });
        let is_restricted = self.legitimacy() == Legitimacy::Restricted;
        let restricted = is_restricted.then(|| ordered(ServiceReason::Restricted, incidents.bound_by));
        let hardware =
            (self.condition() & condition::RESTRICTED != 0).then(|| lasting(ServiceReason::HardwareChanged));
        let is_cancelled = || self.record.license.is_some_and(|at| self.state.cancellation(at).is_some());
        let license = match self.state.license_at(self.slot).map(|license| license.state) {
            Some(LicenseState::Active) => None,
            Some(LicenseState::Suspended) => {
                Some(ordered(ServiceReason::Suspended, incidents.license_held_by))
            }
            Some(LicenseState::Expired) if is_cancelled() => Some(lasting(ServiceReason::Cancelled)),
            Some(LicenseState::Expired) => Some(lasting(ServiceReason::Expired)),
            None => Some(lasting(ServiceReason::NoLicense)),
        };
        [revoked, banned, restricted, hardware, license].into_iter().flatten().collect()
    }

    fn action_against(&self, obstacle: &Obstacle<'_>) -> CustomerAction {
        match obstacle.reason {
            ServiceReason::NoLicense => CustomerAction::EnterCode,
            ServiceReason::Restricted if self.asks(self.epoch()).has(Factor::Code) => {
                CustomerAction::EnterCode
            }
            ServiceReason::Cancelled | ServiceReason::Expired => CustomerAction::Renew,
            _ if obstacle.until != Timestamp::ZERO => CustomerAction::Wait,
            _ => CustomerAction::ContactSupport,
        }
    }
}
