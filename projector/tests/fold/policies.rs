//! Adopted policies: escalation steps, guards, approvals and simulation.

use crate::subscriptions::signed;
use crate::terminal::{self, Terminal};
use crate::world::{DAY, HOUR, World};
use events::case_number::CaseNumber;
use events::ids::FlagId;
use events::vocabulary::billing::{Actor, HoldAuthority, HoldName, LedgerChange};
use events::vocabulary::policy::Decision;
use events::vocabulary::shared::{FlagKind, Legitimacy, OperationKind};
use events::vocabulary::{
    BreakerTripped, CaseDecided, FlagCleared, FlagConfirmed, HeldStepAllowed, HeldStepDropped, LedgerChanged,
    PoliciesAdopted, StepApproved, StepRejected, SubjectAllowed,
};
use projector::view::{FlagSubject, LicenseState};
use projector::{CaseStatus, Change, Decline, FleetPart, Outcome};

const MINUTE: u64 = 60_000;
const CLONES: &str = "[policy.clone]\nwhen = { flag = \"clone\" }\n";

fn adopt(world: &mut World, ladder: &str) {
    let text = format!("{CLONES}ladder = [{ladder}]\n");
    world.accept(PoliciesAdopted { text, by: "ada".into(), reason: "a test".into() });
}

/// Makes the projector raise `clone` for this terminal, and lets the leader issue the resulting commands.
fn convict(world: &mut World, terminal: &mut Terminal) -> Vec<Outcome> {
    let mut copy = terminal.clone();
    let _ = terminal.beat(world);
    copy.entropy += 1;
    let _ = copy.beat(world);
    assert!(world.fold.open_flag(FlagKind::Clone, &about(terminal)).is_some());
    world.obey_wants()
}

fn about(terminal: &Terminal) -> FlagSubject {
    FlagSubject::Device(terminal.id)
}

/// Whether operators judged each flag to be correct.
fn judged(world: &World) -> Vec<Option<bool>> {
    world.fold.flags().map(|flag| world.fold.is_right(flag)).collect()
}

fn is_open(world: &World, terminal: &Terminal) -> bool {
    world.fold.open_flag(FlagKind::Clone, &about(terminal)).is_some()
}

#[test]
fn a_restriction_ends_by_itself_and_the_next_one_lasts_twice_as_long() {
    let mut world = World::new();
    let mut terminal = terminal::alive(&mut world, 1);
    adopt(&mut world, "{ restrict = \"24h\", again = \"double\", most = \"3d\" }, { revoke = \"ask\" }");
    for (nth, days) in [(0, 1), (1, 2), (2, 3)] {
        std::assert_matches!(convict(&mut world, &mut terminal)[..], [Outcome::Ordered { .. }], "time {nth}");
        assert_eq!(world.legitimacy(terminal.id), Legitimacy::Restricted);
        world.wait(days * DAY - HOUR);
        assert_eq!(world.legitimacy(terminal.id), Legitimacy::Restricted, "time {nth}");
        world.wait(HOUR);
        assert_eq!(world.legitimacy(terminal.id), Legitimacy::Suspect, "time {nth}");
        assert!(!is_open(&world, &terminal), "the finding is closed with its step");
        world.wait(DAY);
        assert_eq!(world.legitimacy(terminal.id), Legitimacy::Legitimate, "time {nth}");
    }
    let cases = world.fold.cases_of(&about(&terminal));
    assert_eq!(cases.iter().map(|case| case.standing).collect::<Vec<_>>(), [CaseStatus::Ended; 3]);
}

#[test]
fn a_device_without_new_flags_returns_to_earlier_steps() {
    let mut world = World::new();
    let mut terminal = terminal::alive(&mut world, 1);
    adopt(&mut world, "{ restrict = \"24h\" }, { restrict = \"10d\" }");
    let restricted_for = |world: &mut World, terminal: &mut Terminal| {
        convict(world, terminal);
        let case = world.fold.cases_of(&about(terminal)).pop().unwrap();
        let days = case.until.millis_since(case.opened_at) / DAY;
        world.wait(days * DAY);
        days
    };
    assert_eq!(restricted_for(&mut world, &mut terminal), 1);
    assert_eq!(restricted_for(&mut world, &mut terminal), 10);
    world.wait(30 * DAY);
    assert_eq!(restricted_for(&mut world, &mut terminal), 10, "one step down, and one up again");
    world.wait(30 * DAY);
    world.wait(30 * DAY);
    assert_eq!(world.fold.ladders_of(&about(&terminal)), [], "forgotten");
    assert_eq!(restricted_for(&mut world, &mut terminal), 1);
}

