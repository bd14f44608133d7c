//! A cluster's keys and feed, and terminals with license tokens.

use authorizer::Config;
use authorizer::decision::{Allowed, Authorizer, KeySet, Refusal, SessionRequest};
use data_encoding::HEXLOWER;
use events::identity::key::SigningKey;
use events::ids::{ClusterId, DeviceId, LicenseId};
use events::keyring::Keyring;
use events::keyring::engine::P384Engine;
use events::keyring::rotation::KeyList;
use events::license::{Claims, KeyThumbprint, ProofStatement, token};
use events::time::Timestamp;
use nodes_api::{AuthorizationPage, AuthorizedPlan, AuthorizerKeys, DeviceAuthorization};
use projector::{AuthorizerKeyNumbers, KeyRotation};
use rand_core::{Rng as _, UnwrapErr};
use std::cell::Cell;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

pub const CLUSTER: ClusterId = ClusterId::from_bytes([7; 16]);
pub const HOME: IpAddr = network(0);

/// No two of these networks are neighbors.
pub const fn network(number: u8) -> IpAddr {
    IpAddr::V4(Ipv4Addr::new(198, 18 + number / 32, number % 32 * 8, 7))
}

pub struct World {
    pub keyring: Keyring,
    engine: Arc<dyn P384Engine>,
    now: Cell<Timestamp>,
}

#[derive(Clone)]
pub struct Terminal {
    pub key: SigningKey,
    pub id: DeviceId,
    pub license: LicenseId,
    pub token: String,
}

impl Terminal {
    /// The terminal's row in the feed while it is authorized.
    pub fn row(&self) -> DeviceAuthorization {
        DeviceAuthorization {
            hardware_key: None,
            confined: false,
            disputed: false,
            owner_lease: 0,
            ended_after_restore: false,
            device: self.id,
            refusal: None,
            license: Some(self.license),
            plan: Some(0),
            min_lease_to_open: 0,
            min_lease_to_continue: 0,
        }
    }
}

impl World {
    pub fn new() -> Self {
        let keyring = Keyring::generate(&mut UnwrapErr(getrandom::SysRng), CLUSTER);
        World {
            keyring,
            engine: platform::crypto_engine::node_engine(),
            now: Cell::new(Timestamp::from_millis(1_800_000_000_000)),
        }
    }

    pub fn now(&self) -> Timestamp {
        self.now.get()
    }

    pub fn wait(&self, millis: i64) {
        self.now.set(Timestamp::from_millis(self.now().as_millis().strict_add_signed(millis)));
    }

    pub fn keys(&self, numbers: &AuthorizerKeyNumbers) -> AuthorizerKeys {
        nodes_api::authorizer_keys(&self.keyring, numbers, &self.rotation()).unwrap()
    }

    /// What the leader would log about the keyring.
    pub fn rotation(&self) -> KeyRotation {
        KeyRotation {
            key_sets: self.keyring.progress(KeyList::Cluster),
            ticket_keys: self.keyring.progress(KeyList::Ticket),
            ticket_promoted_at: self.now(),
            ..KeyRotation::default()
        }
    }

    /// An authorizer that has never reached the cluster.
    pub fn empty_authorizer(&self, config: Config) -> Arc<Authorizer> {
        Arc::new(Authorizer::new(config, self.engine.clone()))
    }

    /// An authorizer whose state is newer than the terminals' license tokens.
    pub fn authorizer(&self, config: Config, terminals: &[&Terminal]) -> Arc<Authorizer> {
        self.wait(2_000);
        let authorizer = self.empty_authorizer(config);
        authorizer.set_keys(KeySet::new(&self.keys(&AuthorizerKeyNumbers::default())).unwrap());
        let page = self.page(terminals.iter().map(|terminal| terminal.row()).collect());
        authorizer.apply(&AuthorizationPage { reset: true, ..page }, self.now());
        authorizer
    }

