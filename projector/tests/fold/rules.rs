//! Rules applied to a log: what they detect, which subjects they flag, and that none runs before the first
//! adoption.

use crate::terminal::{self, COMMITTED, Terminal};
use crate::world::{DAY, HOUR, LOT, World, code, device_id, source};
use events::ids::{AddressDigest, SourceId};
use events::vocabulary::rejection::{RejectionReason, TamperReason};
use events::vocabulary::shared::{FlagKind, Legitimacy, OperationKind};
use events::vocabulary::signal::RefusedCode;
use events::vocabulary::{
    AllowanceEnded, CodesRefused, ConfirmationWithdrawn, ConnectionSeen, FlagCleared, FlagConfirmed,
    PoliciesAdopted, ScenariosAdopted, SubjectAllowed, TamperReported,
};
use projector::rule::RuleSet;
use projector::view::FlagSubject;
use projector::{Decline, Outcome};

fn adopt(world: &mut World, text: &str) -> Outcome {
    world.tell(ScenariosAdopted { text: text.into(), by: "ada".into(), reason: "tried on last year".into() })
}

fn of_source(name: &str) -> FlagSubject {
    FlagSubject::Source(source(name))
}

/// A world that uses the shipped rules and the noisy examples.
pub(crate) fn guarded() -> World {
    let mut world = World::new();
    assert_eq!(adopt(&mut world, &crate::shipped::with_noisy_examples().text()), Outcome::Accepted);
    world
}

