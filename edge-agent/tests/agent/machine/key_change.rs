//! Changes of the key set, by a trust bundle or by new firmware (protocol.md 5.16).

use crate::support::factory::Unit;
use crate::support::sim::{Fate, Sim};
use crate::support::terminal::Cut;
use edge_agent::license::TerminalState;
use edge_agent::machine::{AgentEvent, HardwareSource, PendingCode, StateSummary, TransmitKind, TrustedKeys};
use events::ids::Generation;
use events::license::{LicenseRefusal, token};
use events::time::Timestamp;
use events::vocabulary::challenge::extensions::READS_TRUST_BUNDLES;
use events::vocabulary::hardware_key::KeyFailure;
use events::vocabulary::rejection::RejectionReason;
use events::vocabulary::shared::{ComponentKind, DirectiveId, OperationKind};
use protocol::envelope::signed_request::encode_key_refusal;
use protocol::envelope::{Directive, Pins};
use std::sync::Arc;

const HOUR: u64 = 3_600_000;

fn with_signers(seed: u64) -> Sim {
    let mut sim = Sim::new(seed);
    let offered = sim.settings.offered;
    sim.settings.offered = offered.with_extensions(offered.extensions() | READS_TRUST_BUNDLES);
    sim
}

fn playing(seed: u64) -> (Sim, Unit) {
    let mut sim = with_signers(seed);
    let unit = sim.factory.burn(1, &mut sim.rng);
    sim.cluster.import(&unit.seed);
    sim.add_unit(&unit);
    sim.terminals[0].code = Some(sim.cluster.issue_code());
    sim.boot(0);
    sim.run_for(20_000);
    (sim, unit)
}

/// Rotates the key set, and gives every terminal the bundle.
fn rotate(sim: &mut Sim, revoked_through: u16) {
    let keys = TrustedKeys { cluster: Arc::new(sim.cluster.rotate()), revoked_through, bundle_version: 1 };
    sim.captured.clear();
    for at in 0..sim.terminals.len() {
        let (now, terminal) = (sim.now(at), &mut sim.terminals[at]);
        (terminal.bundle, terminal.code, terminal.events) = (Some(keys.clone()), None, Vec::new());
        terminal.machine.handle_trust(keys.clone(), now, &mut sim.rng);
        sim.settle(at);
    }
}

fn state(sim: &Sim) -> StateSummary {
    StateSummary::parse(sim.terminals[0].flash.as_ref().unwrap()).unwrap()
}

fn screen(sim: &Sim) -> TerminalState {
    let (machine, now) = (&sim.terminals[0].machine, sim.now(0));
    TerminalState::of(machine, machine.license(now), now.wall)
}

fn await_new_token(sim: &mut Sim, within: u64) {
    sim.run_until(within, |sim| !state(sim).rekey_pending && state(sim).licensed);
    let key = sim.cluster.keyring.public().license_key;
    token::verify(&key, &state(sim).license_token.unwrap(), sim.cluster.stamp).unwrap();
    assert!(!sim.terminals[0].saw(|event| *event == AgentEvent::CodeNeeded));
}

fn refuse_activations(sim: &mut Sim) {
    sim.censor = Some(Box::new(|kind| match kind {
        TransmitKind::Activation => Fate::Lie(RejectionReason::Unavailable),
        _ => Fate::Pass,
    }));
}

#[test]
fn the_old_token_plays_across_reboots_until_the_rekey_and_only_an_unrevoked_session_is_used() {
    for revoked_through in [0, 1] {
        let (mut sim, _) = playing(1);
        refuse_activations(&mut sim);
        rotate(&mut sim, revoked_through);
        for _ in 0..2 {
            sim.boot(0);
            sim.run_for(200_000);
            let screen = screen(&sim);
            assert_eq!((screen.play, screen.ask_code, screen.key_set), (true, false, Some(1)));
        }
        assert_eq!(sim.captured_of(TransmitKind::Resume).count() == 0, revoked_through == 1);
        let is_change = |event: &&AgentEvent| matches!(event, AgentEvent::KeysChanged { .. });
        assert_eq!(sim.terminals[0].events.iter().filter(is_change).count(), 1);
        sim.censor = None;
        await_new_token(&mut sim, HOUR);
        assert_eq!(screen(&sim).key_set, Some(2));
        assert_eq!(
            sim.cluster.trust.announced[&sim.terminals[0].device].pins(),
            Pins { key_set: 2, bundle_version: 1 }
        );
    }
}

#[test]
fn a_power_cut_at_any_step_of_a_key_change_needs_no_code_and_causes_no_fork() {
    for (step, revoked_through) in (0..9).flat_map(|step| [(step, 0), (step, 1)]) {
        let (mut sim, _) = playing(2);
        sim.terminals[0].cut = Some(Cut::Before(sim.terminals[0].steps + step));
        rotate(&mut sim, revoked_through);
        sim.run_for(60_000);
        await_new_token(&mut sim, 0);
        let device = sim.cluster.device(sim.terminals[0].device);
        assert!(sim.terminals[0].boots == 2 && device.fork.is_none() && !device.cloned, "step {step}");
    }
}

#[test]
fn running_terminals_spread_their_rekeys_but_one_that_boots_or_wakes_does_not_wait() {
    for revoked_through in [0, 1] {
        let mut sim = with_signers(3);
        sim.cluster.spread_millis = Some(300_000);
        for _ in 0..6 {
            sim.add_beating_terminal();
        }
        rotate(&mut sim, revoked_through);
        sim.boot(0);
        assert_eq!(sim.terminals[0].machine.spread_millis(sim.now(0)), 0);
        let now = sim.now(1);
        sim.terminals[1].machine.handle_standby(10_000, now, &mut sim.rng);
        sim.settle(1);
        let sets =
            |sim: &Sim| Vec::from_iter(sim.terminals.iter().map(|it| sim.cluster.trust.key_sets[&it.device]));
        sim.run_for(500);
        assert_eq!(sets(&sim), [2, 2, 1, 1, 1, 1]);
        sim.run_for(300_000);
        assert_eq!(sets(&sim), [2; 6]);
    }
}

