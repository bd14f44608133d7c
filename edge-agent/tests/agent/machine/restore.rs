//! Tests terminals after a restore from a backup, with the default timings, and what an attacker can gain from restore
//! notices.

use crate::support::sim::{Fate, Sim};
use edge_agent::machine::{AgentEvent, Settings, StateSummary, TransmitKind};
use events::ids::{ClusterId, Generation};
use events::vocabulary::rejection::RejectionReason;
use protocol::envelope::RestoreNotice;

const MINUTE: u64 = 60_000;

fn with_terminal(seed: u64) -> Sim {
    let mut sim = Sim::new(seed);
    (sim.settings, sim.cluster.interval_millis) = (Settings::default(), 30_000);
    sim.add_beating_terminal();
    sim.terminals[0].code = None;
    sim.run_for(MINUTE);
    sim
}

fn restore_after_outage(sim: &mut Sim, outage: u64) {
    sim.outage = true;
    sim.run_for(outage);
    sim.outage = false;
    sim.cluster.restore();
}

#[track_caller]
fn assert_returns(sim: &mut Sim, within: u64) {
    let before = sim.terminals[0].acknowledged();
    sim.run_until(within, |sim| sim.terminals[0].acknowledged() > before);
}

fn rekeys(sim: &Sim) -> u32 {
    sim.cluster.device(sim.terminals[0].device).rekeys_seen
}

fn state(sim: &Sim) -> StateSummary {
    StateSummary::parse(sim.terminals[0].flash.as_ref().unwrap()).unwrap()
}

fn refuse_resumes_and_reboot(sim: &mut Sim) {
    sim.censor = Some(Box::new(|kind| match kind {
        TransmitKind::Resume => Fate::Lie(RejectionReason::NotAuthentic),
        _ => Fate::Pass,
    }));
    sim.power_cycle(0);
}

#[test]
fn a_terminal_whose_session_was_lost_returns_within_two_minutes_also_right_after_a_rekey() {
    for seed in 0..30 {
        let mut sim = with_terminal(seed);
        for restores in 1..=2 {
            if seed % 2 == 0 {
                sim.power_cycle(0);
            }
            restore_after_outage(&mut sim, [5_000, 3 * MINUTE, 120 * MINUTE][seed as usize % 3]);
            assert_returns(&mut sim, 2 * MINUTE);
            assert_eq!(rekeys(&sim), restores);
        }
    }
}

#[test]
fn rekeys_are_distributed_over_the_login_spread() {
    let waits = (0..12).map(|seed| {
        let mut sim = with_terminal(seed);
        sim.cluster.spread_millis = Some(600_000);
        sim.power_cycle(0);
        assert_returns(&mut sim, 2 * MINUTE);
        restore_after_outage(&mut sim, 5_000);
        let restored = sim.millis;
        assert_returns(&mut sim, 11 * MINUTE);
        (sim.millis - restored) / MINUTE
    });
    let waits: Vec<_> = waits.collect();
    assert!(waits.iter().any(|wait| *wait < 4) && waits.iter().any(|wait| *wait > 6), "{waits:?}");
}

#[test]
fn a_terminal_whose_session_survived_does_not_rekey() {
    let mut sim = with_terminal(1);
    sim.cluster.generation = Generation(1_800_000_000);
    sim.power_cycle(0);
    assert_returns(&mut sim, 2 * MINUTE);
    assert_eq!(rekeys(&sim), 0);
}

#[test]
fn a_terminal_whose_activation_was_lost_keeps_its_token_and_asks_for_the_code_also_after_a_reboot() {
    for enters_code in [true, false] {
        let mut sim = with_terminal(2);
        let device = sim.terminals[0].device;
        sim.cluster.device_mut(device).licensed = false;
        restore_after_outage(&mut sim, MINUTE);
        sim.run_until(2 * MINUTE, |sim| state(sim).activation_lost);
        sim.power_cycle(0);
        sim.run_for(5 * MINUTE);
        let lost = state(&sim);
        assert!(lost.activation_lost && lost.code_asked && lost.licensed);
        assert!(sim.terminals[0].saw(|event| *event == AgentEvent::CodeNeeded));
        if enters_code {
            let code = sim.cluster.issue_code();
            sim.activate(0, code);
            assert_returns(&mut sim, MINUTE);
        } else {
            // A second restore, from a later backup, has the license.
            sim.cluster.device_mut(device).licensed = true;
            assert_returns(&mut sim, 5 * MINUTE);
        }
        assert!(!state(&sim).activation_lost && !state(&sim).code_asked);
    }
}

