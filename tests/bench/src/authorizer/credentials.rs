//! License tokens, proofs and access tokens, made with the cluster's keys instead of by agents.

use super::{CHECK_PATH, http};
use anyhow::{Context as _, Result, anyhow};
use authorizer::Config;
use authorizer::decision::{Authorizer, KeySet, NONCE_RANDOM_BYTES, Refusal, SessionRequest};
use bytes::Bytes;
use data_encoding::HEXLOWER;
use events::identity::key::{BadSignature, PublicKey, Signature, SigningKey};
use events::ids::{AppName, ClusterId, DeviceId, LicenseId};
use events::keyring::{HpkeError, HpkeSecretKey};
use events::license::proof::NONCE_BYTES;
use events::license::{Claims, KeyThumbprint, ProofStatement, token};
use events::time::Timestamp;
use nodes_api::{AuthorizationPage, AuthorizedPlan, AuthorizerKeys};
use ops_present::times::{DAY_MILLIS, now};
use platform::crypto_engine::P384Engine;
use platform::entropy::{EntropyRng, OsEntropy};
use std::net::Ipv6Addr;
use std::sync::Arc;
use zeroize::Zeroizing;

const ANY_SIGNATURE: Signature = Signature::from_bytes([1; Signature::BYTES]);

/// A device with an active license.
#[derive(Clone, Copy)]
pub struct Licensee {
    /// Different for each device.
    pub number: u32,
    pub device: DeviceId,
    pub license: LicenseId,
}

impl Licensee {
    /// An address from the documentation range. The first 65,536 devices each have their own network.
    fn address(&self) -> Ipv6Addr {
        Ipv6Addr::new(0x2001, 0xdb8, self.number as u16, (self.number >> 16) as u16, 0, 0, 0, 1)
    }
}

/// A device with a session.
pub struct Player {
    pub licensee: Licensee,
    pub access_token: String,
}

impl Player {
    /// A request with its access token.
    pub fn request(&self, method: &str, path: &str, body: &str) -> Bytes {
        http::request(method, path, &self.licensee.address().to_string(), Some(&self.access_token), body)
    }

    /// The check that a reverse proxy sends when this player requests `uri`.
    pub fn check(&self, uri: &str) -> Bytes {
        let request = self.request("GET", CHECK_PATH, "");
        let headers = &request[..request.len() - "\r\n".len()];
        [headers, b"X-Original-URI: ", uri.as_bytes(), b"\r\n\r\n"].concat().into()
    }
}

/// One `GET` for each player.
pub fn requests(players: &[Player], path: &str) -> Arc<[Bytes]> {
    players.iter().map(|player| player.request("GET", path, "")).collect()
}

/// The plan that the cluster sold.
pub fn sold_plan() -> AuthorizedPlan {
    AuthorizedPlan { name: "basic".to_owned(), entitlements: vec!["tv".to_owned()] }
}

pub struct Issuer {
    pub keys: AuthorizerKeys,
    license_key: SigningKey,
    /// Shared by all devices. An authorizer caches nothing about device keys, so sharing saves it no work.
    device_key: SigningKey,
    thumbprint: KeyThumbprint,
    public_key: String,
    app: AppName,
}

impl Issuer {
    pub fn new(keys: AuthorizerKeys, license_key: SigningKey) -> Result<Self> {
        let device_key = SigningKey::generate(&mut EntropyRng(&OsEntropy));
        Ok(Issuer {
            keys,
            license_key,
            thumbprint: KeyThumbprint::of(&device_key.public()),
            public_key: HEXLOWER.encode(device_key.public().as_bytes()),
            device_key,
            app: Config::default().apps.pop().context("there is no default app")?,
        })
    }

    pub fn cluster(&self) -> ClusterId {
        self.keys.cluster
    }

