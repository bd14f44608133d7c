//! An operator's command replaces a temporary automated action.

use crate::challenges::{about, asking_before, lose_a_challenge, standing};
use crate::terminal::{self, COMMITTED, Terminal};
use crate::world::{DAY, HOUR, World, code};
use events::time::Timestamp;
use events::vocabulary::challenge::abilities::ANSWERS_CHALLENGES;
use events::vocabulary::operation::{Cause, OperationOrdered};
use events::vocabulary::policy::Decision;
use events::vocabulary::rejection::RejectionReason;
use events::vocabulary::shared::{Factor, FlagKind, Legitimacy, OperationKind};
use events::vocabulary::{ChallengeOrdered, PoliciesAdopted, ScenariosAdopted};
use projector::{CaseStatus, Decline, Outcome};

fn adopt(world: &mut World, name: &str, ladder: &str) {
    let text = format!("[policy.{name}]\nwhen = {{ flag = \"clone\" }}\nladder = [{ladder}]\n");
    world.accept(PoliciesAdopted { text, by: "ada".into(), reason: "a test".into() });
}

/// A terminal that automation restricted for a day.
fn restricted(world: &mut World) -> Terminal {
    adopt(world, "clone", "{ restrict = \"24h\" }");
    let mut terminal = terminal::alive(world, 1);
    let mut copy = terminal.clone();
    assert_eq!(terminal.beat(world), COMMITTED);
    copy.entropy += 1;
    let _ = copy.beat(world);
    std::assert_matches!(world.obey_wants()[..], [Outcome::Ordered { .. }]);
    terminal
}

fn restrict_until(world: &mut World, terminal: &Terminal, expires: Timestamp) -> Outcome {
    let cause = Cause::Operator { name: "ada".into(), reason: "sold on a market".into() };
    world.tell(OperationOrdered { kind: OperationKind::Restrict, device: terminal.id, cause, expires })
}

fn cases(world: &World, terminal: &Terminal) -> Vec<(CaseStatus, Timestamp, Option<Decision>)> {
    let cases = world.fold.cases_of(&about(terminal)).into_iter();
    cases.map(|case| (case.standing, case.until, case.decision.map(|decided| decided.decision))).collect()
}

#[test]
fn a_manual_indefinite_restriction_lasts_until_an_operator_ends_it() {
    let mut world = World::new();
    let terminal = restricted(&mut world);
    let ordered = world.by_hand(OperationKind::Restrict, terminal.id, "sold on a market");
    std::assert_matches!(ordered, Outcome::Ordered { directive: Some(_) });
    // Neither the original expiry nor renaming the policy ends it.
    adopt(&mut world, "copies", "{ restrict = \"24h\" }");
    world.wait(40 * DAY);
    assert_eq!((world.legitimacy(terminal.id), world.obey_wants()), (Legitimacy::Restricted, vec![]));
    let upheld = Some(Decision::Upheld);
    assert_eq!(cases(&world, &terminal), [(CaseStatus::InForce, Timestamp::ZERO, upheld)]);

    world.by_hand(OperationKind::Reinstate, terminal.id, "a receipt");
    assert_eq!((world.legitimacy(terminal.id), world.flags()), (Legitimacy::Legitimate, vec![]));
    assert_eq!(cases(&world, &terminal)[0].0, CaseStatus::Ended);
}

#[test]
fn a_restriction_and_its_flag_end_at_the_time_an_operator_set_even_if_the_policy_is_renamed() {
    for renamed in [false, true] {
        let mut world = World::new();
        let terminal = restricted(&mut world);
        let until = world.now().plus_millis(3 * DAY);
        std::assert_matches!(restrict_until(&mut world, &terminal, until), Outcome::Ordered { .. });
        if renamed {
            adopt(&mut world, "copies", "{ restrict = \"24h\" }");
        }
        world.wait(2 * DAY);
        assert_eq!(world.legitimacy(terminal.id), Legitimacy::Restricted, "renamed: {renamed}");
        assert_eq!(cases(&world, &terminal)[0].1, until);
        world.wait(DAY);
        assert_eq!(world.legitimacy(terminal.id), Legitimacy::Suspect, "renamed: {renamed}");
        assert_eq!((world.flags(), world.obey_wants()), (vec![], vec![]), "renamed: {renamed}");
        assert_eq!(cases(&world, &terminal)[0].0, CaseStatus::Ended);
    }
}

