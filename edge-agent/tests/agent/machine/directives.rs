//! Tests that directives are applied in order and only once (protocol.md rule 12).

use crate::support::cluster::Life;
use crate::support::sim::{Captured, Fate, Sim};
use edge_agent::machine::{
    AgentEvent, Command, Now, SessionOrigin, ShownCase, Standing, StateSummary, TransmitKind,
};
use events::case_notice::CaseNotice;
use events::case_number::CaseNumber;
use events::ids::Generation;
use events::time::Timestamp;
use events::vocabulary::shared::{DirectiveId, FlagKind, Legitimacy, OperationKind};
use protocol::envelope::Directive;
use protocol::update::{UpdateFailure, with_failure};
use std::collections::BTreeSet;

fn directive(index: u64, kind: OperationKind) -> Directive {
    Directive {
        id: DirectiveId { generation: Generation(1), index, ordinal: 0 },
        kind,
        expires: Timestamp::ZERO,
    }
}

/// Includes `directive` in every verdict until a heartbeat acknowledges it. As in a real cluster, the command also
/// changes the device's legitimacy.
fn order(sim: &mut Sim, terminal: usize, directive: Directive) {
    let device = sim.terminals[terminal].device;
    let ordered = sim.cluster.device_mut(device);
    ordered.directive = Some(directive);
    ordered.legitimacy = match directive.kind {
        OperationKind::Restrict => Legitimacy::Restricted,
        OperationKind::Reinstate => Legitimacy::Legitimate,
        _ => ordered.legitimacy,
    };
    sim.run_until(120_000, |sim| {
        sim.cluster.device(device).bodies.last().is_some_and(|body| body.obeyed >= directive.id)
    });
}

#[test]
fn a_restricted_terminal_stops_service_sends_heartbeats_and_reports_compliance_across_reboots() {
    let mut sim = Sim::new(61);
    let terminal = sim.add_beating_terminal();
    order(&mut sim, terminal, directive(100, OperationKind::Restrict));
    assert_eq!(sim.terminals[terminal].machine.standing(), Standing::Restricted);
    let before = sim.terminals[terminal].acknowledged();
    sim.power_cycle(terminal);
    sim.run_until(120_000, |sim| sim.terminals[terminal].acknowledged() > before);
    assert_eq!(sim.terminals[terminal].machine.standing(), Standing::Restricted);

    let code = sim.cluster.issue_code();
    sim.activate(terminal, code);
    assert!(sim.terminals[terminal].saw(|event| matches!(event, AgentEvent::CommandRefused { .. })));

    order(&mut sim, terminal, directive(101, OperationKind::Reinstate));
    assert_eq!(sim.terminals[terminal].machine.standing(), Standing::Full);
}

#[test]
fn an_offered_update_is_reported_with_every_verdict_and_no_other_directive_hides_it() {
    let mut sim = Sim::new(62);
    let terminal = sim.add_beating_terminal();
    // A directive with a higher ID was already applied, so rule 12 would hide the offer.
    order(&mut sim, terminal, directive(200, OperationKind::Rekey));
    let device = sim.terminals[terminal].device;
    let offer = directive(100, OperationKind::OfferUpdate);
    sim.cluster.device_mut(device).directive = Some(offer);
    let told = |sim: &Sim| {
        let offered = |event: &&AgentEvent| **event == AgentEvent::UpdateOffered { id: offer.id };
        sim.terminals[terminal].events.iter().filter(offered).count()
    };
    sim.run_until(240_000, |sim| told(sim) >= 3);
    let obeyed = sim.cluster.device(device).bodies.last().unwrap().obeyed;
    assert_eq!(obeyed.index, 200, "it is not reported as obeyed");
}

#[test]
fn an_update_failure_is_reported_in_the_condition_without_changing_its_flags() {
    let mut sim = Sim::new(63);
    let terminal = sim.add_beating_terminal();
    let device = sim.terminals[terminal].device;
    let last = |sim: &Sim| sim.cluster.device(device).bodies.last().unwrap().condition;
    let before = last(&sim);
    sim.terminals[terminal].machine.tell_update_failure(Some(UpdateFailure::Digest));
    sim.run_until(120_000, |sim| last(sim) != before);
    assert_eq!(last(&sim), with_failure(before, Some(UpdateFailure::Digest)));
    sim.terminals[terminal].machine.tell_update_failure(None);
    sim.run_until(120_000, |sim| last(sim) == before);
}