const REPLAY: &str = "[scenario.replay]
status = \"stable\"
says = \"{source} repeats {count} messages\"
on = \"replayed\"
group_by = \"source\"
capacity = 3
leak_every = \"1h\"
raises = \"replay\"
honest = [\"a network that doubles packets\"]
";

#[test]
fn rules_replace_the_built_in_buckets_from_the_first_adoption() {
    let mut world = World::new();
    world.refuse("garage-9", RejectionReason::Replayed, None, 5);
    assert_eq!(world.flags(), [], "ten are let pass before the adoption");
    assert_eq!(adopt(&mut world, REPLAY), Outcome::Accepted);
    world.refuse("garage-9", RejectionReason::Replayed, None, 2);
    assert_eq!(world.flags(), [], "what came before the adoption does not count");
    world.refuse("garage-9", RejectionReason::Replayed, None, 2);
    let flag = world.the_flag(FlagKind::Replay, &of_source("garage-9"));
    assert_eq!(flag.evidence, [world.applied() - 1, world.applied()]);
    assert_eq!(flag.says().as_deref(), Some("garage-9 repeats 4 messages"));
    let found = flag.found.unwrap();
    assert_eq!((found.rule.as_str(), found.version, found.reports_only), ("replay", 1, false));
    assert_eq!(found.honest, ["a network that doubles packets"]);
}

#[test]
fn if_every_signal_counts_a_flag_lists_the_other_participants() {
    let mut world = guarded();
    for unit in 1..13 {
        let guesser = terminal::burned(&mut world, unit).id;
        world.refuse("garage-9", RejectionReason::CodeRefused, Some(guesser), 1);
    }
    let flag = world.the_flag(FlagKind::CodeBruteforce, &of_source("garage-9"));
    let members: Vec<_> = flag.found.unwrap().members.into_iter().map(|member| member.who).collect();
    assert_eq!(members, (5..13).map(|unit| device_id(unit).to_string()).collect::<Vec<_>>());
}

#[test]
fn invalid_rule_text_is_declined_and_an_unchanged_set_is_a_duplicate() {
    let mut world = World::new();
    assert_eq!(adopt(&mut world, "[scenario.a]\non = \"nonsense\""), Outcome::Declined(Decline::Malformed));
    assert!(world.fold.rules().is_none());
    assert_eq!(adopt(&mut world, REPLAY), Outcome::Accepted);
    assert_eq!(adopt(&mut world, &format!("# by ada\n{REPLAY}")), Outcome::Duplicate);
    assert_eq!(world.fold.adoption().unwrap().text, RuleSet::read(REPLAY).unwrap().text());
}

#[test]
fn an_unchanged_rule_keeps_its_counts_across_an_adoption() {
    let mut world = World::new();
    adopt(&mut world, REPLAY);
    world.refuse("garage-9", RejectionReason::Replayed, None, 3);
    let more = REPLAY.replace("scenario.replay", "scenario.other").replace("capacity = 3", "capacity = 9");
    adopt(&mut world, &format!("{REPLAY}{more}"));
    world.refuse("garage-9", RejectionReason::Replayed, None, 1);
    assert_eq!(world.flags().len(), 1);
}

#[test]
fn counting_restarts_after_an_operator_clears_a_flag() {
    let mut world = World::new();
    adopt(&mut world, REPLAY);
    world.refuse("garage-9", RejectionReason::Replayed, None, 4);
    let flag = world.the_flag(FlagKind::Replay, &of_source("garage-9")).id;
    world.accept(FlagCleared { flag, by: "ada".into(), reason: "a test".into() });
    world.refuse("garage-9", RejectionReason::Replayed, None, 3);
    assert_eq!(world.flags(), []);
}

#[test]
fn rules_do_not_count_an_exempt_source_until_the_exemption_ends() {
    let mut world = World::new();
    adopt(&mut world, REPLAY);
    let subject = || "source garage-9".to_owned();
    let until = world.now().plus_millis(DAY);
    let allowed = SubjectAllowed { subject: subject(), until, by: "ada".into(), reason: "our bench".into() };
    world.accept(allowed.clone());
    assert_eq!(world.tell(allowed), Outcome::Duplicate);
    world.refuse("garage-9", RejectionReason::Replayed, None, 50);
    assert_eq!(world.flags(), []);
    world.accept(AllowanceEnded { subject: subject(), by: "ada".into(), reason: "done".into() });
    world.refuse("garage-9", RejectionReason::Replayed, None, 50);
    assert_eq!(world.flags().len(), 1);
    let nobody = SubjectAllowed { subject: "everybody".into(), until, by: "ada".into(), reason: "x".into() };
    assert_eq!(world.tell(nobody), Outcome::Declined(Decline::Malformed));
}

#[test]
fn messages_sent_in_the_name_of_a_victim_flag_the_connection_and_never_the_victim() {
    let mut world = guarded();
    let victim = terminal::alive(&mut world, 1);
    for reason in RejectionReason::ALL.iter().copied() {
        let proven = [RejectionReason::CodeRefused, RejectionReason::RateExceeded].contains(&reason);
        let device = (!proven).then_some(victim.id);
        world.refuse("garage-9", reason, device, 50_000);
    }
    assert!(!world.flags().is_empty());
    let accuses = |subject: &FlagSubject| matches!(subject, FlagSubject::Source(_));
    assert!(world.flags().iter().all(|(_, subject)| accuses(subject)), "{:?}", world.flags());
    assert_eq!(world.legitimacy(victim.id), Legitimacy::Legitimate);
}

#[test]
fn a_used_code_tried_on_other_terminals_is_flagged_only_while_its_owner_is_active_elsewhere() {
    let mut world = guarded();
    let mut owner = terminal::alive(&mut world, 1);
    let _exchanged = terminal::alive(&mut world, 9);
    (0..60).for_each(|_| world.wait(60_000));
    assert_eq!(owner.beat(&mut world), COMMITTED);
    for (unit, tried, place) in [(10, 1, "home-1"), (20, 9, "home-2")] {
        for unit in unit..unit + 3 {
            let device = terminal::burned(&mut world, unit).id;
            let refused = RefusedCode { code: code(tried), device, source: source(place), count: 1 };
            world.accept(CodesRefused { node: 1, entries: vec![refused], overflow: 0 });
        }
    }
    assert_eq!(world.flags(), []);
    let others: Vec<_> = (2..5).map(|unit| terminal::burned(&mut world, unit).id).collect();
    for device in others {
        let refused = RefusedCode { code: code(1), device, source: source("home-2"), count: 1 };
        let unknown = RefusedCode { code: code(99_999), ..refused.clone() };
        world.accept(CodesRefused { node: 1, entries: vec![refused, unknown], overflow: 0 });
    }
    let flag = world.the_flag(FlagKind::CodeReuse, &FlagSubject::Code(code(1)));
    assert!(!flag.reports_only());
    assert_eq!(flag.found.unwrap().members[0].who, device_id(2).to_string());
    assert_eq!(world.flags().len(), 1);
}

#[test]
fn a_terminal_that_receives_a_command_and_ignores_it_is_flagged_as_a_zombie() {
    let mut world = guarded();
    let mut terminal = terminal::alive(&mut world, 1);
    let _ = world.by_hand(OperationKind::Restrict, terminal.id, "stolen");
    for _ in 0..5 {
        assert_eq!(terminal.beat(&mut world), COMMITTED);
    }
    assert_eq!(world.flags(), [(FlagKind::Zombie, FlagSubject::Device(terminal.id))]);
}

#[test]
fn a_terminal_that_goes_silent_with_a_pending_command_is_reported_and_so_is_its_return() {
    let mut world = guarded();
    let (mut told, mut quiet) = (terminal::alive(&mut world, 1), terminal::alive(&mut world, 2));
    let _ = world.by_hand(OperationKind::Rekey, told.id, "new keys");
    for _ in 0..60 {
        world.wait(60_000);
    }
    let flag = world.the_flag(FlagKind::Silence, &FlagSubject::Device(told.id));
    assert!(flag.reports_only(), "a customer may have switched it off");
    assert_eq!(world.flags().len(), 1);
    assert_eq!([told.beat(&mut world), quiet.beat(&mut world)], [COMMITTED; 2]);
}

#[test]
fn cluster_downtime_does_not_count_as_silence() {
    let mut world = guarded();
    let mut told = terminal::alive(&mut world, 1);
    let _ = world.by_hand(OperationKind::Rekey, told.id, "new keys");
    world.wait(DAY);
    (0..20).for_each(|_| world.wait(60_000));
    assert_eq!(world.flags(), []);
    assert_eq!(told.beat(&mut world), COMMITTED);
}

#[test]
fn altered_records_flag_their_lot() {
    let mut world = guarded();
    for unit in 1..8 {
        let slot = world.import(unit);
        let record = world.fold.device(slot).unwrap().record();
        let reason = TamperReason::RequiredHardware;
        let report = TamperReported { lot: LOT, record, reason, mismatched: 1, source: source("bench-1") };
        world.accept(report);
    }
    let leak = world.the_flag(FlagKind::LotLeak, &FlagSubject::Lot(LOT));
    assert!(leak.found.unwrap().members.len() > 5, "each record is named");
}

fn speaks_from(terminal: &mut Terminal, world: &mut World, source: &str) {
    terminal.source = source.parse::<SourceId>().unwrap();
    assert_eq!(terminal.beat(world), COMMITTED);
}

#[test]
fn a_terminal_that_alternates_between_two_regions_is_flagged_and_one_that_leaves_a_failed_region_is_not() {
    let mut world = guarded();
    let mut fleet: Vec<_> = (1..6).map(|unit| terminal::alive(&mut world, unit)).collect();
    fleet.iter_mut().for_each(|terminal| speaks_from(terminal, &mut world, "eu.gate"));
    // The region fails and recovers repeatedly, so all of its terminals move together.
    for _ in 0..4 {
        for region in ["us.gate", "eu.gate"] {
            world.wait(HOUR / 2);
            fleet.iter_mut().for_each(|terminal| speaks_from(terminal, &mut world, region));
        }
    }
    world.wait(HOUR);
    assert_eq!(world.flags(), []);
    let traveller = fleet[0].id;
    for _ in 0..6 {
        for region in ["us.gate", "eu.gate"] {
            world.wait(60_000);
            speaks_from(&mut fleet[0], &mut world, region);
        }
    }
    assert_eq!(world.flags(), [(FlagKind::ImpossibleTravel, FlagSubject::Device(traveller))]);
}

#[test]
fn copies_flag_their_lot_and_their_own_address_but_not_the_shop_of_the_originals() {
    const SHOP: [u8; 8] = [5; 8];
    const FARM: [u8; 8] = [7; 8];
    let mut world = guarded();
    let connects = |world: &mut World, terminal: &mut Terminal, network: [u8; 8]| {
        world.accept(ConnectionSeen { device: terminal.id, source: terminal.source.clone(), network });
        assert!(terminal.resume(world));
    };
    for unit in 1..6 {
        let mut honest = terminal::alive(&mut world, unit);
        connects(&mut world, &mut honest, SHOP);
        let mut copy = honest.clone();
        copy.entropy += 500;
        connects(&mut world, &mut honest, SHOP);
        assert_eq!(honest.beat(&mut world), COMMITTED);
        connects(&mut world, &mut copy, FARM);
        assert_eq!(copy.beat(&mut world), COMMITTED);
        connects(&mut world, &mut honest, SHOP);
        connects(&mut world, &mut copy, FARM);
    }
    let flags = world.flags();
    let of =
        |kind: FlagKind| flags.iter().filter(|flag| flag.0 == kind).map(|flag| &flag.1).collect::<Vec<_>>();
    assert_eq!(of(FlagKind::Clone).len(), 5);
    assert_eq!(of(FlagKind::Simulator), [&FlagSubject::Address(AddressDigest::from_bytes(FARM))]);
    let leak = world.the_flag(FlagKind::LotLeak, &FlagSubject::Lot(LOT));
    assert_eq!(leak.found.unwrap().members.len(), 5, "also the one after the flag was raised");
}

#[test]
fn a_rule_ignores_signals_that_match_its_except_clause() {
    let mut world = World::new();
    adopt(&mut world, &format!("{REPLAY}except = {{ source = [\"bench-1\", \"bench-2\"] }}\n"));
    for from in ["bench-1", "garage-9"] {
        world.refuse(from, RejectionReason::Replayed, None, 50);
    }
    assert_eq!(world.flags(), [(FlagKind::Replay, of_source("garage-9"))]);
}

#[test]
fn a_condition_compares_numbers_such_as_how_long_a_terminal_was_silent() {
    let mut world = World::new();
    let text = "[scenario.back-after-weeks]\non = \"heard_again\"\nwhere = { minutes = \">20000\" }\n\
        group_by = \"device\"\ncapacity = 0\nleak_every = \"1d\"\nraises = \"simulator\"\n";
    assert_eq!(adopt(&mut world, text), Outcome::Accepted);
    let (mut stored, mut used) = (terminal::alive(&mut world, 1), terminal::alive(&mut world, 2));
    assert_eq!([stored.beat(&mut world), used.beat(&mut world)], [COMMITTED; 2]);
    let pass = |world: &mut World, hours: u64| (0..hours * 15).for_each(|_| world.wait(4 * 60_000));
    pass(&mut world, 7 * 24);
    assert_eq!(used.beat(&mut world), COMMITTED);
    pass(&mut world, 7 * 24);
    assert_eq!([stored.beat(&mut world), used.beat(&mut world)], [COMMITTED; 2]);
    assert_eq!(world.flags(), [(FlagKind::Simulator, FlagSubject::Device(stored.id))]);
}

#[test]
fn flags_of_an_experimental_rule_are_handled_only_by_simulated_policies() {
    let mut world = World::new();
    adopt(&mut world, &REPLAY.replace("\"stable\"", "\"experimental\""));
    let policies = |simulate: bool| PoliciesAdopted {
        text: format!(
            "[policy.own]\nwhen = {{ scenario = \"replay\" }}\nladder = [{{ ban_source = \"1h\" }}]\nsimulate = {simulate}\n"
        ),
        by: "ada".into(),
        reason: "a test".into(),
    };
    world.accept(policies(true));
    world.refuse("garage-9", RejectionReason::Replayed, None, 9);
    assert_eq!(world.fold.policies().unwrap().simulated["own"][&OperationKind::BanSource], 1);
    let answered_by = |world: &World| {
        let replay = world.fold.rules().unwrap().get("replay").unwrap();
        world.fold.policies_for(replay)
    };
    assert_eq!(answered_by(&world), ["own"]);
    world.accept(policies(false));
    assert_eq!(world.fold.wanted_bans(), [], "nothing acts on an experiment");
    assert!(answered_by(&world).is_empty());
    adopt(&mut world, REPLAY);
    assert_eq!(answered_by(&world), ["own"]);
    world.refuse("garage-9", RejectionReason::Replayed, None, 9);
    assert_eq!(world.fold.wanted_bans().len(), 1, "found again, now by a stable one");
}

#[test]
fn a_policy_for_one_rule_takes_over_a_flag_that_another_policy_only_notified_about() {
    let mut world = World::new();
    adopt(&mut world, REPLAY);
    let told = "[policy.all]\nwhen = { flag = \"replay\" }\nladder = [{ notify = true }]\n";
    let own = "[policy.own]\nwhen = { scenario = \"replay\" }\nladder = [{ ban_source = \"1h\" }]\n";
    let adopted = |text: &str| PoliciesAdopted { text: text.into(), by: "ada".into(), reason: "x".into() };
    world.accept(adopted(told));
    world.refuse("garage-9", RejectionReason::Replayed, None, 9);
    assert_eq!(world.fold.wanted_bans(), []);
    world.accept(adopted(&format!("{told}{own}")));
    assert_eq!(world.fold.wanted_bans().len(), 1);
}

#[test]
fn a_flag_lists_later_participants_and_counts_each_once() {
    let mut world = World::new();
    let text = "[scenario.began-anew]\nsays = \"{count} terminals of {lot}\"\non = \"rekeyed\"\ngroup_by = \"lot\"\n\
        distinct = \"device\"\ncapacity = 3\nleak_every = \"1d\"\nraises = \"lot_leak\"\n";
    adopt(&mut world, text);
    let mut fleet: Vec<_> = (1..10).map(|unit| terminal::alive(&mut world, unit)).collect();
    for _ in 0..2 {
        world.wait(HOUR);
        fleet.iter_mut().for_each(|terminal| terminal.rekey(&mut world));
    }
    let flag = world.the_flag(FlagKind::LotLeak, &FlagSubject::Lot(LOT));
    assert_eq!(
        (flag.devices().count(), flag.says().as_deref()),
        (9, Some(&*format!("9 terminals of {LOT}")))
    );
}

#[test]
fn a_flag_counts_a_device_once_even_if_another_rule_also_detects_it() {
    let mut world = World::new();
    let mut early: Vec<_> = (1..=5).map(|unit| terminal::alive(&mut world, unit)).collect();
    let rule = |on: &str| {
        format!(
            "[scenario.on-{on}]\non = \"{on}\"\ngroup_by = \"lot\"\ndistinct = \"device\"\ncapacity = 3\n\
             leak_every = \"1d\"\nraises = \"lot_leak\"\n"
        )
    };
    adopt(&mut world, &[rule("activated"), rule("rekeyed")].concat());
    (6..=9).for_each(|unit| drop(terminal::alive(&mut world, unit)));
    let count = |world: &World| world.the_flag(FlagKind::LotLeak, &FlagSubject::Lot(LOT)).count;
    assert_eq!(count(&world), 4);
    world.wait(HOUR);
    early.iter_mut().for_each(|terminal| terminal.rekey(&mut world));
    assert_eq!(count(&world), 6, "the fourth and the fifth were each one too many");
}

#[test]
fn the_first_operator_to_confirm_a_flag_is_recorded_and_the_flag_stays_open() {
    let mut world = World::new();
    adopt(&mut world, REPLAY);
    world.refuse("garage-9", RejectionReason::Replayed, None, 9);
    let flag = || world.the_flag(FlagKind::Replay, &of_source("garage-9"));
    let confirmed =
        |by: &str| FlagConfirmed { flag: flag().id, by: by.into(), reason: "a recording was found".into() };
    let (ada, kim) = (confirmed("ada"), confirmed("kim"));
    world.accept(ada);
    assert_eq!(world.tell(kim), Outcome::Duplicate);
    let flag = world.the_flag(FlagKind::Replay, &of_source("garage-9"));
    assert_eq!(flag.confirmed.unwrap().by, "ada");
}

#[test]
fn a_flag_closed_as_a_false_positive_counts_as_correct_while_an_operator_confirms_it() {
    let mut world = World::new();
    adopt(&mut world, REPLAY);
    world.refuse("garage-9", RejectionReason::Replayed, None, 9);
    let flag = world.the_flag(FlagKind::Replay, &of_source("garage-9")).id;
    let is_right = |world: &World| world.fold.is_right(world.fold.flag(&flag).unwrap());
    world.accept(FlagCleared { flag, by: "ada".into(), reason: "a test bench".into() });
    assert_eq!(is_right(&world), Some(false));
    world.accept(FlagConfirmed { flag, by: "kim".into(), reason: "a recording was found".into() });
    assert_eq!(is_right(&world), Some(true));
    assert!(world.fold.flag(&flag).unwrap().cleared.is_some(), "it stays closed");
    let withdrawn = ConfirmationWithdrawn { flag, by: "kim".into(), reason: "another flag was meant".into() };
    world.accept(withdrawn.clone());
    assert_eq!((is_right(&world), world.tell(withdrawn)), (Some(false), Outcome::Duplicate));
}
