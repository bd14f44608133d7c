//! The initial fleet of every world. Its terminals are provisioned and sold, and all but the new ones are activated. It
//! is built once, and each world starts with a copy.

use crate::chance::Chance;
use crate::clock::{DAY, MINUTE, at};
use crate::factory::{Factory, Unit};
use crate::life::{Life, SOLD_IN_SHOP_MAX};
use crate::subscribers;
use crate::terminal::{StoredTerminal, Terminal};
use crate::world::World;
use ::nodes::shared_projector::SharedProjector;
use events::batch::{Batch, BatchId, stamped};
use events::ids::{ClusterId, CodeBatchId, Generation, LogIndex};
use events::keyring::Keyring;
use events::license::ActivationCode;
use events::vocabulary::license::Plan;
use events::vocabulary::{ClusterCreated, CodeVoided, CodesIssued, CustomerKeySet, Event, LevelRaised};
use projector::{Outcome, Projector};
use std::sync::Arc;

/// The firmware version of the terminals.
pub(crate) const FIRMWARE: u32 = 12;
/// The interval of heartbeats.
const HEARTBEAT_MILLIS: u32 = 15 * MINUTE as u32;
/// Days for which a license token is valid: the default of `muster code issue`, and a long lease.
const LEASE_DAYS: [u64; 2] = [3, 90];
/// One terminal in this many has the short lease.
const SHORT_LEASES: usize = 4;
/// One terminal in this many is new.
const NEW_ONE_IN: usize = 20;
/// The random sequence for everything that all worlds share.
const STREAM: u64 = 1 << 33;

/// The number of terminals.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Size {
    pub terminals: usize,
    /// Terminals that are switched on for the first time in the simulated days.
    pub new: usize,
}

impl Size {
    pub fn of(terminals: usize) -> Self {
        Size { terminals, new: terminals / NEW_ONE_IN }
    }

    pub fn is_new(self, terminal: usize) -> bool {
        terminal + self.new >= self.terminals
    }
}

/// The setup that all worlds share.
pub(crate) struct SharedSetup {
    pub keyring: Arc<Keyring>,
    /// The activation code of each terminal's customer.
    pub codes: Vec<ActivationCode>,
    /// Misprinted cards that are sold anyway.
    pub voided: Vec<ActivationCode>,
    pub lives: Vec<Life>,
    /// Whether each terminal has an assigned license instead of a code.
    pub is_subscriber: Vec<bool>,
    pub size: Size,
    factory: Factory,
    pub units: Vec<Unit>,
}

/// The stored state of nodes and terminals when a world begins.
pub(crate) struct InitialState {
    pub fold: Projector,
    pub millis: u64,
    pub switched_off: Vec<StoredTerminal>,
}

pub(crate) struct Fleet {
    pub base: SharedSetup,
    pub start: InitialState,
}

impl Fleet {
    pub fn new(size: Size) -> Self {
        let mut base = SharedSetup::new(size);
        base.is_subscriber = subscribers::among(&base.lives);
        let start = InitialState {
            fold: base.found(HEARTBEAT_MILLIS, projector::SNAPSHOT_VERSION),
            millis: 0,
            switched_off: vec![StoredTerminal::new(FIRMWARE); size.terminals],
        };
        let start = World::new(&base, &start, 0).activate(size.terminals - size.new);
        Fleet { base, start }
    }
}

impl SharedSetup {
    pub fn new(size: Size) -> Self {
        let mut chance = Chance::of_stream(0, STREAM);
        let factory = Factory::new();
        let units = factory.burn(size.terminals as u32);
        let keyring = Arc::new(Keyring::generate(&mut chance, ClusterId::from_bytes([5; 16])));
        let mut generate = |count| (0..count).map(|_| ActivationCode::generate(&mut chance)).collect();
        let (codes, voided) = (generate(size.terminals), generate(SOLD_IN_SHOP_MAX));
        SharedSetup {
            keyring,
            codes,
            voided,
            lives: Life::of_all(size),
            is_subscriber: vec![false; size.terminals],
            size,
            factory,
            units,
        }
    }

    /// The state before the first message of a terminal: a new cluster that has adopted no rules yet.
    pub fn found(&self, heartbeat_millis: u32, level: u16) -> Projector {
        let fold = SharedProjector::without_peers(Projector::new());
        for (index, entry) in (1..).zip(self.first_entries(heartbeat_millis, level)) {
            commit(&fold, index, &entry);
        }
        fold.read(Projector::clone)
    }

