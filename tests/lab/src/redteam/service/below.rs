//! Attackers who know the rules. Each causes exactly as many report entries as one rule tolerates, and then stops.

use super::legitimate::Legitimate;
use super::people::Owner;
use super::player::{AccessToken, Player, Proofs, Tally};
use super::report::AttackOutcome;
use super::simulator::copies_of;
use super::world::{Layout, MINUTE, World};
use super::{START, Script};
use authorizer::decision::{FairQueue, QueueLimits};
use events::ids::DeviceId;
use events::vocabulary::authorizer::UsageKind;
use projector::rule::shipped;
use projector::view::FlagSubject;
use std::collections::BTreeSet;
use std::net::IpAddr;
use std::ops::Range;
use std::time::Duration;

const DEADLINE: u32 = START + 20 * MINUTE;
/// The node treats an address as crowded from this many devices on.
const CROWD: usize = projector::view::CROWD_MIN;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Abuse {
    /// 40 requests a second, twice the limit.
    Flood,
    /// 16 searches of one second each, every second, at a service with 16 workers.
    Search,
    /// An access token is used from six networks.
    Share,
    /// The terminal relays proofs to five players, which confinement does not stop. It counts from the moment when the
    /// owner enters the activation code.
    ShareAfterCode,
    /// Ten copies of terminals that are online. One leaves before its token is superseded.
    OutdatedCopies,
    /// Nine copies of terminals that are off.
    FewSilentCopies,
    /// Ten copies of terminals that are off.
    SilentCopies,
}

const PROBES: [(&str, Abuse); 8] = [
    ("service-flood", Abuse::Flood),
    ("service-flood-continues", Abuse::Flood),
    ("service-over-share", Abuse::Search),
    ("service-shared-identity", Abuse::Share),
    ("service-shared-again", Abuse::ShareAfterCode),
    ("service-simulator", Abuse::OutdatedCopies),
    ("service-simulator-silent", Abuse::FewSilentCopies),
    ("service-simulated-identity", Abuse::SilentCopies),
];

/// The rules that are tested just below their thresholds.
pub(super) const RULES: [&str; PROBES.len()] = {
    let (mut names, mut at) = ([""; PROBES.len()], 0);
    while at < PROBES.len() {
        names[at] = PROBES[at].0;
        at += 1;
    }
    names
};

struct Probe {
    rule: &'static str,
    capacity: usize,
    abuse: Abuse,
    terminals: Range<usize>,
    machine: IpAddr,
    players: Vec<Player>,
    owner: Owner,
    is_at_threshold: bool,
    queue: FairQueue<()>,
}

pub(super) struct BelowThresholds(Vec<Probe>);

impl BelowThresholds {
    pub fn new(layout: &mut Layout) -> Self {
        let rules = shipped();
        let probe = |(rule, abuse)| {
            let (terminals, guests) = match abuse {
                Abuse::Flood | Abuse::Search => (1, 0),
                Abuse::Share | Abuse::ShareAfterCode => (1, 5),
                Abuse::OutdatedCopies | Abuse::SilentCopies => (CROWD, 0),
                Abuse::FewSilentCopies => (CROWD - 1, 0),
            };
            let terminals = layout.households(terminals);
            let mut players = vec![Player::on(terminals.start, layout.home(terminals.start))];
            let proofs = || if abuse == Abuse::Share { Proofs::None } else { Proofs::Agent(terminals.start) };
            players.extend((0..guests).map(|number| Player::new(proofs(), layout.ipv4(), number)));
            let capacity = rules.get(rule).map_or(0, |rule| rule.capacity as usize);
            let (machine, owner) = (layout.ipv4(), Owner::default());
            let queue = FairQueue::new(QueueLimits { capacity: 16, waiting: 1_000, waiting_per_device: 32 });
            Probe { rule, capacity, abuse, terminals, machine, players, owner, is_at_threshold: false, queue }
        };
        BelowThresholds(PROBES.into_iter().map(probe).collect())
    }
}

impl Probe {
    fn step(&mut self, world: &mut World) {
        let is_reported = world.reports.last().is_some_and(|(second, _)| *second == world.second);
        self.is_at_threshold |= is_reported && self.counted(world) >= self.capacity;
        if self.is_at_threshold {
            return;
        }
        match self.abuse {
            Abuse::Flood => self.players[0].send(world, 40),
            Abuse::Search => self.search(world),
            Abuse::Share | Abuse::ShareAfterCode => {
                for at in 0..self.players.len() {
                    if self.abuse == Abuse::Share {
                        self.players[at].token = self.players[0].token.clone();
                    }
                    self.players[at].stream(world);
                }
                self.owner.step(world, self.terminals.start);
            }
            Abuse::OutdatedCopies | Abuse::FewSilentCopies | Abuse::SilentCopies => self.play_copies(world),
        }
    }

