//! Challenges, which determine which of several terminals with one identity is the customer's.

use crate::terminal::{self, COMMITTED, Heartbeat, Terminal};
use crate::world::{DAY, HOUR, World, code, source};
use events::vocabulary::challenge::abilities::ANSWERS_CHALLENGES;
use events::vocabulary::rejection::RejectionReason;
use events::vocabulary::shared::{Factor, Factors, FlagKind, Legitimacy, OperationKind};
use events::vocabulary::{ChallengeOrdered, DeviceActivated, PoliciesAdopted};
use projector::view::{FlagSubject, LicenseState};
use projector::{Decline, Judgement, Outcome};

pub(crate) const MINUTE: u64 = 60_000;
const AFTER_CHALLENGE: &str = "{ restrict = \"24h\", again = \"double\" }";

fn factors(factors: &[Factor]) -> Factors {
    factors.iter().copied().collect()
}

/// A policy that challenges clones first, and then takes these steps.
pub(crate) fn after_a_challenge(name: &str, steps: &str) -> PoliciesAdopted {
    let challenge = "{ challenge = [\"otp\", \"signature\"], within = \"15m\" }";
    let text =
        format!("[policy.{name}]\nwhen = {{ flag = \"clone\" }}\nladder = [\n{challenge},\n{steps},\n]\n");
    PoliciesAdopted { text, by: "ada".into(), reason: "a test".into() }
}

/// A cluster that challenges before it restricts, and a terminal whose agent supports challenges.
fn asking(abilities: u8) -> (World, Terminal) {
    asking_before(AFTER_CHALLENGE, abilities)
}

/// As [`asking`], with these steps after the challenge.
pub(crate) fn asking_before(steps: &str, abilities: u8) -> (World, Terminal) {
    asking_in(World::new(), steps, abilities)
}

/// As [`asking_before`], in this cluster.
pub(crate) fn asking_in(mut world: World, steps: &str, abilities: u8) -> (World, Terminal) {
    world.accept(after_a_challenge("clone", steps));
    let mut terminal = Terminal { abilities, ..terminal::burned(&mut world, 1) };
    terminal.activate(&mut world, code(1));
    assert_eq!(terminal.beat(&mut world), COMMITTED);
    (world, terminal)
}

pub(crate) fn about(terminal: &Terminal) -> FlagSubject {
    FlagSubject::Device(terminal.id)
}

/// A full copy of the terminal's flash sends heartbeats in turn with the terminal, until both are detected.
pub(crate) fn be_cloned(world: &mut World, honest: &mut Terminal) -> Terminal {
    let entropy = honest.entropy + 500_000;
    let mut copy = Terminal { source: source("garage-9"), entropy, ..honest.clone() };
    assert!(copy.resume(world));
    assert_eq!(copy.beat(world), COMMITTED);
    assert_eq!(honest.beat(world), Heartbeat::Refused(Judgement::Stale));
    assert!(honest.resume(world));
    assert_eq!(honest.beat(world), COMMITTED);
    assert!(copy.resume(world), "the second voice");
    assert!(world.fold.open_flag(FlagKind::Clone, &about(honest)).is_some());
    copy
}

pub(crate) fn asks(world: &World, terminal: &Terminal) -> Factors {
    world.fold.device(terminal.slot).unwrap().asks(terminal.epoch)
}

pub(crate) fn standing(world: &World, terminal: &Terminal) -> Legitimacy {
    world.fold.device(terminal.slot).unwrap().legitimacy_under(terminal.epoch)
}

#[track_caller]
pub(crate) fn both_speak(world: &mut World, one: &mut Terminal, other: &mut Terminal, times: usize) {
    for _ in 0..times {
        assert_eq!((one.beat(world), other.beat(world)), (COMMITTED, COMMITTED));
    }
}

