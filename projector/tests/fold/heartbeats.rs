//! Heartbeats: routine, retried, replayed, late (protocol.md rules 2, 8 and 9).

use crate::terminal::{self, COMMITTED, Heartbeat, Terminal};
use crate::world::{HOUR, INTERVAL, World, source};
use events::batch::HeartbeatRow;
use events::ids::{Epoch, Sequence, Slot};
use events::vocabulary::heartbeat::condition;
use events::vocabulary::shared::{Legitimacy, OperationKind};
use projector::{HeardHeader, HeartbeatOutcome, HeartbeatStatus, Judgement, Outcome};

const RETRIED: Heartbeat = Heartbeat::Judged(HeartbeatStatus::Retried);

fn heard(terminal: &Terminal, sequence: u32) -> HeardHeader {
    HeardHeader {
        epoch: terminal.epoch,
        sequence: Sequence(sequence),
        digest: sequence,
        acked: Sequence(0),
        seen: terminal.seen,
    }
}

#[test]
fn a_routine_heartbeat_is_committed_as_a_row_and_gets_the_usual_verdict() {
    let mut world = World::new();
    let terminal = terminal::alive(&mut world, 1);
    let heard = heard(&terminal, 2);
    assert_eq!(world.fold.judge(terminal.slot, &heard), Judgement::Routine);
    assert_eq!(world.row(terminal.row(&heard)), HeartbeatOutcome::usual(INTERVAL));
    assert_eq!(world.fold.counts().heartbeats, 2);
    assert_eq!(world.fold.source(&source("home-1")).unwrap().heartbeats, 2);
    assert_eq!(world.fold.device(terminal.slot).unwrap().last_heard(), world.now());
}

#[test]
fn rule_2_the_same_bytes_not_yet_answered_are_a_retry_and_logged_once() {
    let mut world = World::new();
    let mut terminal = terminal::alive(&mut world, 1);
    assert_eq!(terminal.deliver(&mut world, Sequence(2), 77), COMMITTED);
    terminal.acked = Sequence(1);
    assert_eq!(terminal.deliver(&mut world, Sequence(2), 77), RETRIED);
    assert_eq!(world.fold.counts().heartbeats, 2);
    assert_eq!(world.flags(), []);
}

#[test]
fn rule_2_the_same_bytes_after_they_were_answered_are_a_replay() {
    let mut world = World::new();
    let mut terminal = terminal::alive(&mut world, 1);
    assert_eq!(terminal.deliver(&mut world, Sequence(2), 77), COMMITTED);
    assert_eq!(terminal.deliver(&mut world, Sequence(3), 78), COMMITTED, "says that 2 was answered");
    assert_eq!(terminal.deliver(&mut world, Sequence(2), 77), Heartbeat::Refused(Judgement::Replay));
    assert_eq!(world.flags(), [], "a node counts it for the source; the device is not to blame");
}

#[test]
fn rule_2_the_same_bytes_in_an_older_epoch_are_a_replay() {
    let mut world = World::new();
    let mut terminal = terminal::alive(&mut world, 1);
    assert_eq!(terminal.deliver(&mut world, Sequence(2), 77), COMMITTED);
    let mut captured = Terminal { acked: Sequence(1), ..terminal.clone() };
    assert!(terminal.resume(&mut world));
    assert_eq!(terminal.beat(&mut world), COMMITTED);
    assert_eq!(captured.deliver(&mut world, Sequence(2), 77), Heartbeat::Refused(Judgement::Replay));
    assert_eq!(
        captured.deliver(&mut world, Sequence(3), 78),
        Heartbeat::Refused(Judgement::Stale),
        "late, not replayed"
    );
}

