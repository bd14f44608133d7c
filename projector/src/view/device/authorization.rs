//! What an authorizer must know about a device, and what authorizers reported about it.

use super::DeviceView;
use crate::apply::projector::Projector;
use crate::state::holder::Location;
use crate::state::subscription::ends_before;
use crate::state::usage::AuthorizerKeyNumbers;
use crate::view::explanation::UsageView;
use events::ids::LicenseId;
use events::service::ServiceReason;
use events::vocabulary::authorizer::UsageKind;
use events::vocabulary::license::Plan;

/// A device's right to use the service.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Authorization<'a> {
    /// Why it may not play; the same as the `reason` of [`DeviceView::service`].
    pub refusal: Option<ServiceReason>,
    pub license: Option<(LicenseId, &'a Plan)>,
    /// A license token with a lower lease counter cannot open a session.
    pub min_lease_to_open: u32,
    /// Sessions that were opened with a lower lease counter are refused.
    pub min_lease_to_continue: u32,
    /// Its access tokens are valid only in the networks from which their session has proved the device key.
    pub confined: bool,
    /// Its owner is identified by where its terminals play, so every report must list its sessions.
    pub disputed: bool,
    /// In a dispute, the lease counter of the terminal at a home; otherwise zero.
    pub owner_lease: u32,
    /// A request has shortened its expired license since the last restore, so a token from the lost period proves no renewal.
    pub ended_after_restore: bool,
}

impl<'a> DeviceView<'a> {
    #[must_use]
    pub fn authorization(&self) -> Authorization<'a> {
        let license = self.state.license_at(self.handle);
        let plan = license.and_then(|license| self.state.plan_of(license));
        let floor = license.map(|license| license.floor).unwrap_or_default();
        let is_at_home = self.record.incidents.dispute.evidence.location() == Location::Home;
        let refusal = self.service().reason;
        Authorization {
            refusal,
            license: self.license().zip(plan),
            min_lease_to_open: floor.to_open,
            min_lease_to_continue: floor.to_continue,
            confined: self.state.is_confined(self.handle),
            disputed: self.state.needs_locations(self.handle),
            owner_lease: if is_at_home { self.record.held.lease } else { 0 },
            ended_after_restore: refusal == Some(ServiceReason::Expired)
                && self.was_shortened_after_restore(),
        }
    }

    fn was_shortened_after_restore(&self) -> bool {
        let license = self.record.license.zip(self.state.license_at(self.handle));
        license.zip(self.state.restored_at()).is_some_and(|((at, license), restored)| {
            let changes = self.state.changes_of(at).rev().take_while(|it| it.stamp >= restored);
            changes.filter_map(|it| it.before).any(|before| ends_before(license.expires, before.expires))
        })
    }

    /// Newest first.
    pub(super) fn usage(&self) -> Vec<UsageView> {
        let views = self.record.incidents.usage.iter().map(|usage| {
            let amount = usage.amount;
            let summary = match usage.kind {
                UsageKind::RateLimited => {
                    format!("{amount} requests a minute above its rate, path or channel limits")
                }
                UsageKind::TooManySessions => format!("{amount} requests a minute above its session limit"),
                UsageKind::OverShare => format!("{amount} requests a minute above its share of the service"),
                UsageKind::ManyNetworks => format!("used from {amount} networks at the same time"),
                UsageKind::WithoutHeartbeats => "used while it sent no heartbeats".to_owned(),
                UsageKind::OutdatedToken => "a copy presented an outdated license token".to_owned(),
                UsageKind::CrowdedAddress => format!("one of {amount} devices at one address"),
            };
            UsageView { kind: usage.kind.to_string(), summary, reports: usage.reports, last: usage.last }
        });
        let mut views: Vec<_> = views.collect();
        views.sort_by_key(|view| std::cmp::Reverse(view.last));
        views
    }
}

impl Projector {
    #[must_use]
    pub fn authorizer_keys(&self) -> &AuthorizerKeyNumbers {
        &self.state.additions.authorizer_keys
    }
}
