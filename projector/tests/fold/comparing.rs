//! Rules that compare a signal with the group size, other signals, local time, or earlier hardware components.

use crate::rules::guarded;
use crate::terminal::{self, COMMITTED, Terminal};
use crate::world::{DAY, HOUR, LOT, World, code, source};
use events::ids::AddressDigest;
use events::vocabulary::rejection::RejectionReason;
use events::vocabulary::shared::{ComponentKind, FlagKind};
use events::vocabulary::{ConnectionSeen, DeviceActivated, LevelRaised, ScenariosAdopted};
use projector::rule::{BackTest, RuleSet, TrialRules, cases, limits};
use projector::view::FlagSubject;
use projector::{Decline, Outcome, Projector};

const MINUTE: u64 = 60_000;
const RULE: &str = "[scenario.a]\nraises = \"simulator\"\nleak_every = \"1d\"\n";

fn adopt(world: &mut World, text: &str) -> Outcome {
    world.tell(ScenariosAdopted { text: text.into(), by: "ada".into(), reason: "a test".into() })
}

fn judging_by(fields: &str) -> World {
    let mut world = World::new();
    assert_eq!(
        adopt(&mut world, &RuleSet::read(&format!("{RULE}{fields}")).unwrap().text()),
        Outcome::Accepted
    );
    world
}

/// Advances time without a cluster outage.
fn pass(world: &mut World, millis: u64) {
    (0..millis / (4 * MINUTE)).for_each(|_| world.wait(4 * MINUTE));
}

fn connects(world: &mut World, terminal: &Terminal, network: u8) {
    world.accept(ConnectionSeen {
        device: terminal.id,
        source: terminal.source.clone(),
        network: [network; 8],
    });
}

fn address(network: u8) -> FlagSubject {
    FlagSubject::Address(AddressDigest::from_bytes([network; 8]))
}

fn boots(world: &mut World, terminal: &mut Terminal) {
    assert!(terminal.resume(world));
    assert_eq!(terminal.beat(world), COMMITTED);
}

/// Terminals behind one address. The first `forgetful` ones will resume from the state before their last boot.
fn place(world: &mut World, units: std::ops::Range<u32>, network: u8, forgetful: usize) -> Vec<Terminal> {
    let one = |(number, unit)| {
        let mut terminal = terminal::alive(world, unit);
        connects(world, &terminal, network);
        let before = Terminal { entropy: terminal.entropy + 500, ..terminal.clone() };
        boots(world, &mut terminal);
        if number < forgetful { before } else { terminal }
    };
    units.enumerate().map(one).collect()
}

/// A back-test, which gets only notes, raises the same flags as the nodes did.
#[track_caller]
fn a_back_test_agrees(world: &World) {
    let (mut fold, mut test) =
        (Projector::new().keeping_signals(crate::rule_facts::KEY), BackTest::new(TrialRules::default()));
    for (index, payload) in &world.log {
        let notes = fold.apply(*index, payload).unwrap().noted;
        if !notes.is_empty() {
            test.take(*index, fold.stamp(), notes);
        }
    }
    let report = test.report(fold.applied(), fold.stamp());
    assert_eq!((report.gained_count, report.lost_count), (0, 0), "{report:#?}");
}

#[test]
fn six_forks_are_not_flagged_among_thirty_terminals_but_are_a_simulator_among_eight() {
    let mut world = guarded();
    let mut all = place(&mut world, 1..31, 1, 6);
    all.extend(place(&mut world, 31..39, 2, 6));
    all.iter_mut().for_each(|terminal| boots(&mut world, terminal));
    assert_eq!(world.flags(), [(FlagKind::Simulator, address(2))]);
    let says = world.the_flag(FlagKind::Simulator, &address(2)).says().unwrap();
    assert!(says.starts_with("6 terminals") && says.ends_with("of that address then: 8)"), "{says}");
    a_back_test_agrees(&world);
}

#[test]
fn a_site_keeps_its_device_count_when_its_address_changes() {
    let mut world = guarded();
    let mut hotel = place(&mut world, 1..21, 1, 4);
    world.wait(8 * DAY);
    // The terminals that lost a write arrive first.
    for terminal in &mut hotel {
        connects(&mut world, terminal, 2);
        boots(&mut world, terminal);
    }
    assert_eq!(world.flags(), []);
    // The next user of the old address cannot hide among those who left.
    let mut copies = place(&mut world, 21..27, 1, 6);
    copies.iter_mut().for_each(|terminal| boots(&mut world, terminal));
    assert_eq!(world.flags(), [(FlagKind::Simulator, address(1))]);
}

