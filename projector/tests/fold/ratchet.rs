//! The ratchet: pending successors, confirmation, forks (protocol.md rules 4 and 5).

use crate::terminal::{self, COMMITTED, Heartbeat, Terminal};
use crate::world::{DAY, HOUR, World, code};
use events::ids::{Epoch, Sequence};
use events::limits::REKEY_REST_MILLIS;
use events::vocabulary::rejection::RejectionReason;
use events::vocabulary::shared::Legitimacy;
use events::vocabulary::{DeviceActivated, SessionResumed};
use projector::view::CodeState;
use projector::{EpochStatus, HeartbeatStatus, Judgement, Outcome};

fn standing(world: &World, terminal: &Terminal, epoch: u32) -> Option<EpochStatus> {
    world.fold.device(terminal.slot).unwrap().epoch_view(Epoch(epoch)).map(|view| view.standing)
}

#[test]
fn rule_5_the_first_message_under_a_pending_epoch_confirms_it_and_discards_the_others() {
    let mut world = World::new();
    let mut terminal = terminal::alive(&mut world, 1);
    for _ in 0..2 {
        let lost_on_its_way_back = terminal.resumption(&world);
        std::assert_matches!(world.tell(lost_on_its_way_back), Outcome::Resumed(_));
    }
    assert!(terminal.resume(&mut world));
    assert_eq!(world.epoch(terminal.id), Epoch(1));
    assert_eq!(terminal.beat(&mut world), COMMITTED);
    assert_eq!(world.epoch(terminal.id), Epoch(4));
    assert_eq!(standing(&world, &terminal, 1), Some(EpochStatus::Superseded));
    assert_eq!((standing(&world, &terminal, 2), standing(&world, &terminal, 3)), (None, None));
}

#[test]
fn rule_5_a_resume_under_a_pending_epoch_confirms_it_too() {
    let mut world = World::new();
    let mut terminal = terminal::alive(&mut world, 1);
    assert!(terminal.resume(&mut world));
    assert!(terminal.resume(&mut world));
    assert_eq!(world.epoch(terminal.id), Epoch(2));
    assert_eq!(standing(&world, &terminal, 3), Some(EpochStatus::Pending));
    assert_eq!(world.flags(), []);
    assert_eq!(world.legitimacy(terminal.id), Legitimacy::Legitimate);
}

#[test]
fn rule_5_a_duplicate_resume_gets_the_stored_result() {
    let mut world = World::new();
    let mut terminal = terminal::alive(&mut world, 1);
    let mut event = terminal.resumption(&world);
    let first = world.tell(event.clone());
    event.server_nonce = [0xaa; 32];
    event.epoch += 1;
    assert_eq!(world.tell(event.clone()), first, "another node proposed it with its own nonce");
    let Outcome::Resumed(grant) = first else { panic!("not resumed") };
    terminal.enter(&grant);
    assert_eq!(terminal.beat(&mut world), COMMITTED);
    std::assert_matches!(world.tell(event), Outcome::Resumed(kept) if kept.server_nonce == grant.server_nonce);
}

#[test]
fn rule_5_at_most_four_epochs_are_pending_and_a_fifth_evicts_the_one_with_the_oldest_ticket() {
    let mut world = World::new();
    let mut terminal = terminal::alive(&mut world, 1);
    for _ in 0..6 {
        let event = terminal.resumption(&world);
        std::assert_matches!(world.tell(event), Outcome::Resumed(_));
    }
    let pending = world.fold.device(terminal.slot).unwrap().summary().pending;
    assert_eq!(pending, [4, 5, 6, 7].map(Epoch));
    assert!(terminal.resume(&mut world), "lost answers never lock a device out");
    assert_eq!(terminal.beat(&mut world), COMMITTED);
}

