//! State for the terminal's screen: why the terminal may not play, and the progress of an activation code.

use super::Machine;
use super::effects::Standing;
use super::phase::Phase;
use super::service::ShownService;
use events::license::LicenseRefusal;
use events::service::{CustomerAction, ServiceNotice, ServiceReason};
use events::time::Timestamp;
use events::vocabulary::shared::Legitimacy;
use serde::{Deserialize, Serialize};

/// Why the terminal may not play.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub enum WhyNot {
    /// The boot check failed.
    Hardware,
    Revoked,
    Restricted,
    /// The cluster has not said yet whether the terminal has a license: the agent has no state, or has just woken.
    Connecting,
    NotActivated,
    NoLicense,
    Expired,
    NotAuthentic,
    /// The device is bound to a hardware key that this terminal cannot sign with.
    HardwareKey,
    /// The terminal cannot save its state, so it cannot get a license token.
    Storage,
    /// A reason added by a newer agent. Only clients produce this value, when they parse a response.
    #[serde(other)]
    Other,
}

/// Where a pending activation code is stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PendingCode {
    /// The code is waiting for a ticket, and is lost if the agent exits.
    InMemory,
    /// The code is sealed on flash, and the next start continues with it.
    OnFlash,
}

impl Machine {
    /// The reason behind a refusal of [`Machine::license`].
    #[must_use]
    pub fn why_not(&self, refused: LicenseRefusal) -> WhyNot {
        let (core, reason) = (&self.core, self.core.saved.service().map(|notice| notice.reason));
        match refused {
            _ if core.check.standing == Standing::Restricted => WhyNot::Hardware,
            _ if core.has_storage_failed && refused != LicenseRefusal::Restricted => WhyNot::Storage,
            _ if core.lacks_hardware_key() => WhyNot::HardwareKey,
            LicenseRefusal::Restricted if core.saved.legitimacy == Legitimacy::Revoked => WhyNot::Revoked,
            LicenseRefusal::Restricted => WhyNot::Restricted,
            // A revoked terminal gets here, without being restricted, only if it has no session.
            _ if matches!(reason, Some(ServiceReason::Revoked | ServiceReason::Stolen)) => WhyNot::Revoked,
            _ if reason == Some(ServiceReason::NoLicense) => WhyNot::NotActivated,
            LicenseRefusal::Unavailable => WhyNot::Connecting,
            // No renewal can come for an activation that a restore has lost.
            LicenseRefusal::Expired if core.saved.has_lost_activation() => WhyNot::NotActivated,
            LicenseRefusal::Expired => WhyNot::Expired,
            LicenseRefusal::NotAuthentic => WhyNot::NotAuthentic,
            _ if core.saved.newest_session().is_some() => WhyNot::NoLicense,
            _ if self.wants_code() || self.pending_code().is_some() => WhyNot::NotActivated,
            _ if reason.is_some() => WhyNot::NoLicense,
            _ => WhyNot::Connecting,
        }
    }

    /// The cluster's reason why the terminal may not play, or else the agent's own.
    #[must_use]
    pub fn service(&self, why_not: WhyNot) -> Option<ShownService> {
        let told = self.core.saved.service();
        let until = self.core.saved.case.map_or(Timestamp::ZERO, |case| case.until);
        let (reason, action, until) = match (why_not, told) {
            (WhyNot::Hardware, None) => {
                (ServiceReason::HardwareChanged, CustomerAction::ContactSupport, Timestamp::ZERO)
            }
            (WhyNot::Storage, _) => return None,
            (_, Some(told)) => return Some(told.into()),
            (WhyNot::Revoked, _) => (ServiceReason::Revoked, CustomerAction::ContactSupport, Timestamp::ZERO),
            (WhyNot::Restricted, _) if self.code_asked() => {
                (ServiceReason::Restricted, CustomerAction::EnterCode, until)
            }
            (WhyNot::Restricted, _) if until != Timestamp::ZERO => {
                (ServiceReason::Restricted, CustomerAction::Wait, until)
            }
            (WhyNot::Restricted, _) => (ServiceReason::Restricted, CustomerAction::ContactSupport, until),
            (WhyNot::NotActivated, _) => {
                (ServiceReason::NoLicense, CustomerAction::EnterCode, Timestamp::ZERO)
            }
            _ => return None,
        };
        Some(ServiceNotice { reason, action, until }.into())
    }

    /// When the license of the latest token ends, if known; zero means never.
    #[must_use]
    pub fn license_ends(&self) -> Option<Timestamp> {
        self.core.saved.license_end
    }

    /// Whether the screen should ask for the activation code now.
    #[must_use]
    pub fn wants_code(&self) -> bool {
        let is_wanted = self.core.saved.code_asked
            || self.core.refusals.is_locked_out(self.core.now)
            || match self.core.saved.service() {
                Some(notice) => notice.action == CustomerAction::EnterCode,
                None => matches!(self.phase, Phase::AwaitingCode(_)) && !self.core.distrusts_pre_shared_key(),
            };
        is_wanted && self.may_redeem() && self.pending_code().is_none() && !self.core.has_storage_failed
    }

    /// Whether the machine would accept an activation code now.
    #[must_use]
    pub fn may_redeem(&self) -> bool {
        self.core.may_redeem()
    }

    #[must_use]
    pub fn pending_code(&self) -> Option<PendingCode> {
        if matches!(&self.phase, Phase::Hello(hello) if hello.has_code()) {
            return Some(PendingCode::InMemory);
        }
        let is_sealed = self.core.saved.activation.as_ref().is_some_and(|activation| activation.has_code);
        (is_sealed && self.may_redeem()).then_some(PendingCode::OnFlash)
    }

    /// The stored license token, unchecked.
    #[must_use]
    pub fn stored_token(&self) -> Option<&str> {
        self.core.saved.license_token.as_deref()
    }
}
