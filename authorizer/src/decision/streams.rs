//! Tracks the long responses and WebSockets that the relay has open, and decides when each must end.
//!
//! The table of streams is always locked before a shard of the device table.

use super::activity::Session;
use super::allowance::Target;
use super::check::{Allowed, Checked, enforce, require};
use super::devices::{Device, Licensed};
use super::network::Network;
use super::refusal::Refusal;
use super::renewals::Renewal;
use super::rotation::{KeyOrigin, Rotation};
use super::token::SessionId;
use super::{Authorizer, seconds};
use crate::config::Config;
use events::ids::DeviceId;
use events::time::Timestamp;
use nodes_api::StreamKeys;
use parking_lot::Mutex;
use std::collections::{BTreeSet, HashMap};
use std::net::IpAddr;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Weak};
use tokio::sync::SetOnce;

/// Entering the activation code also supersedes the owner's license token. The owner's player has this long to renew.
const SUPERSEDED_GRACE_SECONDS: u32 = 10;
/// The most responses of one session that do not count as streams yet. The local proxy has as many connections.
const UNCOUNTED_MAX: usize = 128;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StreamKind {
    Response,
    WebSocket,
}

#[derive(Clone, Copy, Debug)]
pub struct StreamRequest<'a> {
    pub kind: StreamKind,
    pub path: Option<&'a str>,
    /// It continues a stream that has ended. It replaces no other, or the streams of a device would replace each other forever.
    pub is_resumed: bool,
    /// See [`Target::is_later_part`].
    pub is_later_part: bool,
}

impl From<StreamKind> for StreamRequest<'_> {
    fn from(kind: StreamKind) -> Self {
        StreamRequest { kind, path: None, is_resumed: false, is_later_part: false }
    }
}

/// The relay's handle of an open stream. Dropping it frees the stream's slot.
#[derive(Debug, Default)]
pub struct Stream {
    has_traffic: AtomicBool,
    bytes: AtomicUsize,
    end: SetOnce<Refusal>,
}

impl Stream {
    /// A stream without traffic may belong to a terminal that has gone, so it does not count as use of a network or session.
    pub fn record_traffic(&self) {
        self.has_traffic.store(true, Ordering::Relaxed);
    }

    pub fn record_bytes(&self, bytes: usize) {
        self.record_traffic();
        self.bytes.fetch_add(bytes, Ordering::Relaxed);
    }

    #[must_use]
    pub fn bytes(&self) -> usize {
        self.bytes.load(Ordering::Relaxed)
    }

    /// Why the stream must end, if it must.
    #[must_use]
    pub fn end_reason(&self) -> Option<Refusal> {
        self.end.get().copied()
    }

    /// Waits until the stream must end.
    pub async fn ended(&self) -> Refusal {
        *self.end.wait().await
    }
}

/// The streams of each device, oldest first.
#[derive(Default)]
pub(super) struct StreamTable(Mutex<HashMap<DeviceId, Vec<Tracked>>>);

/// Times are seconds since 1970.
struct Tracked {
    handle: Weak<Stream>,
    kind: StreamKind,
    /// The session that opened it, until it counts toward the stream limit.
    uncounted: Option<Session>,
    session: SessionId,
    network: Network,
    /// The stream may continue if the device is confined.
    is_proved: bool,
    counts_network: bool,
    entitlements: Vec<String>,
    licensed: Licensed,
    /// The expiry of the latest access token that extended the stream.
    expires: u32,
    /// The keys behind that token.
    origin: KeyOrigin,
    superseded_since: Option<u32>,
    /// The number of key revocations before the stream was opened.
    key_revocations: u64,
}

impl Tracked {
    fn end(&self, reason: Refusal) {
        if let Some(stream) = self.handle.upgrade() {
            let _ = stream.end.set(reason);
        }
    }
}

impl Authorizer {
    /// [`Authorizer::open_response`] for a response that is known to be long.
    pub fn open_stream(
        &self,
        request: StreamRequest<'_>,
        access_token: Option<&str>,
        entitlements: &[String],
        client: IpAddr,
        now: Timestamp,
    ) -> Result<(Allowed, Arc<Stream>), Refusal> {
        self.open_response(request, access_token, entitlements, client, now)
            .inspect(|(allowed, stream)| self.count_stream(allowed.device, stream))
    }

