//! Rules see license changes, customers and networks, and remember a whole fleet.

use crate::back_test::tried;
use crate::ledger::{LICENSE, by_shop, credit, period, refund, sale, subscriber, subscriber_at};
use crate::subscriptions::{id, signed, sports, top_up_card};
use crate::terminal::{self, Terminal};
use crate::world::{CLUSTER, DAY, INTERVAL, World, code, device, device_id};
use events::ids::{AddressDigest, Generation, LicenseId};
use events::time::Timestamp;
use events::vocabulary::billing::{End, HoldName, LedgerChange};
use events::vocabulary::network::{DescribedNetwork, NetworkFacts, NetworkKind};
use events::vocabulary::retention::ReferenceKey;
use events::vocabulary::signal::CustomerKey;
use events::vocabulary::*;
use projector::rule::{Note, RuleSet, TrialRules, limits};
use projector::signal::{Field, SignalKind};
use projector::view::FlagSubject;
use projector::{Decline, Outcome, Projector};

pub(crate) const KEY: CustomerKey = CustomerKey([6; 32]);
const RESTRICTS_ALL: &str =
    "[policy.all]\nwhen = { flag = \"code_reuse\" }\nladder = [{ restrict = \"1h\" }]\n";

fn rule(name: &str, on: &str, group_by: &str, capacity: u32, more: &str) -> String {
    format!(
        "[rule.{name}]\nstatus = 'stable'\non = '{on}'\ngroup_by = '{group_by}'\ncapacity = {capacity}\nleak_every = '90d'\n{more}\n"
    )
}

/// The known values of these fields, for each signal of one kind in the log.
fn signals(world: &World, kind: SignalKind, fields: &[Field]) -> Vec<String> {
    let mut state = Projector::new().keeping_signals(KEY);
    let notes = world.log.iter().flat_map(|(index, payload)| state.apply(*index, payload).unwrap().noted);
    let values = |note| match note {
        Note::Signal(it) if it.kind == kind => Some(
            Vec::from_iter(fields.iter().filter_map(|field| Some(it.value(*field)?.to_string()))).join(" "),
        ),
        _ => None,
    };
    notes.filter_map(values).collect()
}

fn by_kim(world: &mut World, event: impl Into<Event>) {
    let caller = WriteAttributed { name: "Kim".into(), role: "support, billing".into(), is_person: true };
    assert_eq!(world.commit(&[event.into(), caller.into()])[0], Outcome::Accepted);
}

fn connect(world: &mut World, terminal: &Terminal, network: u8, country: &str, asn: u32) {
    let facts =
        NetworkFacts { country: country.parse().ok(), asn: Some(asn), kind: Some(NetworkKind::Fixed) };
    let entries = vec![DescribedNetwork { address: AddressDigest::from_bytes([network; 8]), facts }];
    world.commit(&[
        NetworksDescribed { entries }.into(),
        ConnectionSeen { device: terminal.id, source: terminal.source.clone(), network: [network; 8] }.into(),
    ]);
}

fn rules_of_flags(world: &World) -> Vec<&str> {
    world.fold.flags().map(|flag| flag.rule()).collect()
}

