//! A test double for a terminal and the node that serves it, indistinguishable from real ones for the projector. The
//! node admits messages based on applied state, and the terminal stores what an agent stores. Cloning the value makes a
//! full copy of the terminal.

use crate::sample::{self, wrapped};
use events::batch::HeartbeatRow;
use events::ids::{BootId, CodeDigest, DeviceId, Epoch, LogIndex, Sequence, Slot, SourceId};
use events::vocabulary::heartbeat::HeartbeatBody;
use events::vocabulary::rejection::RejectionReason;
use events::vocabulary::{AbilitiesSeen, DeviceActivated, Event, HeartbeatObserved, SessionResumed};
use projector::{
    DirectiveView, Grant, HeardHeader, HeartbeatStatus, Judgement, Outcome, Outcomes, Projector,
};

/// A log with its projector.
pub trait Log {
    fn state(&self) -> &Projector;
    fn append(&mut self, events: &[Event], rows: &[HeartbeatRow]) -> Outcomes;
}

/// A projector, or a log that has one.
pub trait Applied {
    fn projector(&self) -> &Projector;
}

impl Applied for Projector {
    fn projector(&self) -> &Projector {
        self
    }
}

impl<L: Log> Applied for L {
    fn projector(&self) -> &Projector {
        self.state()
    }
}

#[derive(Clone, Debug)]
pub struct Terminal {
    pub id: DeviceId,
    pub slot: Slot,
    pub source: SourceId,
    /// Its current epoch; 0 before activation.
    pub epoch: Epoch,
    pub sequence: Sequence,
    pub acked: Sequence,
    pub seen: LogIndex,
    /// Random at each start.
    pub boot: u32,
    pub boot_count: u32,
    pub obeyed: events::vocabulary::shared::DirectiveId,
    pub directive: Option<DirectiveView>,
    pub number: u32,
    /// The version that it runs.
    pub firmware: u32,
    /// The capabilities that its agent reports; an agent of the first release reports none.
    pub abilities: u8,
    /// Salt of everything that a real terminal takes from its random generator.
    pub entropy: u32,
}

/// The result of a heartbeat, as the terminal sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Heartbeat {
    Judged(HeartbeatStatus),
    Refused(Judgement),
}

pub const COMMITTED: Heartbeat = Heartbeat::Judged(HeartbeatStatus::Committed);

impl Terminal {
    #[must_use]
    pub fn new(id: DeviceId, slot: Slot, unit: u32) -> Self {
        Terminal {
            id,
            slot,
            source: "home-1".parse().unwrap(),
            epoch: Epoch(0),
            sequence: Sequence(0),
            acked: Sequence(0),
            seen: 0,
            boot: unit,
            boot_count: 1,
            obeyed: Default::default(),
            directive: None,
            number: 0,
            firmware: 1,
            abilities: 0,
            entropy: unit.wrapping_mul(1000),
        }
    }

    pub fn random(&mut self) -> u32 {
        self.entropy += 1;
        self.entropy
    }

    pub fn activation(&mut self, log: &impl Applied, code: Option<CodeDigest>) -> DeviceActivated {
        let random = self.random();
        DeviceActivated {
            code,
            transcript: random.to_le_bytes().to_vec(),
            ticket_generation: log.projector().generation(),
            ticket_applied: log.projector().applied(),
            boot: self.boot_id(),
            boot_count: self.boot_count,
            firmware: self.firmware,
            epoch: log.projector().device(self.slot).unwrap().epoch_for_activation(self.epoch),
            epoch_claimed: self.epoch,
            server_nonce: [random as u8; 32],
            resumption: wrapped(random),
            ..sample::activation(self.id, self.source.clone())
        }
    }

    #[track_caller]
    pub fn activate(&mut self, log: &mut impl Log, code: CodeDigest) {
        let event = self.activation(log, Some(code));
        match self.introduced(log, event) {
            Outcome::Activated(grant) => self.enter(&grant),
            other => panic!("not activated: {other:?}"),
        }
    }

    #[track_caller]
    pub fn rekey(&mut self, log: &mut impl Log) {
        let event = self.activation(log, None);
        match self.introduced(log, event) {
            Outcome::Activated(grant) => self.enter(&grant),
            other => panic!("not re-keyed: {other:?}"),
        }
    }

    /// A resume with a fresh ticket.
    pub fn resumption(&mut self, log: &impl Applied) -> SessionResumed {
        let random = self.random();
        let mut client_nonce = [0; 16];
        client_nonce[..4].copy_from_slice(&random.to_le_bytes());
        SessionResumed {
            from_epoch: self.epoch,
            epoch: log.projector().device(self.slot).unwrap().next_epoch(),
            client_nonce,
            server_nonce: [random as u8; 32],
            ticket_generation: log.projector().generation(),
            ticket_applied: log.projector().applied(),
            boot: self.boot_id(),
            boot_count: self.boot_count,
            firmware: self.firmware,
            resumption: wrapped(random),
            ..sample::resume(self.id, self.source.clone())
        }
    }

    /// Restarts and resumes; false if the resume was refused.
    pub fn resume(&mut self, log: &mut impl Log) -> bool {
        (self.boot, self.boot_count, self.number) = (self.random(), self.boot_count + 1, 0);
        let event = self.resumption(log);
        match self.introduced(log, event) {
            Outcome::Resumed(grant) => {
                self.enter(&grant);
                true
            }
            Outcome::Refused(RejectionReason::EpochStale) => false,
            other => panic!("neither resumed nor stale: {other:?}"),
        }
    }

