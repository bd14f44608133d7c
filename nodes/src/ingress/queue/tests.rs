use super::*;
use events::ids::{Sequence, Slot};
use events::vocabulary::{CodeVoided, Tick};

const ID: BatchId = BatchId { node: 1, boot: 2, counter: 3 };

fn row(slot: Slot, sequence: Sequence, digest: u32) -> HeartbeatRow {
    HeartbeatRow { slot, epoch_low: 1, sequence, digest, seen_low: 0, unacked: 1, condition: 0 }
}

fn a_queue() -> Queue<&'static str, u32> {
    Queue::new(QueueLimits { rows_max: 8, events_max: 4 })
}

/// A rate limit that always allows the message.
fn free<R>() -> RateCharge<impl FnOnce() -> bool, impl FnOnce(&R) -> bool> {
    RateCharge { new: || true, again: |_: &R| true }
}

#[test]
fn a_duplicate_message_is_answered_with_the_first_and_logged_once() {
    let mut queue = a_queue();
    assert_eq!(
        queue.row(row(Slot(1), Sequence(1), 7), Priority::High, free(), "first"),
        RowAdmission::Placed
    );
    assert_eq!(
        queue.row(row(Slot(1), Sequence(1), 7), Priority::High, free(), "while filling"),
        RowAdmission::Joined
    );
    let taken = queue.take(ID);
    assert_eq!(taken.rows, ["first"]);
    assert_eq!(
        queue.row(row(Slot(1), Sequence(1), 7), Priority::High, free(), "in flight"),
        RowAdmission::Joined
    );
    let joined = queue.committed(taken.contents, 40);
    assert_eq!(joined, [(0, "while filling"), (0, "in flight")]);
    assert_eq!(
        queue.row(row(Slot(1), Sequence(1), 7), Priority::High, free(), "not applied"),
        RowAdmission::Settling(40, "not applied")
    );
    queue.applied(39);
    std::assert_matches!(
        queue.row(row(Slot(1), Sequence(1), 7), Priority::High, free(), "still not"),
        RowAdmission::Settling(40, _)
    );
    queue.applied(40);
    assert_eq!(
        queue.row(row(Slot(1), Sequence(1), 7), Priority::High, free(), "the projector decides"),
        RowAdmission::Placed
    );
}

#[test]
fn different_content_with_the_same_sequence_is_not_coalesced() {
    let mut queue = a_queue();
    queue.row(row(Slot(1), Sequence(1), 7), Priority::High, free(), "first");
    assert_eq!(
        queue.row(row(Slot(1), Sequence(1), 8), Priority::High, free(), "other"),
        RowAdmission::Contradicts("other")
    );
    assert_eq!(queue.row(row(Slot(1), Sequence(2), 8), Priority::High, free(), "next"), RowAdmission::Placed);
}

#[test]
fn a_failed_batch_leaves_no_state_behind() {
    let mut queue = a_queue();
    queue.row(row(Slot(1), Sequence(1), 7), Priority::High, free(), "first");
    queue.row(row(Slot(1), Sequence(1), 7), Priority::High, free(), "second");
    let taken = queue.take(ID);
    let joined = queue.failed(&taken.contents);
    assert_eq!(joined, [(0, "second")]);
    assert_eq!(
        queue.row(row(Slot(1), Sequence(1), 7), Priority::High, free(), "retry"),
        RowAdmission::Placed
    );
}

#[test]
fn repeating_a_heartbeat_does_not_use_up_its_devices_rate() {
    let mut queue = a_queue();
    assert_eq!(
        queue.row(row(Slot(1), Sequence(1), 7), Priority::Normal, free(), "first"),
        RowAdmission::Placed
    );
    let repeats = RateCharge { new: || panic!("a repetition must not ask for a token"), again: |_: &_| true };
    assert_eq!(
        queue.row(row(Slot(1), Sequence(1), 7), Priority::Normal, repeats, "again"),
        RowAdmission::Joined
    );
    let drained = RateCharge { new: || false, again: |_: &_| true };
    assert_eq!(
        queue.row(row(Slot(1), Sequence(2), 7), Priority::Normal, drained, "next"),
        RowAdmission::TooFast("next")
    );
}

