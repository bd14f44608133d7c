//! Opens and renews sessions. The cheap checks and the signature verifications are separate steps, so that the server
//! can run the verifications on other threads.

use super::activity::Session;
use super::attempts::{AttemptKey, Scope};
use super::check::{app_number, enforce};
use super::devices::Licensed;
use super::keys::KeySet;
use super::network::{Network, home_address};
use super::nonce::Nonce;
use super::refusal::Refusal;
use super::rotation::KeyOrigin;
use super::token::Claims;
use super::{Authorizer, seconds};
use crate::config::AuthorizerMode;
use data_encoding::HEXLOWER_PERMISSIVE;
use events::identity::hardware_key::HardwareSignature;
use events::identity::key::{PublicKey, Signature};
use events::ids::{AppName, DeviceId};
use events::license::{self, KeyThumbprint, ProofStatement, TokenError};
use events::service::ServiceReason;
use events::time::Timestamp;
use nodes_api::AuthorizedPlan;
use serde::{Deserialize, Serialize};
use std::hash::BuildHasher as _;
use std::net::IpAddr;
use std::sync::atomic::Ordering;

/// The maximum size of a session request's body.
pub const SESSION_BYTES_MAX: usize = 4_096;

/// The agent's answer, with the app and the nonce that it is for. Binary values are hexadecimal.
#[derive(Clone, Serialize, Deserialize)]
pub struct SessionRequest {
    pub app: AppName,
    pub nonce: String,
    pub token: String,
    pub device_key: String,
    pub at: Timestamp,
    pub proof: String,
    /// Needed if the device is bound to a hardware key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hardware_proof: Option<String>,
}

/// A session request that passed the cheap checks.
pub struct PendingSession {
    request: SessionRequest,
    nonce: Nonce,
    device_key: [u8; 97],
    proof: Signature,
    hardware_proof: Option<HardwareSignature>,
    client: IpAddr,
    /// The bucket that a failure is charged to.
    scope: Scope,
}

#[derive(Clone, Serialize, Deserialize)]
pub struct SessionGrant {
    pub access_token: String,
    pub token_type: String,
    pub expires_in: u32,
    pub renew_in: u32,
    pub device: DeviceId,
    pub plan: String,
    pub entitlements: Vec<String>,
}

impl PendingSession {
    #[must_use]
    pub fn is_renewal(&self) -> bool {
        self.nonce.is_renewal
    }

    fn failures(&self) -> AttemptKey {
        AttemptKey::new(self.client, self.scope)
    }
}

impl Authorizer {
    /// Reads a session request, and refuses what can be refused without verifying a signature.
    pub fn begin_session(
        &self,
        body: &[u8],
        client: IpAddr,
        now: Timestamp,
    ) -> Result<PendingSession, Refusal> {
        let keys = self.ready(now)?;
        let pending = self.read_request(body, &keys, client, now).or_else(|refusal| {
            let failures = AttemptKey::new(client, Scope::NewSessions);
            self.limit_attempts(&[failures], now)?;
            self.attempts.charge(failures, self.config().limits.failed_attempts, now);
            Err(refusal)
        })?;
        self.limit_attempts(&[pending.failures(), self.uses_of_token(&pending)], now)?;
        Ok(pending)
    }

    /// Verifies license token and proof, and issues an access token.
    pub fn finish_session(&self, pending: &PendingSession, now: Timestamp) -> Result<SessionGrant, Refusal> {
        let keys = self.ready(now)?;
        let limit = self.config().limits.failed_attempts;
        // Earlier requests of this client may have failed while this one waited.
        if self.attempts.is_exhausted(pending.failures(), limit, now) {
            enforce(limit.mode, Refusal::TooManyAttempts)?;
        }
        let license = self.verify(pending, &keys, now).inspect_err(|refusal| {
            // A failed chip must not use up the attempts of other terminals at the same address.
            let lacks_key = *refusal == Refusal::Device(ServiceReason::HardwareKey);
            self.attempts.charge(
                if lacks_key { self.uses_of_token(pending) } else { pending.failures() },
                limit,
                now,
            );
        })?;
        self.attempts.charge(self.uses_of_token(pending), limit, now);
        self.grant(pending, license, &keys, now)
    }

