//! Attribution of flags: sources are flagged for what they send, records and lots for what they report, and devices
//! only for authenticated messages (protocol.md rules 3, 16 and 25).

use crate::terminal::{self, COMMITTED, Terminal};
use crate::world::{HOUR, LOT, World, record_digest, source};
use events::ids::LotId;
use events::vocabulary::rejection::{RejectionReason, TamperReason};
use events::vocabulary::shared::{FlagKind, Legitimacy};
use events::vocabulary::{FlagCleared, TamperReported};
use projector::view::FlagSubject;
use projector::{Decline, Outcome};

fn of_source(name: &str) -> FlagSubject {
    FlagSubject::Source(source(name))
}

fn report(record: u32) -> TamperReported {
    TamperReported {
        lot: LOT,
        record: record_digest(record),
        reason: TamperReason::RequiredHardware,
        mismatched: 2,
        source: source("garage-9"),
    }
}

#[test]
fn rule_3_replays_are_attributed_to_the_source_and_never_to_the_named_device() {
    let mut world = World::new();
    let terminal = terminal::alive(&mut world, 1);
    world.refuse("garage-9", RejectionReason::Replayed, Some(terminal.id), 50);
    assert_eq!(world.flags(), [(FlagKind::Replay, of_source("garage-9"))]);
    assert_eq!(world.the_flag(FlagKind::Replay, &of_source("garage-9")).count, 50);
    assert_eq!(world.legitimacy(terminal.id), Legitimacy::Legitimate);
    assert_eq!(world.fold.source(&source("garage-9")).unwrap().refused["REPLAYED"], 50);
}

#[test]
fn occasional_duplicate_packets_raise_no_flag() {
    let mut world = World::new();
    for _ in 0..500 {
        world.wait(30_000);
        world.refuse("home-1", RejectionReason::Replayed, None, 3);
    }
    assert_eq!(world.flags(), []);
}

#[test]
fn continuous_replays_raise_one_flag_with_a_count() {
    let mut world = World::new();
    for _ in 0..10 {
        world.refuse("garage-9", RejectionReason::Replayed, None, 20);
    }
    let flag = world.the_flag(FlagKind::Replay, &of_source("garage-9"));
    assert_eq!((flag.count, flag.evidence.len()), (200, 10));
}

#[test]
fn guessed_codes_flag_the_source_and_the_device_that_signed_them() {
    let mut world = World::new();
    let guesser = terminal::burned(&mut world, 1);
    for _ in 0..12 {
        world.refuse("garage-9", RejectionReason::CodeRefused, Some(guesser.id), 1);
    }
    let subjects = [FlagSubject::Device(guesser.id), of_source("garage-9")];
    assert_eq!(world.flags().len(), 2);
    assert!(subjects.iter().all(|subject| world.fold.open_flag(FlagKind::CodeBruteforce, subject).is_some()));
    assert_eq!(world.legitimacy(guesser.id), Legitimacy::Provisioned);
}

#[test]
fn a_source_that_guesses_through_many_devices_is_flagged_and_they_are_not() {
    let mut world = World::new();
    let devices: Vec<_> = (1..=12).map(|unit| terminal::burned(&mut world, unit).id).collect();
    for device in devices {
        world.refuse("garage-9", RejectionReason::CodeRefused, Some(device), 1);
    }
    assert_eq!(world.flags(), [(FlagKind::CodeBruteforce, of_source("garage-9"))]);
}

#[test]
fn a_mistyped_code_raises_no_flag() {
    let mut world = World::new();
    let terminal = terminal::burned(&mut world, 1);
    for _ in 0..5 {
        world.refuse("home-1", RejectionReason::CodeRefused, Some(terminal.id), 8);
        world.wait(HOUR);
    }
    assert_eq!(world.flags(), []);
}

#[test]
fn inconclusive_refusals_are_counted_and_raise_no_flag() {
    let mut world = World::new();
    let harmless = [
        RejectionReason::EpochStale,
        RejectionReason::TicketRefused,
        RejectionReason::NotAuthentic,
        RejectionReason::RateExceeded,
        RejectionReason::NotLicensed,
        RejectionReason::Unavailable,
    ];
    for reason in harmless {
        world.refuse("home-1", reason, None, 10_000);
    }
    assert_eq!(world.flags(), []);
    assert_eq!(world.fold.source(&source("home-1")).unwrap().refused.len(), harmless.len());
}