#[test]
fn a_sealed_legitimate_status_ends_a_restriction_even_without_a_directive() {
    let mut sim = Sim::new(67);
    let terminal = sim.add_beating_terminal();
    order(&mut sim, terminal, directive(100, OperationKind::Restrict));
    assert_eq!(sim.terminals[terminal].machine.standing(), Standing::Restricted);
    // The operation expired, or a restored cluster forgot it.
    let device = sim.terminals[terminal].device;
    sim.cluster.device_mut(device).directive = None;
    sim.cluster.device_mut(device).legitimacy = Legitimacy::Legitimate;
    let before = sim.terminals[terminal].acknowledged();
    sim.run_until(120_000, |sim| sim.terminals[terminal].acknowledged() > before + 1);
    assert_eq!(sim.terminals[terminal].machine.standing(), Standing::Full);
}

fn notice() -> CaseNotice {
    let until = Timestamp::from_millis(2_000_000_000_000);
    CaseNotice { case: CaseNumber::of(7), kind: Some(FlagKind::Clone), until }
}

/// The case as the terminal's user interface reads it.
fn shown_case(sim: &Sim, terminal: usize) -> Option<ShownCase> {
    StateSummary::parse(sim.terminals[terminal].flash.as_ref().unwrap()).unwrap().case
}

#[test]
fn a_restricted_terminal_shows_its_case_until_it_is_reinstated() {
    let mut sim = Sim::new(68);
    let terminal = sim.add_beating_terminal();
    let device = sim.terminals[terminal].device;
    let shown = |sim: &Sim| shown_case(sim, terminal).map(|case| (case.number, case.reason));
    sim.cluster.notice = Some(notice());
    order(&mut sim, terminal, directive(100, OperationKind::Restrict));
    // A verdict with a directive has no room for the case notice.
    sim.cluster.device_mut(device).directive = None;
    sim.run_until(120_000, |sim| shown(sim).is_some());
    assert_eq!(
        shown(&sim),
        Some((CaseNumber::of(7), "Another terminal uses the identity of this one.".to_owned()))
    );
    sim.power_cycle(terminal);
    assert!(shown(&sim).is_some(), "the screen says it before the cluster is reached");
    sim.cluster.notice = None;
    sim.cluster.device_mut(device).legitimacy = Legitimacy::Legitimate;
    sim.run_until(120_000, |sim| shown(sim).is_none());
}

#[test]
fn the_message_of_a_rule_is_shown_only_for_its_own_case() {
    let mut sim = Sim::new(71);
    let terminal = sim.add_beating_terminal();
    let shows = |sim: &Sim, words: &str| shown_case(sim, terminal).is_some_and(|case| case.reason == words);
    (sim.cluster.notice, sim.cluster.words) = (Some(notice()), Some("Please call us."));
    sim.run_until(120_000, |sim| shows(sim, "Please call us."));
    sim.cluster.words = None;
    sim.power_cycle(terminal);
    let before = sim.terminals[terminal].acknowledged();
    sim.run_until(240_000, |sim| sim.terminals[terminal].acknowledged() > before + 1);
    assert!(shows(&sim, "Please call us."));
    sim.cluster.notice = Some(CaseNotice { case: CaseNumber::of(8), ..notice() });
    sim.run_until(120_000, |sim| shows(sim, notice().reason()));
}

#[test]
fn the_case_of_a_suspended_license_stays_on_screen_while_verdicts_carry_a_directive() {
    let mut sim = Sim::new(69);
    let terminal = sim.add_beating_terminal();
    let device = sim.terminals[terminal].device;
    sim.cluster.notice = Some(notice());
    sim.run_until(120_000, |sim| shown_case(sim, terminal).is_some());
    assert_eq!(sim.terminals[terminal].machine.standing(), Standing::Full);
    sim.cluster.device_mut(device).directive = Some(directive(100, OperationKind::OfferUpdate));
    for (legitimacy, is_shown) in [(Legitimacy::Revoked, true), (Legitimacy::Legitimate, false)] {
        sim.cluster.device_mut(device).legitimacy = legitimacy;
        let before = sim.terminals[terminal].acknowledged();
        sim.run_until(120_000, |sim| sim.terminals[terminal].acknowledged() > before + 2);
        assert_eq!(shown_case(&sim, terminal).is_some(), is_shown, "{legitimacy}");
    }
}

#[test]
fn a_revocation_immediately_clears_the_end_time_of_the_case_on_screen() {
    let mut sim = Sim::new(70);
    let terminal = sim.add_beating_terminal();
    let device = sim.terminals[terminal].device;
    sim.cluster.notice = Some(notice());
    sim.run_until(120_000, |sim| shown_case(sim, terminal).is_some());
    sim.cluster.device_mut(device).legitimacy = Legitimacy::Revoked;
    sim.cluster.device_mut(device).directive = Some(directive(100, OperationKind::Revoke));
    let revoked = |sim: &Sim| sim.terminals[terminal].machine.standing() == Standing::Restricted;
    sim.run_until(120_000, revoked);
    let shown = shown_case(&sim, terminal).unwrap();
    assert_eq!((shown.number, shown.until), (notice().case, Timestamp::ZERO));
}

