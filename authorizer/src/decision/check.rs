//! Authorizes one request to the protected service.

use super::activity::{Activity, Session};
use super::allowance::Target;
use super::devices::Licensed;
use super::network::{Network, home_address};
use super::refusal::Refusal;
use super::segments::{Fetch, is_segment};
use super::token::{Claims, ParsedToken, SessionId};
use super::{Authorizer, seconds};
use crate::config::{Config, Mode, NormalizedPath};
use events::ids::{AppName, DeviceId};
use events::time::Timestamp;
use nodes_api::AuthorizedPlan;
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
    /// The refusal of a path or channel limit that only reports.
    pub overruled: Option<Refusal>,
}

/// An allowed request, with what a stream needs to know about its token.
pub(super) struct Checked {
    pub allowed: Allowed,
    pub licensed: Licensed,
    pub session: Session,
    /// The request is also allowed if the device is confined.
    pub is_proved: bool,
    /// Its network counts toward the device's limit.
    pub counts_network: bool,
}

impl Authorizer {
    /// [`Authorizer::check_target`] for a request whose URI is unknown.
    pub fn check(
        &self,
        access_token: Option<&str>,
        entitlement: Option<&str>,
        client: IpAddr,
        now: Timestamp,
    ) -> Result<Allowed, Refusal> {
        self.check_target(Target::default(), access_token, entitlement, client, now)
    }

    /// Decides on a request from `client`, for a location that may require an entitlement.
    pub fn check_target(
        &self,
        target: Target<'_>,
        access_token: Option<&str>,
        entitlement: Option<&str>,
        client: IpAddr,
        now: Timestamp,
    ) -> Result<Allowed, Refusal> {
        self.check_token(target, access_token, entitlement, client, now).map(|checked| checked.allowed)
    }

    pub(super) fn check_token(
        &self,
        target: Target<'_>,
        access_token: Option<&str>,
        entitlement: Option<&str>,
        client: IpAddr,
        now: Timestamp,
    ) -> Result<Checked, Refusal> {
        let (keys, config) = (self.ready(now)?, self.config());
        let text = access_token.ok_or(Refusal::NoToken)?;
        let token = ParsedToken::new(text, &keys, &config.audience, now)?;
        if seconds(now) >= token.claims.exp {
            return Err(Refusal::TokenExpired);
        }
        let origin = token.origin(&keys);
        if keys.rotation.is_retired(origin) {
            return Err(Refusal::InvalidToken);
        }
        let (id, fingerprint) = (token.claims.sub, self.hasher.hash_one(text));
        let mut shard = self.devices.shard_of(&id);
        let activity = shard.get(&id).and_then(|device| device.activity.as_ref());
        if !activity.is_some_and(|activity| activity.has_verified(fingerprint)) {
            parking_lot::MutexGuard::unlocked(&mut shard, || token.verify_signature())?;
        }
        // A restarted authorizer, or another one, learns the first network from any of the device's tokens.
        let first =
            token.first_before(shard.get(&id).and_then(|device| device.activity.as_ref()?.first_network));
        let claims = token.claims;
        let Claims { lic: license, lctr: lease, as_of, sid, iat, exp, .. } = claims;
        let licensed = Licensed { license, lease, as_of };
        let standing = self.devices.standing(shard.get(&id), licensed)?;
        if !standing.may_continue {
            return Err(Refusal::TokenSuperseded);
        }
        let (app, network) = (app_number(&config, &claims.app)?, Network::of(client));
        let session = Session {
            id: sid,
            app,
            token: fingerprint,
            previous_token: fingerprint,
            lease,
            origin,
            is_exposed: keys.rotation.is_exposed(origin),
            renewed: iat,
            expires: exp,
            renewed_from: claims.nets.first().copied().map_or(network, Network::of),
            used: seconds(now),
            network,
        };
        let device = shard.entry(id).or_default();
        let activity = device.activity.get_or_insert_default();
        // This comes first, so that a copied token uses up none of the owner's limits.
        let counts_network = !device.is_confined
            || activity.confinement.get_or_insert_default().check(&claims, fingerprint, network, now)?;
        self.count_segment(activity, target, (&claims, client), (device.is_confined, counts_network), now)?;
        let is_proved = device.is_confined || claims.covers(network);
        activity.first_network = first.or(activity.first_network);
        self.admit(&config, activity, session, standing.min_lease, device.owner_lease)?;
        if counts_network {
            activity.networks.record(network, seconds(now), &config);
        }
        let plan = standing.plan.unwrap_or_else(|| {
            Arc::new(AuthorizedPlan { name: claims.plan, entitlements: claims.entitlements })
        });
        let overruled = self.charge(&config.limits, (activity, &session), (target, &plan.name), now)?;
        drop(shard);
        require(&plan, entitlement)?;
        Ok(Checked {
            allowed: Allowed { device: id, session: sid, plan, overruled },
            licensed,
            session,
            is_proved,
            counts_network,
        })
    }

