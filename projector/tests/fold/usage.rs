//! Usage reports of authorizers, with the shipped rules: flags, reactions, and superseded license tokens.

use crate::challenges::{MINUTE, about, asking_before, both_speak, lose_a_challenge};
use crate::key_rotation::{move_to_second_set, promote_second_set};
use crate::terminal::{self, COMMITTED, Terminal};
use crate::world::{CLUSTER, HOUR, INTERVAL, World, code, codes, device, device_id};
use events::ids::{AddressDigest, Generation, Slot};
use events::vocabulary::authorizer::{UsageEntry, UsageKind};
use events::vocabulary::challenge::abilities::ANSWERS_CHALLENGES;
use events::vocabulary::rejection::RejectionReason;
use events::vocabulary::shared::{Factor, FlagKind, Legitimacy};
use events::vocabulary::{
    AuthorizerKeysRotated, ClusterCreated, DeviceActivated, Event, FlagCleared, LevelRaised,
    ScenariosAdopted, UsageReported,
};
use projector::rule::{RuleSet, shipped};
use projector::view::{CustomerAction, ServiceReason};
use projector::{AppliedEntry, Decline, Outcome, Projector, policy};

pub(crate) const FARM: AddressDigest = AddressDigest::from_bytes([0xfa; 8]);

/// What the feed says about the first devices.
pub(crate) fn authorizations(fold: &Projector) -> Vec<String> {
    fold.devices().take(6).map(|device| format!("{:?}", device.authorization())).collect()
}

/// Checked after every entry of every test: an authorizer that gets only the listed devices misses no change.
pub(crate) fn assert_changes_are_listed(before: &[String], fold: &Projector, applied: &AppliedEntry) {
    for ((slot, before), after) in (0..).zip(before).zip(authorizations(fold)) {
        // The feed's periodic scan covers a ban that ends because heartbeats arrive another way.
        let got_past_ban =
            before.contains("Banned") && fold.device(Slot(slot)).unwrap().last_heard() == fold.stamp();
        assert!(
            *before == after
                || applied.changed_devices.slots.contains(&Slot(slot))
                || applied.changed_devices.has_others
                || got_past_ban,
            "not listed:\n{before}\n{after}"
        );
    }
}

pub(crate) fn with_shipped_rules() -> World {
    let mut world = World::new();
    world.adopt(&shipped().text(), policy::SHIPPED);
    world
}

pub(crate) fn customer(world: &mut World, unit: u32) -> Terminal {
    let mut terminal = Terminal { abilities: ANSWERS_CHALLENGES, ..terminal::burned(world, unit) };
    terminal.activate(world, code(unit));
    assert_eq!(terminal.beat(world), COMMITTED);
    terminal
}

fn report(world: &mut World, terminal: &Terminal, kind: UsageKind, amount: u32, lease: u32) {
    let entry = UsageEntry { device: terminal.id, kind, amount, lease, address: FARM, elsewhere: true };
    world.accept(UsageReported { window_seconds: 30, entries: vec![entry], overflow: 0 });
}

/// Sends one report in each of `windows` windows.
pub(crate) fn abuse(world: &mut World, terminal: &Terminal, kind: UsageKind, amount: u32, windows: u32) {
    for _ in 0..windows {
        world.wait(30_000);
        report(world, terminal, kind, amount, leases(world, terminal));
        world.obey_wants();
    }
}

pub(crate) fn leases(world: &World, terminal: &Terminal) -> u32 {
    let license = world.fold.device(terminal.slot).unwrap().license().unwrap();
    world.fold.license(&license).unwrap().leases
}

/// The lowest leases that open a session, and that continue one.
pub(crate) fn floor(world: &World, terminal: &Terminal) -> (u32, u32) {
    let authorization = world.fold.device(terminal.slot).unwrap().authorization();
    (authorization.min_lease_to_open, authorization.min_lease_to_continue)
}

pub(crate) fn refusal(world: &World, terminal: &Terminal) -> Option<ServiceReason> {
    world.fold.device(terminal.slot).unwrap().authorization().refusal
}