#[test]
fn a_flag_that_stays_open_leads_to_the_next_step() {
    let mut world = World::new();
    let mut terminal = terminal::alive(&mut world, 1);
    adopt(&mut world, "{ notify = true, wait = \"1h\" }, { restrict = \"24h\" }");
    assert_eq!(convict(&mut world, &mut terminal), [Outcome::Ordered { directive: None }]);
    assert_eq!(world.legitimacy(terminal.id), Legitimacy::Suspect, "told, and nothing taken");
    let mut looked_at = terminal::alive(&mut world, 2);
    convict(&mut world, &mut looked_at);
    let flag = world.the_flag(FlagKind::Clone, &about(&looked_at)).id;
    world.accept(FlagCleared { flag, by: "ada".into(), reason: "a spare board".into() });
    world.wait(HOUR);
    std::assert_matches!(world.obey_wants()[..], [Outcome::Ordered { directive: Some(_) }]);
    assert_eq!(world.legitimacy(terminal.id), Legitimacy::Restricted);
    assert_ne!(world.legitimacy(looked_at.id), Legitimacy::Restricted, "somebody looked");
}

#[test]
fn a_device_is_revoked_only_after_two_approvals_and_stays_restricted_meanwhile() {
    let mut world = World::new();
    let mut terminal = terminal::alive(&mut world, 1);
    adopt(&mut world, "{ restrict = \"24h\" }, { revoke = \"ask\", approvals = 2 }");
    convict(&mut world, &mut terminal);
    world.wait(DAY);
    convict(&mut world, &mut terminal);
    assert_eq!(world.legitimacy(terminal.id), Legitimacy::Restricted, "the step before holds");
    let case = world.fold.cases_of(&about(&terminal)).pop().unwrap();
    assert_eq!((case.standing, case.asks.unwrap().kind), (CaseStatus::Asks, OperationKind::Revoke));
    let case = case.case.at();
    let allow = |approver: &str| {
        let (approver, by) = (approver.to_owned(), "whoever".to_owned());
        StepApproved { case, approver, by, reason: "seen".into() }
    };
    assert_eq!(world.tell(allow("kim")), Outcome::Accepted);
    assert_eq!(world.tell(allow("kim")), Outcome::Duplicate, "one person counts once, however often");
    assert_eq!(world.fold.wanted_operations(), []);
    assert_eq!(world.tell(allow("sam")), Outcome::Accepted);
    std::assert_matches!(world.obey_wants()[..], [Outcome::Ordered { .. }]);
    assert_eq!(world.legitimacy(terminal.id), Legitimacy::Revoked);
    assert_eq!(world.tell(allow("eve")), Outcome::Declined(Decline::NothingAsked));
    world.wait(40 * DAY);
    assert_eq!(world.legitimacy(terminal.id), Legitimacy::Revoked, "that has no end");
}

#[test]
fn a_step_that_operators_reject_is_not_taken() {
    let mut world = World::new();
    let mut terminal = terminal::alive(&mut world, 1);
    adopt(&mut world, "{ restrict = \"24h\", approvals = 1 }");
    assert_eq!(convict(&mut world, &mut terminal), []);
    assert_eq!(world.legitimacy(terminal.id), Legitimacy::Suspect);
    let case = world.fold.cases_of(&about(&terminal)).pop().unwrap().case.at();
    world.accept(StepRejected { case, by: "ada".into(), reason: "a test device".into() });
    world.wait(DAY);
    assert_eq!((world.fold.wanted_operations(), world.fold.operations().count()), (vec![], 0));
    assert_eq!(judged(&world), [Some(false)], "it counts against the finding");
}