#[test]
fn rule_12_a_directive_not_above_the_highest_executed_one_is_ignored() {
    let mut sim = Sim::new(62);
    let terminal = sim.add_beating_terminal();
    order(&mut sim, terminal, directive(100, OperationKind::Restrict));
    order(&mut sim, terminal, directive(200, OperationKind::Reinstate));
    let device = sim.terminals[terminal].device;
    for old in [100, 150, 200] {
        sim.cluster.device_mut(device).directive = Some(directive(old, OperationKind::Restrict));
        sim.power_cycle(terminal);
        let before = sim.terminals[terminal].acknowledged();
        sim.run_until(120_000, |sim| sim.terminals[terminal].acknowledged() > before + 1);
        assert_eq!(sim.terminals[terminal].machine.standing(), Standing::Full, "directive {old} was obeyed");
    }
}

#[test]
fn directive_expiry_uses_the_sealed_time_and_not_the_terminal_clock() {
    let mut sim = Sim::new(63);
    let terminal = sim.add_beating_terminal();
    let device = sim.terminals[terminal].device;
    let expires = Timestamp::from_millis(sim.cluster.stamp.as_millis() - 1);
    let expired = Directive { expires, ..directive(100, OperationKind::Restrict) };
    sim.cluster.device_mut(device).directive = Some(expired);
    let ignored = |event: &AgentEvent| matches!(event, AgentEvent::DirectiveIgnored { why: "expired", .. });
    sim.run_until(120_000, |sim| sim.terminals[terminal].saw(ignored));
    assert_eq!(sim.terminals[terminal].machine.standing(), Standing::Full);
}

#[test]
fn an_unsupported_challenge_is_not_reported_as_executed() {
    let mut sim = Sim::new(64);
    let terminal = sim.add_beating_terminal();
    let device = sim.terminals[terminal].device;
    sim.cluster.device_mut(device).directive = Some(directive(100, OperationKind::Challenge));
    let before = sim.cluster.device(device).bodies.len();
    sim.run_until(120_000, |sim| sim.cluster.device(device).bodies.len() > before + 2);
    assert!(sim.cluster.device(device).bodies.iter().all(|body| body.obeyed == DirectiveId::default()));
}

#[test]
fn an_operation_of_a_later_version_is_reported_and_does_not_stop_heartbeats() {
    let mut sim = Sim::new(66);
    let terminal = sim.add_beating_terminal();
    let device = sim.terminals[terminal].device;
    sim.cluster.device_mut(device).directive = Some(directive(100, OperationKind::Notify));
    sim.cluster.later_operation = Some(99);
    let before = sim.terminals[terminal].acknowledged();
    sim.run_until(120_000, |sim| sim.terminals[terminal].acknowledged() > before + 2);
    let told = |event: &AgentEvent| matches!(event, AgentEvent::DirectiveUnknown { operation: 99, .. });
    assert!(sim.terminals[terminal].saw(told));
    assert!(sim.cluster.device(device).bodies.iter().all(|body| body.obeyed == DirectiveId::default()));
}

#[test]
fn a_rekey_directive_creates_a_fresh_root_once() {
    let mut sim = Sim::new(65);
    let terminal = sim.add_beating_terminal();
    order(&mut sim, terminal, directive(100, OperationKind::Rekey));
    sim.run_for(300_000);
    let rekeyed =
        |event: &&AgentEvent| matches!(event, AgentEvent::Granted { origin: SessionOrigin::Rekey, .. });
    assert_eq!(sim.terminals[terminal].events.iter().filter(rekeyed).count(), 1);
}

fn saved_obeyed(sim: &Sim, terminal: usize) -> DirectiveId {
    StateSummary::parse(sim.terminals[terminal].flash.as_ref().unwrap()).unwrap().obeyed
}

fn rekeys(sim: &Sim, terminal: usize) -> usize {
    let granted =
        |event: &&AgentEvent| matches!(event, AgentEvent::Granted { origin: SessionOrigin::Rekey, .. });
    sim.terminals[terminal].events.iter().filter(granted).count()
}