    pub fn first_entries(&self, heartbeat_millis: u32, level: u16) -> Vec<Vec<u8>> {
        let mut chance = Chance::of_stream(1, STREAM);
        let cluster = self.keyring.cluster;
        let mut events: Vec<Event> =
            vec![ClusterCreated { cluster, generation: Generation(1), heartbeat_millis }.into()];
        events.extend((level > *projector::SNAPSHOT_LEVELS.start()).then(|| LevelRaised { level }.into()));
        events.extend(self.factory.founded(&self.keyring, &mut chance));
        let provisioned = |unit: &Unit| self.factory.provisioned(unit, &self.keyring, at(0), &mut chance);
        events.extend(self.units.iter().map(provisioned));
        events.extend(self.sold());
        if level >= projector::features::BUSINESS_RULES {
            events.push(CustomerKeySet { key: self.keyring.customer_key() }.into());
        }
        events.extend(subscribers::sales(self, false, at(0)));
        (1..).zip(events.chunks(256)).map(|(index, part)| entry(index, part)).collect()
    }

    fn sold(&self) -> Vec<Event> {
        let batch = |(number, days): (usize, u64)| {
            let is_of_batch = |terminal: &usize| terminal.is_multiple_of(SHORT_LEASES) == (number == 0);
            let codes = (0..self.codes.len()).filter(is_of_batch).map(|at| &self.codes[at]);
            let codes = codes.chain(self.voided.iter().filter(|_| number == 0));
            CodesIssued {
                batch: CodeBatchId::from_bytes([number as u8 + 1; 8]),
                plan: Plan {
                    name: "gold".into(),
                    entitlements: vec!["tv".into()],
                    term_seconds: 0,
                    lease_seconds: (days * DAY / 1_000) as u32,
                },
                reseller: "shop".into(),
                codes: codes.map(|code| self.keyring.code_digest(code)).collect(),
            }
            .into()
        };
        let void =
            |code| CodeVoided { code: self.keyring.code_digest(code), reason: "misprinted".into() }.into();
        LEASE_DAYS.into_iter().enumerate().map(batch).chain(self.voided.iter().map(void)).collect()
    }

    /// The boot check of a terminal whose flash chip was exchanged.
    pub fn repaired(&self, terminal: usize, emmc: &str) -> edge_agent::machine::BootCheck {
        self.factory.check_repaired(&self.units[terminal], emmc)
    }
}

impl InitialState {
    /// All terminals at their usual sites. With `gate`, each logs in through the NATS auth callout; otherwise it uses
    /// its site's NATS user.
    pub fn terminals(&self, base: &SharedSetup, gate: bool, chance: &mut Chance) -> Vec<Terminal> {
        let terminal = |(at, switched_off): (usize, &StoredTerminal)| {
            let unit = &base.units[at];
            let home = base.lives[at].home(at, base.size.is_new(at), gate);
            let mut terminal = Terminal::new(unit.device, unit.check.clone(), home, switched_off);
            terminal.codes.extend((!base.is_subscriber[at]).then(|| base.codes[at].clone()));
            terminal.clock_fails = chance.happens(80);
            terminal
        };
        self.switched_off.iter().enumerate().map(terminal).collect()
    }
}

#[allow(clippy::expect_used, reason = "the events are the simulation's own")]
fn entry(index: LogIndex, events: &[Event]) -> Vec<u8> {
    let mut batch = Batch::new(BatchId { node: 98, boot: 1, counter: index });
    events.iter().for_each(|event| batch.push(event).expect("a short event"));
    stamped(at(0), &batch.encode().expect("a short batch"))
}

#[allow(clippy::expect_used, reason = "the events are the simulation's own")]
fn commit(fold: &SharedProjector, index: LogIndex, payload: &[u8]) {
    let outcomes = ::nodes::ingress::stepped::apply(fold, index, payload).expect("a good entry");
    let is_taken = |outcome: &Outcome| matches!(outcome, Outcome::Accepted | Outcome::Imported { .. });
    let refused = outcomes.events.iter().find(|outcome| !is_taken(outcome));
    assert_eq!(refused, None, "the projector accepts the initial events of a cluster");
}
