//! Tests that the agent resends its fingerprint once after a component is replaced.

use crate::support::factory::{Unit, component};
use crate::support::sim::Sim;
use edge_agent::machine::{AgentEvent, HardwareSource, SessionOrigin, Standing};
use events::vocabulary::shared::ComponentKind;

/// Longer than the pause between two re-keys and its jitter.
const LONG_MILLIS: u64 = 700_000;

fn running(seed: u64) -> (Sim, Unit, usize) {
    let mut sim = Sim::new(seed);
    let unit = sim.factory.burn(1, &mut sim.rng);
    sim.cluster.import(&unit.seed);
    let terminal = sim.add_unit(&unit);
    sim.terminals[terminal].code = Some(sim.cluster.issue_code());
    sim.boot(terminal);
    sim.run_until(120_000, |sim| sim.terminals[terminal].acknowledged() > 0);
    (sim, unit, terminal)
}

fn rekeys_after_a_while(sim: &mut Sim, terminal: usize) -> usize {
    sim.run_for(LONG_MILLIS);
    let is_rekey =
        |event: &&AgentEvent| matches!(event, AgentEvent::Granted { origin: SessionOrigin::Rekey, .. });
    sim.terminals[terminal].events.iter().filter(is_rekey).count()
}

#[test]
fn a_component_replaced_while_the_terminal_is_off_or_on_causes_one_rekey() {
    for is_off in [true, false] {
        let (mut sim, mut unit, terminal) = running(301);
        unit.components[3] = component(ComponentKind::EmmcCid, "another");
        let check = sim.factory.check(&unit);
        sim.terminals[terminal].check = check.clone();
        match is_off {
            true => sim.power_cycle(terminal),
            false => sim.terminals[terminal].machine.handle_routine_check(check),
        }
        assert_eq!(rekeys_after_a_while(&mut sim, terminal), 1);
        sim.power_cycle(terminal);
        assert_eq!(rekeys_after_a_while(&mut sim, terminal), 1);
    }
}

#[test]
fn an_unreadable_component_causes_no_rekey_and_periodic_checks_never_restrict_a_terminal() {
    let (mut sim, mut unit, terminal) = running(302);
    let unread = [HardwareSource::Component(ComponentKind::EmmcCid)];
    sim.terminals[terminal].check = sim.factory.check_without(&unit, &unread);
    sim.power_cycle(terminal);
    unit.components.truncate(2);
    let failed = sim.factory.check(&unit);
    sim.terminals[terminal].machine.handle_routine_check(failed);
    assert_eq!(rekeys_after_a_while(&mut sim, terminal), 0);
    assert_eq!(sim.terminals[terminal].machine.standing(), Standing::Full);
}