#[test]
fn a_cleared_flag_empties_its_bucket() {
    let mut world = World::new();
    world.refuse("garage-9", RejectionReason::Replayed, None, 11);
    let flag = world.the_flag(FlagKind::Replay, &of_source("garage-9")).id;
    world.accept(FlagCleared { flag, by: "ada".into(), reason: "a test".into() });
    world.refuse("garage-9", RejectionReason::Replayed, None, 10);
    assert_eq!(world.flags(), []);
    world.refuse("garage-9", RejectionReason::Replayed, None, 1);
    assert_eq!(world.flags().len(), 1);
}

#[test]
fn rule_25_a_tamper_report_flags_record_lot_and_source_and_never_the_device() {
    let mut world = World::new();
    let mut terminal = terminal::alive(&mut world, 1);
    world.accept(report(1));
    let mut subjects: Vec<_> = world.flags().into_iter().map(|(_, subject)| subject).collect();
    subjects.sort();
    let expected = [of_source("garage-9"), FlagSubject::Record(record_digest(1)), FlagSubject::Lot(LOT)];
    assert_eq!(subjects, expected);
    assert_eq!(world.legitimacy(terminal.id), Legitimacy::Legitimate);
    assert_eq!(terminal.beat(&mut world), COMMITTED);
    world.accept(report(1));
    assert_eq!(world.the_flag(FlagKind::Tamper, &expected[1]).count, 2);
}

#[test]
fn rule_25_invented_records_cannot_grow_the_state() {
    let mut world = World::new();
    for record in 1000..1100 {
        world.accept(report(record));
    }
    assert_eq!(world.flags().len(), 2, "lot and source only");
    let unknown = TamperReported { lot: LotId::from_bytes([9; 4]), ..report(1) };
    assert_eq!(world.tell(unknown), Outcome::Declined(Decline::UnknownLot));
}

/// As `muster flag show` lists them.
fn members(world: &World, kind: FlagKind, subject: &FlagSubject) -> Vec<(String, u64)> {
    let flag = world.fold.flags().find(|flag| flag.kind == kind && flag.subject == *subject).unwrap();
    world.fold.members_of(flag).into_iter().map(|member| (member.who, member.index)).collect()
}

#[test]
fn a_clone_flag_lists_the_terminals_that_use_the_identity_even_after_it_is_closed() {
    let mut world = World::new();
    let mut honest = terminal::alive(&mut world, 1);
    let mut copy = Terminal { source: source("garage-9"), entropy: 500_000, ..honest.clone() };
    assert!(copy.resume(&mut world));
    let copied = world.applied();
    assert_eq!(copy.beat(&mut world), COMMITTED);
    assert!(honest.resume(&mut world));
    let fork = world.applied();
    assert_eq!(honest.beat(&mut world), COMMITTED);
    assert!(copy.resume(&mut world));
    let (proof, subject) = (world.applied(), FlagSubject::Device(honest.id));
    let own = (honest.id.to_string(), proof);
    let named = |epoch: u32, name: &str, index: u64| (format!("{name}, epoch {epoch}"), index);
    assert_eq!(
        members(&world, FlagKind::Clone, &subject),
        [own.clone(), named(3, "home-1", fork), named(2, "garage-9", copied)]
    );
    let flag = world.the_flag(FlagKind::Clone, &subject).id;
    world.accept(FlagCleared { flag, by: "ada".into(), reason: "settled".into() });
    assert_eq!(
        members(&world, FlagKind::Clone, &subject),
        [own, named(2, "garage-9", fork), named(3, "home-1", fork), named(4, "garage-9", proof)]
    );
}

#[test]
fn an_altered_record_names_its_lot_and_the_source_that_reported_it() {
    let mut world = World::new();
    terminal::burned(&mut world, 1);
    world.accept(report(1));
    let index = world.applied();
    let record = FlagSubject::Record(record_digest(1));
    let lot = (LOT.to_string(), index);
    assert_eq!(members(&world, FlagKind::Tamper, &record), [lot, ("garage-9".to_owned(), index)]);
}