    /// Proposes the event as a node that reports the agent's capabilities does.
    pub fn introduced(&self, log: &mut impl Log, event: impl Into<Event>) -> Outcome {
        if self.abilities == 0 {
            return log.append(&[event.into()], &[]).events.remove(0);
        }
        let (device, boot, abilities) = (self.id, self.boot_id(), self.abilities);
        let seen = AbilitiesSeen { device, boot, abilities, signed_ticket: true };
        log.append(&[seen.into(), event.into()], &[]).events.remove(1)
    }

    pub fn enter(&mut self, grant: &Grant) {
        assert_eq!(grant.device, self.id);
        (self.epoch, self.sequence, self.acked) = (grant.epoch, Sequence::NONE, Sequence::NONE);
        self.seen = self.seen.max(grant.granted);
    }

    /// Seals and delivers the next heartbeat, and processes the verdict.
    pub fn beat(&mut self, log: &mut impl Log) -> Heartbeat {
        self.sequence += 1;
        self.number += 1;
        let digest = self.random();
        self.deliver(log, self.sequence, digest)
    }

    /// Logs the next heartbeat as an event, even if it would fit into a row.
    #[track_caller]
    pub fn beat_as_event(&mut self, log: &mut impl Log) {
        let event = self.next_event(log);
        let outcome = log.append(&[event.into()], &[]).events.remove(0);
        std::assert_matches!(outcome, Outcome::Observed(_), "not observed: {outcome:?}");
    }

    /// The next heartbeat, for a batch that the caller commits.
    pub fn next_event(&mut self, log: &impl Log) -> HeartbeatObserved {
        let header = self.next_header(log.state().applied());
        self.observed(&header)
    }

    pub fn next_row(&mut self, log: &impl Log) -> HeartbeatRow {
        let header = self.next_header(log.state().applied());
        self.row(&header)
    }

    /// Assumes that the previous heartbeat was answered at the log index `seen`.
    pub fn next_header(&mut self, seen: LogIndex) -> HeardHeader {
        self.answered(self.sequence, seen);
        self.sequence += 1;
        self.number += 1;
        let digest = self.random();
        HeardHeader { epoch: self.epoch, sequence: self.sequence, digest, acked: self.acked, seen: self.seen }
    }

    /// Delivers a heartbeat as a node would: classifies it, then logs a row, an event or a refusal.
    pub fn deliver(&mut self, log: &mut impl Log, sequence: Sequence, digest: u32) -> Heartbeat {
        let heard = HeardHeader { epoch: self.epoch, sequence, digest, acked: self.acked, seen: self.seen };
        let judgement = log.state().judge(self.slot, &heard);
        let device = log.state().device(self.slot).unwrap();
        let says_news = device.source() != Some(&self.source) || self.directive.is_some();
        let outcome = match judgement {
            Judgement::Routine if !says_news => {
                log.append(&[], &[self.row(&heard)]).heartbeats.get(0).unwrap().clone()
            }
            Judgement::Routine | Judgement::Irregular | Judgement::CloneEvidence => {
                match log.append(&[self.observed(&heard).into()], &[]).events.remove(0) {
                    Outcome::Observed(outcome) => outcome,
                    other => panic!("not observed: {other:?}"),
                }
            }
            Judgement::Retry => {
                self.answered(sequence, log.state().applied());
                return Heartbeat::Judged(HeartbeatStatus::Retried);
            }
            Judgement::Replay
            | Judgement::AnsweredLongAgo
            | Judgement::Stale
            | Judgement::UnknownEpoch
            | Judgement::BehindSeen => return Heartbeat::Refused(judgement),
        };
        if outcome.status != HeartbeatStatus::EpochStale {
            self.answered(sequence, log.state().applied());
            self.directive = outcome.directive;
        }
        Heartbeat::Judged(outcome.status)
    }

    pub fn row(&self, heard: &HeardHeader) -> HeartbeatRow {
        HeartbeatRow {
            slot: self.slot,
            epoch_low: heard.epoch.low_bits(),
            sequence: heard.sequence,
            digest: heard.digest,
            seen_low: heard.seen as u32,
            unacked: u8::try_from(heard.sequence.0 - heard.acked.0).unwrap(),
            condition: 0,
        }
    }

    pub fn observed(&self, heard: &HeardHeader) -> HeartbeatObserved {
        HeartbeatObserved {
            device: self.id,
            epoch: heard.epoch,
            sequence: heard.sequence,
            seen: heard.seen,
            acked: heard.acked,
            digest: heard.digest,
            source: self.source.clone(),
            body: HeartbeatBody {
                number: self.number,
                firmware: self.firmware,
                obeyed: self.obeyed,
                ..HeartbeatBody::default()
            },
        }
    }

    /// Carries out the directive of the last verdict; the next heartbeat reports that.
    pub fn obey(&mut self) {
        if let Some(directive) = self.directive {
            self.obeyed = self.obeyed.max(directive.id);
        }
    }

    fn answered(&mut self, sequence: Sequence, index: LogIndex) {
        self.acked = self.acked.max(sequence);
        self.seen = self.seen.max(index);
    }

    pub fn boot_id(&self) -> BootId {
        let mut bytes = [0; 16];
        bytes[..4].copy_from_slice(&self.boot.to_le_bytes());
        BootId::from_bytes(bytes)
    }
}
