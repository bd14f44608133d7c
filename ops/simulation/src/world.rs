//! One simulation run (a *world*): a fleet and its cluster over several days, with one clock and one seed.
//!
//! ```text
//!   terminal ──packet──▶ (lost, late, doubled) ──▶ node ─▶ P-384, batch ─▶ leader ─▶ log ─▶ both projectors
//!       ▲                                           │                                         │
//!       └───────(lost, late, doubled) ◀── answer ───┘                       watch ◀── changes ┘
//! ```
//!
//! Everything runs from one event queue, and all random choices come from the seed. The same seed therefore reproduces
//! the log byte for byte.

mod days;
mod first_day;
mod harm;
mod hits;
mod lives;
mod node_work;
mod packets;
mod playback;

use crate::chance::Chance;
use crate::clock::world_clock;
use crate::cluster::{Cluster, NODES};
use crate::fault::{Fault, FaultCounts};
use crate::fleet::{InitialState, SharedSetup};
use crate::report::{RuleHits, Story};
use crate::terminal::{Power, Terminal};
use ::nodes::bus::Message;
use ::nodes::ingress::stepped::BatchUnderWay;
use bytes::Bytes;
use days::Incident;
use edge_agent::machine::RequestId;
use events::ids::FlagId;
use lives::LifeEvent;
use packets::PacketFaults;
use platform::clock::Clock as _;
use platform::fake_clock::FakeClock;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The result of one world.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Outcome {
    pub faults: FaultCounts,
    pub terminals: u64,
    pub millis: u64,
    pub heartbeats: u64,
    pub played_seconds: u64,
    pub harmed: Vec<Story>,
    pub hit: u64,
    pub rules: BTreeMap<String, RuleHits>,
    /// The digest of the state, which is the same for each run of a seed.
    pub digest: [u8; 32],
}

pub(crate) struct World<'a> {
    base: &'a SharedSetup,
    clock: Arc<FakeClock>,
    seed: u64,
    /// Terminals log in through the NATS auth callout with their device key, not with their site's password.
    gate: bool,
    chance: Chance,
    cluster: Cluster,
    schedules: [NodeSchedule; NODES],
    terminals: Vec<Terminal>,
    /// By terminal.
    players: Vec<playback::Player>,
    /// By time, then by the number of the event.
    queue: BTreeMap<(u64, u64), Event>,
    /// The number of events planned so far. Events of one moment happen in the order in which they were planned.
    planned: u64,
    packet_faults: PacketFaults,
    /// Regions whose terminals and node are disconnected.
    cut_off: [bool; NODES],
    /// The leader fails with the next batch.
    leader_fails: bool,
    faults: FaultCounts,
    harmed: Vec<Story>,
    /// Flags for which the circuit breaker blocked a step.
    held: BTreeSet<FlagId>,
    /// Heartbeats in the log before this world began.
    heartbeats_before: u64,
}

/// The planned work of a node.
#[derive(Clone, Copy, Default)]
struct NodeSchedule {
    /// The number of restarts. Work that was scheduled before a restart is dropped.
    life: u32,
    works_at: Option<u64>,
    follows: bool,
    closes_window: bool,
}

enum Event {
    SwitchOn(usize),
    SwitchOff(usize),
    Wake(usize),
    Incident(Incident),
    Life(LifeEvent),
    /// A message reaches the NATS servers of a region.
    Up {
        region: usize,
        message: Message,
    },
    Down {
        terminal: usize,
        boot: u32,
        request: RequestId,
        answer: Bytes,
    },
    /// A node does its P-384 work and takes a batch.
    Work {
        node: usize,
        life: u32,
    },
    Commit(Box<Proposal>),
    Follow(usize),
    CloseWindow {
        node: usize,
        life: u32,
    },
    Elect(usize),
    ReportUsage,
    Lead,
}

struct Proposal {
    node: usize,
    life: u32,
    begun: u64,
    batch: BatchUnderWay,
}

