//! Back-tests from the notes of a log. The original rules must reproduce the original result, and other rules must give
//! the same result as a live projector would.

use crate::bans::obey;
use crate::challenges::{MINUTE, after_a_challenge, asking_before, both_speak, lose_a_challenge};
use crate::subscriptions::signed;
use crate::terminal::{self, COMMITTED, Terminal};
use crate::world::{DAY, HOUR, LOT, World, codes, record_digest, source};
use events::time::Timestamp;
use events::vocabulary::billing::{Actor, End, HoldAuthority, HoldName, LedgerChange};
use events::vocabulary::challenge::abilities::ANSWERS_CHALLENGES;
use events::vocabulary::operation::Cause;
use events::vocabulary::rejection::{RejectionReason, TamperReason};
use events::vocabulary::shared::{FlagKind, OperationKind};
use events::vocabulary::{
    AbilitiesSeen, FlagCleared, LedgerChanged, LicenseSuspended, LicenseTransferred, PoliciesAdopted,
    ScenariosAdopted, SourceBanned, SourceUnbanned, StepApproved, StepRejected, SubjectAllowed,
    TamperReported,
};
use projector::policy::SHIPPED;
use projector::rule::{
    BackTest, BackTestReport, Comparison, FleetWatch, Reactions, RuleSet, TrialRules, TrialStart, cases,
    shipped,
};
use projector::view::FlagSubject;
use projector::{Outcome, Projector};

/// Replays the log to collect its notes, and back-tests the rules on them.
pub(crate) fn tried(world: &World, instead: TrialRules) -> BackTestReport {
    let (mut fold, mut test) =
        (Projector::new().keeping_signals(crate::rule_facts::KEY), BackTest::new(instead));
    let mut fleet = FleetWatch::default();
    for (index, payload) in &world.log {
        let mut notes = fold.apply(*index, payload).unwrap().noted;
        fleet.add_to(&mut notes, &fold);
        if !notes.is_empty() {
            test.take(*index, fold.stamp(), notes);
        }
    }
    test.report(fold.applied(), fold.stamp())
}

fn policies(text: &str) -> TrialRules {
    TrialRules { policies: Some(text.to_owned()), ..TrialRules::default() }
}

fn clones(ladder: &str) -> String {
    format!("[policy.clone]\nwhen = {{ flag = \"clone\" }}\nladder = [{ladder}]\n")
}

fn adopt(world: &mut World, text: &str) {
    let (by, reason) = ("ada".to_owned(), "a test".to_owned());
    world.accept(PoliciesAdopted { text: text.to_owned(), by, reason });
}

/// Two terminals use one identity; the leader issues the resulting commands.
pub(crate) fn be_cloned(world: &mut World, terminal: &mut Terminal) {
    let mut copy = terminal.clone();
    let _ = terminal.beat(world);
    copy.entropy += 1;
    let _ = copy.beat(world);
    let _ = world.obey_wants();
}

fn devices(was: u32, would: u32, more: u32, fewer: u32) -> Comparison {
    Comparison { was, would, more, fewer }
}

#[test]
fn a_back_test_with_the_rules_in_force_reproduces_the_actual_results() {
    let mut world = World::new();
    let mut fleet: Vec<_> = (1..16).map(|unit| terminal::alive(&mut world, unit)).collect();
    be_cloned(&mut world, &mut fleet[0]);
    world.refuse("garage-9", RejectionReason::Replayed, None, 12);
    let (by, reason) = ("ada".to_owned(), "a test".to_owned());
    world.accept(ScenariosAdopted { text: shipped().text(), by, reason });
    adopt(
        &mut world,
        &clones("{ restrict = \"24h\", again = \"double\" }, { revoke = \"ask\", approvals = 2 }"),
    );
    world.refuse("garage-9", RejectionReason::Replayed, None, 30);
    world.refuse("garage-8", RejectionReason::CodeRefused, Some(fleet[9].id), 30);
    for _ in 0..3 {
        fleet[1..4].iter_mut().for_each(|terminal| be_cloned(&mut world, terminal));
        world.wait(DAY + HOUR);
        let _ = world.obey_wants();
    }
    let _ = world.by_hand(OperationKind::Reinstate, fleet[0].id, "the customer has the receipt");
    be_cloned(&mut world, &mut fleet[0]);
    world.wait(HOUR);
    let _ = world.obey_wants();
    let _ = world.by_hand(OperationKind::Revoke, fleet[5].id, "stolen");
    be_cloned(&mut world, &mut fleet[5]);
    // Clone more terminals at once than the breaker allows.
    fleet[4..].iter_mut().for_each(|terminal| be_cloned(&mut world, terminal));
    world.wait(2 * HOUR);
    let _ = world.obey_wants();

    let report = tried(&world, TrialRules::default());
    assert!(report.same_count > 10 && report.signals == 2, "{report:?}");
    assert_eq!((report.gained_count, report.lost_count), (0, 0), "{report:#?}");
    let steps = &report.reactions.steps;
    assert!(steps[&OperationKind::Restrict].was > 10, "{steps:?}");
    assert_eq!((report.reactions.more, report.reactions.fewer), (vec![], vec![]), "{steps:?}");
    assert_eq!(report.reactions.stopped, devices(1, 1, 0, 0));
}