#[test]
fn a_rekey_directive_counts_as_executed_only_when_the_new_root_is_granted() {
    let mut sim = Sim::new(161);
    let terminal = sim.add_beating_terminal();
    let device = sim.terminals[terminal].device;
    sim.cluster.device_mut(device).directive = Some(directive(100, OperationKind::Rekey));
    sim.censor = Some(Box::new(|kind| match kind {
        TransmitKind::Activation => Fate::LoseAnswer,
        _ => Fate::Pass,
    }));
    sim.captured.clear();
    sim.run_until(120_000, |sim| sim.captured_of(TransmitKind::Activation).count() > 0);
    assert_eq!(saved_obeyed(&sim, terminal), DirectiveId::default(), "sealed and sent, but not answered");
    sim.power_cycle(terminal);
    sim.run_for(10_000);
    assert_eq!(saved_obeyed(&sim, terminal), DirectiveId::default());
    sim.censor = None;
    sim.run_until(120_000, |sim| rekeys(sim, terminal) == 1);
    assert_eq!(saved_obeyed(&sim, terminal), directive(100, OperationKind::Rekey).id);
}

#[test]
fn a_sealed_refusal_of_a_requested_rekey_also_completes_the_directive() {
    let mut sim = Sim::new(162);
    let terminal = sim.add_beating_terminal();
    let device = sim.terminals[terminal].device;
    sim.cluster.device_mut(device).licensed = false;
    order(&mut sim, terminal, directive(100, OperationKind::Rekey));
    assert_eq!(rekeys(&sim, terminal), 0);
}

#[test]
fn a_rekey_that_the_cluster_cannot_decrypt_falls_back_to_the_session_and_is_retried_later() {
    let mut sim = Sim::new(163);
    let terminal = sim.add_beating_terminal();
    let device = sim.terminals[terminal].device;
    sim.cluster.opens_activations = false;
    sim.cluster.device_mut(device).directive = Some(directive(100, OperationKind::Rekey));
    sim.captured.clear();
    sim.run_until(120_000, |sim| sim.captured_of(TransmitKind::Activation).count() > 0);
    let (before, sealed) = (sim.terminals[terminal].acknowledged(), sim.millis);
    sim.run_until(600_000, |sim| sim.terminals[terminal].acknowledged() > before + 5);
    let messages: BTreeSet<_> = sim.captured_of(TransmitKind::Activation).map(seal_of).collect();
    assert_eq!(messages.len(), 1, "while it waits it seals no second one");
    assert_eq!(saved_obeyed(&sim, terminal), DirectiveId::default());
    sim.cluster.opens_activations = true;
    sim.run_until(2 * sim.settings.rekey_interval, |sim| rekeys(sim, terminal) == 1);
    assert!(sim.millis - sealed > sim.settings.rekey_interval);
    sim.run_until(120_000, |sim| {
        sim.cluster.device(device).bodies.last().is_some_and(|body| body.obeyed.index == 100)
    });
}

/// The transcript: everything except the signature, ticket and MAC.
fn seal_of(captured: &Captured) -> Vec<u8> {
    captured.bytes[..captured.bytes.len() - 180].to_vec()
}

#[test]
fn a_sealed_verdict_for_a_superseded_epoch_is_still_applied() {
    let mut sim = Sim::new(164);
    let terminal = sim.add_beating_terminal();
    let device = sim.terminals[terminal].device;
    let epoch = sim.cluster.device(device).current().unwrap();
    let confirmed_at = sim.cluster.index;
    let other = sim.cluster.device_mut(device);
    other.sessions.get_mut(&epoch).unwrap().life = Life::Superseded { confirmed_at };
    other.legitimacy = Legitimacy::Restricted;
    other.directive = Some(directive(100, OperationKind::Restrict));
    // Nothing else gets through.
    sim.censor = Some(Box::new(|kind| match kind {
        TransmitKind::Heartbeat => Fate::Pass,
        _ => Fate::LoseAnswer,
    }));
    sim.run_for(30_000);
    assert_eq!(sim.terminals[terminal].machine.standing(), Standing::Restricted);
    assert_eq!(saved_obeyed(&sim, terminal).index, 100);
}

#[test]
fn an_executed_directive_is_persisted_before_it_is_reported() {
    let mut sim = Sim::new(66);
    let terminal = sim.add_beating_terminal();
    let device = sim.terminals[terminal].device;
    sim.cluster.device_mut(device).directive = Some(directive(100, OperationKind::Restrict));
    let obeyed = |event: &AgentEvent| matches!(event, AgentEvent::DirectiveObeyed { .. });
    sim.run_until(120_000, |sim| sim.terminals[terminal].saw(obeyed));
    // The machine that boots from flash at this very moment is restricted already.
    let now = Now { monotonic_millis: 0, wall: Timestamp::ZERO };
    let mut copy = sim.terminals[terminal].copy();
    copy.boot(now, &mut sim.rng);
    let code = sim.cluster.issue_code();
    copy.machine.handle_command(Command::Activate(code), now, &mut sim.rng);
    assert_eq!(copy.machine.standing(), Standing::Restricted);
}