/// Both terminals are in use on two days, and nobody enters the code that they ask for.
#[track_caller]
pub(crate) fn ignore_the_prompt(world: &mut World, one: &mut Terminal, other: &mut Terminal) {
    both_speak(world, one, other, 2);
    assert_eq!((asks(world, one), asks(world, other)), (Factors::CODE, Factors::CODE));
    assert_eq!(world.obey_wants(), [], "the customer has a day for the code");
    world.wait(DAY);
    both_speak(world, one, other, 2);
}

/// A copy is detected, and only the customer's terminal passes the challenge. The next step has not been issued yet.
#[track_caller]
pub(crate) fn lose_a_challenge(world: &mut World, honest: &mut Terminal) -> Terminal {
    // Do not repeat the random values of an earlier copy.
    honest.entropy += 1_000_000;
    let mut copy = be_cloned(world, honest);
    std::assert_matches!(world.obey_wants()[..], [Outcome::Ordered { directive: None }]);
    both_speak(world, honest, &mut copy, 3);
    assert_eq!(world.legitimacy(honest.id), Legitimacy::Suspect, "both are served and asked");
    honest.rekey(world);
    both_speak(world, honest, &mut copy, 2);
    world.wait(15 * MINUTE);
    assert_eq!(standing(world, honest), Legitimacy::Legitimate);
    copy
}

#[test]
fn the_holder_with_the_stronger_proof_keeps_its_license_and_the_copy_is_restricted() {
    let (mut world, mut honest) = asking(ANSWERS_CHALLENGES);
    let mut copy = be_cloned(&mut world, &mut honest);
    std::assert_matches!(world.obey_wants()[..], [Outcome::Ordered { directive: None }]);
    both_speak(&mut world, &mut honest, &mut copy, 3);
    let asked = factors(&[Factor::Otp, Factor::Signature]);
    assert_eq!((asks(&world, &honest), asks(&world, &copy)), (asked, asked));
    assert_eq!(world.legitimacy(honest.id), Legitimacy::Suspect, "both are served on");

    honest.rekey(&mut world);
    assert_eq!(asks(&world, &honest), Factors::NONE);
    both_speak(&mut world, &mut honest, &mut copy, 2);
    world.wait(15 * MINUTE);
    assert_eq!(standing(&world, &honest), Legitimacy::Legitimate);
    std::assert_matches!(world.obey_wants()[..], [Outcome::Ordered { directive: None }]);
    both_speak(&mut world, &mut honest, &mut copy, 2);
    assert_eq!(standing(&world, &honest), Legitimacy::Legitimate);
    assert_eq!(standing(&world, &copy), Legitimacy::Restricted);
    assert!(asks(&world, &copy).has(Factor::Code), "it has a way back all the same");
    let slot = honest.slot;
    assert!(world.fold.case_notice(slot, copy.epoch).is_some());
    assert!(world.fold.case_notice(slot, honest.epoch).is_none());

    world.wait(DAY);
    assert!(world.fold.open_flag(FlagKind::Clone, &about(&honest)).is_none());
    assert_eq!(honest.beat(&mut world), COMMITTED);
    assert_eq!(copy.beat(&mut world), Heartbeat::Refused(Judgement::UnknownEpoch), "forgotten");
    assert_eq!(world.legitimacy(honest.id), Legitimacy::Legitimate);
}

#[test]
fn the_wait_for_the_code_starts_at_level_14_and_starts_over_after_an_outage() {
    for level in [13, 14] {
        let (mut world, mut owner) = asking_in(World::of_level(level), AFTER_CHALLENGE, ANSWERS_CHALLENGES);
        let mut copy = be_cloned(&mut world, &mut owner);
        world.obey_wants();
        both_speak(&mut world, &mut owner, &mut copy, 1);
        owner.rekey(&mut world);
        copy.rekey(&mut world);
        if level == 14 {
            world.wait(4 * HOUR);
            both_speak(&mut world, &mut owner, &mut copy, 1);
            assert_eq!(world.obey_wants(), []);
            world.wait(15 * MINUTE);
        }
        world.obey_wants();
        assert_eq!(standing(&world, &copy), Legitimacy::Restricted);
    }
}