#[test]
fn each_ledger_change_is_one_signal_at_both_levels() {
    for level in [13, 14] {
        let (mut world, _) = subscriber_at(level);
        world.import(2);
        world.accept(period("in-1", world.now(), 30));
        by_kim(&mut world, credit("sorry", 7));
        world.wait(2 * DAY);
        world.accept(refund("sorry"));
        world.accept(by_shop(LedgerChange::PlaceHold {
            name: HoldName::Unpaid,
            reference: None,
            starts: None,
            until: End::Never,
        }));
        world.accept(by_shop(LedgerChange::LiftHold { name: None, reference: None }));
        world.accept(by_shop(LedgerChange::Cancel { ends: Some(world.now().plus_millis(DAY)) }));
        world.accept(by_shop(LedgerChange::Undo { change: world.applied() }));
        for device in [Some(device_id(2)), None] {
            world.accept(signed!(LicenseAssigned { license: LICENSE, device, swap: false, code: None }));
        }
        world.accept(CustomerSet { license: LICENSE, customer: "K-2".into(), by: "kim".into() });
        world.wait(40 * DAY);
        let fields = [Field::Change, Field::Hold, Field::Days, Field::Minutes, Field::Caller];
        assert_eq!(
            signals(&world, SignalKind::LicenseChanged, &fields).join(", "),
            "created, attached, paid 30, credited 7 kim, refunded 7 2880, hold_placed unpaid 0, hold_lifted unpaid 0, cancelled 27, \
             undone 27, moved, detached, customer_changed, expired"
        );
        let facts = signals(
            &world,
            SignalKind::LicenseChanged,
            &[Field::Device, Field::Customer, Field::Plan, Field::Reseller, Field::LicenseDays],
        );
        assert_eq!(facts[0], format!("{} {} basic direct 0", device_id(1), KEY.digest("k-1")));
        assert_eq!(facts[10], format!("{} {} basic direct 2", device_id(2), KEY.digest("k-1")));
        assert_eq!(facts[12], format!("{} basic direct 42", KEY.digest("k-2")));
    }
}

#[test]
fn codes_and_version_1_give_the_same_signals_at_every_level() {
    for level in [12, 13, 14] {
        let mut world = World::with_codes(level, 4);
        terminal::alive(&mut world, 1);
        top_up_card(&mut world, 100, "basic", false);
        world.accept(signed!(LicenseRenewed { license: id(), expires: world.now().plus_millis(400 * DAY) }));
        world.accept(signed!(LicenseToppedUp { license: id(), code: code(100) }));
        world.accept(signed!(LicenseSuspended { license: id() }));
        world.accept(signed!(LicenseResumed { license: id() }));
        world.accept(signed!(LicensePaused { license: id(), until: world.now().plus_millis(DAY) }));
        world.wait(2 * DAY);
        world.accept(sports(Timestamp::ZERO));
        world.accept(signed!(SaleVoided { codes: vec![code(100)] }));
        assert_eq!(
            signals(&world, SignalKind::LicenseChanged, &[Field::Change, Field::Hold]).join(", "),
            "created, attached, renewed, topped_up, hold_placed suspension, hold_lifted suspension, hold_placed pause, \
             hold_lifted pause, plan_changed, refunded",
            "level {level}"
        );
    }
}

#[test]
fn every_identifier_groups_and_each_rule_has_its_own_flag_that_no_other_policy_answers() {
    let (mut world, mut terminal) = subscriber();
    world.accept(CustomerKeySet { key: KEY });
    world.accept(period("in-1", world.now(), 30));
    connect(&mut world, &terminal, 1, "DE", 64_500);
    terminal.rekey(&mut world);
    terminal.beat(&mut world);
    let keys = ["asn", "caller", "country", "customer", "device", "firmware", "license", "plan", "reseller"];
    let after = |key| {
        format!(
            "where = {{ role = 'billing' }}\nafter = {{ signal = 'license_changed', same = '{key}', within = '1h' }}"
        )
    };
    let rules = keys.map(|key| rule(key, "license_changed", key, 0, &after(key))).concat();
    world.adopt(&(rules + &rule("second", "license_changed", "device", 1, "")), RESTRICTS_ALL);
    by_kim(&mut world, credit("one", 1));
    assert!(world.flags().is_empty());
    by_kim(&mut world, credit("two", 1));
    assert_eq!(rules_of_flags(&world), [&keys[..], &["second"]].concat());
    assert_eq!(world.fold.wanted_operations(), []);
    for (key, flag) in keys.iter().zip(world.fold.flags()) {
        assert_eq!((flag.subject.what(), flag.subject.to_string().parse()), (*key, Ok(flag.subject.clone())));
        let json = serde_json::to_value(&flag.subject).unwrap();
        assert_eq!(json["type"], *key);
        assert_eq!(serde_json::from_value::<FlagSubject>(json).unwrap(), flag.subject);
    }
    let report = tried(&world, TrialRules::default());
    assert_eq!((report.same_count, report.gained_count, report.lost_count), (10, 0, 0));
}