#[test]
fn values_that_a_thief_advanced_are_reset_but_only_the_new_keys_can_revive_the_lease() {
    let (mut sim, _) = playing(4);
    let (device, true_time) = (sim.terminals[0].device, sim.cluster.stamp);
    let id = DirectiveId { generation: Generation::MAX, index: 1, ordinal: 0 };
    sim.cluster.device_mut(device).directive =
        Some(Directive { id, kind: OperationKind::Notify, expires: Timestamp::ZERO });
    sim.cluster.stamp = true_time.plus_millis(100_000 * HOUR);
    sim.run_until(60_000, |sim| state(sim).obeyed == id);
    sim.cluster.device_mut(device).directive = None;
    (sim.cluster.stamp, sim.outage) = (true_time, true);
    rotate(&mut sim, 1);
    sim.boot(0);
    assert_eq!(sim.terminals[0].machine.license(sim.now(0)), Err(LicenseRefusal::Expired));
    sim.outage = false;
    await_new_token(&mut sim, 60_000);
    assert!(screen(&sim).play);
    assert_eq!(state(&sim).obeyed, DirectiveId::default());
    assert!(state(&sim).time_floor.max(state(&sim).time_reached) <= sim.cluster.stamp);
}

#[test]
fn after_a_revocation_a_configured_license_key_signs_no_token_and_the_old_token_ends() {
    let mut sim = with_signers(5);
    let stolen = sim.cluster.keyring.license_key().clone();
    (sim.settings.license_keys, sim.cluster.license_key) = (vec![stolen.public()], Some(stolen));
    sim.add_beating_terminal();
    rotate(&mut sim, 1);
    sim.run_until(5_000, |sim| !state(sim).rekey_pending);
    assert!(!state(&sim).licensed);
}

#[test]
fn a_new_cluster_file_causes_a_rekey_even_if_the_state_does_not_name_the_old_keys() {
    for (names_keys, lists_old_key) in [(true, false), (false, true), (false, false)] {
        let mut sim = Sim::new(6);
        sim.add_beating_terminal();
        let terminal = &mut sim.terminals[0];
        terminal.events.clear();
        terminal.settings.license_keys.extend(lists_old_key.then_some(terminal.cluster.license_key));
        terminal.cluster = Arc::new(sim.cluster.rotate());
        // With a wrong tag, the recorded keys count as absent, as in a state of version 0.2.0.
        let [.., tag, _wall_ahead, _log_ahead] = &mut terminal.flash.as_mut().unwrap()[..] else {
            panic!("no state")
        };
        *tag ^= u8::from(!names_keys);
        sim.boot(0);
        let expected = (!names_keys && !lists_old_key).then_some(LicenseRefusal::Unavailable);
        assert_eq!(sim.terminals[0].machine.license(sim.now(0)).err(), expected);
        await_new_token(&mut sim, 1_000);
    }
}

#[test]
fn a_code_waits_a_bounded_time_for_the_bundle_and_is_sealed_again_if_that_comes_later() {
    let mut sim = with_signers(7);
    sim.add_terminal();
    sim.boot(0);
    sim.run_for(1_000);
    refuse_activations(&mut sim);
    let code = sim.cluster.issue_code();
    sim.terminals[0].machine.await_bundle();
    sim.activate(0, code.clone());
    for expected in [PendingCode::InMemory, PendingCode::OnFlash] {
        sim.run_for(1_500);
        assert_eq!(sim.terminals[0].machine.pending_code(), Some(expected));
    }
    rotate(&mut sim, 1);
    sim.censor = None;
    await_new_token(&mut sim, 1_000);
    assert_eq!(sim.cluster.owner_of(&code), Some(sim.terminals[0].device));
}

#[test]
fn a_key_refusal_stops_playback_only_if_nothing_is_revoked() {
    for revoked_through in [0, 1] {
        let (mut sim, unit) = playing(8);
        rotate(&mut sim, revoked_through);
        await_new_token(&mut sim, 1_000);
        sim.boot(0);
        sim.run_until(5_000, |sim| sim.captured_of(TransmitKind::Resume).count() > 0);
        let resume = &sim.captured_of(TransmitKind::Resume).last().unwrap().bytes;
        let refusal = encode_key_refusal(&unit.seed.pre_shared_key(), resume, KeyFailure::Unsigned);
        sim.reply(0, 2, &refusal);
        assert_eq!(screen(&sim).play, revoked_through == 1);
    }
}

#[test]
fn a_terminal_that_failed_its_boot_check_keeps_its_session_until_it_can_rekey() {
    let (mut sim, unit) = playing(9);
    let unread = [ComponentKind::MacAddress, ComponentKind::EmmcCid].map(HardwareSource::Component);
    sim.terminals[0].check = sim.factory.check_without(&unit, &unread);
    sim.boot(0);
    rotate(&mut sim, 1);
    sim.run_until(60_000, |sim| sim.terminals[0].acknowledged() > 2);
    assert_eq!(sim.captured_of(TransmitKind::Activation).count(), 0);
    sim.terminals[0].check = sim.factory.check(&unit);
    sim.boot(0);
    assert_eq!(state(&sim).epoch, None);
    await_new_token(&mut sim, 1_000);
}