#[test]
fn a_share_is_relative_to_the_devices_seen_within_a_week() {
    for (group, subject) in [
        ("lot", FlagSubject::Lot(LOT)),
        ("reseller", FlagSubject::Reseller("corner-shop".into())),
        ("source", "source eu.shop".parse().unwrap()),
        ("region", "region eu".parse().unwrap()),
    ] {
        let mut world = judging_by(&format!(
            "on = \"rekeyed\"\ngroup_by = \"{group}\"\ndistinct = \"device\"\ncapacity = 1\nshare = \"50%\""
        ));
        let mut all: Vec<_> = (1..13).map(|unit| terminal::alive(&mut world, unit)).collect();
        for (days, heard) in [(0, 12), (8, 6)] {
            world.wait(days * DAY);
            for terminal in &mut all[..heard] {
                terminal.source = source("eu.shop");
                boots(&mut world, terminal);
            }
        }
        pass(&mut world, 28 * MINUTE);
        for terminal in &mut all[..4] {
            assert_eq!(world.flags(), [], "{group}");
            terminal.rekey(&mut world);
        }
        assert_eq!(world.flags(), [(FlagKind::Simulator, subject)]);
        a_back_test_agrees(&world);
    }
}

#[test]
fn an_upgraded_cluster_rejects_group_size_rules_until_level_11_and_then_knows_the_sizes() {
    let mut world = World::of_level(10);
    let _shop: Vec<_> = (1..11).map(|unit| terminal::alive(&mut world, unit)).collect();
    let rule = format!("{RULE}on = \"replayed\"\ngroup_by = \"source\"\ncapacity = 3\nper_device = 2");
    assert_eq!(adopt(&mut world, &rule), Outcome::Declined(Decline::Malformed));
    world.accept(LevelRaised { level: 11 });
    assert_eq!(adopt(&mut world, &rule), Outcome::Accepted);
    world.refuse("home-1", RejectionReason::Replayed, None, 20);
    assert_eq!(world.flags(), []);
    world.refuse("home-1", RejectionReason::Replayed, None, 1);
    assert_eq!(world.flags().len(), 1);
}

const NEVER_AGAIN: &str = "on = \"silent\"\ngroup_by = \"device\"\ncapacity = 0\nwhere = { plan = \"basic\" }\n\
                           without = { signal = \"heard_again\", same = \"device\", within = \"10h\" }";

#[test]
fn a_signal_without_a_follow_up_counts_when_its_timeout_expires() {
    let mut world = judging_by(NEVER_AGAIN);
    let (mut returns, gone) = (terminal::alive(&mut world, 1), terminal::alive(&mut world, 2));
    pass(&mut world, 10 * HOUR);
    assert_eq!(returns.beat(&mut world), COMMITTED);
    assert_eq!(world.flags(), []);
    pass(&mut world, 2 * HOUR);
    assert_eq!(world.flags(), [(FlagKind::Simulator, FlagSubject::Device(gone.id))]);
    a_back_test_agrees(&world);
}

#[test]
fn a_signal_does_not_count_as_absent_during_a_cluster_outage() {
    let mut world = judging_by(NEVER_AGAIN);
    let mut terminal = terminal::alive(&mut world, 1);
    pass(&mut world, HOUR);
    world.wait(DAY);
    pass(&mut world, 20 * MINUTE);
    assert_eq!(terminal.beat(&mut world), COMMITTED);
    pass(&mut world, HOUR);
    assert_eq!(world.flags(), []);
}

#[test]
fn a_signal_sequence_counts_only_in_order_in_the_same_group_and_within_the_time_limit() {
    let mut world = judging_by(
        "on = \"resumed\"\ngroup_by = \"address\"\ncapacity = 0\n\
         after = { signal = \"rekeyed\", same = \"address\", within = \"1h\" }",
    );
    let [mut here, mut there] = [1, 2].map(|unit| terminal::alive(&mut world, unit));
    connects(&mut world, &here, 1);
    connects(&mut world, &there, 2);
    boots(&mut world, &mut here);
    here.rekey(&mut world);
    boots(&mut world, &mut there);
    world.wait(HOUR);
    boots(&mut world, &mut here);
    assert_eq!(world.flags(), []);
    here.rekey(&mut world);
    let rekeyed = world.applied();
    boots(&mut world, &mut here);
    assert_eq!(world.the_flag(FlagKind::Simulator, &address(1)).evidence[0], rekeyed);
    a_back_test_agrees(&world);
}

fn raised(fields: &str, case: &str) -> Vec<projector::view::FlagView> {
    let set = RuleSet::read(&format!("{RULE}{fields}")).unwrap();
    let case = cases::read(&format!("[[case]]\nname = \"a\"\nraises = \"nothing\"\n{case}")).unwrap();
    case[0].run(&set).unwrap().flags
}

#[test]
fn pending_signals_per_rule_are_bounded_and_flags_report_evictions() {
    let times = limits::PLACES_MAX + 5;
    let flags = raised(
        &NEVER_AGAIN
            .replace("\"device\"\ncapacity = 0", "\"lot\"\ncapacity = 0")
            .replace("same = \"device\"", "same = \"address\""),
        &format!(
            "signals = [{{ signal = \"silent\", times = {times}, address = \"*\", lot = \"a\", plan = \"basic\" }}]"
        ),
    );
    assert_eq!((flags[0].count, flags[0].found.as_ref().unwrap().gave_way), (limits::PLACES_MAX as u64, 5));
}