#[test]
fn a_decision_for_one_rule_leaves_the_flags_of_another_open() {
    let (mut world, terminal) = subscriber();
    let rules = ["strict", "mild"]
        .map(|name| rule(name, "license_changed", "device", 0, "where.role = 'billing'"))
        .concat();
    world.adopt(&rules, "[policy.one]\nwhen = { scenario = 'strict' }\nladder = [{ restrict = '1h' }]");
    by_kim(&mut world, credit("one", 1));
    assert_eq!(
        Vec::from_iter(world.fold.flag_groups(Some("strict"), false).groups[0].flags.keys()),
        ["strict"]
    );
    assert_eq!(world.obey_wants().len(), 1);
    let _ = world.by_hand(shared::OperationKind::Reinstate, terminal.id, "a mistake");
    world.wait(DAY);
    let open = world.fold.flags().filter(|flag| flag.cleared.is_none());
    assert_eq!(Vec::from_iter(open.map(|flag| flag.rule())), ["mild"]);
    assert_eq!(world.fold.wanted_operations(), []);
}

#[test]
fn a_database_update_is_not_a_move() {
    let (mut world, terminal) = subscriber();
    for (network, country, asn) in
        [(1, "DE", 1), (1, "FR", 2), (2, "FR", 2), (3, "BE", 2), (4, "BE", 3), (5, "NL", 4)]
    {
        connect(&mut world, &terminal, network, country, asn);
    }
    world.accept(ConnectionSeen { device: terminal.id, source: terminal.source.clone(), network: [6; 8] });
    assert_eq!(
        signals(&world, SignalKind::NetworkChanged, &[Field::Change, Field::Country]),
        ["first DE", "address FR", "address BE", "provider BE", "country NL", "address"]
    );
}

#[test]
fn the_online_time_survives_a_change_of_the_interval() {
    let mut world = World::with_codes(14, 4);
    let mut terminal = terminal::alive(&mut world, 1);
    for _ in 1..60 {
        terminal.beat(&mut world);
    }
    world.accept(signed!(HeartbeatIntervalSet { heartbeat_millis: 30 * INTERVAL }));
    for _ in 0..4 {
        terminal.beat(&mut world);
    }
    world.wait(9 * DAY);
    terminal.resume(&mut world);
    assert_eq!(signals(&world, SignalKind::Resumed, &[Field::OnlineHours, Field::LicenseDays]), ["3 9"]);
}

#[test]
fn released_history_is_back_tested_and_its_missing_facts_are_named() {
    let (mut world, terminal) = subscriber_at(13);
    let rules = rule("refunds", "license_changed", "customer", 1, "where = { change = 'refunded' }")
        + &rule("abroad", "network_changed", "device", 0, "where = { change = 'country' }");
    assert!(RuleSet::read(&rule("elsewhere", "resumed", "device", 0, "except = { country = 'DE' }")).is_ok());
    for event in [
        Event::from(signed!(ScenariosAdopted { text: rules.clone() })),
        signed!(SubjectAllowed { subject: "asn 1".into(), until: world.now().plus_millis(DAY) }).into(),
    ] {
        assert_eq!(world.tell(event), Outcome::Declined(Decline::Malformed), "members of 0.3.0 must agree");
    }
    connect(&mut world, &terminal, 1, "DE", 1);
    connect(&mut world, &terminal, 2, "FR", 2);
    world.accept(refund("in-1"));
    world.commit(&[LevelRaised { level: 14 }.into(), CustomerKeySet { key: KEY }.into()]);
    world.accept(refund("in-2"));
    let report = tried(&world, TrialRules { rules: RuleSet::read(&rules).ok(), ..TrialRules::default() });
    let [abroad, refunds] = &report.rules[..] else { panic!("{report:?}") };
    assert_eq!((refunds.raised, refunds.counted.missing.len()), (1, 0));
    assert_eq!((abroad.raised, abroad.counted.candidates, abroad.counted.missing["country"]), (0, 2, 2));
}

