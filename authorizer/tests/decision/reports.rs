//! What a usage report contains.

use crate::support::{World, network};
use authorizer::Config;
use nodes_api::DeviceLimit;
use std::net::IpAddr;

/// Sends one request per second for half a minute, from the given addresses. Returns the networks that are reported.
fn networks_reported(address_at: impl Fn(u8) -> IpAddr) -> Option<u32> {
    let world = World::new();
    let terminal = world.terminal(1);
    let authorizer = world.authorizer(Config::default(), &[&terminal]);
    let token = world.open(&authorizer, &terminal).unwrap();
    for second in 0..30 {
        world.wait(1_000);
        authorizer.check(Some(&token), None, address_at(second), world.now()).unwrap();
    }
    let violations = authorizer.take_report("a", world.now()).violations;
    violations
        .iter()
        .find(|violation| violation.limit == DeviceLimit::Networks)
        .map(|violation| violation.amount)
}

#[test]
fn networks_count_only_while_they_are_used_at_the_same_time() {
    assert_eq!(networks_reported(|second| network(second % 5)), Some(5));
    let two_uplinks = [
        "198.18.0.1",
        "198.18.1.1",
        "2001:db8:1::1",
        "2001:db8:2::1",
        "2001:db8:2:ff::9",
        "::ffff:198.18.0.9",
    ];
    assert_eq!(networks_reported(|second| two_uplinks[usize::from(second) % 6].parse().unwrap()), None);
    assert_eq!(networks_reported(|second| network(second / 3)), None, "a terminal in a van");
}

#[test]
fn one_request_from_each_of_many_networks_is_reported_but_a_mobile_terminal_is_not() {
    let reports_with_violation = |millis_between_requests| {
        let world = World::new();
        let terminal = world.terminal(1);
        let authorizer =
            world.authorizer(Config { token_lifetime: 3_600, ..Config::default() }, &[&terminal]);
        let token = world.open(&authorizer, &terminal).unwrap();
        for home in 0..60 {
            world.wait(millis_between_requests);
            authorizer.check(Some(&token), None, network(home), world.now()).unwrap();
        }
        let has_violation = |_: &u8| {
            let violations = authorizer.take_report("a", world.now().plus_millis(1_000)).violations;
            world.wait(30_000);
            !violations.is_empty()
        };
        (0..10).filter(has_violation).count()
    };
    assert_eq!([10, 20_000].map(reports_with_violation), [5, 0]);
}

#[test]
fn a_report_lists_each_violation_once_and_reduces_addresses_to_networks() {
    let world = World::new();
    let terminal = world.terminal(1);
    let authorizer = world.authorizer(Config::default(), &[&terminal]);
    let token = world.open(&authorizer, &terminal).unwrap();
    world.wait(10_000);
    world.allowed(&authorizer, &token, 230);
    let report = authorizer.take_report("a", world.now());
    let (violation, session) = (report.violations[0], report.sessions[0]);
    assert_eq!(
        (violation.device, violation.limit, violation.amount, violation.lease),
        (terminal.id, DeviceLimit::Requests, 30, 1)
    );
    assert_eq!(
        (session.address.to_string().as_str(), session.age_seconds, session.renewed_seconds_ago),
        ("198.18.0.0", 10, 10)
    );
    world.wait(31_000);
    let report = authorizer.take_report("a", world.now());
    assert!(report.violations.is_empty() && report.sessions.is_empty(), "{report:?}");
}

#[test]
fn a_disputed_device_is_reported_although_its_network_has_too_many_sessions() {
    let world = World::new();
    let terminals = Vec::from_iter((1..=254).map(|number| world.terminal(number)));
    let authorizer = world.authorizer(Config::default(), &Vec::from_iter(&terminals));
    for terminal in terminals.iter().chain(&terminals) {
        world.open(&authorizer, terminal).unwrap();
    }
    let with_omitted_session = || {
        let sessions = authorizer.take_report("a", world.now()).sessions;
        let reported = |device| sessions.iter().filter(|it| it.device == device).count();
        Vec::from_iter(terminals.iter().filter(|it| reported(it.id) < 2))
    };
    let omitted = with_omitted_session();
    assert!(!omitted.is_empty());
    for terminal in &omitted {
        world.change(&authorizer, nodes_api::DeviceAuthorization { disputed: true, ..terminal.row() });
    }
    assert!(with_omitted_session().iter().all(|it| omitted.iter().all(|disputed| disputed.id != it.id)));
}