#[test]
fn a_forged_notice_does_not_shorten_the_wait_after_forged_refusals() {
    for forgery in 0..3 {
        let mut sim = with_terminal(3);
        let (keyring, generation) = (&sim.cluster.keyring, 1_800_000_000);
        sim.cluster.injected_notice = Some(match forgery {
            0 => RestoreNotice::sign(keyring.license_key(), keyring.cluster, Generation(generation)),
            1 => RestoreNotice::sign(
                keyring.checkpoint_key(),
                ClusterId::from_bytes([9; 16]),
                Generation(generation),
            ),
            _ => RestoreNotice::sign(keyring.checkpoint_key(), keyring.cluster, Generation(generation - 1)),
        });
        sim.cluster.generation = Generation(generation);
        refuse_resumes_and_reboot(&mut sim);
        sim.run_for(14 * MINUTE);
        assert_eq!(rekeys(&sim), 0, "{forgery}");
    }
}

#[test]
fn a_replayed_notice_causes_no_second_rekey() {
    let mut sim = with_terminal(4);
    restore_after_outage(&mut sim, MINUTE);
    assert_returns(&mut sim, 2 * MINUTE);
    sim.cluster.injected_notice = Some(sim.cluster.restore_notice());
    sim.cluster.rekey_rest_millis = 0;
    for _ in 0..3 {
        refuse_resumes_and_reboot(&mut sim);
        sim.run_for(10 * MINUTE);
    }
    assert_eq!(rekeys(&sim), 1);
}

#[test]
fn forged_refusals_after_a_real_restore_cannot_remove_the_activation() {
    let mut sim = with_terminal(5);
    sim.censor = Some(Box::new(|kind| match kind {
        TransmitKind::Activation => Fate::Lie(RejectionReason::NotLicensed),
        _ => Fate::Pass,
    }));
    restore_after_outage(&mut sim, MINUTE);
    sim.run_for(10 * MINUTE);
    assert!(!state(&sim).code_asked);
    sim.censor = None;
    assert_returns(&mut sim, 30 * MINUTE);
}

#[test]
fn without_a_valid_notice_the_terminal_returns_as_slowly_as_earlier_agents() {
    let mut sim = with_terminal(6);
    sim.cluster.injected_notice = Some(sim.cluster.restore_notice());
    restore_after_outage(&mut sim, MINUTE);
    sim.run_for(14 * MINUTE);
    assert_eq!(rekeys(&sim), 0);
    assert_returns(&mut sim, 76 * MINUTE);
}

fn known_time(sim: &Sim) -> events::time::Timestamp {
    sim.terminals[0].machine.known_time(sim.now(0))
}

/// Log time jumps by a year, and a restore undoes that.
fn after_undone_jump() -> Sim {
    const YEAR: u64 = 365 * 1_440 * MINUTE;
    let mut sim = with_terminal(5);
    sim.cluster.stamp = sim.cluster.stamp.plus_millis(YEAR);
    sim.power_cycle(0);
    sim.run_for(5 * MINUTE);
    sim.cluster.stamp = events::time::Timestamp::from_millis(sim.cluster.stamp.as_millis() - YEAR);
    sim.cluster.restore();
    sim
}

#[test]
fn a_restore_notice_without_a_grant_never_moves_the_time_back() {
    let mut sim = after_undone_jump();
    let before = known_time(&sim);
    sim.clocks_behind = 1_440 * MINUTE;
    sim.cluster.injected_notice = Some(sim.cluster.restore_notice());
    sim.censor =
        Some(Box::new(|kind| if kind == TransmitKind::Hello { Fate::Pass } else { Fate::LoseAnswer }));
    sim.run_for(60 * MINUTE);
    assert!(
        sim.terminals[0]
            .events
            .iter()
            .any(|it| matches!(it, edge_agent::machine::AgentEvent::ClusterRestored { .. }))
    );
    assert!(known_time(&sim) >= before.plus_millis(60 * MINUTE));
}

#[test]
fn a_delayed_grant_corrects_the_time_without_gaining_any() {
    for delay in [0, 4 * MINUTE, 600 * MINUTE] {
        let mut sim = after_undone_jump();
        let sent = sim.captured_of(TransmitKind::Activation).count();
        sim.run_until(10 * MINUTE, |sim| sim.captured_of(TransmitKind::Activation).count() > sent);
        sim.advance_to(sim.millis + delay);
        sim.run_until(10 * MINUTE, |sim| known_time(sim) < sim.cluster.stamp.plus_millis(MINUTE));
        assert!(known_time(&sim) >= sim.cluster.stamp, "after {delay} ms");
        let claims = sim.terminals[0].machine.license(sim.now(0)).unwrap();
        assert!(claims.issued_at <= sim.cluster.stamp);
    }
}
