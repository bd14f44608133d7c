//! Administration that no customer may notice.

use super::client::{ADMINISTER, ASSIST, DETECT, LICENSE, OPERATE, SELL};
use super::customer::{DAY, MINUTE};
use super::laws::Law;
use super::office::{Cluster as _, text};
use super::outcome::{Outcome, was_taken};
use super::shops::codes;
use super::world::World;
use events::identity::in_memory_factory::InMemoryFactory;
use events::identity::key::SigningKey;
use events::ids::{RolloutId, StationId};
use events::time::Timestamp;
use events::vocabulary::StationCertified;
use nodes::config::TokenDigest;
use nodes_api::Base64;
use protocol::update::{Offer, UpdateScope};
use serde_json::json;

pub const CHORES: usize = 3;

impl World<'_> {
    pub fn chore(&mut self, which: usize) -> Outcome {
        let chores: [_; CHORES] = [Self::manage_access, Self::manage_fleet, Self::roll_out];
        chores[which](self)
    }

    fn manage_access(&mut self) -> Outcome {
        let name = format!("login-{}", self.number);
        let token = json!({ "name": name, "role": "viewer", "sha256": format!("sha256:{:064}", self.number), "expires": self.cluster.now() + DAY });
        let id = text(&self.write(ADMINISTER, "/v1/tokens", token)?["id"]);
        for verb in ["revoke", "restore"] {
            self.write(ADMINISTER, &format!("/v1/logins/{verb}"), json!({ "name": name }))?;
        }
        self.write(ADMINISTER, &format!("/v1/tokens/{id}/revoke"), json!({}))?;
        if self.books.level == projector::SNAPSHOT_VERSION && self.books.has_catalog {
            self.add_reseller(&name)?;
        }
        self.write(
            ADMINISTER,
            "/v1/heartbeat-interval",
            json!({ "heartbeat_ms": if self.customer == 0 { 40_000 } else { 60_000 } }),
        )
        .map(drop)
    }

    /// `quotas.rs` has the law for what it sells.
    fn add_reseller(&mut self, name: &str) -> Outcome {
        let secret = format!("{name:-<32}");
        let token = json!({ "name": name, "role": "seller", "reseller": name, "sha256": TokenDigest::of(&secret).to_string(),
            "expires": self.cluster.now() + DAY });
        self.write(ADMINISTER, "/v1/tokens", token)?;
        self.write(SELL, "/v2/quotas", json!({ "reseller": name, "plan": "basic", "add_days": 1 }))?;
        let (status, response) = self.post(&secret, "/v1/codes", codes(name, "basic", 1, 1));
        Law::QuotasHold.check(status == 200, || response.to_string())
    }

    fn manage_fleet(&mut self) -> Outcome {
        let terminal = self.terminal();
        let device = self.cluster.fleet.device(terminal);
        let by = json!({ "by": "model" });
        self.write(
            &LICENSE[1..],
            "/v1/labels",
            json!({ "labels": [{ "device": device, "label": self.name("serial") }] }),
        )?;
        self.write(OPERATE, "/v1/groups/pilot", json!({ "joined": [device] }))?;
        for path in ["/v1/breaker/trip", "/v1/breaker/reset", "/v1/sources/eu.hotel/ban"] {
            self.write(OPERATE, path, by.clone())?;
        }
        self.write(ASSIST, "/v1/sources/eu.hotel/unban", by)?;
        for until in [Some(self.cluster.now() + 5 * MINUTE), None] {
            self.write(
                DETECT,
                "/v1/allowances",
                json!({ "by": "model", "subject": device, "until": until }),
            )?;
        }
        let station = text(&self.get(&self.device_path(terminal, ""))["summary"]["station"]);
        self.write(ADMINISTER, &format!("/v1/stations/{station}/revoke"), json!({})).map(drop)
    }

    /// The simulated terminals have no updater, so they ignore the offer. Those of `rollouts.rs` install it.
    fn roll_out(&mut self) -> Outcome {
        let key = SigningKey::from_bytes(&[1; 48]).unwrap();
        let rollout = RolloutId::from_bytes([self.number as u8; 16]);
        let offer = Offer {
            rollout,
            scope: UpdateScope::Lots(vec![InMemoryFactory::LOT]),
            firmware: 100 + self.number as u32,
            floor: 1,
            not_after: Timestamp::from_millis(u64::MAX),
            size: 5,
            digest: [self.number as u8; 48],
            kind: "rauc".into(),
            urls: vec!["https://updates.example/image".into()],
        };
        let is_newest = self.books.level == projector::SNAPSHOT_VERSION;
        let requires = (is_newest && self.number.is_multiple_of(2)).then_some(12);
        let body = json!({
            "offer": Base64(offer.sign(&key).unwrap().encode()),
            "update_key": Base64(key.public().as_bytes().to_vec()),
            "plan": (self.customer == 0).then(|| json!({ "first_devices": [self.cluster.fleet.device(0)], "requires": requires })),
            "rules": { "phases": [{ "permille": 10, "seconds": 600 }, { "permille": 1000, "seconds": 0 }],
                "success_permille": 800, "failure_permille": 50, "sample_min": 20, "per_minute_max": 100 },
        });
        self.write(OPERATE, "/v1/updates", body)?;
        if is_newest {
            let station = testkit::factory::station(StationId::from_bytes([self.number as u8; 4]), 1);
            self.cluster.fleet.commit(&[StationCertified { lot: InMemoryFactory::LOT, ..station }.into()]);
            let body = json!({ "lots": [InMemoryFactory::LOT] });
            self.write(OPERATE, &format!("/v1/updates/{rollout}/include"), body)?;
            let terminal = self.terminal();
            self.write(OPERATE, &self.device_path(terminal, "/reinstalled"), json!({}))?;
        }
        for verb in ["pause", "resume", "push", "retry", "abort"] {
            self.cluster.pass(15);
            was_taken(self.write(OPERATE, &format!("/v1/updates/{rollout}/{verb}"), json!({})))?;
        }
        Ok(())
    }
}