    fn read_request(
        &self,
        body: &[u8],
        keys: &KeySet,
        client: IpAddr,
        now: Timestamp,
    ) -> Result<PendingSession, Refusal> {
        if body.len() > SESSION_BYTES_MAX {
            return Err(Refusal::SESSION_TOO_LARGE);
        }
        let request: SessionRequest = serde_json::from_slice(body).map_err(|_| {
            Refusal::Malformed(
                "expected a JSON object with the strings `app`, `nonce`, `token`, `device_key` and `proof`, and the number `at`",
            )
        })?;
        let nonce = hex(&request.nonce, "`nonce` must be 64 hexadecimal digits")?;
        let device_key = hex(&request.device_key, "`device_key` must be 194 hexadecimal digits")?;
        let proof = Signature::from_bytes(hex(&request.proof, "`proof` must be 192 hexadecimal digits")?);
        let hardware_proof = request.hardware_proof.as_deref().filter(|text| !text.is_empty());
        let hardware_proof =
            hardware_proof.map(|text| hex(text, "`hardware_proof` must be 128 hexadecimal digits"));
        let hardware_proof = hardware_proof.transpose()?.map(HardwareSignature::from_bytes);
        let config = self.config();
        app_number(&config, &request.app)?;
        let nonce = Nonce::open(nonce, keys, &config.audience, now)?;
        if self.used_nonces.contains(&nonce) {
            return Err(Refusal::NonceUsed);
        }
        let scope = match nonce.is_renewal {
            true => Scope::Renewals(nonce.session.0),
            false => self.claimed_device(&request.token).map_or(Scope::NewSessions, Scope::Device),
        };
        Ok(PendingSession { request, nonce, device_key, proof, hardware_proof, client, scope })
    }

    /// The device that an unverified license token names, if it also names that device's license. A stranger knows
    /// neither ID.
    fn claimed_device(&self, token: &str) -> Option<DeviceId> {
        let license::Claims { device, license, .. } = license::token::unverified_claims(token)?;
        self.devices.shard_of(&device).get(&device).filter(|it| it.has_license(license)).map(|_| device)
    }

    fn uses_of_token(&self, pending: &PendingSession) -> AttemptKey {
        // A clone without the hardware key must not use up the attempts of the original at the same address.
        let token = self.hasher.hash_one((&pending.request.token, pending.hardware_proof.is_some()));
        AttemptKey::new(pending.client, Scope::LicenseToken(token))
    }

    fn limit_attempts(&self, keys: &[AttemptKey], now: Timestamp) -> Result<(), Refusal> {
        let limit = self.config().limits.failed_attempts;
        if !keys.iter().any(|key| self.attempts.is_exhausted(*key, limit, now)) {
            return Ok(());
        }
        self.counters.attempt_violations.fetch_add(1, Ordering::Relaxed);
        enforce(limit.mode, Refusal::TooManyAttempts)
    }

    fn verify(
        &self,
        pending: &PendingSession,
        keys: &KeySet,
        now: Timestamp,
    ) -> Result<(u32, license::Claims), Refusal> {
        let SessionRequest { app, token, at, .. } = &pending.request;
        let (key_set, claims) = self.verify_license(token, keys, now)?;
        let device_key = PublicKey::from_bytes(&pending.device_key).ok();
        let device_key = device_key
            .filter(|key| KeyThumbprint::of(key) == claims.confirmation)
            .ok_or(Refusal::InvalidProof)?;
        let statement = ProofStatement { app, nonce: pending.nonce.bytes, at: *at, token };
        statement
            .verify_with(&*self.engine, &device_key, &pending.proof)
            .map_err(|_| Refusal::InvalidProof)?;
        if let Some(key) = self.devices.hardware_key(&claims.device) {
            let verifies =
                |proof| self.engine.verify_hardware(&key, &statement.for_hardware_key(), &proof).is_ok();
            if !pending.hardware_proof.is_some_and(verifies) {
                return Err(Refusal::Device(ServiceReason::HardwareKey));
            }
        }
        // Recorded only after verification, so that a forged request cannot use up another client's nonce.
        if self.used_nonces.insert(&pending.nonce, now) {
            Ok((key_set, claims))
        } else {
            Err(Refusal::NonceUsed)
        }
    }