#[test]
fn rule_5_replayed_resumes_never_evict_the_newest_pending_epoch() {
    let mut world = World::new();
    let mut terminal = terminal::alive(&mut world, 1);
    let mut captured = Vec::new();
    for _ in 0..5 {
        let event = terminal.resumption(&world);
        captured.push(event.clone());
        std::assert_matches!(world.tell(event), Outcome::Resumed(_));
    }
    let honest = terminal.resumption(&world);
    let Outcome::Resumed(grant) = world.tell(honest.clone()) else { panic!("not resumed") };
    for _ in 0..3 {
        for (at, event) in captured.iter().enumerate() {
            let next = world.fold.device(terminal.slot).unwrap().next_epoch();
            let answer = world.tell(SessionResumed { epoch: next, ..event.clone() });
            match at {
                0 | 1 => assert_eq!(answer, Outcome::Refused(RejectionReason::EpochStale), "evicted"),
                _ => std::assert_matches!(answer, Outcome::Resumed(_), "kept, and answered as before"),
            }
        }
    }
    std::assert_matches!(world.tell(honest), Outcome::Resumed(kept) if kept.epoch == grant.epoch);
    terminal.enter(&grant);
    assert_eq!(terminal.beat(&mut world), COMMITTED);
    assert_eq!(world.epoch(terminal.id), grant.epoch);
}

#[test]
fn rule_5_a_resume_with_an_older_ticket_than_all_pending_epochs_evicts_none() {
    let mut world = World::new();
    let mut terminal = terminal::alive(&mut world, 1);
    let held_back = terminal.resumption(&world);
    for _ in 0..4 {
        world.wait(10);
        let event = terminal.resumption(&world);
        std::assert_matches!(world.tell(event), Outcome::Resumed(_));
    }
    let pending = |world: &World| world.fold.device(terminal.slot).unwrap().summary().pending;
    assert_eq!(pending(&world), [2, 3, 4, 5].map(Epoch));
    let late = SessionResumed { epoch: Epoch(6), ..held_back };
    assert_eq!(world.tell(late), Outcome::Refused(RejectionReason::EpochStale));
    assert_eq!(pending(&world), [2, 3, 4, 5].map(Epoch));
}

#[test]
fn rule_5_an_activation_without_a_free_epoch_slot_needs_a_fresh_ticket_and_consumes_no_code() {
    let mut world = World::new();
    let mut terminal = terminal::burned(&mut world, 1);
    let held_back = terminal.activation(&world, Some(code(7)));
    for _ in 0..4 {
        world.wait(REKEY_REST_MILLIS);
        let event = terminal.activation(&world, Some(code(1)));
        std::assert_matches!(world.tell(event), Outcome::Activated(_));
    }
    world.wait(366 * DAY);
    assert_eq!(world.tell(held_back.clone()), Outcome::Refused(RejectionReason::TicketRefused));
    assert_eq!(world.fold.code(&code(7)), CodeState::Unused);
    let renewed = DeviceActivated {
        ticket_applied: world.applied(),
        epoch: world.fold.device(terminal.slot).unwrap().epoch_for_activation(Epoch(0)),
        ..held_back
    };
    std::assert_matches!(world.tell(renewed), Outcome::Activated(_));
}

#[test]
fn a_resume_with_a_wrong_epoch_gets_the_right_one() {
    let mut world = World::new();
    let mut terminal = terminal::alive(&mut world, 1);
    let mut event = terminal.resumption(&world);
    event.epoch = Epoch(9);
    assert_eq!(world.tell(event), Outcome::Raced { expected: Epoch(2) });
}

#[test]
fn two_superseded_epochs_are_kept_and_older_ones_are_unknown() {
    let mut world = World::new();
    let mut terminal = terminal::alive(&mut world, 1);
    let old = Terminal { entropy: terminal.entropy + 50, ..terminal.clone() };
    for _ in 0..3 {
        world.wait(120_000);
        assert!(terminal.resume(&mut world));
        assert_eq!(terminal.beat(&mut world), COMMITTED);
    }
    assert_eq!(world.fold.device(terminal.slot).unwrap().summary().superseded, [2, 3].map(Epoch));
    let late = old.clone().deliver(&mut world, Sequence(9), 9);
    assert_eq!(late, Heartbeat::Refused(Judgement::UnknownEpoch));
    assert!(!old.clone().resume(&mut world));
    assert_eq!(world.flags(), []);
}