#[test]
fn a_share_applies_to_any_group_size_and_a_test_case_defaults_to_a_hundred_devices() {
    let rule = "on = \"fork\"\ngroup_by = \"address\"\ndistinct = \"device\"\ncapacity = 4\nshare = \"2.5%\"";
    let forks = |times| {
        format!("signals = [{{ signal = \"fork\", times = {times}, device = \"*\", address = \"a\" }}]")
    };
    for (active, passes) in [(1, 4), (400, 10), (60_000, 1_500)] {
        let found =
            |times| raised(rule, &format!("active = {{ address = {active} }}\n{}", forks(times))).len();
        assert_eq!((found(passes), found(passes + 1)), (0, 1), "among {active}");
    }
    let rule = rule.replace("2.5%", "20%");
    assert_eq!((raised(&rule, &forks(20)).len(), raised(&rule, &forks(21)).len()), (0, 1));
}

#[test]
fn hours_and_weekdays_use_the_configured_utc_offset() {
    for (offset, weekday, hour) in
        [("+00:00", "fri", 8), ("+5:30", "fri", 13), ("\u{2212}9", "thu", 23), ("UTC+14", "fri", 22)]
    {
        let rule = format!(
            "on = \"activated\"\ngroup_by = \"device\"\ncapacity = 0\nutc_offset = \"{offset}\"\n\
             where = {{ weekday = \"{weekday}\", hour = {hour} }}"
        );
        // A case begins on a Friday, at 08:00 UTC.
        let after =
            |after| format!("signals = [{{ signal = \"activated\", device = \"a\", after = \"{after}\" }}]");
        let found = ["0s", "1h", "1d", "7d"].map(|time| raised(&rule, &after(time)).len());
        assert_eq!(found, [1, 0, 0, 1], "{offset}");
    }
}

#[test]
fn a_changed_component_is_signaled_once_and_not_if_it_differed_from_the_start() {
    let mut world = judging_by("on = \"part_exchanged\"\ngroup_by = \"device\"\ncapacity = 0");
    let shows = |world: &mut World, terminal: &mut Terminal, code, mismatched: &[ComponentKind]| {
        world.wait(HOUR);
        let event = DeviceActivated { mismatched: mismatched.to_vec(), ..terminal.activation(world, code) };
        let Outcome::Activated(grant) = world.tell(event) else { panic!("refused") };
        terminal.enter(&grant);
        assert_eq!(terminal.beat(world), COMMITTED);
    };
    let mut till = terminal::burned(&mut world, 1);
    let parts = [ComponentKind::RadioSerial, ComponentKind::VendorDefined];
    shows(&mut world, &mut till, Some(code(1)), &parts[..1]);
    shows(&mut world, &mut till, None, &parts[..1]);
    assert_eq!(world.flags(), []);
    shows(&mut world, &mut till, None, &parts);
    shows(&mut world, &mut till, None, &parts);
    assert_eq!(world.the_flag(FlagKind::Simulator, &FlagSubject::Device(till.id)).count, 1);
}

#[test]
fn an_invalid_comparison_is_rejected_with_its_line() {
    let good =
        format!("{RULE}on = \"silent\"\ngroup_by = \"lot\"\ncapacity = 200\nwhere = {{ directed = true }}\n");
    let distinct = "\ndistinct = \"device\"";
    let other = |fields: &str| format!("without = {{ {fields} }}");
    for (line, says) in [
        ("share = \"10%\"".to_owned(), "needs `distinct`"),
        (format!("share = 0.1{distinct}"), "such as \"25%\"; got 0.1"),
        (format!("share = \"100%\"{distinct}"), "to \"99.99%\""),
        (format!("share = \"-5%\"{distinct}"), "from \"0.01%\""),
        (format!("per_device = 2{distinct}"), "With `distinct`"),
        ("per_device = 0".to_owned(), "from 1 to 1000"),
        ("utc_offset = \"Europe/Berlin\"".to_owned(), "names of time zones"),
        ("utc_offset = \"+15:00\"".to_owned(), "to \"+14:00\""),
        ("utc_offset = \"+01:00\"".to_owned(), "names neither"),
        (other("signal = \"heard_again\", same = \"device\""), "lacks `within`"),
        (other("signal = \"heard_agian\", same = \"device\", within = \"1d\""), "did you mean `heard_again`"),
        (other("signal = \"silent\", same = \"device\", within = \"1d\""), "cancel itself"),
        (other("signal = \"replayed\", same = \"device\", within = \"1d\""), "`replayed`: source, region"),
        (other("signal = \"fork\", same = \"device\", whithin = \"1d\""), "did you mean `within`"),
    ] {
        let error = RuleSet::read(&format!("{good}{line}")).unwrap_err();
        assert!(error.lines().any(|(at, what)| at == 8 && what.contains(says)), "{line}: {error}");
    }
    let refusal = |fields: &str| RuleSet::read(&format!("{RULE}{fields}")).unwrap_err().to_string();
    assert!(
        refusal("on = \"fork\"\ngroup_by = \"device\"\ncapacity = 1\nper_device = 1")
            .contains("`group_by` is one of")
    );
    assert!(
        refusal(&NEVER_AGAIN.replace("10h", "1h").replace("where = { plan = \"basic\" }", ""))
            .contains("every legitimate")
    );
}