#[test]
fn if_both_terminals_give_every_proof_only_the_activation_code_begins_a_new_root() {
    let (mut world, mut honest) = asking(ANSWERS_CHALLENGES);
    let mut copy = be_cloned(&mut world, &mut honest);
    world.obey_wants();
    both_speak(&mut world, &mut honest, &mut copy, 1);
    honest.rekey(&mut world);
    copy.rekey(&mut world);
    world.wait(15 * MINUTE);
    ignore_the_prompt(&mut world, &mut honest, &mut copy);
    std::assert_matches!(world.obey_wants()[..], [Outcome::Ordered { .. }], "a full copy proves the same");
    both_speak(&mut world, &mut honest, &mut copy, 2);
    for terminal in [&honest, &copy] {
        assert_eq!(standing(&world, terminal), Legitimacy::Restricted);
        assert_eq!(asks(&world, terminal), Factors::CODE);
    }

    honest.activate(&mut world, code(1));
    both_speak(&mut world, &mut honest, &mut copy, 2);
    assert_eq!(standing(&world, &honest), Legitimacy::Legitimate);
    assert_eq!(standing(&world, &copy), Legitimacy::Restricted);
    let license = world.fold.device(honest.slot).unwrap().license().unwrap();
    assert_eq!(world.fold.license(&license).unwrap().state, LicenseState::Active);
    let without = copy.activation(&world, None);
    assert_eq!(copy.introduced(&mut world, without), Outcome::Refused(RejectionReason::NotLicensed));

    world.wait(DAY);
    assert_eq!(copy.beat(&mut world), Heartbeat::Refused(Judgement::UnknownEpoch));
    let without = copy.activation(&world, None);
    assert_eq!(copy.introduced(&mut world, without), Outcome::Refused(RejectionReason::NotLicensed));
    assert!(honest.resume(&mut world), "it needs no code for what it has");
    assert_eq!(honest.beat(&mut world), COMMITTED);
    assert_eq!(world.flags(), []);
}

#[test]
fn a_customer_types_the_code_although_nobody_asked_for_proof_before_the_restriction() {
    let mut world = World::new();
    let text = "[policy.clone]\nwhen = { flag = \"clone\" }\nladder = [{ restrict = \"24h\" }]\n".into();
    world.accept(PoliciesAdopted { text, by: "ada".into(), reason: "a test".into() });
    let mut honest = Terminal { abilities: ANSWERS_CHALLENGES, ..terminal::burned(&mut world, 1) };
    honest.activate(&mut world, code(1));
    assert_eq!(honest.beat(&mut world), COMMITTED);
    let mut copy = be_cloned(&mut world, &mut honest);
    std::assert_matches!(world.obey_wants()[..], [Outcome::Ordered { .. }]);
    both_speak(&mut world, &mut honest, &mut copy, 1);
    for terminal in [&honest, &copy] {
        assert_eq!(standing(&world, terminal), Legitimacy::Restricted);
        assert_eq!(asks(&world, terminal), Factors::CODE);
    }
    let next = world.fold.device(honest.slot).unwrap().explain().next_step.unwrap();
    assert!(next.starts_with("ask the customer to enter the activation code"), "{next}");

    honest.activate(&mut world, code(1));
    both_speak(&mut world, &mut honest, &mut copy, 2);
    assert_eq!(standing(&world, &honest), Legitimacy::Legitimate);
    assert_eq!(standing(&world, &copy), Legitimacy::Restricted);
    let told = world.fold.device(honest.slot).unwrap().explain();
    assert!(told.sentence.ends_with("another terminal with its identity is restricted"), "{told:?}");
    let advice = format!("do the following only if the customer's terminal does not play; {next}");
    assert_eq!(told.next_step, Some(advice), "who calls for the copy gets the same question");
}

