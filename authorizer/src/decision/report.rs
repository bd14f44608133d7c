//! Ends a reporting window: collects violations and active sessions, and forgets what is no longer in use.

use super::activity::Activity;
use super::check::Allowed;
use super::network::Network;
use super::network_usage::OPEN_ENDED_REPORTS;
use super::{Authorizer, seconds};
use crate::config::{AuthorizerMode, Config};
use events::ids::DeviceId;
use events::time::Timestamp;
use nodes_api::{DeviceLimit, LimitViolation, ReportedSession, SESSIONS_MAX, UsageReport};
use parking_lot::Mutex;
use projector::view::CROWD_MIN;
use std::cmp::Reverse;
use std::collections::HashMap;
use std::hash::BuildHasher as _;
use std::sync::atomic::Ordering;

/// A session is forgotten after this many seconds without a request, or after `idle_after` if that is longer.
const SESSION_SECONDS: u32 = 600;
/// The maximum number of rejected sessions in one report.
const REFUSED_MAX: usize = 2_000;
/// The maximum number of sessions from one network in a report, so that one carrier does not fill it.
const SESSIONS_OF_NETWORK_MAX: u32 = 500;
/// Networks are counted in a table of this size. A collision only makes a network look more crowded.
const NETWORK_COUNTERS: usize = 1 << 20;

/// Verified session requests that were rejected for a superseded license token or for the session limit, with that token's lease
/// counter.
#[derive(Default)]
pub(super) struct RefusedSessions(Mutex<HashMap<(DeviceId, Network), u32>>);

impl RefusedSessions {
    pub(super) fn clear(&self) {
        self.0.lock().clear();
    }

    pub(super) fn add(&self, device: DeviceId, network: Network, lease: u32) {
        let mut refused = self.0.lock();
        if refused.len() < REFUSED_MAX {
            refused.insert((device, network), lease);
        }
    }
}

impl Authorizer {
    /// Records that a queue has refused a request of a device that is far above its share.
    pub fn count_over_share(&self, request: &Allowed) {
        self.counters.share_violations.fetch_add(1, Ordering::Relaxed);
        let mut shard = self.devices.shard_of(&request.device);
        if let Some(activity) = shard.get_mut(&request.device).and_then(|device| device.activity.as_mut())
            && let Some(session) = activity.sessions.iter().find(|it| it.id == request.session).copied()
        {
            let violations = activity.violations(&session);
            violations.over_share = violations.over_share.saturating_add(1);
        }
    }

    /// The report about the window that ends now. Call it once in each `report_interval`.
    pub fn take_report(&self, instance: &str, now: Timestamp) -> UsageReport {
        let config = self.config();
        self.attempts.forget_full(config.limits.failed_attempts, now);
        let (now, window_seconds) = (seconds(now), config.report_interval);
        let since = now.saturating_sub(window_seconds);
        let kept_for = SESSION_SECONDS.max(config.limits.sessions.idle_after);
        let (mut violations, mut crowds, mut active) = (Vec::new(), Crowds::default(), 0);
        for mut shard in self.devices.shards() {
            for (id, device) in shard.iter_mut() {
                let Some(activity) = &mut device.activity else { continue };
                activity.discard_exposed_evidence();
                let before = violations.len();
                // One copied token must not seem to outlast its lifetime.
                let reports = if device.hardware_key.is_some() { 1 } else { OPEN_ENDED_REPORTS };
                let open_ended_since = now.saturating_sub(reports * window_seconds);
                let networks =
                    activity.networks.above(config.limits.networks.per_device, since, open_ended_since);
                let networks =
                    networks.max(activity.rare.as_mut().and_then(|it| it.segments.take_crowd(now)));
                Self::collect_violations(*id, activity, networks, &mut violations);
                if violations.len() > before
                    && device.hardware_key.is_some()
                    && !Self::outlasts_a_token(&config, activity, now)
                {
                    violations.truncate(before);
                }
                activity.earlier_proof.take_if(|session| session.used < since);
                activity.sessions.retain(|session| session.used.abs_diff(now) <= kept_for);
                activity
                    .sessions
                    .iter()
                    .filter(|session| session.used >= since)
                    .for_each(|used| crowds.add(used.network));
                if activity.sessions.is_empty() {
                    device.activity = None;
                } else {
                    active += 1;
                }
            }
        }
        self.counters.active_devices.store(active, Ordering::Relaxed);
        let refused = std::mem::take(&mut *self.refused_sessions.0.lock()).into_iter().map(
            |((device, network), lease)| ReportedSession {
                device,
                address: network.address(),
                lease,
                age_seconds: 0,
                renewed_seconds_ago: 0,
                refused: true,
                proved: false,
            },
        );
        let mut sessions: Vec<_> = refused.collect();
        match config.mode {
            AuthorizerMode::Enforce => self.sample_sessions(&crowds, since, now, &mut sessions),
            AuthorizerMode::Shadow => (violations, sessions) = (Vec::new(), Vec::new()),
        }
        UsageReport {
            instance: instance.to_owned(),
            window_seconds,
            violations: by_priority(violations),
            sessions,
        }
    }