#[test]
fn a_back_test_does_not_ban_the_connection_of_a_paying_terminal() {
    let mut world = World::new();
    let (by, reason) = ("ada".to_owned(), "a test".to_owned());
    world.accept(ScenariosAdopted { text: shipped().text(), by, reason });
    let _ = terminal::alive(&mut world, 1);
    for source in ["home-1", "garage-9"] {
        world.refuse(source, RejectionReason::Replayed, None, 50);
    }
    world.wait(HOUR);
    assert_eq!(tried(&world, policies(SHIPPED)).reactions.banned, devices(0, 1, 1, 0));
}

#[test]
fn other_policies_are_evaluated_as_if_the_log_had_adopted_them() {
    let mut world = World::new();
    let mut fleet: Vec<_> = (1..4).map(|unit| terminal::alive(&mut world, unit)).collect();
    fleet.iter_mut().for_each(|terminal| be_cloned(&mut world, terminal));
    let notified = tried(&world, policies(&clones("{ notify = true }")));
    assert_eq!(notified.reactions.steps[&OperationKind::Restrict], devices(3, 0, 0, 3), "{notified:#?}");
    assert_eq!(notified.reactions.steps[&OperationKind::Notify], devices(0, 3, 3, 0));
    assert_eq!(notified.reactions.paying, devices(3, 0, 0, 3), "all of them have a license");
    assert_eq!(notified.reactions.more[0].rule_name, "clone");
    assert_eq!((notified.gained_count, notified.lost_count, notified.same_count), (0, 0, 3));

    world.wait(2 * HOUR);
    let later = tried(&world, policies(&clones("{ notify = true, wait = \"1h\" }, { restrict = \"1d\" }")));
    assert_eq!(later.reactions.steps[&OperationKind::Restrict], devices(3, 3, 0, 0), "an hour later");
    let asked = tried(&world, policies(&clones("{ revoke = \"ask\" }")));
    assert_eq!(asked.reactions.asked, devices(0, 3, 3, 0));
    assert!(asked.reactions.not_known.iter().any(|said| said.contains("would have approved")), "{asked:#?}");
}

#[test]
fn a_back_test_includes_operator_decisions() {
    let mut world = World::new();
    let mut fleet: Vec<_> = (1..5).map(|unit| terminal::alive(&mut world, unit)).collect();
    adopt(&mut world, &clones("{ notify = true }"));
    let until = world.now().plus_millis(DAY);
    let subject = format!("device {}", fleet[0].id);
    world.accept(SubjectAllowed { subject, until, by: "ada".into(), reason: "our bench".into() });
    let _ = world.by_hand(OperationKind::Restrict, fleet[1].id, "stolen");
    fleet.iter_mut().for_each(|terminal| be_cloned(&mut world, terminal));
    let flag = world.the_flag(FlagKind::Clone, &FlagSubject::Device(fleet[2].id)).id;
    world.accept(FlagCleared { flag, by: "ada".into(), reason: "a spare board".into() });
    world.wait(2 * HOUR);
    let report = tried(&world, policies(&clones("{ notify = true, wait = \"1h\" }, { restrict = \"1d\" }")));
    let hit: Vec<_> = report
        .reactions
        .more
        .iter()
        .filter(|hit| hit.step == OperationKind::Restrict)
        .map(|hit| hit.device)
        .collect();
    assert_eq!(hit, [fleet[3].id], "allowed, restricted by hand and cleared ones are let alone: {report:#?}");
}