#[test]
fn devices_are_remembered_beyond_the_slots_and_across_a_restore_and_addresses_are_evicted() {
    let (mut world, terminal) = subscriber();
    let rules = ["device", "address"].map(|key| rule(key, "network_changed", key, 1, "")).concat();
    world.adopt(&rules, RESTRICTS_ALL);
    connect(&mut world, &terminal, 1, "DE", 1);
    let others = Vec::from_iter(2..limits::PLACES_MAX as u32 + 11);
    for units in others.chunks(2_000) {
        let seen = |unit: u32| ConnectionSeen {
            device: device_id(unit),
            source: terminal.source.clone(),
            network: u64::from(unit).to_le_bytes(),
        };
        world.commit(&Vec::from_iter(
            units.iter().flat_map(|unit| [device(*unit).into(), seen(*unit).into()]),
        ));
    }
    let [devices, addresses] = ["device", "address"].map(|name| world.fold.rule_memory(name));
    assert_eq!((devices.buckets, devices.evicted, addresses.evicted), (8_202, 0, 10));
    assert!(devices.bytes < 60 * devices.buckets, "{devices:?}");
    world.accept(ClusterCreated { cluster: CLUSTER, generation: Generation(2), heartbeat_millis: INTERVAL });
    world.wait(30 * DAY);
    connect(&mut world, &terminal, 2, "DE", 1);
    assert_eq!(rules_of_flags(&world), ["device"]);
}

#[test]
fn an_erasure_leaves_no_customer_digest_and_no_network_fact() {
    let (mut world, terminal) = subscriber();
    world.accept(CustomerKeySet { key: KEY });
    let rules = [
        rule("flagged", "license_changed", "customer", 1, ""),
        rule("member", "license_changed", "reseller", 1, "distinct = 'customer'"),
        rule("counted", "license_changed", "reseller", 9, "distinct = 'customer'"),
        rule(
            "waits",
            "license_changed",
            "customer",
            9,
            "without = { signal = 'resumed', same = 'reseller', within = '9d' }",
        ),
        rule("travels", "network_changed", "license", 1, "distinct = 'country'"),
    ];
    world.adopt(
        &rules.concat(),
        "[policy.tell]\nwhen = { scenario = 'flagged' }\nladder = [{ notify = true }]\n",
    );
    world.accept(credit("one", 1));
    world.accept(credit("two", 1));
    world.accept(LicenseCreated {
        license: LicenseId::from_bytes([9; 16]),
        customer: "K-2".into(),
        device: None,
        ..sale(&terminal)
    });
    connect(&mut world, &terminal, 1, "QX", 1);
    connect(&mut world, &terminal, 2, "QY", 2);
    let digest = KEY.digest("K-1");
    let traces = |world: &World| {
        let snapshot = world.fold.to_snapshot();
        [digest.as_bytes(), digest.to_string().as_bytes(), b"\x02QX", b"\x02QY"]
            .map(|it| snapshot.windows(it.len()).any(|part| part == it))
    };
    assert_eq!(traces(&world), [true; 4]);
    world.accept(CustomerErased {
        licenses: vec![LICENSE],
        devices: Vec::new(),
        key: ReferenceKey([1; 32]),
        by: "kim".into(),
    });
    assert_eq!(traces(&world), [false; 4]);
    assert_eq!(rules_of_flags(&world), ["flagged", "member", "travels"]);
}

#[test]
fn an_erased_device_is_no_member_of_a_present_or_later_flag_on_a_network() {
    let (mut world, terminal) = subscriber();
    let rules = [("now", 0), ("later", 1)].map(|(name, capacity)| {
        rule(name, "network_changed", "asn", capacity, "distinct = 'device'\nwhere.country = 'QX'")
    });
    world.adopt(&rules.concat(), "");
    let members = |world: &World| Vec::from_iter(world.fold.flags().flat_map(|flag| flag.devices()));
    connect(&mut world, &terminal, 1, "QX", 1);
    assert_eq!(members(&world), [terminal.id]);
    world.accept(CustomerErased {
        licenses: vec![LICENSE],
        devices: Vec::new(),
        key: ReferenceKey([1; 32]),
        by: "kim".into(),
    });
    let neighbor = crate::terminal::alive(&mut world, 2);
    connect(&mut world, &neighbor, 1, "QX", 1);
    assert_eq!(rules_of_flags(&world), ["now", "later"]);
    assert!(!members(&world).contains(&terminal.id));
}