pub(crate) fn is_asked_for_code(world: &World, terminal: &Terminal) -> bool {
    world.fold.device(terminal.slot).unwrap().asks(terminal.epoch).has(Factor::Code)
}

/// As an agent does when a verdict announces a lease.
pub(crate) fn fetch_token(world: &mut World, terminal: &mut Terminal) {
    assert_eq!(terminal.beat(world), COMMITTED);
    assert!(terminal.resume(world));
    assert_eq!(terminal.beat(world), COMMITTED);
}

fn shared() -> (World, Terminal) {
    let mut world = with_shipped_rules();
    let owner = customer(&mut world, 1);
    abuse(&mut world, &owner, UsageKind::TooManySessions, 9, 4);
    world.obey_wants();
    assert_eq!(world.flags(), [(FlagKind::ImpossibleTravel, about(&owner))]);
    assert!(is_asked_for_code(&world, &owner) && refusal(&world, &owner).is_none());
    (world, owner)
}

#[test]
fn a_flood_is_flagged_after_three_windows_and_restricted_if_it_goes_on() {
    let mut world = with_shipped_rules();
    let zombie = customer(&mut world, 1);
    abuse(&mut world, &zombie, UsageKind::RateLimited, 5_400, 2);
    assert_eq!(world.flags(), []);
    abuse(&mut world, &zombie, UsageKind::RateLimited, 5_400, 1);
    assert_eq!(world.flags(), [(FlagKind::Flood, about(&zombie))]);
    let usage = world.fold.device(zombie.slot).unwrap().explain().usage;
    assert_eq!(
        (usage[0].summary.as_str(), usage[0].reports),
        ("10800 requests a minute above its rate, path or channel limits", 3)
    );
    world.wait(HOUR);
    assert_eq!(
        (world.obey_wants().len(), refusal(&world, &zombie)),
        (0, None),
        "a flood that ended is not punished"
    );
    abuse(&mut world, &zombie, UsageKind::RateLimited, 5_400, 20);
    assert_eq!(refusal(&world, &zombie), Some(ServiceReason::Restricted));
    world.wait(HOUR);
    assert_eq!(refusal(&world, &zombie), None);
}

#[test]
fn every_member_of_a_large_botnet_is_flagged() {
    const SIZE: u32 = 9_000;
    let mut world = World::with_codes(projector::SNAPSHOT_VERSION, 1);
    let template = terminal::burned(&mut world, 0).activation(&world, None);
    for units in Vec::from_iter(1..=SIZE).chunks(1_000) {
        world.accept(codes(units[0]..units[0] + 1_000));
        let life = |&unit: &u32| {
            let activated =
                DeviceActivated { device: device_id(unit), code: Some(code(unit)), ..template.clone() };
            [Event::from(device(unit)), activated.into()]
        };
        world.commit(&Vec::from_iter(units.iter().flat_map(life)));
    }
    world.adopt(&shipped().text(), policy::SHIPPED);
    let kind = UsageKind::RateLimited;
    let entry = |unit| UsageEntry {
        device: device_id(unit),
        kind,
        amount: 900,
        lease: 1,
        address: FARM,
        elsewhere: false,
    };
    let entries = Vec::from_iter((1..=SIZE).map(entry));
    let report = |part: &[UsageEntry]| {
        UsageReported { window_seconds: 30, entries: part.to_vec(), overflow: 0 }.into()
    };
    for _ in 0..3 {
        world.wait(30_000);
        world.commit(&Vec::from_iter(entries.chunks(500).map(report)));
    }
    assert_eq!(world.flags().iter().filter(|(kind, _)| *kind == FlagKind::Flood).count(), SIZE as usize);
}

#[test]
fn the_reports_of_many_authorizers_are_joined() {
    let mut world = with_shipped_rules();
    let (seeker, zombie) = (customer(&mut world, 1), customer(&mut world, 2));
    (0..8).for_each(|_| report(&mut world, &seeker, UsageKind::RateLimited, 5_000, 1));
    assert_eq!(world.flags(), [], "one window is one signal");
    for _ in 0..4 * 8 {
        world.wait(30_000 / 8);
        // Below the rule's threshold at each authorizer.
        report(&mut world, &zombie, UsageKind::RateLimited, 100, 1);
    }
    assert_eq!(world.flags(), [(FlagKind::Flood, about(&zombie))]);
}