#[test]
fn rules_adopted_at_a_given_time_do_not_affect_earlier_events() {
    let mut world = World::new();
    let mut fleet: Vec<_> = (1..3).map(|unit| terminal::alive(&mut world, unit)).collect();
    adopt(&mut world, &clones("{ restrict = \"1h\" }"));
    be_cloned(&mut world, &mut fleet[0]);
    world.wait(2 * HOUR);
    let since = Some(TrialStart::Time(world.now()));
    world.refuse("garage-9", RejectionReason::Replayed, None, 5);
    be_cloned(&mut world, &mut fleet[1]);
    let set = "[scenario.replay]\nstatus = \"stable\"\non = \"replayed\"\ngroup_by = \"source\"\ncapacity = 3\n\
               leak_every = \"1h\"\nraises = \"replay\"\n";
    let rules = Some(RuleSet::read(set).unwrap());
    let report = tried(
        &world,
        TrialRules { rules, since, policies: Some(clones("{ notify = true }")), beside: false },
    );
    assert_eq!(report.reactions.steps[&OperationKind::Restrict], devices(1, 0, 0, 1), "{report:#?}");
    assert_eq!(report.gained.len(), 1, "{report:#?}");
    assert_eq!(report.gained[0].subject, FlagSubject::Source(source("garage-9")));
}

#[test]
fn the_circuit_breaker_in_a_back_test_uses_the_fleet_size() {
    let mut world = World::new();
    world.accept(codes(1000..1300));
    let mut fleet: Vec<_> = (1..1300).map(|unit| terminal::alive(&mut world, unit)).collect();
    fleet[..13].iter_mut().for_each(|terminal| be_cloned(&mut world, terminal));
    assert_eq!(world.fold.fleet().devices, 1299);
    let report = tried(&world, policies(&clones("{ restrict = \"1d\" }")));
    // The limit is one percent, which is twelve; the thirteenth waits.
    assert_eq!(report.reactions.steps[&OperationKind::Restrict].would, 12, "{:#?}", report.reactions);
    assert_eq!((report.reactions.held_most, report.reactions.stopped.would), (1, 1));
    let lot = format!(
        "[policy.clone]\nwhen = {{ flag = \"clone\", lot = \"{LOT}\" }}\nladder = [{{ restrict = \"1d\" }}]\n"
    );
    assert_eq!(tried(&world, policies(&lot)).reactions.steps[&OperationKind::Restrict].would, 12);
}

#[test]
fn a_back_test_restricts_no_terminal_for_software_that_answers_no_challenges() {
    let mut world = World::new();
    let mut terminal = terminal::alive(&mut world, 1);
    be_cloned(&mut world, &mut terminal);
    let report = tried(&world, policies(SHIPPED));
    assert_eq!(report.reactions.steps[&OperationKind::Restrict], devices(1, 0, 0, 1), "{report:#?}");
}