impl<'a> World<'a> {
    /// All terminals are switched off.
    pub fn new(base: &'a SharedSetup, start: &InitialState, seed: u64) -> Self {
        let mut chance = Chance::of_stream(seed, 1);
        // Three out of four clusters use the NATS auth callout.
        let gate = seed % 4 != 3;
        let clock = Arc::new(world_clock(start.millis));
        let cluster = Cluster::new(&base.keyring, &start.fold, &clock, Chance::of_stream(seed, 2), gate);
        let mut world = World {
            base,
            seed,
            gate,
            clock,
            cluster,
            schedules: [NodeSchedule::default(); NODES],
            terminals: start.terminals(base, gate, &mut chance),
            chance,
            queue: BTreeMap::new(),
            players: vec![Default::default(); base.size.terminals],
            planned: 0,
            packet_faults: PacketFaults::default(),
            cut_off: [false; NODES],
            leader_fails: false,
            faults: FaultCounts::default(),
            harmed: Vec::new(),
            held: BTreeSet::new(),
            heartbeats_before: start.fold.counts().heartbeats,
        };
        world.plan(0, Event::Lead);
        world
    }

    fn now(&self) -> u64 {
        self.clock.monotonic_millis()
    }

    fn plan(&mut self, after: u64, event: Event) {
        self.planned += 1;
        self.queue.insert((self.now() + after, self.planned), event);
    }

    /// Lets time pass up to `until`.
    fn pass(&mut self, until: u64) {
        while let Some(next) = self.queue.first_entry().filter(|next| next.key().0 <= until) {
            let ((at, _), event) = next.remove_entry();
            self.clock.advance_to(at);
            self.handle(event);
        }
        self.clock.advance_to(until);
    }

    fn handle(&mut self, event: Event) {
        match event {
            Event::SwitchOn(terminal) => self.switch_on(terminal),
            Event::SwitchOff(terminal) => self.switch_off(terminal),
            Event::Wake(terminal) => self.wake(terminal),
            Event::Incident(what) => self.happens(what),
            Event::Life(what) => self.happens_in_life(what),
            Event::Up { region, message } => self.arrives(region, message),
            Event::Down { terminal, boot, request, answer } => {
                self.answered(terminal, boot, request, &answer);
            }
            Event::Work { node, life } => self.work(node, life),
            Event::Commit(proposal) => self.commit(*proposal),
            Event::Follow(node) => self.follow(node),
            Event::CloseWindow { node, life } => self.close_window(node, life),
            Event::Elect(node) => self.elect(node),
            Event::Lead => self.lead(),
            Event::ReportUsage => self.report_usage(),
        }
    }

    fn wake(&mut self, terminal: usize) {
        let now = self.now();
        let one = &mut self.terminals[terminal];
        if one.wakes.is_none_or(|wakes| wakes > now) {
            return;
        }
        one.wakes = None;
        if one.due().is_some_and(|due| due <= now) {
            one.time_out(now, &mut self.chance);
        }
        self.settle(terminal);
    }

    /// Carries out a terminal's effects, and plans its next time-out.
    fn settle(&mut self, terminal: usize) {
        let (now, mut sent) = (self.now(), Vec::new());
        let power = self.terminals[terminal].settle(now, &mut sent, &mut self.chance);
        for transmit in sent {
            self.send(terminal, &transmit);
        }
        if power == Power::Failed {
            return self.power_failed(terminal);
        }
        let one = &mut self.terminals[terminal];
        if let Some(due) = one.due()
            && one.wakes.is_none_or(|wakes| due < wakes)
        {
            one.wakes = Some(due);
            self.plan(due.saturating_sub(now), Event::Wake(terminal));
        }
    }

    /// Counts a fault of one terminal.
    fn fault(&mut self, terminal: usize, fault: Fault) {
        self.faults.count(fault);
        let now = self.now();
        self.terminals[terminal].note(now, fault);
    }
}
