//! Access tokens: JWTs signed with ES256.
//!
//! `jti` is a MAC of session, device and expiry. It lets an authorizer reject a forgery, and recognize a session that is to be
//! renewed, without the cost of verifying a signature.

use super::keys::{Key, KeySet};
use super::network::Network;
use super::refusal::Refusal;
use super::rotation::KeyOrigin;
use aws_lc_rs::constant_time::verify_slices_are_equal;
use data_encoding::BASE64URL_NOPAD;
use events::ids::{AppName, ClusterId, DeviceId, LicenseId};
use events::time::Timestamp;
use serde::{Deserialize, Serialize};
use std::net::IpAddr;

/// The token size limit, which is far more than the largest plan needs.
const TOKEN_BYTES_MAX: usize = 4_096;

/// Identifies a session among those of one device.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub struct SessionId(pub(super) u64);

impl std::fmt::Display for SessionId {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

impl From<SessionId> for String {
    fn from(id: SessionId) -> String {
        id.to_string()
    }
}

impl TryFrom<String> for SessionId {
    type Error = std::num::ParseIntError;
    fn try_from(text: String) -> Result<Self, Self::Error> {
        u64::from_str_radix(&text, 16).map(SessionId)
    }
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Claims {
    pub iss: ClusterId,
    pub aud: String,
    pub sub: DeviceId,
    pub iat: u32,
    pub exp: u32,
    pub jti: String,
    pub plan: String,
    pub entitlements: Vec<String>,
    pub app: AppName,
    pub sid: SessionId,
    pub lic: LicenseId,
    pub lctr: u32,
    /// The key set of the license token. Version 0.2.0 omits it, and accepts only the oldest set.
    #[serde(default)]
    pub kset: Option<u32>,
    /// The log time at which the device was known to have this license.
    pub as_of: Timestamp,
    /// The networks from which the session has proved the device key. Versions before 0.4.0 omit them.
    #[serde(default)]
    pub nets: Vec<IpAddr>,
    /// The IPv4 address or the /64 from which this token was requested. Versions before 0.6.0 omit it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub addr: Option<IpAddr>,
    /// The player of a confined device requested this token before the previous one was due for renewal.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub early: bool,
    /// When and where the device began to play. The network is encrypted, because copies get this claim too.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub first: Option<(u32, [u32; 2])>,
}

impl Claims {
    /// The seconds after `iat` at which the player should renew.
    pub(super) fn renew_in(&self) -> u32 {
        (self.exp.saturating_sub(self.iat).saturating_mul(2) / 3).max(1)
    }

    fn expected_id(&self, key: &Key) -> String {
        let (session, expiry) = (self.sid.0.to_le_bytes(), self.exp.to_le_bytes());
        BASE64URL_NOPAD.encode(&key.mac::<12>(&[
            b"token",
            &session,
            &expiry,
            self.sub.as_bytes(),
            self.aud.as_bytes(),
        ]))
    }

    /// The key stream of the claim `first`. It differs for each token.
    fn first_mask(&self, key: &Key, since: u32) -> u64 {
        u64::from_le_bytes(key.mac::<8>(&[
            b"first",
            &self.sid.0.to_le_bytes(),
            &self.iat.to_le_bytes(),
            &since.to_le_bytes(),
            self.sub.as_bytes(),
        ]))
    }

    pub(super) fn set_first(&mut self, (since, network): (u32, Network), keys: &KeySet) {
        let bits = u64::from(network) ^ self.first_mask(keys.current(), since);
        self.first = Some((since, [(bits >> 32) as u32, bits as u32]));
    }

    /// Sets `jti`, and returns the signed token.
    pub(super) fn sign(&mut self, keys: &KeySet) -> Option<String> {
        self.jti = self.expected_id(keys.current());
        let payload = BASE64URL_NOPAD.encode(&serde_json::to_vec(self).ok()?);
        let signed = format!("{}.{payload}", keys.current().header);
        let signature = keys.sign(signed.as_bytes())?;
        Some(signed + "." + &signature)
    }
}

/// A token with a valid MAC. Only `sub`, `sid`, `exp` and `aud` can be trusted before the signature is verified.
pub(super) struct ParsedToken<'a> {
    pub claims: Claims,
    key: &'a Key,
    signed: &'a str,
    signature: &'a str,
}

impl<'a> ParsedToken<'a> {
    pub(super) fn new(
        token: &'a str,
        keys: &'a KeySet,
        audience: &str,
        now: Timestamp,
    ) -> Result<Self, Refusal> {
        let parse = || {
            let (signed, signature) =
                Some(token).filter(|token| token.len() <= TOKEN_BYTES_MAX)?.rsplit_once('.')?;
            let (header, payload) = signed.split_once('.')?;
            let key = keys.valid(now).find(|key| key.header == header)?;
            let claims: Claims =
                serde_json::from_slice(&BASE64URL_NOPAD.decode(payload.as_bytes()).ok()?).ok()?;
            verify_slices_are_equal(claims.jti.as_bytes(), claims.expected_id(key).as_bytes()).ok()?;
            (claims.aud == audience).then_some(ParsedToken { claims, key, signed, signature })
        };
        parse().ok_or(Refusal::InvalidToken)
    }

    pub(super) fn origin(&self, keys: &KeySet) -> KeyOrigin {
        KeyOrigin {
            key_set: self.claims.kset.unwrap_or(keys.rotation.key_sets.oldest),
            ticket_key: self.key.ticket_key,
        }
    }

    /// The claim `first`, if it is earlier than what is known.
    pub(super) fn first_before(&self, known: Option<(u32, Network)>) -> Option<(u32, Network)> {
        let (since, [high, low]) =
            self.claims.first.filter(|(since, _)| known.is_none_or(|(known, _)| *since < known))?;
        Some((
            since,
            Network::from((u64::from(high) << 32 | u64::from(low)) ^ self.claims.first_mask(self.key, since)),
        ))
    }

    pub(super) fn verify_signature(&self) -> Result<(), Refusal> {
        let signature =
            BASE64URL_NOPAD.decode(self.signature.as_bytes()).map_err(|_| Refusal::InvalidToken)?;
        self.key.public.verify_sig(self.signed.as_bytes(), &signature).map_err(|_| Refusal::InvalidToken)
    }
}