#[test]
fn of_a_thousand_repetitions_only_a_few_wait() {
    let mut queue = a_queue();
    queue.row(row(Slot(1), Sequence(1), 7), Priority::High, free(), "first");
    let joined = (0..1_000)
        .filter(|_| {
            queue.row(row(Slot(1), Sequence(1), 7), Priority::High, free(), "again") == RowAdmission::Joined
        })
        .count();
    assert_eq!(joined, usize::from(JOINED_PER_ROW_MAX));
    let spent = RateCharge { new: || true, again: |_: &_| false };
    queue.row(row(Slot(2), Sequence(1), 7), Priority::High, free(), "another");
    assert_eq!(
        queue.row(row(Slot(2), Sequence(1), 7), Priority::High, spent, "again"),
        RowAdmission::TooOften("again")
    );
}

#[test]
fn a_refused_message_costs_no_token() {
    let mut queue = a_queue();
    for slot in 0..8 {
        queue.row(row(Slot(slot), Sequence(1), 0), Priority::High, free(), "crowd");
    }
    let asked = RateCharge { new: || panic!("there is no place to pay for"), again: |_: &_| true };
    assert_eq!(
        queue.row(row(Slot(99), Sequence(1), 0), Priority::High, asked, "late"),
        RowAdmission::Full("late")
    );
}

#[test]
fn other_messages_do_not_take_the_queue_slots_of_licensed_devices() {
    let mut queue = a_queue();
    let placed = |place| place == RowAdmission::Placed;
    let common = (0..20)
        .filter(|&slot| placed(queue.row(row(Slot(slot), Sequence(1), 0), Priority::Normal, free(), "c")))
        .count();
    assert_eq!(common, 4);
    let favoured = (100..120)
        .filter(|&slot| placed(queue.row(row(Slot(slot), Sequence(1), 0), Priority::High, free(), "f")))
        .count();
    assert_eq!(favoured, 4);
}

#[test]
fn events_have_their_own_limits_and_are_returned_when_the_queue_is_full() {
    let mut queue = a_queue();
    let tick = Event::from(Tick {});
    assert!(queue.event(&tick, Priority::Normal, None, 1).is_ok());
    assert!(queue.event(&tick, Priority::Normal, None, 2).is_ok());
    std::assert_matches!(queue.event(&tick, Priority::Normal, None, 3), Err(NoPlace::Full(3)));
    assert!(queue.event(&tick, Priority::High, None, 4).is_ok());
    assert_eq!(queue.take(ID).events, [1, 2, 4]);
    let code = events::ids::CodeDigest::from_bytes([0; 16]);
    let huge = Event::from(CodeVoided { code, reason: "x".repeat(300_000) });
    std::assert_matches!(queue.event(&huge, Priority::High, None, 5), Err(NoPlace::Malformed(5, _)));
}

#[test]
fn a_message_in_flight_is_not_queued_twice() {
    let mut queue = a_queue();
    let (tick, tag) = (Event::from(Tick {}), Some([7; 16]));
    assert!(queue.event(&tick, Priority::Normal, tag, 1).is_ok());
    std::assert_matches!(queue.event(&tick, Priority::Normal, tag, 2), Err(NoPlace::UnderWay(2)));
    let taken = queue.take(ID);
    std::assert_matches!(queue.event(&tick, Priority::Normal, tag, 3), Err(NoPlace::UnderWay(3)));
    queue.committed(taken.contents, 9);
    std::assert_matches!(queue.event(&tick, Priority::Normal, tag, 4), Err(NoPlace::UnderWay(4)));
    queue.applied(9);
    assert!(queue.event(&tick, Priority::Normal, tag, 5).is_ok());
}

#[test]
fn a_full_queue_always_fits_one_batch() {
    let mut queue: Queue<(), ()> = Queue::new(QueueLimits::within_batch(usize::MAX));
    for slot in 0..BATCH_HEARTBEATS_MAX as u32 + 9 {
        queue.row(row(Slot(slot), Sequence(1), 0), Priority::High, free(), ());
    }
    let code = events::ids::CodeDigest::from_bytes([0; 16]);
    let event = Event::from(CodeVoided { code, reason: "x".repeat(1_000) });
    while queue.event(&event, Priority::High, None, ()).is_ok() {}
    assert!(queue.take(ID).batch.encode().is_ok());
}
