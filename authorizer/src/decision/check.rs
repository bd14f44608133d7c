//! Authorizes one request to the protected service.

use super::activity::{Activity, Session};
use super::devices::Licensed;
use super::network::Network;
use super::rate::Rate;
use super::refusal::Refusal;
use super::token::{Claims, ParsedToken, SessionId};
use super::{Authorizer, seconds};
use crate::config::Mode;
use events::ids::{AppName, DeviceId};
use events::time::Timestamp;
use nodes::api::shapes::AuthorizedPlan;
use std::hash::BuildHasher as _;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// The result for an allowed request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Allowed {
    pub device: DeviceId,
    pub session: SessionId,
    pub plan: Arc<AuthorizedPlan>,
}

impl Authorizer {
    /// Decides on a request from `client`, for a location that may require an entitlement.
    pub fn check(
        &self,
        access_token: Option<&str>,
        entitlement: Option<&str>,
        client: IpAddr,
        now: Timestamp,
    ) -> Result<Allowed, Refusal> {
        let keys = self.ready(now)?;
        let text = access_token.ok_or(Refusal::NoToken)?;
        let token = ParsedToken::new(text, &keys, &self.config.audience, now)?;
        if seconds(now) >= token.claims.exp {
            return Err(Refusal::TokenExpired);
        }
        let (id, fingerprint) = (token.claims.sub, self.hasher.hash_one(text));
        let mut shard = self.devices.shard_of(&id);
        let activity = shard.get(&id).and_then(|device| device.activity.as_ref());
        if !activity.is_some_and(|activity| activity.has_verified(fingerprint)) {
            parking_lot::MutexGuard::unlocked(&mut shard, || token.verify_signature())?;
        }
        let Claims { lic: license, lctr: lease, as_of, sid, iat, app, plan, entitlements, .. } = token.claims;
        let standing = self.devices.standing(shard.get(&id), Licensed { license, lease, as_of })?;
        if !standing.may_continue {
            return Err(Refusal::TokenSuperseded);
        }
        let (app, network) = (self.app_number(&app)?, Network::of(client));
        let session = Session {
            id: sid,
            app,
            token: fingerprint,
            previous_token: fingerprint,
            lease,
            renewed: iat,
            used: seconds(now),
            network,
        };
        let activity = shard.entry(id).or_default().activity.get_or_insert_default();
        self.admit(activity, session, standing.min_lease)?;
        activity.use_network(network, seconds(now), self.config.limits.networks.per_device);
        let limit = self.config.limits.requests;
        if !activity.requests.take(Rate::new(limit.per_second, 1, limit.burst), now) {
            let violations = activity.violations(&session);
            violations.requests = violations.requests.saturating_add(1);
            self.counters.request_violations.fetch_add(1, Ordering::Relaxed);
            enforce(limit.mode, Refusal::RateLimited)?;
        }
        drop(shard);
        let plan = standing.plan.unwrap_or_else(|| Arc::new(AuthorizedPlan { name: plan, entitlements }));
        if entitlement.is_some_and(|needed| !plan.entitlements.iter().any(|granted| granted == needed)) {
            return Err(Refusal::EntitlementMissing);
        }
        Ok(Allowed { device: id, session: sid, plan })
    }

    /// Applies the session limit. Checks do that too, because the session may have been opened at another authorizer, or may
    /// have been replaced while it was idle.
    pub(super) fn admit(
        &self,
        activity: &mut Activity,
        session: Session,
        min_lease: u32,
    ) -> Result<(), Refusal> {
        let limit = self.config.limits.sessions;
        if activity.admit(session, limit, min_lease) {
            return Ok(());
        }
        // A clone with a superseded license token expires by itself, and must not count against the owner.
        if session.lease >= min_lease {
            let violations = activity.violations(&session);
            violations.sessions = violations.sessions.saturating_add(1);
        }
        self.counters.session_violations.fetch_add(1, Ordering::Relaxed);
        enforce(limit.mode, Refusal::TooManySessions)
    }

    /// Without a fixed list, a clone could get more sessions by inventing apps.
    pub(super) fn app_number(&self, app: &AppName) -> Result<u8, Refusal> {
        (0..)
            .zip(&self.config.apps)
            .find(|(_, known)| *known == app)
            .map(|(number, _)| number)
            .ok_or(Refusal::AppNotAllowed)
    }
}

pub(super) fn enforce(mode: Mode, refusal: Refusal) -> Result<(), Refusal> {
    if mode == Mode::Enforce { Err(refusal) } else { Ok(()) }
}