#[test]
fn before_level_11_first_release_agents_are_neither_challenged_nor_penalized() {
    let (mut world, mut honest) = asking_in(World::of_level(10), AFTER_CHALLENGE, 0);
    let mut copy = be_cloned(&mut world, &mut honest);
    for _ in 0..3 {
        assert_eq!(world.obey_wants(), []);
        both_speak(&mut world, &mut honest, &mut copy, 2);
        assert_eq!((asks(&world, &honest), asks(&world, &copy)), (Factors::NONE, Factors::NONE));
        world.wait(DAY);
    }
    assert_eq!(
        (standing(&world, &honest), standing(&world, &copy)),
        (Legitimacy::Suspect, Legitimacy::Suspect)
    );
    let ladder = &world.fold.ladders_of(&about(&honest))[0];
    assert!(ladder.now.contains("does not support challenges"), "{}", ladder.now);

    honest.abilities = ANSWERS_CHALLENGES;
    assert!(honest.resume(&mut world), "with newer software");
    assert_eq!(honest.beat(&mut world), COMMITTED);
    std::assert_matches!(world.obey_wants()[..], [Outcome::Ordered { .. }]);
}

#[test]
fn if_one_holder_cannot_be_challenged_operators_decide_and_their_step_affects_only_that_one() {
    let (mut world, mut honest) = asking(ANSWERS_CHALLENGES);
    let mut copy = be_cloned(&mut world, &mut honest);
    copy.abilities = 0;
    assert!(copy.resume(&mut world));
    let seen = copy.resumption(&world);
    std::assert_matches!(world.tell(seen), Outcome::Resumed(_));
    assert_eq!(copy.beat(&mut world), COMMITTED);
    // A node logs this when an agent reports fewer capabilities than before.
    let told = events::vocabulary::AbilitiesSeen {
        device: copy.id,
        boot: copy.resumption(&world).boot,
        abilities: 0,
        signed_ticket: false,
    };
    let again = copy.resumption(&world);
    let Outcome::Resumed(grant) = world.commit(&[told.into(), again.into()]).remove(1) else { panic!() };
    copy.enter(&grant);
    assert_eq!(copy.beat(&mut world), COMMITTED);
    world.obey_wants();
    both_speak(&mut world, &mut honest, &mut copy, 3);
    assert_eq!(asks(&world, &copy), Factors::NONE);
    honest.rekey(&mut world);
    both_speak(&mut world, &mut honest, &mut copy, 2);
    world.wait(HOUR);
    assert_eq!(world.obey_wants(), []);
    assert_eq!(
        (standing(&world, &honest), standing(&world, &copy)),
        (Legitimacy::Suspect, Legitimacy::Suspect)
    );
    world.by_hand(OperationKind::Restrict, honest.id, "somebody claims to be old");
    assert_eq!(
        (standing(&world, &honest), standing(&world, &copy)),
        (Legitimacy::Legitimate, Legitimacy::Restricted)
    );
}

#[test]
fn a_terminal_that_passes_a_challenge_while_no_copy_is_active_is_cleared_without_a_case() {
    let (mut world, mut honest) = asking(ANSWERS_CHALLENGES);
    let mut copy = honest.clone();
    assert_eq!(honest.beat(&mut world), COMMITTED);
    copy.entropy += 1;
    let _ = copy.beat(&mut world);
    assert_eq!(world.flags().len(), 1, "one sequence with two contents");
    world.obey_wants();
    assert_eq!(honest.beat(&mut world), COMMITTED);
    honest.rekey(&mut world);
    assert_eq!(honest.beat(&mut world), COMMITTED);
    assert_eq!(world.legitimacy(honest.id), Legitimacy::Suspect, "the other may show up yet");
    world.wait(15 * MINUTE);
    assert_eq!(world.legitimacy(honest.id), Legitimacy::Legitimate);
    assert_eq!((world.flags(), world.fold.case_count(), world.obey_wants()), (vec![], 0, vec![]));
    assert_eq!(world.fold.ladders_of(&about(&honest)), [], "the next time is the first time again");
}