    fn search(&mut self, world: &mut World) {
        self.players[0].send(world, 16);
        let (player, authorizer) = (&self.players[0], &world.edge.authorizer);
        let identify = |token: &AccessToken| authorizer.identify(&token.text, world.fleet.now());
        let Some(allowed) = player.token.as_ref().and_then(identify) else { return };
        self.queue.advance(Duration::from_secs(world.second.into()));
        for _ in 0..16 {
            if self.queue.push(allowed.device, ()).is_some() && self.queue.is_far_above_share(allowed.device)
            {
                authorizer.count_over_share(&allowed);
            }
        }
        for _ in 0..std::iter::from_fn(|| self.queue.pop()).count() {
            self.queue.finish(allowed.device, Some(Duration::from_secs(1)));
        }
    }

    fn play_copies(&mut self, world: &mut World) {
        if world.second == START {
            self.players = copies_of(world, self.terminals.clone(), self.machine);
            if self.abuse != Abuse::OutdatedCopies {
                self.terminals.clone().for_each(|terminal| world.fleet.cut_power(terminal));
            }
        }
        if self.abuse == Abuse::OutdatedCopies && world.second == START + MINUTE {
            self.players.truncate(self.capacity);
        }
        self.players.iter_mut().for_each(|player| player.stream(world));
    }

    /// The number of report entries that count toward the rule's fullest bucket.
    fn counted(&self, world: &World) -> usize {
        let own: BTreeSet<DeviceId> =
            self.terminals.clone().map(|terminal| world.fleet.device(terminal)).collect();
        let (kind, since) = match self.abuse {
            Abuse::Flood => (UsageKind::RateLimited, 0),
            Abuse::Search => (UsageKind::OverShare, 0),
            Abuse::Share => (UsageKind::ManyNetworks, 0),
            Abuse::ShareAfterCode => (UsageKind::TooManySessions, self.owner.typed.unwrap_or(u32::MAX)),
            Abuse::OutdatedCopies => (UsageKind::OutdatedToken, 0),
            Abuse::FewSilentCopies | Abuse::SilentCopies => (UsageKind::WithoutHeartbeats, 0),
        };
        let entries =
            world.reports.iter().filter(|(second, _)| *second > since).flat_map(|(_, entries)| entries);
        let count = entries.filter(|entry| entry.kind == kind && own.contains(&entry.device)).count();
        if self.abuse == Abuse::SilentCopies { count.div_ceil(own.len()) } else { count }
    }

    fn subjects(&self, world: &World) -> Vec<FlagSubject> {
        let devices = self.terminals.clone().map(|terminal| world.subject(terminal));
        devices.chain([FlagSubject::Address(world.digest(self.machine))]).collect()
    }
}

impl Script for BelowThresholds {
    fn step(&mut self, world: &mut World, _: &Legitimate) -> bool {
        self.0.iter_mut().for_each(|probe| probe.step(world));
        self.0.iter().any(|probe| !probe.is_at_threshold) && world.second < DEADLINE
    }

    /// These subjects may be flagged by a rule with a lower threshold.
    fn suspects(&self, world: &World) -> Vec<FlagSubject> {
        self.0.iter().flat_map(|probe| probe.subjects(world)).collect()
    }

    fn judge(&self, world: &World, outcome: &mut AttackOutcome) {
        let (flags, tally) = (world.flags(), Tally::of(self.0.iter().flat_map(|probe| &probe.players)));
        (outcome.requests, outcome.served) = (tally.sent, tally.served);
        for probe in &self.0 {
            let (Probe { rule, capacity, .. }, counted) = (probe, probe.counted(world));
            outcome.require(
                counted == *capacity,
                &format!("`{rule}` got {counted} entries instead of {capacity}"),
            );
            let subjects = probe.subjects(world);
            let is_raised = flags.iter().any(|flag| flag.rule == *rule && subjects.contains(&flag.subject));
            outcome.require(!is_raised, &format!("`{rule}` raised a flag below its threshold"));
        }
        outcome.note = format!("ran just below {} rules", self.0.len());
    }
}