#[test]
fn rule_4_a_resume_from_a_superseded_epoch_with_an_older_ticket_is_only_treated_as_late() {
    let mut world = World::new();
    let mut terminal = terminal::alive(&mut world, 1);
    let late = terminal.clone().resumption(&world);
    terminal.entropy += 50;
    assert!(terminal.resume(&mut world));
    assert_eq!(terminal.beat(&mut world), COMMITTED);
    assert_eq!(world.tell(late), Outcome::Refused(RejectionReason::EpochStale));
    assert_eq!(world.legitimacy(terminal.id), Legitimacy::Legitimate);
    assert_eq!(world.flags(), []);
}

#[test]
fn rule_4_a_ticket_issued_while_the_successor_was_pending_causes_no_fork() {
    let mut world = World::new();
    let mut terminal = terminal::alive(&mut world, 1);
    assert!(terminal.clone().resume(&mut world));
    terminal.entropy += 50;
    assert!(terminal.resume(&mut world), "nobody spoke under the successor: it was lost");
    assert_eq!(world.legitimacy(terminal.id), Legitimacy::Legitimate);
}

#[test]
fn rule_4_a_single_fork_makes_a_device_suspect_and_a_quiet_day_clears_it() {
    let mut world = World::new();
    let mut terminal = terminal::alive(&mut world, 1);
    let before_the_write = terminal.clone();
    assert!(terminal.resume(&mut world));
    assert_eq!(terminal.beat(&mut world), COMMITTED);
    let mut lying_flash = before_the_write;
    lying_flash.entropy += 50;
    assert!(lying_flash.resume(&mut world), "it must heal, so it is granted");
    assert_eq!(lying_flash.beat(&mut world), COMMITTED);
    assert_eq!(world.legitimacy(lying_flash.id), Legitimacy::Suspect);
    world.wait(DAY - HOUR);
    assert_eq!(world.legitimacy(lying_flash.id), Legitimacy::Suspect);
    world.wait(2 * HOUR);
    assert_eq!(world.legitimacy(lying_flash.id), Legitimacy::Legitimate);
    assert_eq!(world.flags(), []);
    assert_eq!(lying_flash.beat(&mut world), COMMITTED);
}

#[test]
fn rule_4_suspicion_ends_a_day_after_the_last_fork_however_many_there_were() {
    // The state keeps hourly chart counts and entry times, which use space even in an idle cluster.
    let (mut world, mut idle) = (World::new(), World::new());
    (0..48).for_each(|_| [&mut world, &mut idle].into_iter().for_each(|world| world.wait(HOUR)));
    let mut terminal = terminal::alive(&mut world, 1);
    let mut lengths = Vec::new();
    for fork in 0..60 {
        let before_the_write = terminal.clone();
        assert!(terminal.resume(&mut world));
        assert_eq!(terminal.beat(&mut world), COMMITTED);
        terminal = Terminal { entropy: terminal.entropy + 50, ..before_the_write };
        assert!(terminal.resume(&mut world), "fork {fork}");
        assert_eq!(terminal.beat(&mut world), COMMITTED);
        world.wait(HOUR / 2);
        idle.wait(HOUR / 2);
        lengths.push(world.fold.to_snapshot().len() - idle.fold.to_snapshot().len());
    }
    assert!(lengths[59] < lengths[19] + 200, "who forks himself fills no memory: {lengths:?}");
    world.wait(DAY - HOUR);
    assert_eq!(world.legitimacy(terminal.id), Legitimacy::Suspect, "the first fork is two days old");
    world.wait(HOUR);
    assert_eq!(world.legitimacy(terminal.id), Legitimacy::Legitimate);
}