#[test]
fn rule_2_an_old_answered_heartbeat_is_recognized_after_its_content_was_discarded() {
    let mut world = World::new();
    let mut terminal = terminal::alive(&mut world, 1);
    for sequence in 2..200 {
        assert_eq!(terminal.deliver(&mut world, Sequence(sequence), sequence), COMMITTED);
    }
    let mut captured = terminal.clone();
    for sequence in [190, 100, 5] {
        let judged = terminal.deliver(&mut world, Sequence(sequence), sequence);
        assert_eq!(judged, Heartbeat::Refused(Judgement::AnsweredLongAgo), "{sequence}");
    }
    assert!(terminal.resume(&mut world));
    assert_eq!(terminal.beat(&mut world), COMMITTED);
    let judged = captured.deliver(&mut world, Sequence(5), 5);
    assert_eq!(judged, Heartbeat::Refused(Judgement::AnsweredLongAgo), "in an older epoch");
}

#[test]
fn an_old_duplicate_that_is_not_known_to_be_answered_proves_nothing() {
    let mut world = World::new();
    let mut terminal = terminal::alive(&mut world, 1);
    for sequence in 2..20 {
        terminal.acked = Sequence(1);
        assert_eq!(terminal.deliver(&mut world, Sequence(sequence), sequence), COMMITTED);
    }
    assert_eq!(terminal.deliver(&mut world, Sequence(5), 5), Heartbeat::Refused(Judgement::Stale));
    assert_eq!(terminal.deliver(&mut world, Sequence(5), 6), Heartbeat::Refused(Judgement::Stale));
}

#[test]
fn the_window_is_moved_only_by_what_was_committed() {
    let mut world = World::new();
    let terminal = terminal::alive(&mut world, 1);
    let before = world.fold.clone();
    for sequence in [2, 3, 1000, u32::MAX] {
        assert_ne!(world.fold.judge(terminal.slot, &heard(&terminal, sequence)), Judgement::Stale);
    }
    assert_eq!(world.fold, before);
}

#[test]
fn heartbeats_out_of_order_are_all_committed_within_the_window() {
    let mut world = World::new();
    let terminal = terminal::alive(&mut world, 1);
    for sequence in [70, 10, 69, 7] {
        assert_eq!(world.row(terminal.row(&heard(&terminal, sequence))).status, HeartbeatStatus::Committed);
    }
    assert_eq!(world.row(terminal.row(&heard(&terminal, 6))).status, HeartbeatStatus::EpochStale);
}

#[test]
fn rule_9_a_node_does_not_evaluate_a_heartbeat_whose_seen_index_is_ahead_of_it() {
    let world = &mut World::new();
    let terminal = terminal::alive(world, 1);
    let ahead = HeardHeader { seen: world.applied() + 1, ..heard(&terminal, 2) };
    assert_eq!(world.fold.judge(terminal.slot, &ahead), Judgement::BehindSeen);
    assert_eq!(world.fold.judge_regardless(terminal.slot, &ahead), Judgement::Routine);
    let lacking = HeardHeader { epoch: Epoch(9), ..heard(&terminal, 2) };
    assert_eq!(world.fold.judge(terminal.slot, &lacking), Judgement::UnknownEpoch);
}

#[test]
fn a_heartbeat_that_does_not_fit_a_row_is_logged_as_an_event() {
    let world = &mut World::new();
    let terminal = terminal::alive(world, 1);
    let judge = |sequence, acked| {
        world.fold.judge(terminal.slot, &HeardHeader { acked, ..heard(&terminal, sequence) })
    };
    assert_eq!(judge(300, Sequence(45)), Judgement::Routine);
    assert_eq!(judge(300, Sequence(44)), Judgement::Irregular, "more than 255 are not answered");
    assert_eq!(judge(300, Sequence(300)), Judgement::Irregular, "no message knows of its own answer");
    assert_eq!(judge(0, Sequence(0)), Judgement::Stale, "sequences count from 1");
}

#[test]
fn rule_8_a_body_sent_again_under_a_new_epoch_counts_once() {
    let mut world = World::new();
    let mut terminal = terminal::alive(&mut world, 1);
    let before = world.fold.counts().heartbeats;
    terminal.source = source("office-2");
    assert_eq!(terminal.beat(&mut world), COMMITTED);
    terminal.rekey(&mut world);
    terminal.number -= 1;
    assert_eq!(terminal.beat(&mut world), COMMITTED);
    assert_eq!(world.fold.counts().heartbeats, before + 1);
}

