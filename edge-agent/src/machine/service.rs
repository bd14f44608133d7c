//! The cluster's notice of why the terminal may not play, and what its customer can do.

use super::core::Core;
use super::effects::AgentEvent;
use super::license;
use super::saved::SavedState;
use events::service::{CustomerAction, ServiceNotice, ServiceReason};
use events::time::Timestamp;
use serde::Serialize;

/// A service notice, with the names that the API uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct ShownService {
    pub reason: ServiceReason,
    pub action: CustomerAction,
    /// When service resumes automatically.
    pub resumes_at: Option<Timestamp>,
}

impl From<ServiceNotice> for ShownService {
    fn from(ServiceNotice { reason, action, until }: ServiceNotice) -> Self {
        ShownService { reason, action, resumes_at: Some(until).filter(|until| *until != Timestamp::ZERO) }
    }
}

impl SavedState {
    pub fn service(&self) -> Option<ServiceNotice> {
        self.service.and_then(ServiceNotice::decode)
    }
}

impl Core {
    /// Applies a verdict's service notice. A notice about the license deletes the token, as a recall does.
    pub fn learn_service(&mut self, notice: Option<ServiceNotice>) {
        let notice = notice.map(|notice| match self.has_lost_payment(notice) {
            true => ServiceNotice { action: CustomerAction::ContactSupport, ..notice },
            false => notice,
        });
        let news = notice.filter(|_| self.saved.service() != notice);
        if news.is_some_and(|news| news.reason.concerns_license() && !self.holds_lost_token(news.reason)) {
            self.delete_token();
        }
        self.show_service(notice);
    }

    pub fn show_service(&mut self, notice: Option<ServiceNotice>) {
        if self.saved.service() != notice {
            let lost_license = notice.is_some_and(|notice| notice.reason == ServiceReason::NoLicense);
            if lost_license && self.saved.newest_session().is_some() {
                self.events.push_back(AgentEvent::CodeNeeded);
            }
            self.saved.service = notice.map(ServiceNotice::encode);
            self.must_persist();
        }
    }

    /// Deletes the license token and resets the lease, so that the agent requests a new token once the license is
    /// restored, whatever its lease number is.
    pub fn delete_token(&mut self) {
        (self.saved.license_token, self.saved.lease, self.lease_asked) = (None, 0, 0);
        self.must_persist();
    }

    /// Whether a restored cluster asks for a payment that the stored token proves, or proved before it expired.
    fn has_lost_payment(&self, notice: ServiceNotice) -> bool {
        let is_paid = |end: Timestamp| end == Timestamp::ZERO || end > self.time.at_least(self.now);
        let known = ServiceNotice { action: CustomerAction::ContactSupport, ..notice };
        (notice.reason, notice.action) == (ServiceReason::Expired, CustomerAction::Renew)
            && self.saved.license_end.is_some_and(is_paid)
            && (self.saved.service() == Some(known) || self.holds_lost_token(notice.reason))
    }

    /// Whether the stored token predates a restore. The restored cluster may have lost the activation or renewal that
    /// this token proves.
    fn holds_lost_token(&self, reason: ServiceReason) -> bool {
        // A generation is the time of the restore in seconds.
        let generation = self.saved.newest_session().map_or(0, |session| session.generation.0);
        let restored = Timestamp::from_millis(u64::from(generation) * 1_000);
        let is_older = |token: &str| {
            license::check(token, self.time.current(self.now), self)
                .is_ok_and(|claims| claims.issued_at <= restored)
        };
        matches!(reason, ServiceReason::Expired | ServiceReason::NoLicense)
            && self.saved.license_token.as_deref().is_some_and(is_older)
    }
}
