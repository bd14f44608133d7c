//! Challenges: a verdict asks for a proof, and the agent answers with an activation.

use crate::support::sim::{Fate, Sim};
use edge_agent::machine::{AgentEvent, HardwareSource, SessionOrigin, Standing, StateSummary, TransmitKind};
use events::ids::Generation;
use events::time::Timestamp;
use events::vocabulary::challenge::abilities::{
    ANSWERS_CHALLENGES, HAS_EXTENSIONS, SHOWS_WORDS, SPREADS_LOGINS,
};
use events::vocabulary::heartbeat::condition;
use events::vocabulary::shared::{ComponentKind, DirectiveId, Factor, Factors, Legitimacy, OperationKind};
use protocol::envelope::Directive;

const SIGNED: [Factor; 2] = [Factor::Otp, Factor::Signature];

fn ask(sim: &mut Sim, terminal: usize, factors: &[Factor]) {
    let device = sim.terminals[terminal].device;
    sim.cluster.device_mut(device).asks = factors.iter().copied().collect();
}

fn missing(sim: &Sim, terminal: usize) -> Factors {
    sim.cluster.device(sim.terminals[terminal].device).asks
}

fn rekeys(sim: &Sim, terminal: usize) -> usize {
    let granted =
        |event: &&AgentEvent| matches!(event, AgentEvent::Granted { origin: SessionOrigin::Rekey, .. });
    sim.terminals[terminal].events.iter().filter(granted).count()
}

fn shows_that_the_code_is_asked(sim: &Sim, terminal: usize) -> bool {
    StateSummary::parse(sim.terminals[terminal].flash.as_ref().unwrap()).unwrap().code_asked
}

/// The cluster restricts the terminal and asks for the code of its license.
fn restrict_until_the_code_comes(sim: &mut Sim, terminal: usize) {
    ask(sim, terminal, &[Factor::Code]);
    let id = DirectiveId { generation: Generation(1), index: 100, ordinal: 0 };
    let device = sim.terminals[terminal].device;
    let device = sim.cluster.device_mut(device);
    device.legitimacy = Legitimacy::Restricted;
    device.directive = Some(Directive { id, kind: OperationKind::Restrict, expires: Timestamp::ZERO });
    sim.run_until(120_000, |sim| {
        let screen = &sim.terminals[terminal];
        screen.machine.standing() == Standing::Restricted
            && screen.saw(|event| *event == AgentEvent::CodeAsked)
    });
}

#[test]
fn an_agent_reports_at_every_new_session_that_it_answers_challenges() {
    let mut sim = Sim::new(201);
    let terminal = sim.add_beating_terminal();
    let device = sim.terminals[terminal].device;
    assert_eq!(
        sim.cluster.device(device).abilities,
        ANSWERS_CHALLENGES | SHOWS_WORDS | SPREADS_LOGINS | HAS_EXTENSIONS,
        "in its activation"
    );
    sim.cluster.device_mut(device).abilities = 0;
    sim.power_cycle(terminal);
    sim.run_until(120_000, |sim| {
        sim.cluster.device(device).abilities
            == ANSWERS_CHALLENGES | SHOWS_WORDS | SPREADS_LOGINS | HAS_EXTENSIONS
    });
}

#[test]
fn a_proof_is_one_rekey_with_a_fresh_signature_and_does_not_interrupt_service() {
    let mut sim = Sim::new(202);
    let terminal = sim.add_beating_terminal();
    ask(&mut sim, terminal, &SIGNED);
    sim.run_until(60_000, |sim| missing(sim, terminal).is_empty());
    let before = sim.terminals[terminal].acknowledged();
    sim.run_until(60_000, |sim| sim.terminals[terminal].acknowledged() > before + 2);
    assert_eq!((rekeys(&sim, terminal), sim.terminals[terminal].hardware_reads), (1, 0));
    assert_eq!(sim.terminals[terminal].machine.standing(), Standing::Full);
}

#[test]
fn the_agent_signs_again_if_its_activation_had_to_wait_for_a_new_ticket() {
    let mut sim = Sim::new(203);
    let terminal = sim.add_beating_terminal();
    ask(&mut sim, terminal, &SIGNED);
    sim.captured.clear();
    sim.censor = Some(Box::new(|kind| match kind {
        TransmitKind::Activation => Fate::Lie(events::vocabulary::rejection::RejectionReason::TicketRefused),
        _ => Fate::Pass,
    }));
    sim.run_for(20_000);
    sim.censor = None;
    sim.run_until(1_800_000, |sim| missing(sim, terminal).is_empty());
}