#[test]
fn a_back_test_reproduces_operator_approvals_bans_and_exemptions() {
    let mut world = World::new();
    let mut fleet: Vec<_> = (1..4).map(|unit| terminal::alive(&mut world, unit)).collect();
    let ban = "[policy.replay]\nwhen = { flag = \"replay\" }\nladder = [{ ban_source = \"1h\" }]\n";
    adopt(&mut world, &(clones("{ revoke = \"ask\", approvals = 2 }") + ban));
    fleet.iter_mut().for_each(|terminal| be_cloned(&mut world, terminal));
    let (by, reason) = (|| "ada".to_owned(), || "seen".to_owned());
    for (case, approver) in [(0, "ada"), (0, "kim"), (1, "kim")] {
        world.accept(StepApproved { case, approver: approver.into(), by: by(), reason: reason() });
    }
    std::assert_matches!(world.obey_wants()[..], [Outcome::Ordered { .. }]);
    world.accept(StepRejected { case: 2, by: by(), reason: reason() });

    let cause = Cause::Operator { name: by(), reason: reason() };
    let stolen = source("eu.gateway");
    world.accept(SourceBanned { source: stolen.clone(), until: Timestamp::ZERO, cause });
    for repeats in ["eu.gateway", "eu.garage-8", "eu.garage-9"] {
        world.refuse(repeats, RejectionReason::Replayed, None, 50);
        assert_eq!(obey(&mut world).len(), 1);
    }
    for source in [stolen, source("eu.garage-9")] {
        world.accept(SourceUnbanned { source, by: by(), reason: reason() });
    }
    for repeats in ["eu.gateway", "eu.garage-9"] {
        world.refuse(repeats, RejectionReason::Replayed, None, 50);
    }
    assert_eq!(obey(&mut world), [], "they are left alone for an hour");
    world.wait(HOUR / 2);

    let Reactions { steps, asked, banned, more, fewer, not_known, .. } =
        tried(&world, TrialRules::default()).reactions;
    assert_eq!(steps[&OperationKind::Revoke], devices(1, 1, 0, 0));
    assert_eq!((asked, banned), (devices(3, 3, 0, 0), devices(2, 2, 0, 0)));
    assert_eq!((more, fewer, not_known), (vec![], vec![], vec![]));
    let one_is_enough = clones("{ revoke = \"ask\", approvals = 1 }");
    let steps = tried(&world, policies(&one_is_enough)).reactions.steps;
    assert_eq!(steps[&OperationKind::Revoke], devices(1, 2, 1, 0), "one person had allowed the second");
}

#[test]
fn a_back_test_uses_the_logged_response_to_a_challenge_however_late_it_came() {
    let restrict = "{ restrict = \"24h\" }";
    let (mut world, mut honest) = asking_before(restrict, ANSWERS_CHALLENGES);
    // A copy sends one heartbeat and is silent from then on.
    let _ = crate::challenges::be_cloned(&mut world, &mut honest);
    let _ = world.obey_wants();
    honest.rekey(&mut world);
    assert_eq!(honest.beat(&mut world), COMMITTED);
    world.wait(20 * MINUTE);
    let report = tried(&world, TrialRules::default()).reactions;
    assert_eq!(report.steps.get(&OperationKind::Restrict), None, "it proved itself: {report:#?}");
    assert_eq!((report.more, report.fewer, report.not_known), (vec![], vec![], vec![]));

    // Within 30 days, a second clone flag would ask for the code.
    world.wait(31 * DAY);
    let _ = lose_a_challenge(&mut world, &mut honest);
    let _ = world.obey_wants();
    let report = tried(&world, TrialRules::default()).reactions;
    assert_eq!(report.steps[&OperationKind::Restrict], devices(1, 1, 0, 0), "the copy, {report:#?}");
    let never_asked = after_a_challenge("clone", restrict).text.replace("15m", "1m");
    let report = tried(&world, policies(&never_asked)).reactions;
    assert_eq!(report.steps[&OperationKind::Restrict], devices(1, 1, 0, 0), "{report:#?}");
}

#[test]
fn a_challenge_escalated_to_operators_is_also_escalated_in_a_back_test() {
    let (mut world, mut honest) = asking_before("{ restrict = \"24h\" }", ANSWERS_CHALLENGES);
    let mut copy = crate::challenges::be_cloned(&mut world, &mut honest);
    let again = copy.resumption(&world);
    let told = AbilitiesSeen { device: copy.id, boot: again.boot, abilities: 0, signed_ticket: false };
    let Outcome::Resumed(grant) = world.commit(&[told.into(), again.into()]).remove(1) else { panic!() };
    copy.enter(&grant);
    assert_eq!(copy.beat(&mut world), COMMITTED);
    let _ = world.obey_wants();
    both_speak(&mut world, &mut honest, &mut copy, 3);
    honest.rekey(&mut world);
    both_speak(&mut world, &mut honest, &mut copy, 2);
    world.wait(HOUR);
    let report = tried(&world, TrialRules::default()).reactions;
    assert_eq!(report.reported, devices(1, 1, 0, 0), "{report:#?}");
    assert_eq!((report.more, report.fewer), (vec![], vec![]));
}