#[test]
fn reversing_a_case_reinstates_the_device_and_counts_against_the_rule_that_flagged_it() {
    let mut world = World::new();
    let mut terminal = terminal::alive(&mut world, 1);
    adopt(&mut world, "{ restrict = \"24h\" }");
    convict(&mut world, &mut terminal);
    let slot = world.fold.slot_of(&terminal.id).unwrap();
    let notice = world.fold.case_notice(slot, terminal.epoch).unwrap();
    assert_eq!((notice.case, notice.kind), (CaseNumber::of(0), Some(FlagKind::Clone)));
    assert!(notice.until > world.now());
    let decided = |case, decision| CaseDecided { case, decision, by: "kim".into(), reason: "receipt".into() };
    assert_eq!(world.tell(decided(7, Decision::Reversed)), Outcome::Declined(Decline::UnknownCase));
    world.accept(decided(0, Decision::Reversed));
    assert_eq!(world.legitimacy(terminal.id), Legitimacy::Legitimate);
    assert!(!is_open(&world, &terminal) && world.fold.case_notice(slot, terminal.epoch).is_none());
    assert_eq!(world.tell(decided(0, Decision::Reversed)), Outcome::Duplicate);
    assert_eq!(world.tell(decided(0, Decision::Upheld)), Outcome::Declined(Decline::CaseWasDecided));

    assert_eq!(convict(&mut world, &mut terminal), [], "a person's decision is not overruled at once");
    world.wait(HOUR);
    std::assert_matches!(world.obey_wants()[..], [Outcome::Ordered { .. }]);
    world.accept(decided(1, Decision::Upheld));
    assert_eq!(world.legitimacy(terminal.id), Legitimacy::Restricted);
    assert_eq!(judged(&world), [Some(false), Some(true)]);
}

#[test]
fn a_manual_reinstatement_also_decides_the_case() {
    let mut world = World::new();
    let mut terminal = terminal::alive(&mut world, 1);
    adopt(&mut world, "{ restrict = \"24h\" }");
    convict(&mut world, &mut terminal);
    world.by_hand(OperationKind::Reinstate, terminal.id, "receipt");
    let case = world.fold.cases_of(&about(&terminal)).pop().unwrap();
    assert_eq!((case.standing, case.decision.unwrap().decision), (CaseStatus::Ended, Decision::Reversed));
}

#[test]
fn a_simulated_policy_changes_nothing_and_reports_what_it_would_have_done() {
    let mut world = World::new();
    let mut terminal = terminal::alive(&mut world, 1);
    let text = format!("{CLONES}ladder = [{{ restrict = \"24h\" }}]\nsimulate = true\n");
    world.accept(PoliciesAdopted { text, by: "ada".into(), reason: "try it".into() });
    assert_eq!(convict(&mut world, &mut terminal), []);
    assert_eq!(world.legitimacy(terminal.id), Legitimacy::Suspect);
    assert_eq!(world.fold.policies().unwrap().simulated["clone"][&OperationKind::Restrict], 1);
    assert!(world.fold.story(&terminal.id).iter().any(|line| line.what.contains("would have been ordered")));
    world.wait(2 * DAY);
    assert!(is_open(&world, &terminal), "its end closes no finding");
    assert_eq!(world.fold.case_count(), 0);
}

#[test]
fn a_throttled_device_gets_a_longer_interval_for_a_while() {
    let mut world = World::new();
    let mut terminal = terminal::alive(&mut world, 1);
    adopt(&mut world, "{ throttle = \"2h\", interval = \"15m\" }");
    convict(&mut world, &mut terminal);
    let interval = |world: &World| {
        let slot = world.fold.slot_of(&terminal.id).unwrap();
        world.fold.device(slot).unwrap().interval_millis()
    };
    assert_eq!(u64::from(interval(&world)), 15 * MINUTE);
    assert_eq!(world.legitimacy(terminal.id), Legitimacy::Suspect, "it serves on");
    world.wait(2 * HOUR);
    assert_eq!(u64::from(interval(&world)), MINUTE);
}

#[test]
fn a_license_that_automation_suspended_comes_back() {
    let mut world = World::new();
    let mut terminal = terminal::alive(&mut world, 1);
    adopt(&mut world, "{ suspend_license = \"6h\" }");
    let slot = world.fold.slot_of(&terminal.id).unwrap();
    let license = world.fold.device(slot).unwrap().license().unwrap();
    let state = |world: &World| world.fold.license(&license).unwrap().state;
    std::assert_matches!(convict(&mut world, &mut terminal)[..], [Outcome::Ordered { .. }]);
    assert_eq!(state(&world), LicenseState::Suspended);
    world.wait(6 * HOUR);
    assert_eq!(state(&world), LicenseState::Active);
    assert_eq!(world.fold.cases_of(&about(&terminal))[0].standing, CaseStatus::Ended);
}