    /// Also returns the key set that signed the token. A license token does not name its key, so each is tried.
    fn verify_license(
        &self,
        token: &str,
        keys: &KeySet,
        now: Timestamp,
    ) -> Result<(u32, license::Claims), Refusal> {
        let ahead = self.clock_ahead_millis();
        let log_time = Timestamp::from_millis(now.as_millis().saturating_sub(ahead));
        for (key_set, key) in &keys.license_keys {
            match license::token::verify_with(&*self.engine, key, token, log_time) {
                Ok(claims) if claims.cluster == keys.cluster => {
                    return Ok((
                        *key_set,
                        license::Claims { expires: claims.expires.plus_millis(ahead), ..claims },
                    ));
                }
                Err(TokenError::Expired(_)) => return Err(Refusal::LicenseTokenExpired),
                Err(TokenError::Signature) => {}
                Ok(_) | Err(_) => break,
            }
        }
        Err(Refusal::InvalidLicenseToken)
    }

    fn grant(
        &self,
        pending: &PendingSession,
        (key_set, license): (u32, license::Claims),
        keys: &KeySet,
        now: Timestamp,
    ) -> Result<SessionGrant, Refusal> {
        let config = self.config();
        let (device, network, issued) = (license.device, Network::of(pending.client), seconds(now));
        let lease = u32::try_from(license.lease_counter).unwrap_or(u32::MAX);

        let origin = KeyOrigin { key_set, ticket_key: keys.current().ticket_key };
        let is_exposed = keys.rotation.is_exposed(origin);
        // Read first, so that the token's time is never newer than the state that the decision used.
        let table_as_of = self.devices.as_of();
        let issued_at = self.devices.credible_time(license.issued_at, now.max(table_as_of));
        let licensed = Licensed { license: license.license, lease, as_of: issued_at };
        let standing = self.devices.standing(self.devices.shard_of(&device).get(&device), licensed)?;
        if !standing.may_open {
            if !is_exposed {
                self.refused_sessions.add(device, network, lease);
            }
            return Err(Refusal::LicenseTokenSuperseded);
        }
        let as_of = if standing.plan.is_some() { table_as_of.max(issued_at) } else { issued_at };
        let AuthorizedPlan { name: plan, entitlements } = match standing.plan {
            Some(plan) => (*plan).clone(),
            None => AuthorizedPlan { name: license.plan, entitlements: license.entitlements },
        };
        let nets = self.devices.shard_of(&device).get(&device).and_then(|device| {
            Some(device.activity.as_ref()?.confinement.as_ref()?.after_proof(pending.nonce.session, network))
        });
        let first = self
            .devices
            .shard_of(&device)
            .get(&device)
            .and_then(|device| device.activity.as_ref()?.first_network);
        let mut claims = Claims {
            iss: keys.cluster,
            aud: config.audience.clone(),
            sub: device,
            iat: issued,
            exp: seconds(license.expires).min(issued.saturating_add(config.token_lifetime)),
            jti: String::new(),
            plan,
            entitlements,
            app: pending.request.app.clone(),
            sid: pending.nonce.session,
            lic: license.license,
            lctr: lease,
            kset: Some(key_set),
            as_of,
            nets: nets.unwrap_or_else(|| vec![network.address()]),
            addr: Some(home_address(pending.client)),
            early: pending.nonce.is_early,
            first: None,
        };
        claims.set_first(first.unwrap_or((issued, network)), keys);
        let access_token = claims.sign(keys).ok_or(Refusal::Busy)?;
        let (app, token) = (app_number(&config, &claims.app)?, self.hasher.hash_one(access_token.as_str()));
        let session = Session {
            id: claims.sid,
            app,
            token,
            previous_token: token,
            lease,
            origin,
            is_exposed,
            renewed: issued,
            expires: claims.exp,
            renewed_from: network,
            used: issued,
            network,
        };
        let mut shard = self.devices.shard_of(&device);
        let known = shard.entry(device).or_default();
        let admitted = self.admit(
            &config,
            known.activity.get_or_insert_default(),
            session,
            standing.min_lease,
            known.owner_lease,
        );
        if config.mode == AuthorizerMode::Enforce {
            // An owner whose copies hold all sessions can still show that it is at home.
            admitted.inspect_err(|_| self.refused_sessions.add(device, network, lease))?;
        }
        let expires_in = claims.exp.saturating_sub(issued);
        Ok(SessionGrant {
            access_token,
            token_type: "Bearer".to_owned(),
            expires_in,
            renew_in: claims.renew_in(),
            device,
            plan: claims.plan,
            entitlements: claims.entitlements,
        })
    }
}

fn hex<const N: usize>(text: &str, expected: &'static str) -> Result<[u8; N], Refusal> {
    let bytes = HEXLOWER_PERMISSIVE.decode(text.as_bytes()).ok();
    bytes.and_then(|bytes| bytes.try_into().ok()).ok_or(Refusal::Malformed(expected))
}