#[test]
fn a_rule_on_record_flags_also_flags_their_lot_in_a_back_test() {
    let mut world = World::new();
    let (by, reason) = ("ada".to_owned(), "a test".to_owned());
    world.accept(ScenariosAdopted { text: shipped().text(), by, reason });
    for unit in 1..9 {
        let _ = terminal::burned(&mut world, unit);
        let (record, reason) = (record_digest(unit), TamperReason::RequiredHardware);
        world.accept(TamperReported { lot: LOT, record, reason, mismatched: 2, source: source("garage-9") });
    }
    let _ = world.the_flag(FlagKind::LotLeak, &FlagSubject::Lot(LOT));
    let report = tried(&world, TrialRules::default());
    assert_eq!((report.gained_count, report.lost_count), (0, 0), "{report:#?}");
}

#[test]
fn a_back_test_counts_a_license_acquired_after_the_device_was_first_seen() {
    let mut world = World::new();
    let owner = terminal::alive(&mut world, 1);
    let poor = terminal::burned(&mut world, 2);
    let _ = world.by_hand(OperationKind::Restrict, poor.id, "it has no license yet");
    let _ = world.by_hand(OperationKind::Reinstate, poor.id, "seen");
    let license = world.fold.device(owner.slot).unwrap().license().unwrap();
    let (by, reason) = ("kim".to_owned(), "a broken board".to_owned());
    world.accept(LicenseTransferred { license, from: owner.id, to: poor.id, by, reason });
    let moved = "[scenario.moved]\non = \"license_moved\"\nWHERE\ngroup_by = \"device\"\n\
                 capacity = 0\nleak_every = \"1d\"\nraises = \"code_reuse\"\n";
    let moved = moved.replace("WHERE", &format!("where = {{ lot = \"{LOT}\" }}"));
    let rules = Some(RuleSet::read(&moved).unwrap());
    let report = tried(&world, TrialRules { rules, ..TrialRules::default() });
    assert_eq!((report.rules[0].devices, report.rules[0].licensed), (1, 1), "{report:#?}");
}

#[test]
fn a_rule_without_matches_reports_how_close_it_came_to_its_threshold() {
    let mut world = World::new();
    world.refuse("garage-8", RejectionReason::Replayed, None, 2);
    world.refuse("garage-9", RejectionReason::Replayed, None, 3);
    let quiet = "[scenario.quiet]\non = \"replayed\"\ngroup_by = \"source\"\ncapacity = 5\nleak_every = \"1d\"\n\
                 raises = \"replay\"\n";
    let rules = Some(RuleSet::read(quiet).unwrap());
    let report = tried(&world, TrialRules { rules, ..TrialRules::default() });
    let quiet = &report.rules[0];
    assert_eq!((quiet.raised, quiet.capacity, quiet.counted.signals, quiet.counted.most), (0, 5, 5, 3));
    assert_eq!(quiet.counted.about, Some(FlagSubject::Source(source("garage-9"))));
}

#[test]
fn a_manual_license_suspension_counts_once_both_live_and_in_a_back_test() {
    let mut world = World::new();
    let rule = "[scenario.payments-taken-back]\non = \"license_suspended\"\ngroup_by = \"reseller\"\ncapacity = 2\n\
                leak_every = \"10d\"\nraises = \"code_reuse\"\n";
    let (by, reason) = ("ada".to_owned(), "a test".to_owned());
    world.accept(ScenariosAdopted { text: rule.to_owned(), by: by.clone(), reason: reason.clone() });
    let owners: Vec<_> = (1..=3).map(|unit| terminal::alive(&mut world, unit)).collect();
    for (owner, flags) in owners.iter().zip([0, 0, 1]) {
        let license = world.fold.device(owner.slot).unwrap().license().unwrap();
        world.accept(LicenseSuspended { license, by: by.clone(), reason: reason.clone() });
        assert_eq!(world.flags().len(), flags);
        let rules = Some(RuleSet::read(rule).unwrap());
        let report = tried(&world, TrialRules { rules, ..TrialRules::default() });
        assert_eq!((report.rules[0].raised, report.gained_count, report.lost_count), (flags as u32, 0, 0));
        assert_eq!(Vec::from_iter(report.flags_by_rule.keys()), vec!["payments-taken-back"; flags]);
    }
}