#[test]
fn staff_lift_the_suspension_of_a_policy_and_a_shop_cannot() {
    let mut world = World::new();
    let mut terminal = terminal::alive(&mut world, 1);
    adopt(&mut world, "{ suspend_license = \"6h\" }");
    let license = world.fold.device(terminal.slot).unwrap().license().unwrap();
    let state = |world: &World| world.fold.license(&license).unwrap().state;
    convict(&mut world, &mut terminal);
    let lift = |authority| {
        let change = LedgerChange::LiftHold { name: Some(HoldName::Suspension), reference: None };
        signed!(LedgerChanged { license, change, actor: Actor { name: "kim".into(), authority } })
    };
    assert_eq!(world.tell(lift(HoldAuthority::None)), Outcome::Declined(Decline::HoldNotOwned));
    assert_eq!(state(&world), LicenseState::Suspended);
    world.accept(lift(HoldAuthority::AllButFraud));
    assert_eq!(state(&world), LicenseState::Active);
}

#[test]
fn the_circuit_breaker_counts_every_punitive_step_for_the_fleet_and_for_each_lot() {
    let mut world = World::new();
    let mut fleet: Vec<_> = (0..12).map(|unit| terminal::alive(&mut world, unit)).collect();
    adopt(&mut world, "{ suspend_license = \"6h\" }, { restrict = \"24h\" }");
    let outcomes: Vec<_> = fleet.iter_mut().flat_map(|terminal| convict(&mut world, terminal)).collect();
    let ordered = outcomes.iter().filter(|outcome| matches!(outcome, Outcome::Ordered { .. })).count();
    assert_eq!(ordered, 10, "{outcomes:?}");
    let lot =
        world.fold.breaker_parts().into_iter().find(|part| matches!(part.part, FleetPart::Lot(_))).unwrap();
    assert!(lot.open && lot.restricted == 10 && lot.limit == 10, "{lot:?}");
    assert_eq!(world.fold.wanted_operations(), [], "it stops, and asks");
    world.wait(HOUR);
    assert_eq!(world.obey_wants().len(), 2, "an hour later it goes on");
}

#[test]
fn adopting_policies_starts_escalation_for_open_flags_and_keeps_old_restrictions() {
    let mut world = World::new();
    let (mut old, mut new) = (terminal::alive(&mut world, 1), terminal::alive(&mut world, 2));
    convict(&mut world, &mut old);
    let mut copy = new.clone();
    let _ = new.beat(&mut world);
    copy.entropy += 1;
    let _ = copy.beat(&mut world);
    let shipped = projector::policy::read(projector::policy::SHIPPED).unwrap();
    assert_eq!(
        world.fold.trial_copy().with_policies(&shipped).devices,
        0,
        "this agent answers no challenges"
    );
    adopt(&mut world, "{ restrict = \"24h\" }");
    std::assert_matches!(world.obey_wants()[..], [Outcome::Ordered { .. }]);
    world.wait(2 * DAY);
    assert_eq!(world.legitimacy(old.id), Legitimacy::Restricted, "nobody undid it");
    assert_ne!(world.legitimacy(new.id), Legitimacy::Restricted);
    let case = world.fold.cases_of(&about(&old)).pop().unwrap();
    assert_eq!((case.policy, case.standing), (None, CaseStatus::InForce));
}

#[test]
fn invalid_policies_are_not_adopted() {
    let mut world = World::new();
    let adopted = |text: &str| PoliciesAdopted { text: text.into(), by: "ada".into(), reason: "x".into() };
    assert_eq!(world.tell(adopted("[policy.x]")), Outcome::Declined(Decline::Malformed));
    assert!(world.fold.policies().is_none());
    world.accept(adopted(projector::policy::SHIPPED));
    assert_eq!(world.tell(adopted(projector::policy::SHIPPED)), Outcome::Duplicate);
}

#[test]
fn activating_a_simulated_policy_restricts_the_devices_that_it_only_counted_before() {
    let mut world = World::new();
    let mut terminal = terminal::alive(&mut world, 1);
    let text = |more: &str| format!("{CLONES}ladder = [{{ restrict = \"24h\" }}]\n{more}");
    let adopted = |text: String| PoliciesAdopted { text, by: "ada".into(), reason: "a test".into() };
    world.accept(adopted(text("simulate = true\n")));
    assert_eq!(convict(&mut world, &mut terminal), []);
    world.accept(adopted(text("")));
    std::assert_matches!(world.obey_wants()[..], [Outcome::Ordered { .. }]);
    assert_eq!(world.legitimacy(terminal.id), Legitimacy::Restricted);
    assert!(world.fold.policies().unwrap().simulated.is_empty(), "that was another policy");
}