#[test]
fn a_terminal_that_changes_its_source_is_shown_with_the_new_one() {
    let mut world = World::new();
    let mut terminal = terminal::alive(&mut world, 1);
    terminal.source = source("office-2");
    assert_eq!(terminal.beat(&mut world), COMMITTED);
    assert_eq!(world.fold.device(terminal.slot).unwrap().source(), Some(&source("office-2")));
    assert_eq!(world.flags(), []);
}

#[test]
fn a_restricted_boot_check_is_in_the_history_and_raises_no_flag() {
    let mut world = World::new();
    let terminal = terminal::alive(&mut world, 1);
    let row = terminal.row(&heard(&terminal, 2));
    let _ = world.row(HeartbeatRow { condition: condition::RESTRICTED, ..row });
    let story = world.fold.story(&terminal.id);
    assert_eq!(story.last().unwrap().what, "reports a restricted boot check");
    assert_eq!(world.fold.device(terminal.slot).unwrap().condition(), condition::RESTRICTED);
    assert_eq!(world.flags(), []);
    assert_eq!(world.legitimacy(terminal.id), Legitimacy::Legitimate);
}

#[test]
fn a_row_for_an_unknown_epoch_or_slot_changes_nothing() {
    let mut world = World::new();
    let terminal = terminal::alive(&mut world, 1);
    let row = terminal.row(&heard(&terminal, 2));
    assert_eq!(world.row(HeartbeatRow { epoch_low: 2, ..row }).status, HeartbeatStatus::Again);
    assert_eq!(world.row(HeartbeatRow { slot: Slot(999), ..row }).status, HeartbeatStatus::EpochStale);
    assert_eq!(world.row(HeartbeatRow { sequence: Sequence(0), ..row }).status, HeartbeatStatus::Again);
    assert_eq!(world.fold.counts().heartbeats, 1);
}

#[test]
fn a_heartbeat_event_of_an_unknown_device_is_not_authentic() {
    let mut world = World::new();
    let mut terminal = terminal::alive(&mut world, 1);
    terminal.id = crate::world::device_id(55);
    let event = terminal.observed(&heard(&terminal, 2));
    assert_eq!(
        world.tell(event),
        Outcome::Refused(events::vocabulary::rejection::RejectionReason::NotAuthentic)
    );
}

#[test]
fn a_terminal_is_silent_from_missed_heartbeats_until_its_next_one_but_not_before_its_first() {
    let mut world = World::new();
    let mut terminal = terminal::alive(&mut world, 1);
    terminal::burned(&mut world, 2);
    terminal::burned(&mut world, 3).activate(&mut world, crate::world::code(3));
    let silent = |world: &World, terminal: &Terminal| {
        let by_region = world.fold.freeze().terminals_by_region();
        let silent: u64 = by_region.values().map(|region| region.silent).sum();
        (world.fold.device(terminal.slot).unwrap().is_silent(), silent)
    };
    assert_eq!(silent(&world, &terminal), (false, 0));
    world.wait(HOUR);
    assert_eq!(silent(&world, &terminal), (true, 1));
    assert_eq!(terminal.beat(&mut world), COMMITTED);
    assert_eq!(silent(&world, &terminal), (false, 0));
    world.by_hand(OperationKind::Revoke, terminal.id, "scrapped");
    world.wait(HOUR);
    assert_eq!(silent(&world, &terminal), (false, 0), "nobody waits for what is written off");
}

#[test]
fn a_terminal_whose_license_has_ended_is_not_counted_as_silent() {
    let mut world = World::new();
    terminal::alive(&mut world, 1);
    let silent = |world: &World| -> u64 {
        world.fold.freeze().terminals_by_region().values().map(|region| region.silent).sum()
    };
    world.wait(HOUR);
    assert_eq!(silent(&world), 1);
    world.wait(crate::world::plan().term_seconds * 1_000);
    assert_eq!(silent(&world), 0);
}