#[test]
fn a_copy_that_lost_a_challenge_stays_restricted_as_long_as_an_operator_specifies() {
    let (mut world, mut honest) = asking_before("{ restrict = \"24h\" }", ANSWERS_CHALLENGES);
    let copy = lose_a_challenge(&mut world, &mut honest);
    world.obey_wants();
    world.by_hand(OperationKind::Restrict, honest.id, "for good");
    world.wait(40 * DAY);
    assert_eq!(standing(&world, &honest), Legitimacy::Legitimate);
    assert_eq!(standing(&world, &copy), Legitimacy::Restricted);
}

#[test]
fn an_indefinite_restriction_is_issued_once() {
    let mut world = World::new();
    adopt(&mut world, "clone", "{ notify = true }");
    let terminal = terminal::alive(&mut world, 1);
    world.by_hand(OperationKind::Restrict, terminal.id, "unpaid");
    let again = world.by_hand(OperationKind::Restrict, terminal.id, "stolen");
    assert_eq!(again, Outcome::Declined(Decline::NotApplicable));
}

#[test]
fn a_device_that_was_never_activated_is_provisioned_again_when_it_is_reinstated() {
    let mut world = World::new();
    let terminal = terminal::burned(&mut world, 1);
    world.by_hand(OperationKind::Restrict, terminal.id, "lost on its way");
    world.by_hand(OperationKind::Reinstate, terminal.id, "found");
    assert_eq!(world.legitimacy(terminal.id), Legitimacy::Provisioned);
}

#[test]
fn a_manual_challenge_closes_no_flag_on_behalf_of_a_simulated_policy() {
    let mut world = World::new();
    let rule = "[scenario.guesser]\nstatus = \"stable\"\nsays = \"{device} guesses codes\"\non = \"code_refused\"\n\
                    group_by = \"device\"\ncapacity = 3\nleak_every = \"1d\"\nraises = \"code_bruteforce\"\n\
                    honest = [\"a misprinted card\"]\n";
    world.accept(ScenariosAdopted { text: rule.into(), by: "ada".into(), reason: "a test".into() });
    let policy = "[policy.trial]\nwhen = { flag = \"code_bruteforce\" }\n\
                  ladder = [{ challenge = \"otp\", within = \"30d\" }]\nsimulate = true\n";
    world.accept(PoliciesAdopted { text: policy.into(), by: "ada".into(), reason: "a test".into() });
    let mut terminal = Terminal { abilities: ANSWERS_CHALLENGES, ..terminal::burned(&mut world, 1) };
    terminal.activate(&mut world, code(1));
    assert_eq!(terminal.beat(&mut world), COMMITTED);
    world.refuse("home-1", RejectionReason::CodeRefused, Some(terminal.id), 5);
    let found = [(FlagKind::CodeBruteforce, about(&terminal))];
    assert_eq!(world.flags(), found);

    let (factors, expires) = (vec![Factor::Otp], world.now().plus_millis(HOUR));
    let (device, by, reason) = (terminal.id, "kim".to_owned(), "a strange call".to_owned());
    world.tell(ChallengeOrdered { device, factors, expires, by, reason });
    assert_eq!(terminal.beat(&mut world), COMMITTED);
    terminal.rekey(&mut world);
    assert_eq!(world.legitimacy(terminal.id), Legitimacy::Legitimate);
    assert_eq!(world.flags(), found, "only what acts can close a finding");
}

#[test]
fn an_indefinite_command_is_accepted_while_the_same_time_limited_one_is_pending() {
    let mut world = World::new();
    adopt(&mut world, "clone", "{ notify = true }");
    let terminal = terminal::alive(&mut world, 1);
    let tomorrow = world.fold.stamp().plus_millis(DAY);
    for (until, is_new) in
        [(tomorrow, true), (tomorrow, false), (Timestamp::ZERO, true), (Timestamp::ZERO, false)]
    {
        let outcome = restrict_until(&mut world, &terminal, until);
        assert_eq!(matches!(outcome, Outcome::Ordered { .. }), is_new, "{until}: {outcome:?}");
    }
    world.wait(2 * DAY);
    assert_eq!(world.legitimacy(terminal.id), Legitimacy::Restricted);
}
