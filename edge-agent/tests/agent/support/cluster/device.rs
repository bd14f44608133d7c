//! A device's epochs as the model keeps them.

use super::{Life, ModelCluster, ModelDevice, ModelSession};
use events::ids::{DeviceId, Epoch, LicenseId};
use events::license::{Claims, KeyThumbprint, token};
use events::limits::PENDING_SUCCESSORS_MAX;
use events::time::Timestamp;
use events::vocabulary::heartbeat::{HeartbeatBody, SpooledBody};
use events::vocabulary::shared::{Factor, Factors, OperationKind};
use protocol::envelope::{Header, VerifiedActivation};

impl ModelSession {
    pub fn server_nonce(&self) -> [u8; 32] {
        self.grant.server_nonce
    }
}

impl ModelDevice {
    pub fn current(&self) -> Option<Epoch> {
        self.sessions.iter().find(|(_, session)| session.life == Life::Current).map(|(epoch, _)| *epoch)
    }

    /// Bodies count once, by boot and number, over all epochs (protocol.md rule 8).
    pub(super) fn count(&mut self, header: &Header, body: HeartbeatBody, spooled: Vec<SpooledBody>) {
        let boot = self.sessions[&header.epoch].boot_count;
        // Only a clone, or flash that lost data, repeats a number. A legitimate terminal never does.
        self.numbers_twice += u32::from(!self.counted.insert((boot, body.number)));
        for body in spooled {
            assert!(body.boot_count <= boot, "a body of a boot that did not begin");
            if !self.counted.insert((body.boot_count, body.number)) {
                self.counted_before += 1;
            }
            self.spooled.push(body);
        }
    }

    /// Stops asking for the proofs that an activation has provided.
    pub(super) fn prove(&mut self, verified: &VerifiedActivation) {
        if !self.accepts_proofs {
            return;
        }
        let signature = verified.body.is_signed_over(&verified.ticket).then_some(Factor::Signature);
        let code = verified.body.code.as_ref().map(|_| Factor::Code);
        let shown = [Some(Factor::Otp), Some(Factor::Hardware), signature, code];
        self.asks = self.asks.without(shown.into_iter().flatten().collect::<Factors>());
    }

    /// Forgets every session, as a cluster restored from an old backup does.
    pub fn forget_sessions(&mut self) {
        self.sessions.clear();
        self.activations.clear();
        self.resumes.clear();
        self.next_epoch = Epoch(1);
    }

    /// Whether `epoch` is `ancestor` or one of its descendants.
    pub(super) fn descends(&self, epoch: Epoch, ancestor: Epoch) -> bool {
        let mut at = Some(epoch);
        while let Some(epoch) = at {
            if epoch == ancestor {
                return true;
            }
            at = self.sessions.get(&epoch).and_then(|session| session.parent);
        }
        false
    }

    pub(super) fn keep_two_superseded(&mut self) {
        let superseded = |session: &&mut ModelSession| matches!(session.life, Life::Superseded { .. });
        for session in self.sessions.values_mut().rev().filter(superseded).skip(2) {
            session.life = Life::Gone;
        }
    }

    pub(super) fn bound_pending(&mut self) {
        let mut pending: Vec<_> =
            self.sessions.iter_mut().filter(|(_, session)| session.life == Life::Pending).collect();
        pending.sort_by_key(|(_, session)| (session.ticket, session.granted_at));
        let too_many = pending.len().saturating_sub(PENDING_SUCCESSORS_MAX);
        for (_, session) in pending.into_iter().take(too_many) {
            session.life = Life::Dead;
            let evicted = self.evicted.entry(session.parent).or_default();
            *evicted = session.ticket.max(*evicted);
        }
    }
}

impl ModelCluster {
    /// Handles the first valid message in a pending epoch: it becomes current, its siblings are discarded, and its
    /// parent is superseded.
    pub(super) fn confirm(&mut self, id: DeviceId, epoch: Epoch) {
        let index = self.index;
        let device = self.device_mut(id);
        if device.sessions[&epoch].life != Life::Pending {
            return;
        }
        for (other, session) in &mut device.sessions {
            session.life = match session.life {
                _ if *other == epoch => Life::Current,
                Life::Current => Life::Superseded { confirmed_at: index },
                Life::Pending => Life::Dead,
                unchanged => unchanged,
            };
        }
        device.keep_two_superseded();
    }

    /// Whether a re-key comes too soon after the last one.
    pub(super) fn rests(&self, id: DeviceId) -> bool {
        let device = self.device(id);
        let demanded = device.directive.is_some_and(|directive| directive.kind == OperationKind::Rekey);
        let over = |at: Timestamp| self.stamp.millis_since(at) >= self.rekey_rest_millis;
        !demanded && device.asks.is_empty() && device.rekeyed_at.is_some_and(|at| !over(at))
    }

    /// A token with a three-day lease that starts now.
    pub(super) fn license_token(&self, id: DeviceId) -> String {
        let claims = Claims {
            cluster: self.keyring.cluster,
            device: id,
            license: LicenseId::from_bytes([9; 16]),
            plan: "gold".to_owned(),
            entitlements: vec!["uhd".to_owned()],
            issued_at: self.stamp,
            expires: self.stamp.plus_millis(self.lease_millis),
            confirmation: KeyThumbprint::of(&self.device(id).public),
            lease_counter: 1,
        };
        let set = self.keyring.signing_set(self.trust.key_sets[&id]);
        token::issue(self.license_key.as_ref().unwrap_or(&set.license), &claims).unwrap()
    }
}