    /// Counts the address of a request for a media segment, if `counts`. A confined device's segment has only two seats.
    fn count_segment(
        &self,
        activity: &mut Activity,
        target: Target<'_>,
        (claims, client): (&Claims, IpAddr),
        (is_confined, counts): (bool, bool),
        now: Timestamp,
    ) -> Result<(), Refusal> {
        let Some(renewer) = claims.addr.filter(|_| !target.is_later_part) else { return Ok(()) };
        let client = home_address(client);
        if client == renewer && activity.rare.as_ref().is_none_or(|rare| rare.segments.is_empty()) {
            return Ok(());
        }
        let address = self.hasher.hash_one(client);
        let fetch = Fetch { address, is_renewer: client == renewer, issued: claims.iat };
        for path in target.uris.into_iter().flatten().map(NormalizedPath::of).filter(is_segment) {
            let (segments, name) =
                (&mut activity.rare.get_or_insert_default().segments, self.hasher.hash_one(path));
            if is_confined {
                segments.seat(name, fetch, seconds(now))?;
            }
            if counts {
                segments.count(name, address, seconds(now));
            }
        }
        Ok(())
    }

    /// Whether the token names one of the cluster's keys. This tells it from the service's own credentials, and verifies nothing.
    #[must_use]
    pub fn recognizes(&self, token: &str) -> bool {
        self.keys.read().as_ref().is_some_and(|keys| keys.has_header_of(token))
    }

    /// The device to which a token was issued, even if it has expired or the device may not play.
    #[must_use]
    pub fn identify(&self, access_token: &str, now: Timestamp) -> Option<Allowed> {
        let keys = self.keys().ok()?;
        let Claims { sub, sid, .. } =
            ParsedToken::new(access_token, &keys, &self.config().audience, now).ok()?.claims;
        let plan = self.devices.shard_of(&sub).get(&sub).and_then(|device| self.devices.plan_of(device));
        Some(Allowed { device: sub, session: sid, plan: plan.unwrap_or_default(), overruled: None })
    }

    /// Applies the session limit. Checks do that too, because the session may have been opened at another authorizer, or may
    /// have been replaced while it was idle.
    pub(super) fn admit(
        &self,
        config: &Config,
        activity: &mut Activity,
        session: Session,
        min_lease: u32,
        owner_lease: u32,
    ) -> Result<(), Refusal> {
        let limit = config.limits.sessions;
        if activity.admit(session, limit, min_lease) {
            return Ok(());
        }
        // A clone with a superseded license token expires by itself, and must not count against the owner.
        let is_current = session.lease >= min_lease;
        let is_admitted = is_current && activity.admit_above_limit(session, limit, owner_lease);
        if is_current && !is_admitted && activity.may_have_restarted(&session, limit) {
            return enforce(limit.mode, Refusal::SessionStillInUse);
        }
        if is_current {
            let violations = activity.violations(&session);
            violations.sessions = violations.sessions.saturating_add(1);
        }
        self.counters.session_violations.fetch_add(1, Ordering::Relaxed);
        if is_admitted { Ok(()) } else { enforce(limit.mode, Refusal::TooManySessions) }
    }
}

/// Without a fixed list, a clone could get more sessions by inventing apps.
pub(super) fn app_number(config: &Config, app: &AppName) -> Result<u8, Refusal> {
    (0..)
        .zip(&config.apps)
        .find(|(_, known)| *known == app)
        .map(|(number, _)| number)
        .ok_or(Refusal::AppNotAllowed)
}

pub(super) fn require(plan: &AuthorizedPlan, entitlement: Option<&str>) -> Result<(), Refusal> {
    let is_granted =
        entitlement.is_none_or(|needed| plan.entitlements.iter().any(|granted| granted == needed));
    if is_granted { Ok(()) } else { Err(Refusal::EntitlementMissing) }
}

pub(super) fn enforce(mode: Mode, refusal: Refusal) -> Result<(), Refusal> {
    if mode == Mode::Enforce { Err(refusal) } else { Ok(()) }
}