    pub fn license_token(&self, engine: &dyn P384Engine, licensee: &Licensee) -> Result<String> {
        let AuthorizedPlan { name, entitlements } = sold_plan();
        let claims = Claims {
            cluster: self.cluster(),
            device: licensee.device,
            license: licensee.license,
            plan: name,
            entitlements,
            // Make the token older than any authorizer's state, so that the state takes precedence.
            issued_at: Timestamp::from_millis(now().as_millis() - DAY_MILLIS),
            expires: now().plus_millis(DAY_MILLIS),
            confirmation: self.thumbprint.clone(),
            lease_counter: 1,
        };
        Ok(token::issue_with(engine, &self.license_key, &claims)?)
    }

    /// The body of a session request.
    pub fn prove(&self, token: &str, nonce: [u8; NONCE_BYTES]) -> Result<String> {
        self.session_request(token, nonce, |statement| statement.sign(&self.device_key))
    }

    fn session_request(
        &self,
        token: &str,
        nonce: [u8; NONCE_BYTES],
        sign: impl Fn(&ProofStatement<'_>) -> Signature,
    ) -> Result<String> {
        let statement = ProofStatement { app: &self.app, nonce, at: now(), token };
        Ok(serde_json::to_string(&SessionRequest {
            hardware_proof: None,
            app: self.app.clone(),
            nonce: HEXLOWER.encode(&nonce),
            token: token.to_owned(),
            device_key: self.public_key.clone(),
            at: statement.at,
            proof: HEXLOWER.encode(sign(&statement).as_bytes()),
        })?)
    }

    /// Opens sessions at an authorizer in this process that skips P-384, which would take many minutes for a million
    /// devices. The access tokens are real, so every authorizer of the cluster accepts them.
    pub fn players(&self, licensees: &[Licensee]) -> Result<Vec<Player>> {
        let config = Config { token_lifetime: 3_600, ..Config::default() };
        let authorizer = Authorizer::new(config, Arc::new(NoSignatures));
        authorizer.set_keys(KeySet::new(&self.keys)?);
        let empty = AuthorizationPage { as_of: Some(Timestamp::ZERO), ..AuthorizationPage::default() };
        authorizer.apply(&empty, now());
        let refused = |refusal: Refusal| anyhow!("cannot issue an access token: {}", refusal.reason());
        on_all_cores(licensees, |licensee| {
            let mut random = [0; NONCE_RANDOM_BYTES];
            random[..4].copy_from_slice(&licensee.number.to_le_bytes());
            let nonce = authorizer.nonce(None, random, now()).map_err(refused)?;
            let body = self
                .session_request(&self.license_token(&NoSignatures, licensee)?, nonce, |_| ANY_SIGNATURE)?;
            let pending = authorizer.begin_session(body.as_bytes(), licensee.address().into(), now());
            let grant = pending.and_then(|pending| authorizer.finish_session(&pending, now()));
            Ok(Player { licensee: *licensee, access_token: grant.map_err(refused)?.access_token })
        })
    }
}

/// Maps the items on one thread for each core, and keeps their order.
pub fn on_all_cores<T: Sync, U: Send>(items: &[T], map: impl Fn(&T) -> Result<U> + Sync) -> Result<Vec<U>> {
    std::thread::scope(|scope| {
        let chunks = items.chunks(items.len().div_ceil(super::cores()).max(1));
        let threads: Vec<_> =
            chunks.map(|chunk| scope.spawn(|| chunk.iter().map(&map).collect::<Result<Vec<U>>>())).collect();
        let mut mapped = Vec::with_capacity(items.len());
        for thread in threads {
            mapped.extend(thread.join().map_err(|_| anyhow!("a thread panicked"))??);
        }
        Ok(mapped)
    })
}

/// Signs with a constant, and accepts every signature.
struct NoSignatures;

impl P384Engine for NoSignatures {
    fn name(&self) -> &'static str {
        "none"
    }

    fn agree(&self, _: &HpkeSecretKey, _: &[u8; 97]) -> Result<Zeroizing<[u8; 48]>, HpkeError> {
        Err(HpkeError)
    }

    fn verify(&self, _: &PublicKey, _: &[u8], _: &Signature) -> Result<(), BadSignature> {
        Ok(())
    }

    fn sign(&self, _: &SigningKey, _: &[u8]) -> Signature {
        ANY_SIGNATURE
    }
}
