//! The messages with which a relay asks other authorizers whether sessions were renewed there.
//!
//! ```text
//! MAC 16 ‖ JSON [audience, list]
//! ```
//!
//! The MAC key is one that all authorizers have cached, so this works while the cluster is down. An answer states absolute
//! times, so replaying it extends nothing.

use super::Authorizer;
use super::activity::Session;
use super::devices::Device;
use super::network::Network;
use super::refusal::Refusal;
use super::rotation::{KeyOrigin, Rotation};
use super::token::SessionId;
use aws_lc_rs::constant_time::verify_slices_are_equal;
use events::ids::DeviceId;
use events::time::Timestamp;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

/// The maximum size of a query or an answer.
pub const RENEWALS_BYTES_MAX: usize = 64 * 1024;
const SESSIONS_PER_QUERY: usize = 192;
const MAC_BYTES: usize = 16;
const QUERY: &[u8] = b"renewals query";
const ANSWER: &[u8] = b"renewals answer";

/// Describes a session's latest access token. Times are seconds since 1970.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(super) struct Renewal {
    issued: u32,
    pub expires: u32,
    pub lease: u32,
    pub origin: KeyOrigin,
    /// Where the token was requested.
    pub network: Network,
}

impl Renewal {
    pub(super) fn of(device: Option<&Device>, id: SessionId) -> Option<Self> {
        let session = device?.activity.as_ref()?.sessions.iter().find(|session| session.id == id)?;
        let Session { renewed: issued, expires, lease, origin, renewed_from: network, .. } = *session;
        Some(Renewal { issued, expires, lease, origin, network })
    }

    pub(super) fn apply_to(self, session: &mut Session, rotation: &Rotation) {
        let Renewal { issued: renewed, expires, lease, origin, network: renewed_from } = self;
        if (renewed, lease) > (session.renewed, session.lease) {
            let is_exposed = rotation.is_exposed(origin);
            *session = Session { is_exposed, renewed, expires, lease, origin, renewed_from, ..*session };
        }
    }
}

impl Authorizer {
    /// The queries to send to each peer now. There is always one, so that a wrong address is noticed before it ends a stream.
    #[must_use]
    pub fn renewal_queries(&self, now: Timestamp) -> Vec<Vec<u8>> {
        let sessions = Vec::from_iter(self.sessions_awaiting_renewal(now));
        let batches = sessions.chunks(SESSIONS_PER_QUERY).chain(sessions.is_empty().then_some(&[][..]));
        batches.filter_map(|sessions| self.encode(QUERY, sessions).ok()).collect()
    }

    pub fn answer_renewal_query(&self, query: &[u8], now: Timestamp) -> Result<Vec<u8>, Refusal> {
        let find = |(id, session): (DeviceId, SessionId)| {
            Some((id, session, Renewal::of(self.devices.shard_of(&id).get(&id), session)?))
        };
        let renewals: Vec<_> = self.decode(QUERY, query, now)?.into_iter().filter_map(find).collect();
        self.encode(ANSWER, &renewals)
    }

    pub fn apply_renewals(&self, answer: &[u8], now: Timestamp) -> Result<(), Refusal> {
        for (device, session, renewal) in self.decode(ANSWER, answer, now)? {
            self.extend_streams(device, session, renewal);
        }
        Ok(())
    }

    fn encode(&self, label: &[u8], list: &[impl Serialize]) -> Result<Vec<u8>, Refusal> {
        let json = serde_json::to_vec(&(&self.config().audience, list)).unwrap_or_default();
        Ok([&self.keys()?.current().mac::<MAC_BYTES>(&[label, &json])[..], &json].concat())
    }

    fn decode<T: DeserializeOwned>(
        &self,
        label: &[u8],
        message: &[u8],
        now: Timestamp,
    ) -> Result<Vec<T>, Refusal> {
        let keys = self.keys()?;
        let decode = || {
            let (mac, json) = message.split_at_checked(MAC_BYTES)?;
            keys.valid(now)
                .find(|key| verify_slices_are_equal(&key.mac::<MAC_BYTES>(&[label, json]), mac).is_ok())?;
            let (audience, list): (String, _) = serde_json::from_slice(json).ok()?;
            (audience == self.config().audience).then_some(list)
        };
        decode().ok_or(Refusal::UnknownPeer)
    }
}
