//! Hides the codes, licenses and devices of other resellers from a reseller's token. The projector checks its writes again.

use crate::api::ApiState;
use crate::api::http::refusal::Refused;
use events::ids::{CodeDigest, DeviceId, LicenseId};
use events::vocabulary::Event;
use nodes_api::RefusalCode;
use projector::Projector;

impl ApiState {
    /// The reseller to which the caller's token belongs.
    pub(in crate::api) fn reseller(&self) -> Option<&str> {
        self.caller()?.reseller.as_deref()
    }

    pub(in crate::api) fn sees_reseller(&self, name: &str) -> bool {
        self.reseller().is_none_or(|own| own.eq_ignore_ascii_case(name.trim()))
    }

    pub(in crate::api) fn sees_code(&self, projector: &Projector, code: &CodeDigest) -> bool {
        self.reseller().is_none_or(|own| projector.is_sold_by(own, code))
    }

    pub(in crate::api) fn sees_license(&self, projector: &Projector, license: &LicenseId) -> bool {
        self.sees_code(projector, &CodeDigest::from_bytes(*license.as_bytes()))
    }

    pub(in crate::api) fn sees_device(&self, projector: &Projector, device: &DeviceId) -> bool {
        self.reseller().is_none_or(|own| projector.is_available_to(own, device))
    }

    /// Refuses to sell in another reseller's name.
    pub(in crate::api) fn require_own_name(&self, reseller: &str) -> Result<(), Refused> {
        match self.reseller().filter(|_| !self.sees_reseller(reseller)) {
            None => Ok(()),
            Some(own) => Err(Refused::new(
                RefusalCode::Forbidden,
                format!("this token sells only in the name of {own}"),
                format!("set the reseller to {own}"),
            )),
        }
    }

    /// Predicts the projector's check, for a write that will not reach it in one piece.
    pub(in crate::api) fn require_in_scope(&self, event: &Event) -> Result<(), Refused> {
        let decline =
            self.reseller().and_then(|own| self.read(|projector| projector.decline_for(own, event)));
        decline.map_or(Ok(()), |decline| Err(Refused::declined(decline)))
    }

    /// Fails for a reseller's token. `what` names the part of the request that it may not use.
    pub(in crate::api) fn refuse_reseller(&self, what: &str) -> Result<(), Refused> {
        let why = || format!("a reseller's token may not use {what}");
        self.reseller()
            .map_or(Ok(()), |_| Err(Refused::new(RefusalCode::Forbidden, why(), "ask the operator")))
    }
}