#[test]
fn an_open_flag_of_another_rule_does_not_shield_a_flooding_terminal() {
    let mut world = World::new();
    let other = "[scenario.other]\nstatus = \"stable\"\non = \"activated\"\nwhere = { firmware = 1 }\ngroup_by = \"device\"\ncapacity = 0\n\
                 leak_every = \"1h\"\nraises = \"zombie\"\n";
    world.adopt(&shipped().with(&RuleSet::read_adopted(other).unwrap()).text(), policy::SHIPPED);
    let zombie = customer(&mut world, 1);
    assert_eq!(world.flags(), [(FlagKind::Zombie, about(&zombie))]);
    abuse(&mut world, &zombie, UsageKind::RateLimited, 5_400, 20);
    assert_eq!(refusal(&world, &zombie), Some(ServiceReason::Restricted));
}

#[test]
fn the_code_permanently_supersedes_the_copies() {
    let (mut world, mut owner) = shared();
    let mut copy = Terminal { entropy: 500_000, ..owner.clone() };
    owner.activate(&mut world, code(1));
    assert_eq!((floor(&world, &owner), leases(&world, &owner)), ((2, 2), 2));
    assert_eq!(owner.beat(&mut world), COMMITTED);
    assert_eq!((world.flags(), world.legitimacy(owner.id)), (vec![], Legitimacy::Legitimate));

    for _ in 0..30 {
        world.wait(30_000);
        report(&mut world, &owner, UsageKind::TooManySessions, 9, 1);
    }
    assert_eq!(world.flags(), [], "the old token cannot accuse the owner");
    assert!(!copy.resume(&mut world), "a copy that connects gets no new token");
    let rekey = copy.activation(&world, None);
    assert_eq!(copy.introduced(&mut world, rekey), Outcome::Refused(RejectionReason::NotLicensed));
    assert!(owner.resume(&mut world));
}

#[test]
fn an_owner_who_has_entered_the_code_moves_to_new_keys_without_it_and_a_copy_does_not() {
    let (mut world, mut owner) = shared();
    let mut copy = Terminal { entropy: 500_000, ..owner.clone() };
    owner.activate(&mut world, code(1));
    assert_eq!(owner.beat(&mut world), COMMITTED);
    promote_second_set(&mut world, 1);
    assert!(!move_to_second_set(&mut world, &mut copy));
    assert!(move_to_second_set(&mut world, &mut owner));
    assert_eq!(owner.beat(&mut world), COMMITTED);
    assert!(!move_to_second_set(&mut world, &mut copy));
    assert!(owner.resume(&mut world));
    assert_eq!(world.flags(), []);
}

#[test]
fn the_code_supersedes_the_copies_even_before_it_is_requested() {
    let mut world = with_shipped_rules();
    let mut owner = customer(&mut world, 1);
    assert_eq!(floor(&world, &owner), (0, 0));
    owner.activate(&mut world, code(1));
    assert_eq!(floor(&world, &owner), (2, 2));
}

#[test]
fn without_an_answer_the_identity_is_restricted_until_the_code_is_typed() {
    for owner_is_on in [true, false] {
        let (mut world, mut owner) = shared();
        for _ in 0..18 {
            world.wait(MINUTE);
            assert!(!owner_is_on || owner.beat(&mut world) == COMMITTED);
            world.obey_wants();
        }
        let device = world.fold.device(owner.slot).unwrap();
        let service = device.service();
        assert_eq!(
            (service.reason, service.action),
            (Some(ServiceReason::Restricted), Some(CustomerAction::EnterCode))
        );
        assert!(device.explain().next_step.unwrap().contains("enter the activation code"));

        world.wait(20 * HOUR);
        let old = leases(&world, &owner);
        owner.activate(&mut world, code(1));
        assert_eq!((refusal(&world, &owner), world.flags()), (None, vec![]));
        assert_eq!(floor(&world, &owner), (old + 1, old + 1));
        fetch_token(&mut world, &mut owner);
        assert!(leases(&world, &owner) > old && !is_asked_for_code(&world, &owner));
        assert_eq!((world.legitimacy(owner.id), owner.directive), (Legitimacy::Legitimate, None));
    }
}

