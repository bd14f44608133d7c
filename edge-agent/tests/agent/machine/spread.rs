//! Tests which terminals stagger their login, and which log in immediately (protocol.md 5.15).

use crate::support::sim::Sim;
use edge_agent::machine::{Now, Standing};
use events::spread::SPREAD_MILLIS_MAX;
use events::vocabulary::shared::Legitimacy;

const SPREAD: u32 = 600_000;
const HOUR: u64 = 3_600_000;

fn told(seed: u64, spread: u32) -> (Sim, usize) {
    let mut sim = Sim::new(seed);
    sim.cluster.spread_millis = Some(spread);
    let terminal = sim.add_beating_terminal();
    (sim, terminal)
}

fn spread_after(sim: &Sim, terminal: usize, millis: u64) -> u32 {
    let now = Now { monotonic_millis: sim.millis + millis, wall: sim.cluster.stamp.plus_millis(millis) };
    sim.terminals[terminal].machine.spread_millis(now)
}

#[test]
fn the_login_spread_survives_a_power_cut_and_a_grant_without_one() {
    let (mut sim, terminal) = told(1, SPREAD);
    sim.cluster.spread_millis = None;
    sim.power_cycle(terminal);
    assert_eq!(spread_after(&sim, terminal, 0), SPREAD);
    let before = sim.terminals[terminal].acknowledged();
    sim.run_until(60_000, |sim| sim.terminals[terminal].acknowledged() > before);
    assert_eq!(spread_after(&sim, terminal, 0), SPREAD);
}

#[test]
fn no_cluster_can_make_a_terminal_wait_longer_than_the_limit() {
    let (sim, terminal) = told(2, u32::MAX);
    assert_eq!(spread_after(&sim, terminal, 0), SPREAD_MILLIS_MAX);
}

#[test]
fn a_terminal_skips_the_login_delay_if_its_lease_would_expire_first() {
    let (sim, terminal) = told(3, SPREAD);
    let after = [71 * HOUR, 72 * HOUR - 300_000, 73 * HOUR];
    assert_eq!(after.map(|millis| spread_after(&sim, terminal, millis)), [SPREAD, 0, 0]);
}

#[test]
fn a_terminal_with_an_activation_code_skips_the_login_delay() {
    let (mut sim, terminal) = told(4, SPREAD);
    sim.outage = true;
    let code = sim.cluster.issue_code();
    sim.activate(terminal, code);
    assert_eq!(spread_after(&sim, terminal, 0), 0);
}

#[test]
fn a_restricted_terminal_skips_the_login_delay() {
    let (mut sim, terminal) = told(5, SPREAD);
    let device = sim.terminals[terminal].device;
    sim.cluster.device_mut(device).legitimacy = Legitimacy::Restricted;
    sim.run_until(60_000, |sim| sim.terminals[terminal].machine.standing() == Standing::Restricted);
    assert_eq!(spread_after(&sim, terminal, 0), 0);
}