#[test]
fn a_terminal_that_is_off_has_not_failed_a_challenge_and_is_asked_when_it_is_back() {
    let (mut world, mut honest) = asking(ANSWERS_CHALLENGES);
    let mut copy = be_cloned(&mut world, &mut honest);
    world.obey_wants();
    // The customer's terminal is off; the copy has all secrets and answers.
    assert_eq!(copy.beat(&mut world), COMMITTED);
    copy.rekey(&mut world);
    assert_eq!(copy.beat(&mut world), COMMITTED);
    world.wait(8 * HOUR);
    assert_eq!(copy.beat(&mut world), COMMITTED);

    assert!(honest.resume(&mut world));
    assert_eq!(honest.beat(&mut world), COMMITTED);
    assert_ne!(standing(&world, &honest), Legitimacy::Restricted, "it is served at once");
    assert_eq!(copy.beat(&mut world), Heartbeat::Refused(Judgement::Stale));
    assert!(copy.resume(&mut world));
    assert_eq!(copy.beat(&mut world), COMMITTED);
    assert!(honest.resume(&mut world));
    assert_eq!(world.flags().len(), 1, "and the copy is found anew");
}

#[test]
fn a_terminal_cannot_answer_for_another_one_with_the_same_identity() {
    let (mut world, mut honest) = asking(ANSWERS_CHALLENGES);
    let mut copy = be_cloned(&mut world, &mut honest);
    world.obey_wants();
    both_speak(&mut world, &mut honest, &mut copy, 1);
    copy.rekey(&mut world);
    assert_ne!(asks(&world, &honest), Factors::NONE, "what the copy proves it proves for itself");
    // The copy starts again, with a boot for which no session was granted. An owner may do that once, after a reset.
    Terminal { entropy: copy.entropy + 8_000, boot: 4_241, ..copy.clone() }.rekey(&mut world);
    let mut third = Terminal { entropy: copy.entropy + 9_000, boot: 4_242, ..copy.clone() };
    let unknown = third.activation(&world, None);
    assert_eq!(
        third.introduced(&mut world, unknown),
        Outcome::Refused(RejectionReason::RateExceeded),
        "who was not asked opens no roots at will"
    );
    both_speak(&mut world, &mut honest, &mut copy, 1);
}

#[test]
fn a_signature_made_before_the_challenge_proves_nothing() {
    let (mut world, mut honest) = asking(ANSWERS_CHALLENGES);
    let mut copy = be_cloned(&mut world, &mut honest);
    let early = honest.activation(&world, None);
    world.obey_wants();
    both_speak(&mut world, &mut honest, &mut copy, 1);
    let early = DeviceActivated { epoch: world.fold.device(honest.slot).unwrap().next_epoch(), ..early };
    let Outcome::Activated(grant) = honest.introduced(&mut world, early) else { panic!("not granted") };
    honest.enter(&grant);
    assert_eq!(asks(&world, &honest), factors(&[Factor::Signature]));
}