#[test]
fn an_agent_backs_off_when_its_proofs_are_not_accepted_and_keeps_sending_heartbeats() {
    let mut sim = Sim::new(204);
    let terminal = sim.add_beating_terminal();
    let before = sim.terminals[terminal].acknowledged();
    let device = sim.terminals[terminal].device;
    sim.cluster.device_mut(device).accepts_proofs = false;
    ask(&mut sim, terminal, &SIGNED);
    sim.run_for(2 * 3_600_000);
    let answers = rekeys(&sim, terminal);
    assert!((4..=9).contains(&answers), "{answers} answers in two hours");
    assert!(sim.terminals[terminal].acknowledged() > before + 500);
}

#[test]
fn hardware_that_changed_since_the_boot_is_reported_when_it_is_asked_for() {
    let mut sim = Sim::new(205);
    let mut unit = sim.factory.burn(1, &mut sim.rng);
    sim.cluster.import(&unit.seed);
    let terminal = sim.add_unit(&unit);
    sim.terminals[terminal].code = Some(sim.cluster.issue_code());
    sim.boot(terminal);
    sim.run_until(120_000, |sim| sim.terminals[terminal].acknowledged() > 0);
    ask(&mut sim, terminal, &[Factor::Hardware]);
    sim.run_until(60_000, |sim| missing(sim, terminal).is_empty());
    assert_eq!(sim.terminals[terminal].hardware_reads, 1);

    unit.components.truncate(2);
    sim.terminals[terminal].check = sim.factory.check(&unit);
    ask(&mut sim, terminal, &[Factor::Hardware]);
    let device = sim.terminals[terminal].device;
    sim.run_until(600_000, |sim| {
        let last = sim.cluster.device(device).bodies.last().unwrap();
        last.condition & condition::RESTRICTED == condition::RESTRICTED
    });
    assert_eq!(sim.terminals[terminal].machine.standing(), Standing::Restricted);
    assert!(missing(&sim, terminal).has(Factor::Hardware), "it proves nothing by that");
}

#[test]
fn hardware_that_cannot_be_read_now_is_no_evidence_against_the_terminal() {
    let mut sim = Sim::new(206);
    let unit = sim.factory.burn(1, &mut sim.rng);
    sim.cluster.import(&unit.seed);
    let terminal = sim.add_unit(&unit);
    sim.terminals[terminal].code = Some(sim.cluster.issue_code());
    sim.boot(terminal);
    sim.run_until(120_000, |sim| sim.terminals[terminal].acknowledged() > 0);
    let unread = [HardwareSource::Component(ComponentKind::SocSerial)];
    sim.terminals[terminal].check = sim.factory.check_without(&unit, &unread);
    ask(&mut sim, terminal, &[Factor::Hardware]);
    sim.run_until(60_000, |sim| sim.terminals[terminal].hardware_reads > 0);
    sim.run_for(60_000);
    assert_eq!(sim.terminals[terminal].machine.standing(), Standing::Full);
    sim.terminals[terminal].check = sim.factory.check(&unit);
    sim.run_until(600_000, |sim| missing(sim, terminal).is_empty());
}

#[test]
fn a_restricted_terminal_that_is_asked_for_its_code_shows_it_and_is_reinstated_when_the_customer_types_it() {
    let mut sim = Sim::new(207);
    let terminal = sim.add_beating_terminal();
    let code = sim.terminals[terminal].code.take().unwrap();
    restrict_until_the_code_comes(&mut sim, terminal);
    assert!(shows_that_the_code_is_asked(&sim, terminal));
    sim.power_cycle(terminal);
    assert!(shows_that_the_code_is_asked(&sim, terminal), "before the cluster is reached");
    sim.run_for(60_000);
    assert_eq!(rekeys(&sim, terminal), 0, "no answer helps but the code");

    sim.activate(terminal, code);
    sim.run_until(120_000, |sim| sim.terminals[terminal].machine.standing() == Standing::Full);
    sim.run_until(60_000, |sim| !shows_that_the_code_is_asked(sim, terminal));
}

#[test]
fn the_screen_stops_asking_for_the_code_once_the_cluster_accepts_it() {
    let mut sim = Sim::new(209);
    let terminal = sim.add_beating_terminal();
    let code = sim.terminals[terminal].code.take().unwrap();
    restrict_until_the_code_comes(&mut sim, terminal);
    let verdicts = sim.terminals[terminal].acknowledged();
    sim.activate(terminal, code);
    sim.run_until(120_000, |sim| sim.terminals[terminal].machine.standing() == Standing::Full);
    assert_eq!(sim.terminals[terminal].acknowledged(), verdicts, "the grant alone says so");
    assert!(!sim.terminals[terminal].machine.code_asked());
}

#[test]
fn only_a_sealed_verdict_asks_for_the_code() {
    let mut sim = Sim::new(208);
    let terminal = sim.add_beating_terminal();
    for request in 0..60 {
        let lie = [0xff; 79];
        sim.reply(terminal, request, &lie);
    }
    assert!(!sim.terminals[terminal].saw(|event| *event == AgentEvent::CodeAsked));
}