#[test]
fn a_cluster_outage_does_not_count_as_a_missing_response_from_the_owner() {
    let (mut world, owner) = shared();
    world.wait(HOUR);
    assert_eq!((world.obey_wants().len(), refusal(&world, &owner)), (0, None));
    assert!(is_asked_for_code(&world, &owner));
}

#[test]
fn a_terminal_that_shares_again_is_asked_again_and_then_restricted() {
    let (mut world, mut owner) = shared();
    for _ in 0..2 {
        owner.activate(&mut world, code(1));
        assert_eq!(owner.beat(&mut world), COMMITTED);
        assert!(!is_asked_for_code(&world, &owner) && refusal(&world, &owner).is_none());
        abuse(&mut world, &owner, UsageKind::ManyNetworks, 12, 9);
        assert!(is_asked_for_code(&world, &owner), "the earlier code proves nothing now");
    }
    abuse(&mut world, &owner, UsageKind::ManyNetworks, 12, 3);
    assert_eq!(refusal(&world, &owner), Some(ServiceReason::Restricted));
    owner.activate(&mut world, code(1));
    assert_eq!(refusal(&world, &owner), Some(ServiceReason::Restricted), "the code no longer helps");
}

#[test]
fn clearing_the_flag_ends_the_request_for_the_code() {
    let (mut world, owner) = shared();
    let flag = world.the_flag(FlagKind::ImpossibleTravel, &about(&owner)).id;
    world.accept(FlagCleared { flag, by: "kim".into(), reason: "a test bench".into() });
    assert_eq!(
        (is_asked_for_code(&world, &owner), world.legitimacy(owner.id)),
        (false, Legitimacy::Legitimate)
    );
    world.wait(HOUR);
    assert_eq!((world.obey_wants().len(), floor(&world, &owner)), (0, (0, 0)));
}

#[test]
fn a_silent_identity_of_a_farm_is_restricted_until_its_terminal_connects() {
    let mut world = with_shipped_rules();
    let mut owner = customer(&mut world, 1);
    abuse(&mut world, &owner, UsageKind::WithoutHeartbeats, 100, 5);
    assert_eq!(world.flags(), [(FlagKind::Simulator, about(&owner))]);
    abuse(&mut world, &owner, UsageKind::WithoutHeartbeats, 100, 58);
    assert_eq!(refusal(&world, &owner), None, "a terminal may wait 20 minutes for its turn to log in");
    abuse(&mut world, &owner, UsageKind::WithoutHeartbeats, 100, 3);
    assert_eq!(refusal(&world, &owner), Some(ServiceReason::Restricted));

    world.wait(50 * HOUR);
    let old = leases(&world, &owner);
    (owner.boot, owner.boot_count, owner.number) = (owner.random(), owner.boot_count + 1, 0);
    let resumption = owner.resumption(&world);
    let Outcome::Resumed(grant) = owner.introduced(&mut world, resumption) else { panic!("not resumed") };
    assert_eq!(grant.interval_millis, 2_000, "the customer waits for the first heartbeat");
    owner.enter(&grant);
    assert_eq!(owner.beat(&mut world), COMMITTED);
    owner.rekey(&mut world);
    assert_eq!(
        (refusal(&world, &owner), world.flags(), floor(&world, &owner)),
        (None, vec![], (old + 1, old + 1))
    );
}

#[test]
fn a_terminal_at_a_crowded_address_keeps_its_token_until_it_holds_the_next() {
    let mut world = with_shipped_rules();
    let mut owner = customer(&mut world, 1);
    report(&mut world, &owner, UsageKind::CrowdedAddress, 100, 1);
    assert_eq!(owner.beat(&mut world), COMMITTED);
    assert!(owner.resume(&mut world));
    assert_eq!(floor(&world, &owner), (0, 0), "the grant may have been lost");
    assert_eq!(owner.beat(&mut world), COMMITTED);
    assert_eq!((floor(&world, &owner), world.flags()), ((leases(&world, &owner), 0), vec![]));
    assert!(leases(&world, &owner) > 1);
}

