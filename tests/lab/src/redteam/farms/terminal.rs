//! Gives the test kit's terminal a network, an agent's reactions to refusals, and randomness that its copies do not share.

use super::log::Log;
use crate::generated::LogPlan;
use crate::generated::factory::{code, wrapped};
use anyhow::Result;
use events::ids::{AddressDigest, CodeDigest, DeviceId, Epoch, Slot, SourceId};
use events::vocabulary::shared::ComponentKind;
use events::vocabulary::{ConnectionSeen, DeviceActivated, Event, HeartbeatObserved, SessionResumed};
use ops_simulation::Chance;
use projector::{HeardHeader, HeartbeatStatus, Judgement, Outcome, Projector};

/// The digest of the network that a terminal connects from.
pub(super) type Network = [u8; AddressDigest::BYTES];

#[derive(Clone)]
pub(super) struct Terminal {
    pub session: testkit::terminal::Terminal,
    pub unit: u32,
    pub network: Network,
    /// The epoch before the last boot.
    former: Epoch,
}

impl Terminal {
    /// A provisioned terminal without a session.
    pub fn new(device: DeviceId, slot: Slot, unit: u32, source: SourceId) -> Self {
        let mut session = testkit::terminal::Terminal::new(device, slot, unit);
        (session.source, session.boot_count) = (source, 0);
        Terminal { session, unit, network: Network::default(), former: Epoch(0) }
    }

    /// Simulates flash losing its last write, so that the terminal continues from its previous session.
    pub fn forget_last_write(&mut self) {
        self.session.epoch = self.former;
    }

    /// The event that nodes propose before a request if the terminal's network has changed.
    pub fn connection(&self, fold: &Projector) -> Option<Event> {
        let is_known = fold.device(self.session.slot).is_some_and(|device| *device.address() == self.network);
        let (device, network) = (self.session.id, self.network);
        (!is_known).then(|| ConnectionSeen { device, source: self.session.source.clone(), network }.into())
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
            transcript,
            mismatched,
            server_nonce: chance.bytes(),
            resumption: wrapped(chance),
            ..self.session.activation(fold, code)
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
            client_nonce: chance.bytes(),
            server_nonce: chance.bytes(),
            resumption: wrapped(chance),
            ..self.session.resumption(fold)
        }
        .into()
    }

    /// True if the outcome grants a session.
    pub fn enter(&mut self, outcome: &Outcome) -> bool {
        let (Outcome::Activated(grant) | Outcome::Resumed(grant)) = outcome else { return false };
        self.former = self.session.epoch;
        self.session.enter(grant);
        true
    }

    pub fn heartbeat(&mut self, chance: &mut Chance) -> HeartbeatObserved {
        let header = self.session.next_header(self.session.seen);
        self.session.observed(&HeardHeader { digest: u32::from_le_bytes(chance.bytes()), ..header })
    }

    /// Sends a heartbeat as an agent does. If another terminal has taken over the session, it resumes, and re-keys if
    /// that is refused. Returns false if it got no session.
    pub fn speak(&mut self, log: &mut Log, chance: &mut Chance) -> Result<bool> {
        if self.session.epoch != Epoch(0) && self.beat(log, chance)? {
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
        let judged = log.fold.judge(self.session.slot, &HeardHeader { epoch, sequence, digest, acked, seen });
        let is_proposed =
            matches!(judged, Judgement::Routine | Judgement::Irregular | Judgement::CloneEvidence);
        let outcomes = if is_proposed { log.commit(&[event.into()])? } else { Vec::new() };
        self.session.seen = log.fold.applied();
        Ok(
            matches!(outcomes.first(), Some(Outcome::Observed(said)) if said.status != HeartbeatStatus::EpochStale),
        )
    }

    fn start(&mut self, chance: &mut Chance) {
        self.session.boot = u128::from_le_bytes(chance.bytes()) as u32;
        self.session.number = 0;
        self.session.boot_count += 1;
    }
}