#[test]
fn rule_4_flash_that_repeatedly_loses_writes_is_suspect_but_never_flagged_as_a_clone() {
    let mut world = World::new();
    let mut terminal = terminal::alive(&mut world, 1);
    for round in 0..3 {
        let before_the_write = terminal.clone();
        assert!(terminal.resume(&mut world));
        assert_eq!(terminal.beat(&mut world), COMMITTED);
        terminal = Terminal { entropy: terminal.entropy + 50, ..before_the_write };
        assert!(terminal.resume(&mut world), "round {round}");
        assert_eq!(terminal.beat(&mut world), COMMITTED);
        assert_eq!(terminal.beat(&mut world), COMMITTED);
    }
    assert_eq!(world.legitimacy(terminal.id), Legitimacy::Suspect);
    assert_eq!(world.flags(), []);
}

#[test]
fn rule_4_a_delayed_resume_after_lost_flash_writes_causes_no_second_fork() {
    let mut world = World::new();
    let mut terminal = terminal::alive(&mut world, 1);
    let before_the_write = terminal.clone();
    assert!(terminal.resume(&mut world));
    assert_eq!(terminal.beat(&mut world), COMMITTED);
    let mut lying_flash = Terminal { entropy: 60_000, ..before_the_write };
    let held_back = lying_flash.resumption(&world);
    assert!(lying_flash.resume(&mut world));
    assert_eq!(lying_flash.beat(&mut world), COMMITTED);
    assert_eq!(world.tell(held_back), Outcome::Refused(RejectionReason::EpochStale));
    assert_eq!(lying_flash.beat(&mut world), COMMITTED);
    assert_eq!(lying_flash.beat(&mut world), COMMITTED);
    assert_eq!(world.flags(), []);
}

#[test]
fn while_a_fork_is_open_no_row_is_routine() {
    let mut world = World::new();
    let mut terminal = terminal::alive(&mut world, 1);
    let heard = |terminal: &Terminal, sequence| projector::HeardHeader {
        epoch: terminal.epoch,
        sequence,
        digest: sequence.0,
        acked: sequence - 1,
        seen: terminal.seen,
    };
    let row = terminal.row(&heard(&terminal, Sequence(2)));
    assert_eq!(world.row(row).status, HeartbeatStatus::Committed);
    let copy = terminal.clone();
    assert!(terminal.resume(&mut world));
    assert_eq!(terminal.beat(&mut world), COMMITTED);
    assert!(Terminal { entropy: 90_000, ..copy }.resume(&mut world));
    let row = terminal.row(&heard(&terminal, Sequence(2)));
    assert_eq!(world.row(row).status, HeartbeatStatus::Again);
    let judged = world.fold.judge(terminal.slot, &heard(&terminal, Sequence(2)));
    assert_eq!(judged, Judgement::Irregular);
}

#[test]
fn the_history_of_a_device_has_its_events_in_order() {
    let mut world = World::new();
    let mut terminal = terminal::burned(&mut world, 1);
    terminal.activate(&mut world, code(1));
    assert_eq!(terminal.beat(&mut world), COMMITTED);
    assert!(terminal.resume(&mut world));
    let story = world.fold.story(&terminal.id);
    let told: Vec<&str> = story.iter().map(|line| line.what.as_str()).collect();
    assert_eq!(told.len(), 6);
    assert!(told[0].starts_with("provisioned at 2026-"), "{}", told[0]);
    assert_eq!(told[1], "imported");
    assert_eq!(told[2], "provisioned → legitimate");
    assert!(told[3].starts_with("activated: epoch 1, license lic_"), "{}", told[3]);
    assert_eq!(told[4], "sent its first message in epoch 1");
    assert_eq!(told[5], "resumed from epoch 1: epoch 2");
    assert!(story.windows(2).all(|pair| pair[0].index <= pair[1].index));
}

#[test]
fn a_copy_in_a_crash_loop_does_not_evict_the_owners_epoch() {
    let mut world = World::new();
    let mut owner = terminal::alive(&mut world, 1);
    let mut copy = Terminal { entropy: owner.entropy + 50, ..owner.clone() };
    for _ in 0..12 {
        world.wait(5_000);
        assert!(copy.resume(&mut world));
        assert_eq!(copy.beat(&mut world), COMMITTED);
    }
    assert_eq!(world.fold.device(owner.slot).unwrap().summary().superseded, [1, 11, 12].map(Epoch));
    assert!(owner.resume(&mut world));
}
