//! Property tests: legitimate terminals are never flagged or locked out under any fault, and two terminals that share a
//! secret are always detected (see the legitimate cases in protocol.md).

use crate::terminal::{self, COMMITTED, Heartbeat, Terminal};
use crate::world::{DAY, HOUR, World, source};
use events::ids::{DeviceId, Sequence, Slot};
use events::vocabulary::shared::{FlagKind, Legitimacy, OperationKind};
use events::vocabulary::{Event, HeartbeatObserved};
use projector::view::FlagSubject;
use projector::{HeardHeader, Judgement, Outcome};
use proptest::prelude::*;

/// A fault that can affect a terminal or its messages.
#[derive(Clone, Debug)]
enum HealthIssue {
    Beat,
    /// Committed, but the verdict is lost: the terminal sends the same bytes again, later.
    VerdictLost,
    /// The heartbeat never arrives.
    HeartbeatLost,
    Reboot,
    /// The answer is lost, or power fails before it is on the disk.
    ResumeLost,
    /// The request arrives long after the terminal gave up on it.
    ResumeHeldBack,
    /// A directive demands a re-key, and the terminal performs it.
    RekeyDemanded,
    /// Like `RekeyDemanded`, but the reply is lost.
    RekeyLost,
    /// An earlier message arrives again.
    Duplicate(prop::sample::Index),
    /// Writes since the last boot are lost, although the disk acknowledged them.
    FlashLies,
    Wait(u64),
}

fn health_issue(lying_flash: bool) -> impl Strategy<Value = HealthIssue> {
    prop_oneof![
        6 => Just(HealthIssue::Beat),
        2 => Just(HealthIssue::VerdictLost),
        1 => Just(HealthIssue::HeartbeatLost),
        3 => Just(HealthIssue::Reboot),
        2 => Just(HealthIssue::ResumeLost),
        1 => Just(HealthIssue::ResumeHeldBack),
        1 => Just(HealthIssue::RekeyDemanded),
        1 => Just(HealthIssue::RekeyLost),
        3 => any::<prop::sample::Index>().prop_map(HealthIssue::Duplicate),
        1 => Just(if lying_flash { HealthIssue::FlashLies } else { HealthIssue::Beat }),
        1 => (0..3 * DAY).prop_map(HealthIssue::Wait),
    ]
}

struct Life {
    terminal: Terminal,
    /// The state on disk before the last write.
    before: Terminal,
    unanswered: Option<(u32, u32)>,
    /// Every message that was ever sent.
    wire: Vec<Event>,
}

impl Life {
    fn begin(world: &mut World) -> Self {
        let terminal = terminal::alive(world, 1);
        Life { before: terminal.clone(), terminal, unanswered: None, wire: Vec::new() }
    }

    fn suffer(&mut self, world: &mut World, health_issue: &HealthIssue) {
        match health_issue {
            HealthIssue::Beat => self.beat(world, true),
            HealthIssue::VerdictLost => self.beat(world, false),
            HealthIssue::HeartbeatLost => self.terminal.sequence += 1,
            HealthIssue::Reboot => self.reboot(world),
            HealthIssue::ResumeLost => {
                let event = self.terminal.resumption(world);
                self.wire.push(event.clone().into());
                let _ = world.tell(event);
            }
            HealthIssue::ResumeHeldBack => {
                let event = self.terminal.resumption(world);
                self.wire.push(event.into());
            }
            HealthIssue::RekeyDemanded => {
                demand_rekey(world, self.terminal.id);
                self.rekey(world);
            }
            HealthIssue::RekeyLost => {
                demand_rekey(world, self.terminal.id);
                let event = self.terminal.activation(world, None);
                self.wire.push(event.clone().into());
                let _ = world.tell(event);
            }
            HealthIssue::Duplicate(index) => self.duplicate(world, index),
            HealthIssue::FlashLies => {
                self.terminal = Terminal { entropy: self.terminal.entropy, ..self.before.clone() };
                self.reboot(world);
            }
            HealthIssue::Wait(millis) => world.wait(*millis),
        }
    }

    /// An agent retries an unanswered message before it continues, and resumes or re-keys when told to.
    fn beat(&mut self, world: &mut World, verdict_arrives: bool) {
        let before = (self.terminal.acked, self.terminal.seen);
        let (sequence, digest) = self.unanswered.take().unwrap_or_else(|| {
            self.terminal.sequence += 1;
            (self.terminal.sequence.0, self.terminal.random())
        });
        let heard = HeardHeader {
            epoch: self.terminal.epoch,
            sequence: Sequence(sequence),
            digest,
            acked: self.terminal.acked,
            seen: self.terminal.seen,
        };
        self.wire.push(self.terminal.observed(&heard).into());
        match self.terminal.deliver(world, Sequence(sequence), digest) {
            Heartbeat::Judged(_) if verdict_arrives => {}
            Heartbeat::Judged(_) => {
                (self.terminal.acked, self.terminal.seen) = before;
                self.unanswered = Some((sequence, digest));
            }
            Heartbeat::Refused(_) => self.reboot(world),
        }
    }

    fn reboot(&mut self, world: &mut World) {
        self.unanswered = None;
        let on_disk = self.terminal.clone();
        if self.terminal.resume(world) {
            self.before = on_disk;
            return;
        }
        // Resumes keep failing: the agent re-keys, an hour after the last time.
        world.wait(HOUR);
        self.rekey(world);
    }

