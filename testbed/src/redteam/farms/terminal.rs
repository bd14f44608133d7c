//! Models a terminal and the node that serves it, in just enough detail that the projector cannot tell them from real
//! ones. Cloning the value makes a complete copy of the terminal.

use super::log::Log;
use crate::generated::LogPlan;
use crate::generated::factory::{code, wrapped};
use anyhow::Result;
use events::ids::{AddressDigest, BootId, CodeDigest, DeviceId, Epoch, LogIndex, Sequence, Slot, SourceId};
use events::vocabulary::heartbeat::HeartbeatBody;
use events::vocabulary::shared::ComponentKind;
use events::vocabulary::{ConnectionSeen, DeviceActivated, Event, HeartbeatObserved, SessionResumed};
use projector::{HeardHeader, HeartbeatStatus, Judgement, Outcome, Projector};
use simulation::Chance;
use testkit::sample;

/// The digest of the network that a terminal connects from.
pub(super) type Network = [u8; AddressDigest::BYTES];

#[derive(Clone)]
pub(super) struct Terminal {
    pub device: DeviceId,
    pub unit: u32,
    pub network: Network,
    /// The auth callout's connection identity, which all terminals in a region share.
    source: SourceId,
    slot: Slot,
    epoch: Epoch,
    /// The epoch before the last boot.
    former: Epoch,
    sequence: Sequence,
    /// The log index of the last verdict.
    seen: LogIndex,
    boot: BootId,
    boot_count: u32,
}

impl Terminal {
    /// A provisioned terminal without a session.
    pub fn new(device: DeviceId, slot: Slot, unit: u32, source: SourceId) -> Self {
        let (network, boot) = (Network::default(), BootId::from_bytes([0; BootId::BYTES]));
        let (epoch, former, sequence, seen, boot_count) = (0, 0, 0, 0, 0);
        Terminal { device, unit, network, source, slot, epoch, former, sequence, seen, boot, boot_count }
    }

    /// Simulates flash losing its last write, so that the terminal continues from its previous session.
    pub fn forget_last_write(&mut self) {
        self.epoch = self.former;
    }

    /// The event that nodes propose before a request if the terminal's network has changed.
    pub fn connection(&self, fold: &Projector) -> Option<Event> {
        let is_known = fold.device(self.slot).is_some_and(|device| *device.address() == self.network);
        let (device, network) = (self.device, self.network);
        (!is_known).then(|| ConnectionSeen { device, source: self.source.clone(), network }.into())
    }

    /// An activation with a code, or a re-key without one.
    pub fn activation(
        &mut self,
        fold: &Projector,
        chance: &mut Chance,
        code: Option<CodeDigest>,
        mismatched: Vec<ComponentKind>,
    ) -> Event {
        self.start(chance);
        let transcript = chance.bytes::<16>().to_vec();
        DeviceActivated {
            code,
            transcript,
            mismatched,
            ticket_generation: fold.generation(),
            ticket_applied: fold.applied(),
            boot: self.boot,
            boot_count: self.boot_count,
            epoch: fold.device(self.slot).map_or(1, |device| device.epoch_for_activation(self.epoch)),
            epoch_claimed: self.epoch,
            server_nonce: chance.bytes(),
            resumption: wrapped(chance),
            ..sample::activation(self.device, self.source.clone())
        }
        .into()
    }

    /// Activates with its code, from its network. False if it got no session.
    pub fn redeem(
        &mut self,
        log: &mut Log,
        plan: &LogPlan,
        is_reworked: bool,
        chance: &mut Chance,
    ) -> Result<bool> {
        let mismatched = if is_reworked { vec![ComponentKind::MacAddress] } else { Vec::new() };
        let connection = self.connection(&log.fold);
        let activation = self.activation(&log.fold, chance, Some(code(plan, self.unit)), mismatched);
        let outcomes = log.commit(&connection.into_iter().chain([activation]).collect::<Vec<_>>())?;
        Ok(outcomes.last().is_some_and(|outcome| self.enter(outcome)))
    }

    /// A resume after a boot.
    pub fn resumption(&mut self, fold: &Projector, chance: &mut Chance) -> Event {
        self.start(chance);
        SessionResumed {
            from_epoch: self.epoch,
            epoch: fold.device(self.slot).map_or(1, |device| device.next_epoch()),
            client_nonce: chance.bytes(),
            server_nonce: chance.bytes(),
            ticket_generation: fold.generation(),
            ticket_applied: fold.applied(),
            boot: self.boot,
            boot_count: self.boot_count,
            resumption: wrapped(chance),
            ..sample::resume(self.device, self.source.clone())
        }
        .into()
    }

    /// True if the outcome grants a session.
    pub fn enter(&mut self, outcome: &Outcome) -> bool {
        let (Outcome::Activated(grant) | Outcome::Resumed(grant)) = outcome else { return false };
        (self.former, self.epoch, self.sequence) = (self.epoch, grant.epoch, 0);
        self.seen = self.seen.max(grant.granted);
        true
    }

    pub fn heartbeat(&mut self, chance: &mut Chance) -> HeartbeatObserved {
        self.sequence += 1;
        HeartbeatObserved {
            device: self.device,
            epoch: self.epoch,
            sequence: self.sequence,
            seen: self.seen,
            acked: self.sequence - 1,
            digest: u32::from_le_bytes(chance.bytes()),
            source: self.source.clone(),
            body: HeartbeatBody { number: self.sequence, firmware: 1, ..HeartbeatBody::default() },
        }
    }

    /// Sends a heartbeat as an agent does. If another terminal has taken over the session, it resumes, and re-keys if
    /// that is refused. Returns false if it got no session.
    pub fn speak(&mut self, log: &mut Log, chance: &mut Chance) -> Result<bool> {
        if self.epoch != 0 && self.beat(log, chance)? {
            return Ok(true);
        }
        Ok(self.boot(log, chance)? && self.beat(log, chance)?)
    }

    /// Resumes its session, or re-keys.
    pub fn boot(&mut self, log: &mut Log, chance: &mut Chance) -> Result<bool> {
        let connection = self.connection(&log.fold);
        let resumption = self.resumption(&log.fold, chance);
        let outcomes = log.commit(&connection.into_iter().chain([resumption]).collect::<Vec<_>>())?;
        if outcomes.last().is_some_and(|outcome| self.enter(outcome)) {
            return Ok(true);
        }
        let rekey = self.activation(&log.fold, chance, None, Vec::new());
        Ok(log.commit(&[rekey])?.last().is_some_and(|outcome| self.enter(outcome)))
    }

    /// False if the verdict says that another terminal has taken the session.
    fn beat(&mut self, log: &mut Log, chance: &mut Chance) -> Result<bool> {
        let event = self.heartbeat(chance);
        let HeartbeatObserved { epoch, sequence, digest, acked, seen, .. } = event;
        let judged = log.fold.judge(self.slot, &HeardHeader { epoch, sequence, digest, acked, seen });
        let is_proposed =
            matches!(judged, Judgement::Routine | Judgement::Irregular | Judgement::CloneEvidence);
        let outcomes = if is_proposed { log.commit(&[event.into()])? } else { Vec::new() };
        self.seen = log.fold.applied();
        Ok(
            matches!(outcomes.first(), Some(Outcome::Observed(said)) if said.status != HeartbeatStatus::EpochStale),
        )
    }

    fn start(&mut self, chance: &mut Chance) {
        self.boot = BootId::from_bytes(chance.bytes());
        self.boot_count += 1;
    }
}
