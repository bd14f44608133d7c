//! License tokens: checked before they are kept, and again before an app gets one (protocol.md rule 20).

use crate::support::rng::SeededRng;
use crate::support::sim::Sim;
use edge_agent::machine::{AgentEvent, Now, StateSummary};
use events::identity::key::SigningKey;
use events::ids::{AppName, Generation};
use events::license::{LicenseRefusal, ProofStatement, token};
use events::time::Timestamp;

const HOUR: u64 = 3_600_000;

fn player() -> AppName {
    "player".parse().unwrap()
}

/// The terminal's clock readings after `uptime` milliseconds, with the wall clock at `wall`.
fn clocks(uptime: u64, wall: Timestamp) -> Now {
    Now { monotonic_millis: uptime, wall }
}

#[test]
fn an_app_gets_a_token_that_verifies_and_a_proof_for_its_own_nonce() {
    let mut sim = Sim::new(1);
    let terminal = sim.add_beating_terminal();
    let now = clocks(120_000, sim.cluster.stamp);
    let handed = sim.terminals[terminal].machine.hand_out_license(&player(), [7; 32], now).unwrap();
    let claims =
        token::verify(&sim.cluster.keyring.license_key().public(), &handed.token, handed.at).unwrap();
    assert_eq!(claims.device, sim.terminals[terminal].device);
    let (app, at) = (player(), handed.at);
    let statement = ProofStatement { app: &app, nonce: [7; 32], at, token: &handed.token };
    assert_eq!(statement.verify(&handed.device_key, &handed.proof), Ok(()));
    assert_eq!(handed.device_key.device_id(), claims.device);
}

#[test]
fn a_token_signed_by_an_unpinned_key_is_discarded_and_the_current_one_is_kept() {
    let mut sim = Sim::new(2);
    let terminal = sim.add_beating_terminal();
    let stranger = SigningKey::generate(&mut SeededRng::new(99));
    sim.cluster.license_key = Some(stranger);
    sim.terminals[terminal].events.clear();
    sim.power_cycle(terminal);
    sim.run_until(60_000, |sim| {
        sim.terminals[terminal].saw(|event| matches!(event, AgentEvent::LicenseTokenRefused { .. }))
    });
    assert!(!sim.terminals[terminal].saw(|event| *event == AgentEvent::LicenseRenewed));
    let now = clocks(60_000, sim.cluster.stamp);
    let handed = sim.terminals[terminal].machine.hand_out_license(&player(), [7; 32], now).unwrap();
    token::verify(&sim.cluster.keyring.license_key().public(), &handed.token, handed.at).unwrap();
}

#[test]
fn a_first_token_from_an_unknown_signer_is_never_given_to_apps() {
    let mut sim = Sim::new(3);
    sim.cluster.license_key = Some(SigningKey::generate(&mut SeededRng::new(98)));
    let terminal = sim.add_beating_terminal();
    let now = clocks(60_000, sim.cluster.stamp);
    let handed = sim.terminals[terminal].machine.hand_out_license(&player(), [7; 32], now);
    assert_eq!(handed, Err(LicenseRefusal::NoLicense));
}

#[test]
fn the_lease_of_an_offline_terminal_expires_by_uptime_regardless_of_its_clock() {
    let mut sim = Sim::new(4);
    let terminal = sim.add_beating_terminal();
    let stamp = sim.cluster.stamp;
    let machine = &sim.terminals[terminal].machine;
    let set_back = Timestamp::ZERO;
    assert!(machine.license(clocks(71 * HOUR, set_back)).is_ok());
    assert_eq!(machine.license(clocks(73 * HOUR, set_back)), Err(LicenseRefusal::Expired));
    // The cluster has replied in this boot, so a wall clock in the next century does not end the lease early.
    let next_century = stamp.plus_millis(80 * 365 * 24 * HOUR);
    assert!(machine.license(clocks(71 * HOUR, next_century)).is_ok());
}

#[test]
fn a_token_survives_a_reboot_without_network_and_expires_by_floor_and_uptime() {
    let mut sim = Sim::new(5);
    let terminal = sim.add_beating_terminal();
    sim.outage = true;
    sim.power_cycle(terminal);
    sim.run_for(10_000);
    let machine = &sim.terminals[terminal].machine;
    assert!(machine.license(clocks(HOUR, Timestamp::ZERO)).is_ok());
    assert_eq!(machine.license(clocks(73 * HOUR, Timestamp::ZERO)), Err(LicenseRefusal::Expired));
    // The cluster has not replied in this boot, so the wall clock can end the lease but never extend it.
    let later = sim.cluster.stamp.plus_millis(100 * HOUR);
    assert_eq!(machine.license(clocks(HOUR, later)), Err(LicenseRefusal::Expired));
    let machine = &mut sim.terminals[terminal].machine;
    for (hours, is_presumed, plays) in [(1, true, false), (80, false, false), (1, false, true)] {
        machine.handle_node_time(
            sim.cluster.stamp.plus_millis(hours * HOUR),
            is_presumed,
            clocks(HOUR, later),
        );
        assert_eq!(machine.license(clocks(HOUR, later)).is_ok(), plays);
    }
}