    /// A clone of a hardware-bound terminal's memory has its access token, but cannot renew it. Only violations that
    /// outlast a token therefore show that the terminal itself is involved.
    fn outlasts_a_token(config: &Config, activity: &mut Activity, now: u32) -> bool {
        let longest = config.token_lifetime + 2 * config.report_interval;
        let violating = &mut activity.rare.get_or_insert_default().violating;
        let going_on = violating.filter(|(_, last)| now.saturating_sub(*last) <= longest);
        let first = going_on.map_or(now, |(first, _)| first);
        *violating = Some((first, now));
        now.saturating_sub(first) > longest
    }

    fn collect_violations(
        device: DeviceId,
        activity: &mut Activity,
        networks: Option<u32>,
        into: &mut Vec<LimitViolation>,
    ) {
        let mut add = |limit, amount, lease, network: Network| {
            into.extend((amount > 0).then(|| LimitViolation {
                device,
                limit,
                amount,
                lease,
                address: Some(network.address()),
            }));
        };
        if let Some(seen) = activity.violations.take() {
            add(DeviceLimit::Requests, seen.requests, seen.lease, seen.network);
            add(DeviceLimit::Sessions, seen.sessions, seen.lease, seen.network);
            add(DeviceLimit::Share, seen.over_share, seen.lease, seen.network);
        }
        if let Some(networks) = networks
            && let Some(newest) = activity.sessions.iter().max_by_key(|session| session.lease)
        {
            add(DeviceLimit::Networks, networks, newest.lease, newest.network);
        }
    }

    /// Adds the sessions that were used in the window. If they do not fit, each report takes a new sample of whole
    /// networks, and crowded networks get half of the space. Disputed devices are in every sample. The cluster uses the
    /// sessions to detect clones, so hardware-bound devices are omitted.
    fn sample_sessions(&self, crowds: &Crowds, since: u32, now: u32, into: &mut Vec<ReportedSession>) {
        let room = (SESSIONS_MAX - REFUSED_MAX) as u64;
        let [crowded, others] = crowds.totals;
        let room_for = |rest: u64| (room / 2).max(room.saturating_sub(rest));
        let mut taken = HashMap::<Network, u32>::new();
        for shard in self.devices.shards() {
            let unbound = shard.iter().filter(|(_, device)| device.hardware_key.is_none());
            for (device, is_disputed, activity) in
                unbound.filter_map(|(id, device)| Some((*id, device.is_disputed, device.activity.as_ref()?)))
            {
                let sessions =
                    activity.sessions.iter().chain(activity.earlier_proof.as_deref().filter(|_| is_disputed));
                for session in sessions.filter(|it| it.used >= since && !it.is_exposed) {
                    let (all, room) = match crowds.is_crowded(session.network) {
                        true => (crowded, room_for(others)),
                        false => (others, room_for(crowded)),
                    };
                    if into.len() == SESSIONS_MAX
                        || !is_disputed
                            && all > room
                            && self.hasher.hash_one((session.network, now)) % all >= room
                    {
                        continue;
                    }
                    let taken = taken.entry(session.network).or_default();
                    *taken += 1;
                    into.extend((is_disputed || *taken <= SESSIONS_OF_NETWORK_MAX).then(|| {
                        ReportedSession {
                            device,
                            address: if is_disputed { session.renewed_from } else { session.network }
                                .address(),
                            lease: session.lease,
                            age_seconds: now.saturating_sub(activity.since),
                            renewed_seconds_ago: now.saturating_sub(session.renewed),
                            refused: false,
                            proved: is_disputed,
                        }
                    }));
                }
            }
        }
    }
}

/// Puts the largest violations of each limit first, because a long report is sent in parts, and the first part uses up
/// the log budget. Among similar amounts, the order is the same in every report.
fn by_priority(mut violations: Vec<LimitViolation>) -> Vec<LimitViolation> {
    violations.sort_unstable_by_key(|it| (it.limit, Reverse(it.amount.checked_ilog2()), it.device));
    let by_limit = violations.chunk_by(|one, other| one.limit == other.limit);
    let mut ranked = Vec::from_iter(by_limit.flat_map(|of_limit| of_limit.iter().enumerate()));
    ranked.sort_by_key(|(rank, _)| *rank);
    ranked.into_iter().map(|(_, violation)| *violation).collect()
}

/// The number of active sessions in each network, in constant memory.
struct Crowds {
    counters: Vec<u16>,
    /// The number of sessions in crowded networks, and in all other networks.
    totals: [u64; 2],
    hasher: std::hash::RandomState,
}

impl Default for Crowds {
    fn default() -> Self {
        Crowds { counters: vec![0; NETWORK_COUNTERS], totals: [0; 2], hasher: std::hash::RandomState::new() }
    }
}

impl Crowds {
    fn position(&self, network: Network) -> usize {
        self.hasher.hash_one(network) as usize % NETWORK_COUNTERS
    }

    fn add(&mut self, network: Network) {
        let at = self.position(network);
        let count = &mut self.counters[at];
        let class = |count: u16| usize::from(usize::from(count) < CROWD_MIN);
        self.totals[class(*count)] -= u64::from(*count);
        *count += u16::from(u32::from(*count) < SESSIONS_OF_NETWORK_MAX);
        self.totals[class(*count)] += u64::from(*count);
    }

    fn is_crowded(&self, network: Network) -> bool {
        usize::from(self.counters[self.position(network)]) >= CROWD_MIN
    }
}