    pub fn page(&self, devices: Vec<DeviceAuthorization>) -> AuthorizationPage {
        let plan = |name: &str, entitlements: &[&str]| AuthorizedPlan {
            name: name.to_owned(),
            entitlements: entitlements.iter().map(ToString::to_string).collect(),
        };
        let plans = vec![plan("basic", &["live"]), plan("gold", &["live", "sports"])];
        AuthorizationPage {
            cursor: self.now().to_string(),
            as_of: Some(self.now()),
            plans,
            devices,
            ..Default::default()
        }
    }

    pub fn change(&self, authorizer: &Authorizer, row: DeviceAuthorization) {
        self.wait(1);
        authorizer.apply(&self.page(vec![row]), self.now());
    }

    pub fn terminal(&self, number: u8) -> Terminal {
        let key = SigningKey::from_bytes(&[number; 48]).unwrap();
        let (id, license) = (key.public().device_id(), LicenseId::from_bytes([number; 16]));
        self.with_lease(&Terminal { key, id, license, token: String::new() }, 1)
    }

    /// The terminal with a license token that is issued now, for 72 hours.
    pub fn with_lease(&self, terminal: &Terminal, lease_counter: u64) -> Terminal {
        let claims = Claims {
            cluster: CLUSTER,
            device: terminal.id,
            license: terminal.license,
            plan: "basic".to_owned(),
            entitlements: vec!["live".to_owned()],
            issued_at: self.now(),
            expires: self.now().plus_millis(72 * 3_600_000),
            confirmation: KeyThumbprint::of(&terminal.key.public()),
            lease_counter,
        };
        Terminal {
            token: token::issue_with(&*self.engine, self.keyring.license_key(), &claims).unwrap(),
            ..terminal.clone()
        }
    }

    /// A session request over a nonce of this authorizer.
    pub fn request(
        &self,
        authorizer: &Authorizer,
        terminal: &Terminal,
        previous: Option<&str>,
    ) -> SessionRequest {
        let mut random = [0; authorizer::decision::NONCE_RANDOM_BYTES];
        UnwrapErr(getrandom::SysRng).fill_bytes(&mut random);
        let nonce = authorizer.nonce(previous, random, self.now()).unwrap();
        let (app, at) = (authorizer.config().apps[0].clone(), self.now());
        let proof = ProofStatement { app: &app, nonce, at, token: &terminal.token }.sign(&terminal.key);
        SessionRequest {
            hardware_proof: None,
            app,
            nonce: HEXLOWER.encode(&nonce),
            token: terminal.token.clone(),
            device_key: HEXLOWER.encode(terminal.key.public().as_bytes()),
            at,
            proof: HEXLOWER.encode(proof.as_bytes()),
        }
    }

    /// Returns the access token.
    pub fn post(
        &self,
        authorizer: &Authorizer,
        request: &SessionRequest,
        from: IpAddr,
    ) -> Result<String, Refusal> {
        let pending = authorizer.begin_session(&serde_json::to_vec(request).unwrap(), from, self.now())?;
        authorizer.finish_session(&pending, self.now()).map(|grant| grant.access_token)
    }

    pub fn open(&self, authorizer: &Authorizer, terminal: &Terminal) -> Result<String, Refusal> {
        self.post(authorizer, &self.request(authorizer, terminal, None), HOME)
    }

    pub fn renew(
        &self,
        authorizer: &Authorizer,
        terminal: &Terminal,
        token: &str,
    ) -> Result<String, Refusal> {
        self.post(authorizer, &self.request(authorizer, terminal, Some(token)), HOME)
    }

    pub fn check(&self, authorizer: &Authorizer, token: &str) -> Result<Allowed, Refusal> {
        authorizer.check(Some(token), None, HOME, self.now())
    }

    /// Sends a burst of `requests`, and returns how many are allowed.
    pub fn allowed(&self, authorizer: &Authorizer, token: &str, requests: usize) -> usize {
        (0..requests).filter(|_| self.check(authorizer, token).is_ok()).count()
    }
}