#[test]
fn a_pending_step_needs_the_approvals_of_newly_adopted_policies() {
    let mut world = World::new();
    let mut terminal = terminal::alive(&mut world, 1);
    adopt(&mut world, "{ restrict = \"24h\" }");
    convict(&mut world, &mut terminal);
    world.by_hand(OperationKind::Reinstate, terminal.id, "receipt");
    assert_eq!(convict(&mut world, &mut terminal), [], "a person's decision is not overruled at once");
    adopt(&mut world, "{ restrict = \"24h\", approvals = 1 }");
    world.wait(HOUR);
    assert_eq!(world.obey_wants(), []);
    let case = world.fold.cases_of(&about(&terminal)).pop().unwrap();
    assert_eq!(case.standing, CaseStatus::Asks);
}

#[test]
fn a_flag_on_an_allow_listed_subject_is_acted_on_when_the_entry_expires() {
    let mut world = World::new();
    let mut terminal = terminal::alive(&mut world, 1);
    adopt(&mut world, "{ restrict = \"24h\" }");
    let (subject, until) = (about(&terminal).to_string(), world.now().plus_millis(3 * HOUR));
    world.accept(SubjectAllowed { subject, until, by: "ada".into(), reason: "our bench".into() });
    assert_eq!(convict(&mut world, &mut terminal), [], "found, and left alone");
    world.wait(2 * HOUR);
    assert_eq!(world.obey_wants(), []);
    world.wait(HOUR);
    std::assert_matches!(world.obey_wants()[..], [Outcome::Ordered { .. }]);
}

#[test]
fn a_step_that_an_operator_allows_soon_after_another_decision_runs_at_once() {
    let mut world = World::new();
    let mut terminal = terminal::alive(&mut world, 1);
    adopt(&mut world, "{ restrict = \"24h\", approvals = 1 }");
    world.by_hand(OperationKind::Restrict, terminal.id, "stolen?");
    world.by_hand(OperationKind::Reinstate, terminal.id, "receipt");
    convict(&mut world, &mut terminal);
    let case = world.fold.cases_of(&about(&terminal)).pop().unwrap().case.at();
    let (approver, by) = ("kim".to_owned(), "kim".to_owned());
    world.accept(StepApproved { case, approver, by, reason: "seen in two towns".into() });
    std::assert_matches!(world.obey_wants()[..], [Outcome::Ordered { .. }]);
    assert_eq!(world.legitimacy(terminal.id), Legitimacy::Restricted);
}

#[test]
fn operators_can_list_release_and_drop_steps_held_by_the_circuit_breaker() {
    let mut world = World::new();
    let mut fleet: Vec<_> = (0..13).map(|unit| terminal::alive(&mut world, unit)).collect();
    adopt(&mut world, "{ restrict = \"24h\" }");
    fleet.iter_mut().for_each(|terminal| drop(convict(&mut world, terminal)));
    let held = world.fold.held_steps();
    let subjects: Vec<_> = held.iter().map(|(_, held)| held.subject.clone()).collect();
    assert_eq!(subjects, fleet[10..].iter().map(about).collect::<Vec<_>>(), "the limit is 10");
    let (_, first) = &held[0];
    assert_eq!((first.step, first.policy.as_str(), first.licensed), (OperationKind::Restrict, "clone", true));
    let told = world.changes.iter().filter(|change| matches!(change, Change::OperationHeld { .. })).count();
    assert_eq!(told, 3, "each is told once");

    let (by, reason) = (|| "ada".to_owned(), || "sold on a market".to_owned());
    world.accept(HeldStepAllowed { flag: first.flag, policy: None, by: by(), reason: reason() });
    std::assert_matches!(world.obey_wants()[..], [Outcome::Ordered { .. }]);
    assert_eq!(world.legitimacy(fleet[10].id), Legitimacy::Restricted);
    world.accept(HeldStepDropped { flag: held[1].1.flag, by: by(), reason: reason() });
    assert_eq!((world.fold.held_count(), world.fold.wanted_operations()), (1, vec![]), "one waits on");
    let again = HeldStepAllowed { flag: first.flag, policy: None, by: by(), reason: reason() };
    assert_eq!(world.tell(again), Outcome::Declined(Decline::NothingHeld));
    world.wait(HOUR);
    assert_eq!(world.obey_wants().len(), 1, "an hour later it goes by itself");
    assert_ne!(world.legitimacy(fleet[11].id), Legitimacy::Restricted, "that one was dropped");
}

