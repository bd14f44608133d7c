//! The report of a month. A month has 30 days here.

use crate::challenges::{MINUTE, asking_before, asking_in, be_cloned, both_speak, lose_a_challenge};
use crate::terminal::{self, COMMITTED, Terminal};
use crate::world::{DAY, HOUR, World, code, source};
use events::ids::FlagId;
use events::time::Timestamp;
use events::vocabulary::challenge::abilities::ANSWERS_CHALLENGES;
use events::vocabulary::policy::Decision;
use events::vocabulary::{CaseDecided, FlagCleared, FlagConfirmed, StepApproved};
use projector::view::{Delays, MonthReport, ReportRow};

const MONTH: u64 = 30 * DAY;
const RESTRICT: &str = "{ restrict = \"24h\" }";

/// The report of a month; the world begins with month 0.
fn report(world: &World, month: u64) -> MonthReport {
    let start = |month| Timestamp::from_millis(1_800_000_000_000 - MONTH + month * MONTH);
    world.fold.trial_copy().month_report(start(month), start(month + 1), start(month + 2))
}

/// A cluster that flags each terminal that restarts twice, and takes these steps.
fn strict(level: u16, status: &str, ladder: &str) -> World {
    let mut world = World::of_level(level);
    world.adopt(
        &format!(
            "[scenario.restarts]\nstatus = \"{status}\"\non = \"resumed\"\ngroup_by = \"device\"\ncapacity = 1\n\
             leak_every = \"1d\"\nraises = \"simulator\"\n"
        ),
        &format!("[policy.strict]\nwhen = {{ flag = \"simulator\" }}\nladder = [{ladder}]\n"),
    );
    world
}

/// The terminal restarts, and again an hour later.
fn be_found(world: &mut World, terminal: &mut Terminal) -> FlagId {
    for wait in [MINUTE, HOUR] {
        world.wait(wait);
        assert!(terminal.resume(world));
        assert_eq!(terminal.beat(world), COMMITTED);
    }
    world.obey_wants();
    world.fold.flags().next_back().unwrap().id
}

fn in_eu(world: &mut World, unit: u32) -> Terminal {
    Terminal { source: source("eu.shop"), ..terminal::alive(world, unit) }
}

fn reverse(world: &mut World, case: u32) {
    world.accept(CaseDecided {
        case,
        decision: Decision::Reversed,
        by: "kim".into(),
        reason: "a receipt".into(),
    });
}

fn clear(world: &mut World, flag: FlagId) {
    world.accept(FlagCleared { flag, by: "kim".into(), reason: "a hotel".into() });
}

fn minutes(delays: Option<Delays>) -> Option<(u32, u64, u64)> {
    delays.map(|delays| (delays.findings, delays.median_ms / MINUTE, delays.p90_ms / MINUTE))
}

fn found(rows: &[ReportRow]) -> Vec<(Option<&str>, u32, u32)> {
    rows.iter().map(|row| (row.name.as_deref(), row.total.found, row.before.found)).collect()
}

#[test]
fn a_monthly_report_counts_verdicts_and_how_long_legitimate_terminals_were_affected() {
    let mut world = strict(11, "stable", RESTRICT);
    let mut terminals: Vec<_> = (1..=4).map(|unit| in_eu(&mut world, unit)).collect();
    be_found(&mut world, &mut terminals[0]);
    world.wait(2 * HOUR);
    reverse(&mut world, 0);
    let right = be_found(&mut world, &mut terminals[1]);
    world.wait(4 * HOUR);
    world.accept(FlagConfirmed { flag: right, by: "kim".into(), reason: "seen".into() });
    be_found(&mut world, &mut terminals[2]);
    // Clearing a flag does not end its restriction early.
    let closed = be_found(&mut world, &mut terminals[3]);
    clear(&mut world, closed);
    world.wait(3 * HOUR);

    let total = report(&world, 0).total;
    assert_eq!((total.found, total.confirmed, total.wrong, total.undecided), (4, 1, 2, 1));
    assert_eq!((total.hit, total.hit_undecided, total.honest_hit, total.honest_hit_now), (4, 1, 2, 1));
    assert_eq!(total.honest_hit_ms / MINUTE, 5 * 60);
    assert_eq!(minutes(total.to_finding), Some((4, 60, 60)));
    assert_eq!(minutes(total.to_decision), Some((3, 180, 300)));
    assert_eq!(report(&world, 0).missing, ["the month is not over, and is compared with a whole one"]);

    world.wait(MONTH);
    let MonthReport { total, days, missing, .. } = report(&world, 0);
    assert_eq!((total.honest_hit_now, total.honest_hit_ms / MINUTE), (0, 26 * 60));
    assert_eq!(total.honest_hit_longest_ms / MINUTE, 24 * 60);
    assert_eq!((days.len(), days[0], missing.len()), (30, total, 0));
}