#[test]
fn an_operator_can_challenge_one_terminal_only_if_its_agent_supports_challenges() {
    let (mut world, mut terminal) = asking(ANSWERS_CHALLENGES);
    let old = terminal::alive(&mut world, 2);
    let order = |device, expires| ChallengeOrdered {
        device,
        factors: vec![Factor::Hardware, Factor::Signature],
        expires,
        by: "kim".into(),
        reason: "a strange call".into(),
    };
    let until = world.now().plus_millis(HOUR);
    assert_eq!(world.tell(order(old.id, until)), Outcome::Declined(Decline::NoAnswer));
    assert_eq!(world.tell(order(terminal.id, world.now())), Outcome::Declined(Decline::Malformed));
    assert_eq!(world.tell(order(terminal.id, until)), Outcome::Ordered { directive: None });
    assert_eq!(world.tell(order(terminal.id, until)), Outcome::Duplicate);
    assert_eq!(terminal.beat(&mut world), COMMITTED);
    assert_eq!(asks(&world, &terminal), factors(&[Factor::Hardware, Factor::Signature]));
    terminal.rekey(&mut world);
    assert_eq!(world.legitimacy(terminal.id), Legitimacy::Legitimate);
    let asked = world.fold.operations_of(&terminal.id).next_back().unwrap();
    assert_eq!(asked.settled.unwrap().settlement.as_str(), "obeyed");

    let until = world.now().plus_millis(HOUR);
    world.tell(order(terminal.id, until));
    assert_eq!((terminal.beat(&mut world), terminal.beat(&mut world)), (COMMITTED, COMMITTED));
    world.wait(2 * HOUR);
    let asked = world.fold.operations_of(&terminal.id).next_back().unwrap();
    assert_eq!(asked.settled.unwrap().settlement.as_str(), "refused");
    assert_eq!(world.legitimacy(terminal.id), Legitimacy::Suspect, "and what follows is for people");
}

#[test]
fn a_late_equal_proof_of_the_other_terminal_reopens_the_decision() {
    let (mut world, mut honest) = asking(ANSWERS_CHALLENGES);
    let mut copy = be_cloned(&mut world, &mut honest);
    world.obey_wants();
    both_speak(&mut world, &mut honest, &mut copy, 2);
    // The copy is trusted, because the customer's terminal has just lost power.
    copy.rekey(&mut world);
    assert_eq!(copy.beat(&mut world), COMMITTED);
    world.wait(15 * MINUTE);
    world.obey_wants();
    assert_eq!(
        (standing(&world, &copy), standing(&world, &honest)),
        (Legitimacy::Legitimate, Legitimacy::Restricted)
    );
    honest.rekey(&mut world);
    assert_eq!(honest.beat(&mut world), COMMITTED);
    assert_eq!(standing(&world, &honest), Legitimacy::Legitimate, "served again at once");
    assert!(world.fold.open_flag(FlagKind::Clone, &about(&honest)).is_none());
}

#[test]
fn operators_can_decide_for_the_other_holder() {
    let (mut world, mut honest) = asking(ANSWERS_CHALLENGES);
    let mut copy = be_cloned(&mut world, &mut honest);
    world.obey_wants();
    both_speak(&mut world, &mut honest, &mut copy, 1);
    honest.rekey(&mut world);
    both_speak(&mut world, &mut honest, &mut copy, 1);
    let holders = world.fold.device(honest.slot).unwrap().explain().holders;
    let proven: Vec<_> =
        holders.iter().map(|holder| (holder.source.clone(), holder.proven.len() > 1)).collect();
    assert_eq!(proven, [(Some(honest.source.clone()), true), (Some(copy.source.clone()), false)]);
}

#[test]
fn an_abandoned_session_that_the_code_opened_proves_nothing_for_a_copy() {
    let (mut world, mut honest) = asking(ANSWERS_CHALLENGES);
    let mut first = be_cloned(&mut world, &mut honest);
    world.obey_wants();
    both_speak(&mut world, &mut honest, &mut first, 1);
    honest.activate(&mut world, code(1));
    both_speak(&mut world, &mut honest, &mut first, 2);
    world.obey_wants();
    world.wait(2 * DAY);
    assert_eq!(world.flags(), []);

    honest.activate(&mut world, code(1));
    assert_eq!(honest.beat(&mut world), COMMITTED);
    let entropy = honest.entropy + 900_000;
    let mut copy = Terminal { source: source("garage-9"), entropy, ..honest.clone() };
    for terminal in [&mut honest, &mut copy] {
        assert!(terminal.resume(&mut world));
        assert_eq!(terminal.beat(&mut world), COMMITTED);
    }
    assert!(honest.resume(&mut world));
    world.obey_wants();
    both_speak(&mut world, &mut honest, &mut copy, 1);
    assert_eq!([asks(&world, &honest), asks(&world, &copy)], [Factors::CODE; 2]);
}