/// Trips the circuit breaker, and returns a terminal whose restriction it holds back, with the flag.
fn held(world: &mut World) -> (Terminal, FlagId) {
    adopt(world, "{ restrict = \"24h\" }");
    world.accept(BreakerTripped { by: "ada".into(), reason: "what is this?".into() });
    let mut terminal = terminal::alive(world, 1);
    assert_eq!(convict(world, &mut terminal), []);
    (terminal, world.fold.held_steps()[0].1.flag)
}

#[test]
fn releasing_the_step_of_one_policy_leaves_the_step_of_another_held() {
    let mut world = World::new();
    let (terminal, flag) = held(&mut world);
    let release = |policy: &str| {
        let (policy, by, reason) = (Some(policy.to_owned()), "ada".to_owned(), "seen".to_owned());
        HeldStepAllowed { flag, policy, by, reason }
    };
    assert_eq!(world.tell(release("tamper")), Outcome::Declined(Decline::NothingHeld));
    assert_eq!((world.fold.held_count(), world.obey_wants()), (1, vec![]));
    world.accept(release("clone"));
    std::assert_matches!(world.obey_wants()[..], [Outcome::Ordered { .. }]);
    assert_eq!(world.legitimacy(terminal.id), Legitimacy::Restricted);
}

#[test]
fn a_drop_closes_no_flag_whose_step_was_taken() {
    let mut world = World::new();
    let (terminal, flag) = held(&mut world);
    let (by, reason) = (|| "ada".to_owned(), || "seen".to_owned());
    world.accept(HeldStepAllowed { flag, policy: None, by: by(), reason: reason() });
    world.obey_wants();
    let late = HeldStepDropped { flag, by: by(), reason: reason() };
    assert_eq!(world.tell(late), Outcome::Declined(Decline::NothingHeld));
    assert!(is_open(&world, &terminal));
}

#[test]
fn no_approval_is_requested_for_a_flag_that_an_operator_closed() {
    let mut world = World::new();
    let mut terminal = terminal::alive(&mut world, 1);
    adopt(&mut world, "{ restrict = \"24h\", approvals = 1 }");
    convict(&mut world, &mut terminal);
    let flag = world.the_flag(FlagKind::Clone, &about(&terminal)).id;
    world.accept(FlagCleared { flag, by: "ada".into(), reason: "a spare board".into() });
    let case = world.fold.cases_of(&about(&terminal)).pop().unwrap();
    assert_eq!(case.standing, CaseStatus::Ended);
    let (case, approver, by) = (case.case.at(), "kim".to_owned(), "kim".to_owned());
    let late = StepApproved { case, approver, by, reason: "seen".into() };
    assert_eq!(world.tell(late), Outcome::Declined(Decline::NothingAsked));
}

#[test]
fn a_reversed_case_makes_its_flag_a_false_positive_despite_earlier_or_later_confirmations() {
    let mut world = World::new();
    let mut terminal = terminal::alive(&mut world, 1);
    adopt(&mut world, "{ restrict = \"24h\" }");
    convict(&mut world, &mut terminal);
    let flag = world.the_flag(FlagKind::Clone, &about(&terminal)).id;
    let is_right = |world: &World| world.fold.is_right(world.fold.flag(&flag).unwrap());
    let confirmed = || FlagConfirmed { flag, by: "ada".into(), reason: "seen in two towns".into() };
    assert_eq!(is_right(&world), None);
    world.accept(confirmed());
    assert_eq!(is_right(&world), Some(true));
    world.wait(DAY);
    assert!(!is_open(&world, &terminal), "its step ended");
    let (case, decision) = (0, Decision::Reversed);
    world.accept(CaseDecided { case, decision, by: "kim".into(), reason: "receipt".into() });
    assert_eq!(is_right(&world), Some(false));
    assert_eq!(world.tell(confirmed()), Outcome::Declined(Decline::CaseWasDecided));
    assert_eq!(is_right(&world), Some(false));
}