    /// Decides on a request like [`Authorizer::check`], and tracks the response. It may be short, so it replaces no stream yet.
    pub fn open_response(
        &self,
        request: StreamRequest<'_>,
        access_token: Option<&str>,
        entitlements: &[String],
        client: IpAddr,
        now: Timestamp,
    ) -> Result<(Allowed, Arc<Stream>), Refusal> {
        // Read first, so that a revocation during the check ends the stream.
        let key_revocations = self.key_revocations.load(Ordering::Acquire);
        let target = Target {
            uris: [request.path.map(str::as_bytes), None],
            is_recheck: false,
            is_later_part: request.is_later_part,
        };
        let kind = request.kind;
        let Checked { allowed, licensed, session, is_proved, counts_network } =
            self.check_token(target, access_token, None, client, now)?;
        entitlements.iter().try_for_each(|name| require(&allowed.plan, Some(name)))?;
        let (limit, handle) = (self.config().limits.streams, Arc::default());
        let mut table = self.streams.0.lock();
        let streams = table.entry(allowed.device).or_default();
        streams.retain(|stream| stream.handle.strong_count() > 0);
        let uncounted = streams.iter().filter(|it| it.session == session.id && it.uncounted.is_some());
        let counted = streams.iter().filter(|it| it.uncounted.is_none());
        if streams.len() >= limit.per_device as usize
            && (uncounted.count() >= UNCOUNTED_MAX
                || request.is_resumed && counted.count() >= limit.per_device as usize
                || replaceable(&Vec::from_iter(&*streams), kind, &session, &self.rotation()).is_none())
        {
            enforce(limit.mode, Refusal::TooManyStreams).inspect_err(|_| {
                self.counters.stream_violations.fetch_add(1, Ordering::Relaxed);
            })?;
        }
        streams.push(Tracked {
            handle: Arc::downgrade(&handle),
            kind,
            session: allowed.session,
            network: Network::of(client),
            is_proved,
            counts_network,
            entitlements: entitlements.to_vec(),
            licensed,
            expires: session.expires,
            origin: session.origin,
            superseded_since: None,
            key_revocations,
            uncounted: Some(session),
        });
        Ok((allowed, handle))
    }

    /// Applies the stream limit to a response that has turned out to be long.
    pub fn count_stream(&self, device: DeviceId, handle: &Arc<Stream>) {
        let (limit, mut table) = (self.config().limits.streams, self.streams.0.lock());
        let Some(streams) = table.get_mut(&device) else { return };
        streams.retain(|stream| stream.handle.strong_count() > 0);
        let Some(new) = streams.iter().position(|it| it.handle.as_ptr() == Arc::as_ptr(handle)) else {
            return;
        };
        let counted = Vec::from_iter((0..streams.len()).filter(|at| streams[*at].uncounted.is_none()));
        let Some(session) =
            streams[new].uncounted.take().filter(|_| counted.len() >= limit.per_device as usize)
        else {
            return;
        };
        self.counters.stream_violations.fetch_add(1, Ordering::Relaxed);
        if let Err(refusal) = enforce(limit.mode, Refusal::TooManyStreams) {
            let others = Vec::from_iter(counted.iter().map(|at| &streams[*at]));
            let at = replaceable(&others, streams[new].kind, &session, &self.rotation());
            // A channel that the viewer has left may be counted after its successor.
            let is_successor = |at: &usize| *at > new && streams[*at].session == session.id;
            let replaced =
                streams.remove(at.map(|at| counted[at]).filter(|at| !is_successor(at)).unwrap_or(new));
            replaced.end(refusal);
            let mut shard = self.devices.shard_of(&device);
            if let Some(activity) = shard.get_mut(&device).and_then(|it| it.activity.as_mut()) {
                activity.networks.interrupt(replaced.network);
            }
        }
    }

    /// Ends the streams that may not continue, and records the others as activity. Call it several times a second.
    pub fn review_streams(&self, now: Timestamp) {
        let (config, ready) = (self.config(), self.ready(now).map(drop));
        self.streams.0.lock().retain(|id, streams| {
            let mut shard = self.devices.shard_of(id);
            streams.retain_mut(|stream| {
                let Some(handle) = stream.handle.upgrade() else { return false };
                if let Err(reason) =
                    ready.and_then(|()| self.review(stream, shard.get(id), &config, seconds(now)))
                {
                    stream.end(reason);
                    return false;
                }
                if handle.has_traffic.swap(false, Ordering::Relaxed)
                    && let Some(Device { activity: Some(activity), .. }) = shard.get_mut(id)
                {
                    activity.keep_in_use(stream.session, seconds(now));
                    activity.was_exposed |= self.rotation().is_exposed(stream.origin);
                    if stream.counts_network {
                        activity.networks.record(stream.network, seconds(now), &config);
                    }
                }
                true
            });
            !streams.is_empty()
        });
    }