#[test]
fn a_lease_expires_even_on_a_repeatedly_rebooted_terminal_without_a_clock() {
    let mut sim = Sim::new(9);
    let terminal = sim.add_beating_terminal();
    sim.outage = true;
    let floor =
        |sim: &Sim| StateSummary::parse(sim.terminals[terminal].flash.as_ref().unwrap()).unwrap().time_floor;
    let before = floor(&sim);
    // Each boot is shorter than the lease; together they are longer.
    for _boot in 0..3 {
        sim.power_cycle(terminal);
        sim.run_for(30 * HOUR);
    }
    let none = clocks(30 * HOUR, Timestamp::ZERO);
    assert_eq!(sim.terminals[terminal].machine.license(none), Err(LicenseRefusal::Expired));
    assert_eq!(floor(&sim), before, "what is told to the cluster is what sealed answers said");
    let state = StateSummary::parse(sim.terminals[terminal].flash.as_ref().unwrap()).unwrap();
    assert!(state.time_reached <= sim.cluster.stamp, "never later than it is");
    assert!(state.time_reached > before.plus_millis(72 * HOUR), "{} after {before}", state.time_reached);
}

#[test]
fn a_restricted_terminal_gives_apps_no_token() {
    use events::vocabulary::shared::Legitimacy;
    let mut sim = Sim::new(6);
    let terminal = sim.add_beating_terminal();
    let device = sim.terminals[terminal].device;
    sim.cluster.device_mut(device).legitimacy = Legitimacy::Restricted;
    sim.run_until(60_000, |sim| {
        let restricted = AgentEvent::LegitimacyChanged { legitimacy: Legitimacy::Restricted };
        sim.terminals[terminal].saw(|event| *event == restricted)
    });
    let now = clocks(60_000, sim.cluster.stamp);
    let handed = sim.terminals[terminal].machine.hand_out_license(&player(), [7; 32], now);
    assert_eq!(handed, Err(LicenseRefusal::Restricted));
}

#[test]
fn a_resume_without_a_token_keeps_the_current_token_and_requests_no_other() {
    let mut sim = Sim::new(7);
    let terminal = sim.add_beating_terminal();
    sim.cluster.withholds_tokens = true;
    sim.terminals[terminal].events.clear();
    sim.power_cycle(terminal);
    sim.run_until(600_000, |sim| sim.terminals[terminal].acknowledged() > 5);
    assert!(!sim.terminals[terminal].saw(|event| matches!(event, AgentEvent::StartedOver { .. })));
    let now = clocks(60_000, sim.cluster.stamp);
    assert!(sim.terminals[terminal].machine.license(now).is_ok());
}

#[test]
fn a_suspension_drops_the_token_at_once_and_the_token_is_requested_again_when_it_ends() {
    use events::vocabulary::shared::{DirectiveId, OperationKind};
    use protocol::envelope::Directive;
    let mut sim = Sim::new(8);
    let terminal = sim.add_beating_terminal();
    let device = sim.terminals[terminal].device;
    let id = DirectiveId { generation: Generation(1), index: 900, ordinal: 0 };
    let suspended = Directive { id, kind: OperationKind::SuspendLicense, expires: Timestamp::ZERO };
    sim.cluster.device_mut(device).directive = Some(suspended);
    sim.terminals[terminal].events.clear();
    sim.run_until(600_000, |sim| {
        sim.terminals[terminal].saw(|event| matches!(event, AgentEvent::DirectiveObeyed { .. }))
    });
    // The model sends the same lease in every verdict, as if the license were restored immediately.
    sim.run_until(600_000, |sim| sim.terminals[terminal].saw(|event| *event == AgentEvent::LicenseRenewed));
}

#[test]
fn an_expired_token_is_replaced_even_if_no_verdict_announces_its_successor() {
    let mut sim = Sim::new(41);
    let terminal = sim.add_beating_terminal();
    sim.cluster.stamp = sim.cluster.stamp.plus_millis(100 * HOUR);
    sim.run_for(300_000);
    let claims = sim.terminals[terminal].machine.license(sim.now(terminal)).unwrap();
    assert!(claims.expires > sim.cluster.stamp);
}