    fn rekey(&mut self, world: &mut World) {
        self.unanswered = None;
        self.before = self.terminal.clone();
        self.terminal.rekey(world);
    }

    /// A node evaluates a duplicate like any other message, and the log gets only what a node would propose.
    fn duplicate(&mut self, world: &mut World, index: &prop::sample::Index) {
        if self.wire.is_empty() {
            return;
        }
        let event = index.get(&self.wire).clone();
        if let Event::HeartbeatObserved(heard) = &event
            && !is_proposed(world, self.terminal.slot, heard)
        {
            return;
        }
        let _ = world.tell(event);
    }
}

/// One command at a time, like an operator who waits for the outcome.
fn demand_rekey(world: &mut World, device: DeviceId) {
    let _ = world.by_hand(OperationKind::Rekey, device, "rotation");
}

fn is_proposed(world: &World, slot: Slot, event: &HeartbeatObserved) -> bool {
    let HeartbeatObserved { epoch, sequence, digest, acked, seen, .. } = *event;
    let judged = world.fold.judge(slot, &HeardHeader { epoch, sequence, digest, acked, seen });
    matches!(judged, Judgement::Routine | Judgement::Irregular | Judgement::CloneEvidence)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(96))]

    #[test]
    fn a_legitimate_terminal_is_never_suspected_despite_network_and_power_failures(
        health_issues in prop::collection::vec(health_issue(false), 0..60),
    ) {
        let mut world = World::new();
        let mut life = Life::begin(&mut world);
        for health_issue in &health_issues {
            life.suffer(&mut world, health_issue);
            prop_assert_eq!(world.legitimacy(life.terminal.id), Legitimacy::Legitimate);
        }
        prop_assert_eq!(world.flags(), []);
        prop_assert!(is_alive(&mut world, life.terminal));
    }

    #[test]
    fn flash_that_ignores_fsync_causes_at_most_temporary_suspicion(
        health_issues in prop::collection::vec(health_issue(true), 0..60),
    ) {
        let mut world = World::new();
        let mut life = Life::begin(&mut world);
        for health_issue in &health_issues {
            life.suffer(&mut world, health_issue);
        }
        prop_assert_eq!(world.flags(), []);
        world.wait(DAY + HOUR);
        prop_assert_eq!(world.legitimacy(life.terminal.id), Legitimacy::Legitimate);
        prop_assert!(is_alive(&mut world, life.terminal));
    }

    #[test]
    fn a_full_copy_is_detected_once_both_terminals_send_messages(
        before in prop::collection::vec(health_issue(false), 0..20),
        honest in prop::collection::vec(health_issue(false), 0..12),
        copied in prop::collection::vec(health_issue(false), 0..12),
    ) {
        let mut world = World::new();
        let mut life = Life::begin(&mut world);
        before.iter().for_each(|health_issue| life.suffer(&mut world, health_issue));
        let entropy = life.terminal.entropy + 1_000_000;
        let copy = Terminal { source: source("garage-9"), entropy, ..life.terminal.clone() };
        let mut copy = Life { before: copy.clone(), terminal: copy, unanswered: life.unanswered, wire: Vec::new() };
        honest.iter().for_each(|health_issue| life.suffer(&mut world, health_issue));
        copied.iter().for_each(|health_issue| copy.suffer(&mut world, health_issue));
        for _ in 0..8 {
            life.beat(&mut world, true);
            copy.beat(&mut world, true);
        }
        let subject = FlagSubject::Device(life.terminal.id);
        prop_assert_eq!(world.flags(), [(FlagKind::Clone, subject)]);
    }
}

/// Whether the terminal recovers to committed heartbeats without intervention.
fn is_alive(world: &mut World, mut terminal: Terminal) -> bool {
    if terminal.resume(world) && terminal.beat(world) == COMMITTED {
        return true;
    }
    world.wait(HOUR);
    terminal.rekey(world);
    terminal.beat(world) == COMMITTED
}

#[test]
fn a_whole_region_that_reconnects_at_once_is_served_and_raises_no_flag() {
    let mut world = World::new();
    let mut fleet: Vec<_> = (0..50).map(|unit| terminal::alive(&mut world, unit)).collect();
    world.wait(8 * HOUR);
    let events: Vec<Event> = fleet.iter_mut().map(|terminal| terminal.resumption(&world).into()).collect();
    let outcomes = world.commit(&events);
    for (terminal, outcome) in fleet.iter_mut().zip(outcomes) {
        let Outcome::Resumed(grant) = outcome else { panic!("not resumed: {outcome:?}") };
        terminal.enter(&grant);
        assert_eq!(terminal.beat(&mut world), COMMITTED);
    }
    assert_eq!(world.flags(), []);
}

#[test]
fn a_terminal_that_was_off_for_a_year_comes_back_as_it_was() {
    let mut world = World::new();
    let mut terminal = terminal::alive(&mut world, 1);
    world.wait(360 * DAY);
    assert!(terminal.resume(&mut world));
    assert_eq!(terminal.beat(&mut world), COMMITTED);
    assert_eq!(world.legitimacy(terminal.id), Legitimacy::Legitimate);
    assert_eq!(world.flags(), []);
}
