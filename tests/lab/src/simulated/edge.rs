//! An authorizer's decision core with default settings. Its feed comes from the function behind the API's route.

use anyhow::{Context as _, Result};
use authorizer::Config;
use authorizer::decision::{Authorizer, KeySet, Refusal, SessionGrant, SessionRequest};
use data_encoding::HEXLOWER;
use events::ids::{AddressDigest, AppName};
use events::time::Timestamp;
use nodes::api::{FeedCursor, feed_page, usage_entries};
use nodes_api::{DeviceLimit, LimitViolation, UsageReport, authorizer_keys};
use ops_simulation::{DrivenFleet, Identity};
use std::net::IpAddr;

/// The digest under which the cluster knows the network of an address. Only the node has the key, so this reads it from
/// the entry for a report that is never logged.
#[must_use]
pub fn network_digest(fleet: &DrivenFleet, address: IpAddr) -> AddressDigest {
    let (device, address) = (fleet.device(0), Some(address));
    let violation = LimitViolation { device, limit: DeviceLimit::Requests, amount: 1, lease: 0, address };
    let report = UsageReport { violations: vec![violation], ..UsageReport::default() };
    usage_entries(fleet.projector(), &fleet.keyring().current(), &report).0[0].address
}

pub struct Edge {
    pub authorizer: Authorizer,
    pub app: AppName,
    cursor: Option<FeedCursor>,
}

impl Edge {
    pub fn new(fleet: &DrivenFleet) -> Result<Self> {
        let config = Config::default();
        let app = config.apps.first().context("the default settings name no app")?.clone();
        let authorizer = Authorizer::new(config, platform::crypto_engine::node_engine());
        let edge = Edge { authorizer, app, cursor: None };
        edge.fetch_keys(fleet)?;
        Ok(edge)
    }

    pub fn fetch_keys(&self, fleet: &DrivenFleet) -> Result<()> {
        let keyring = fleet.keyring().current();
        let keys = fleet
            .projector()
            .read(|state| authorizer_keys(&keyring, state.authorizer_keys(), state.key_rotation()));
        self.authorizer.set_keys(KeySet::new(&keys.context("deriving the authorizer's keys")?)?);
        Ok(())
    }

    pub fn follow_feed(&mut self, fleet: &DrivenFleet) {
        let projector = fleet.projector();
        loop {
            let page = projector.read(|state| feed_page(state, projector.changed_devices(), self.cursor));
            self.authorizer.apply(&page, fleet.now());
            self.cursor = FeedCursor::parse(&page.cursor);
            if page.as_of.is_some() {
                return;
            }
        }
    }

    /// Sends a session request with the license token of `identity`.
    pub fn request_session(
        &self,
        identity: &Identity,
        nonce: [u8; 32],
        proof: &[u8],
        client: IpAddr,
        now: Timestamp,
    ) -> Result<SessionGrant, Refusal> {
        let request = SessionRequest {
            app: self.app.clone(),
            nonce: HEXLOWER.encode(&nonce),
            token: identity.token.clone(),
            device_key: HEXLOWER.encode(identity.device_key.as_bytes()),
            at: now,
            proof: HEXLOWER.encode(proof),
            hardware_proof: identity.prove_in_hardware(&self.app, nonce, now),
        };
        let body = serde_json::to_vec(&request).map_err(|_| Refusal::Malformed("the request is not JSON"))?;
        self.authorizer.finish_session(&self.authorizer.begin_session(&body, client, now)?, now)
    }
}