#[test]
fn a_hold_for_debt_or_fraud_is_a_suspension_to_the_rules_and_a_pause_is_not() {
    for (name, flags) in [(HoldName::Unpaid, 1), (HoldName::Fraud, 1), (HoldName::Pause, 0)] {
        let mut world = World::new();
        let rule = "[scenario.payments-taken-back]\non = \"license_suspended\"\ngroup_by = \"reseller\"\n\
                    capacity = 0\nleak_every = \"10d\"\nraises = \"code_reuse\"\n";
        world.accept(signed!(ScenariosAdopted { text: rule.to_owned() }));
        let owner = terminal::alive(&mut world, 1);
        let license = world.fold.device(owner.slot).unwrap().license().unwrap();
        let until = End::At(world.now().plus_millis(DAY));
        let change = LedgerChange::PlaceHold { name, reference: None, starts: None, until };
        let actor = Actor { name: "ada".into(), authority: HoldAuthority::All };
        world.accept(signed!(LedgerChanged { license, change, actor }));
        assert_eq!(world.flags().len(), flags, "{name:?}");
    }
}

#[test]
fn the_silence_signal_includes_how_long_the_license_was_used() {
    let mut world = World::new();
    let rule = "[scenario.never-used]\non = \"silent\"\nwhere = { minutes = \"<1440\" }\ngroup_by = \"device\"\ncapacity = 0\n\
                leak_every = \"1d\"\nraises = \"silence\"\n";
    let (by, reason) = ("ada".to_owned(), "a test".to_owned());
    world.accept(ScenariosAdopted { text: rule.to_owned(), by, reason });
    let (mut sold, mut used) = (terminal::alive(&mut world, 1), terminal::alive(&mut world, 2));
    assert_eq!(sold.beat(&mut world), COMMITTED);
    for _ in 0..25 * 3 {
        assert_eq!(used.beat(&mut world), COMMITTED);
        (0..5).for_each(|_| world.wait(4 * MINUTE));
    }
    (0..60).for_each(|_| world.wait(4 * MINUTE));
    assert_eq!(world.flags(), [(FlagKind::Silence, FlagSubject::Device(sold.id))]);
}

#[test]
fn a_rule_can_count_what_happens_at_night_only() {
    let rule = "[scenario.after-closing]\non = \"activated\"\nwhere = { hour = [22, 23, 0, 1, 2, 3] }\ngroup_by = \"source\"\n\
                distinct = \"device\"\ncapacity = 2\nleak_every = \"1d\"\nraises = \"code_reuse\"\n";
    let set = RuleSet::read(rule).unwrap();
    // Cases begin at 8 o'clock.
    for (after, raises) in [("0s", "nothing"), ("15h", "code_reuse")] {
        let case = format!(
            "[[case]]\nname = \"a shop\"\nraises = \"{raises}\"\nsignals = [{{ signal = \"activated\", after = \"{after}\", \
             times = 4, every = \"1h\", source = \"eu.shop-7\", device = \"*\" }}]\n"
        );
        let tried = cases::read(&case).unwrap()[0].run(&set).unwrap();
        assert!(tried.passed, "{after}: {}", tried.why);
    }
    let never = RuleSet::read(&rule.replace("[22, 23, 0, 1, 2, 3]", "24")).unwrap_err();
    assert!(never.what.contains("`hour` must be 0 to 23"), "{never}");
}

#[test]
fn a_back_test_counts_the_adopted_rules_that_it_drops() {
    let rule = |name: &str| {
        format!(
            "[scenario.{name}]\non = 'replayed'\ngroup_by = 'source'\ncapacity = 3\nleak_every = '1h'\nraises = 'replay'\n"
        )
    };
    let mut world = World::new();
    let text = ["a", "b", "c"].map(rule).concat();
    world.accept(ScenariosAdopted { text, by: "ada".to_owned(), reason: "a test".to_owned() });
    for (name, beside, dropped) in [("a", false, 2), ("new", false, 3), ("new", true, 0)] {
        let rules = Some(RuleSet::read(&rule(name)).unwrap());
        let report = tried(&world, TrialRules { rules, beside, ..TrialRules::default() });
        assert_eq!(report.dropped_rules, dropped, "{name}");
    }
}