    fn review(
        &self,
        stream: &mut Tracked,
        device: Option<&Device>,
        config: &Config,
        now: u32,
    ) -> Result<(), Refusal> {
        if stream.key_revocations != self.key_revocations.load(Ordering::Acquire) {
            return Err(Refusal::InvalidToken);
        }
        if let Some(renewal) = Renewal::of(device, stream.session) {
            self.extend(stream, device, renewal);
        }
        if self.rotation().is_retired(stream.origin) {
            return Err(Refusal::InvalidToken);
        }
        let standing = self.devices.standing(device, stream.licensed)?;
        if !stream.is_proved && device.is_some_and(|device| device.is_confined) {
            return Err(Refusal::WrongNetwork);
        }
        if let Some(plan) = &standing.plan {
            stream.entitlements.iter().try_for_each(|name| require(plan, Some(name)))?;
        }
        stream.superseded_since = (!standing.may_continue).then(|| stream.superseded_since.unwrap_or(now));
        if stream.superseded_since.is_some_and(|since| since.abs_diff(now) >= SUPERSEDED_GRACE_SECONDS) {
            return Err(Refusal::LicenseTokenSuperseded);
        }
        if now >= stream.expires.saturating_add(config.relay.grace) {
            return Err(Refusal::TokenExpired);
        }
        Ok(())
    }

    /// A clone may have copied the owner's session too. So once a stream's license token is superseded, only a renewal from
    /// the stream's own network extends it.
    fn extend(&self, stream: &mut Tracked, device: Option<&Device>, renewal: Renewal) {
        let is_news = (renewal.expires, renewal.lease, renewal.origin)
            > (stream.expires, stream.licensed.lease, stream.origin);
        let Some(device) = device.filter(|_| is_news) else { return };
        let Ok(standing) = self.devices.standing(Some(device), stream.licensed) else { return };
        let is_same_network = renewal.network == stream.network;
        stream.is_proved |= renewal.network.is_near(stream.network);
        if is_same_network || standing.may_open {
            (stream.expires, stream.origin) = (renewal.expires, renewal.origin);
        }
        if is_same_network && standing.plan.is_some() {
            (stream.licensed.license, stream.licensed.lease) = (device.license, renewal.lease);
        }
    }

    #[must_use]
    pub fn stream_keys(&self) -> Option<StreamKeys> {
        let table = self.streams.0.lock();
        let origins = || table.values().flatten().map(|stream| stream.origin);
        Some(StreamKeys {
            key_set: origins().map(|it| it.key_set).min()?,
            ticket_key: origins().map(|it| it.ticket_key).min()?,
        })
    }

    /// The sessions of open streams whose renewal is due.
    pub(super) fn sessions_awaiting_renewal(&self, now: Timestamp) -> BTreeSet<(DeviceId, SessionId)> {
        let soon = seconds(now).saturating_add(self.config().token_lifetime / 2);
        let table = self.streams.0.lock();
        let streams = table.iter().flat_map(|(id, streams)| streams.iter().map(move |stream| (*id, stream)));
        streams
            .filter(|(_, stream)| stream.expires <= soon || stream.superseded_since.is_some())
            .map(|(id, stream)| (id, stream.session))
            .collect()
    }

    /// Applies a renewal that another authorizer has seen.
    pub(super) fn extend_streams(&self, id: DeviceId, session: SessionId, renewal: Renewal) {
        let mut table = self.streams.0.lock();
        let mut shard = self.devices.shard_of(&id);
        for stream in table.get_mut(&id).into_iter().flatten().filter(|stream| stream.session == session) {
            self.extend(stream, shard.get(&id), renewal);
        }
        // Otherwise, usage reports would show a session that keeps using an outdated license token.
        if let Some(activity) = shard.get_mut(&id).and_then(|device| device.activity.as_mut()) {
            activity
                .sessions
                .iter_mut()
                .filter(|known| known.id == session)
                .for_each(|known| renewal.apply_to(known, &self.rotation()));
        }
    }
}

/// The stream that gives way at the limit: the session's own oldest, preferably of the same kind, so that changing
/// channels does not close the app's WebSocket. A restarted player's session has none. It replaces a stream with an older
/// license token, or one of a session that has several. Exposed streams give way to others, and never the reverse.
fn replaceable(
    streams: &[&Tracked],
    kind: StreamKind,
    session: &Session,
    rotation: &Rotation,
) -> Option<usize> {
    let has_several = |session| streams.iter().filter(|stream| stream.session == session).nth(1).is_some();
    let own = (0..streams.len())
        .filter(|at| streams[*at].session == session.id)
        .min_by_key(|at| streams[*at].kind != kind);
    own.or_else(|| {
        streams.iter().position(|stream| match (rotation.is_exposed(stream.origin), session.is_exposed) {
            (true, false) => true,
            (false, true) => false,
            _ => stream.licensed.lease < session.lease || has_several(stream.session),
        })
    })
}