#[test]
fn a_past_month_stays_as_it_was_when_its_terminals_move_and_years_pass() {
    let mut world = strict(11, "stable", RESTRICT);
    let mut terminal = in_eu(&mut world, 1);
    be_found(&mut world, &mut terminal);
    reverse(&mut world, 0);
    world.wait(MONTH);
    let first = report(&world, 0);
    terminal.source = source("us.shop");
    be_found(&mut world, &mut terminal);
    world.wait(30 * MONTH);

    assert_eq!(report(&world, 0), MonthReport { made_at: world.now(), ..first.clone() });
    let second = report(&world, 1);
    assert_eq!(second.before, first.total);
    assert_eq!(found(&second.by_region), [(Some("us"), 1, 0), (Some("eu"), 0, 1)]);
    assert_eq!(found(&second.by_reseller), [(Some("corner-shop"), 1, 1)]);
    assert_eq!(found(&second.by_rule), [(Some("restarts"), 1, 1)]);
    assert_eq!(found(&second.by_lot), [(Some(crate::world::LOT.to_string().as_str()), 1, 1)]);
    assert_eq!(report(&world, 3).by_rule, []);
}

#[test]
fn a_terminal_affected_twice_counts_once_and_waiting_for_approval_does_not_count_as_harm() {
    let mut world = strict(11, "stable", "{ restrict = \"24h\", approvals = 1 }");
    let mut terminal = in_eu(&mut world, 1);
    for case in 0..2 {
        be_found(&mut world, &mut terminal);
        world.wait(5 * HOUR);
        assert_eq!(report(&world, 0).total.hit, case);
        world.accept(StepApproved { case, approver: "ada".into(), by: "ada".into(), reason: "seen".into() });
        world.obey_wants();
        world.wait(HOUR);
        reverse(&mut world, case);
        world.wait(2 * DAY);
    }
    let total = report(&world, 0).total;
    assert_eq!((total.wrong, total.hit, total.honest_hit, total.honest_hit_ms / MINUTE), (2, 1, 1, 120));
    assert_eq!(minutes(total.to_step), Some((2, 360, 360)));
}

#[test]
fn the_owner_of_a_cloned_terminal_counts_as_affected_until_the_code_is_typed_unless_spared() {
    // From level 15 on, three hours without a heartbeat end this restriction.
    let (mut world, mut honest) = asking_in(World::of_level(14), RESTRICT, ANSWERS_CHALLENGES);
    let mut copy = be_cloned(&mut world, &mut honest);
    world.obey_wants();
    both_speak(&mut world, &mut honest, &mut copy, 1);
    honest.rekey(&mut world);
    copy.rekey(&mut world);
    world.wait(15 * MINUTE);
    world.obey_wants();
    world.wait(3 * HOUR);
    both_speak(&mut world, &mut honest, &mut copy, 1);
    honest.activate(&mut world, code(1));
    world.wait(2 * DAY);
    let total = report(&world, 0).total;
    assert_eq!((total.wrong, total.hit, total.honest_hit, total.honest_hit_ms / MINUTE), (0, 2, 1, 180));
    assert_eq!((total.customers_hit, total.honest_customers_hit), (1, 1));

    let (mut world, mut honest) = asking_before(RESTRICT, ANSWERS_CHALLENGES);
    lose_a_challenge(&mut world, &mut honest);
    world.obey_wants();
    let total = report(&world, 0).total;
    assert_eq!((total.hit, total.hit_undecided, total.honest_hit), (1, 0, 0));
}

#[test]
fn an_experimental_rule_has_its_own_row_and_is_excluded_from_totals() {
    let mut world = strict(11, "experimental", RESTRICT);
    let mut terminal = in_eu(&mut world, 1);
    let flag = be_found(&mut world, &mut terminal);
    clear(&mut world, flag);
    let MonthReport { total, by_rule, by_lot, .. } = report(&world, 0);
    assert_eq!((total.found, by_lot.len(), by_rule[0].experimental, by_rule[0].total.wrong), (0, 0, true, 1));
}

#[test]
fn flags_from_an_earlier_version_are_counted_and_the_report_notes_their_missing_data() {
    let mut world = strict(10, "stable", RESTRICT);
    let mut terminal = in_eu(&mut world, 1);
    be_found(&mut world, &mut terminal);
    world.wait(HOUR);
    reverse(&mut world, 0);
    world.wait(MONTH);
    let MonthReport { total, by_region, missing, .. } = report(&world, 0);
    assert_eq!(
        (total.wrong, total.honest_hit, total.honest_hit_ms / MINUTE, total.to_decision),
        (1, 1, 60, None)
    );
    assert_eq!(found(&by_region), [(Some("eu"), 1, 0)]);
    assert!(missing[0].starts_with("1 of the flags in both months predate"), "{missing:?}");
}