#[test]
fn a_false_report_of_an_outdated_token_never_supersedes_the_token_that_the_terminal_holds() {
    let mut world = with_shipped_rules();
    let mut owner = customer(&mut world, 1);
    world.wait(10 * HOUR);
    assert_eq!((owner.beat(&mut world), leases(&world, &owner)), (COMMITTED, 2));
    report(&mut world, &owner, UsageKind::OutdatedToken, 1, 0);
    assert_eq!(floor(&world, &owner), (1, 0));
}

#[test]
fn the_winner_of_a_clone_case_gets_a_lease_that_the_copy_cannot_obtain() {
    let (mut world, mut owner) = asking_before("{ notify = true }", ANSWERS_CHALLENGES);
    let mut copy = lose_a_challenge(&mut world, &mut owner);
    let of_copy = leases(&world, &owner);
    fetch_token(&mut world, &mut owner);
    let of_owner = leases(&world, &owner);
    assert_eq!(floor(&world, &owner), (0, 0), "the restarted terminal may be a new copy");
    world.wait(3 * u64::from(INTERVAL));
    assert!(of_owner > of_copy && floor(&world, &owner) == (of_owner, 0));
    assert!(copy.resume(&mut world));
    both_speak(&mut world, &mut owner, &mut copy, 2);
    assert_eq!(leases(&world, &owner), of_owner, "the copy got a lease");
}

#[test]
fn the_code_also_supersedes_a_token_whose_lease_a_restore_has_lost() {
    let mut world = with_shipped_rules();
    let mut owner = customer(&mut world, 1);
    world.accept(ClusterCreated { cluster: CLUSTER, generation: Generation(2), heartbeat_millis: INTERVAL });
    report(&mut world, &owner, UsageKind::TooManySessions, 9, 700);
    owner.activate(&mut world, code(1));
    assert_eq!(floor(&world, &owner), (701, 701));
}

#[test]
fn the_shipped_policies_can_be_adopted_before_the_usage_rules() {
    let mut rules = policy::PolicyTargets::rules_of(&shipped());
    rules.retain(|name, _| !name.starts_with("service-"));
    assert_eq!(policy::PolicyTargets { rules, lots: None }.check(policy::SHIPPED), Ok(()));
}

#[test]
fn usage_detection_is_inactive_before_level_12() {
    let mut world = World::of_level(11);
    let mut owner = customer(&mut world, 1);
    owner.activate(&mut world, code(1));
    assert_eq!(floor(&world, &owner), (0, 0));
    let (by, reason) = ("ada".to_owned(), "a test".to_owned());
    let events = [
        UsageReported { window_seconds: 30, entries: Vec::new(), overflow: 0 }.into(),
        AuthorizerKeysRotated { revoke_previous: false, by: by.clone(), reason: reason.clone() }.into(),
        ScenariosAdopted { text: shipped().for_level(12).text(), by, reason }.into(),
    ];
    assert_eq!(world.commit(&events), vec![Outcome::Declined(Decline::Malformed); 3]);
    world.accept(LevelRaised { level: 12 });
    assert_eq!(world.commit(&events), vec![Outcome::Accepted; 3]);
}

#[test]
fn a_rotation_after_a_restore_brings_back_no_key_that_was_in_use() {
    // Two histories with the same beginning, as before and after a restore.
    let numbers_after = |millis, rotations: &[bool]| {
        let mut world = World::of_level(12);
        world.wait(millis);
        for &revoke_previous in rotations {
            let published = world.fold.authorizer_keys().next;
            world.accept(AuthorizerKeysRotated {
                revoke_previous,
                by: "ada".into(),
                reason: "a test".into(),
            });
            assert_eq!(world.fold.authorizer_keys().current == published, !revoke_previous);
        }
        world.fold.authorizer_keys().clone()
    };
    let (stolen, restored) = (numbers_after(1_000, &[false, false]), numbers_after(60_000, &[true]));
    assert!(
        restored.previous.is_empty() && restored.current > stolen.next && restored.next > restored.current
    );
}
