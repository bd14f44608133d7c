//! A hotel that plays from another address than that of its heartbeats, and farms that resemble it.

use crate::challenges::MINUTE;
use crate::terminal::Terminal;
use crate::usage::{FARM, customer, fetch_token, floor, leases};
use crate::usage_survey::{HOTEL, home, only_heard, session, survey};
use crate::world::{DAY, HOUR, World};
use events::ids::AddressDigest;
use events::vocabulary::authorizer::AddressSeen;
use events::vocabulary::shared::Legitimacy;
use events::vocabulary::{ConnectionSeen, LevelRaised, ServiceAddressesSeen, UsageReported};
use projector::rule::shipped;
use projector::view::{SessionSeen, SessionSurvey};
use projector::{Decline, Outcome, Projector, policy};

/// The circuit breaker holds two of the twelve restrictions.
const STOPPED: (bool, usize) = (true, 10);
const UNHARMED: (bool, usize) = (false, 0);

/// The networks that NATS sees.
#[derive(Clone, Copy, Debug)]
enum Heartbeats {
    /// One for the whole group, such as the IPv4 network of a hotel.
    Together,
    /// One for each terminal.
    Apart,
    /// One for the whole fleet.
    Ingress,
    Unknown,
}
use Heartbeats::{Apart, Ingress, Together, Unknown};

fn network(number: u8) -> AddressDigest {
    AddressDigest::from_bytes([number; 8])
}

/// A group of twelve terminals, and two households that always play and send heartbeats.
struct Fleet {
    world: World,
    group: Vec<Terminal>,
    others: Vec<Terminal>,
}

impl Fleet {
    fn new(heartbeats: Heartbeats) -> Self {
        Fleet::of_level(projector::SNAPSHOT_VERSION, heartbeats)
    }

    fn of_level(level: u16, heartbeats: Heartbeats) -> Self {
        let mut world = World::with_codes(level, 15);
        world.adopt(&shipped().for_level(level).text(), policy::SHIPPED);
        let mut group: Vec<_> = (1..=14).map(|unit| customer(&mut world, unit)).collect();
        for (at, terminal) in group.iter().enumerate() {
            let address = match (heartbeats, at) {
                (Together, ..12) | (Ingress, _) => network(200),
                (Together | Apart, _) => home(terminal),
                (Unknown, _) => continue,
            };
            let network = *address.as_bytes();
            world.accept(ConnectionSeen { device: terminal.id, source: terminal.source.clone(), network });
        }
        Fleet { world, others: group.split_off(12), group }
    }

    /// A session for each terminal of the group, with its current token.
    fn sessions(&self, address: impl Fn(&Terminal) -> AddressDigest) -> Vec<SessionSeen> {
        let current = |one| SessionSeen { lease: leases(&self.world, one), ..session(one, address(one)) };
        self.group.iter().map(current).collect()
    }

    /// Logs a report as a node does, and returns the number of addresses in it.
    fn report(&mut self, sessions: &[SessionSeen]) -> usize {
        let (world, mut survey) = (&mut self.world, SessionSurvey::default());
        let others: Vec<_> = self.others.iter().map(|one| session(one, home(one))).collect();
        world.fold.survey(&mut survey, &[sessions, &others].concat(), 30);
        let (addresses, entries) = (survey.addresses(), survey.entries(&world.fold.silent_regions()));
        world.accept(UsageReported { window_seconds: 30, entries, overflow: 0 });
        let count = addresses.len();
        if count > 0 {
            world.accept(ServiceAddressesSeen { entries: addresses });
        }
        count
    }

    /// The terminals play in threes, so that their address is never crowded.
    fn play_in_turns(&mut self, sessions: &[SessionSeen]) -> usize {
        sessions.chunks(3).map(|turn| self.report(turn)).sum()
    }

    fn renew_after(&mut self, millis: u64) {
        self.world.wait(millis);
        self.group.iter_mut().for_each(|terminal| fetch_token(&mut self.world, terminal));
    }

    /// The first `count` terminals play at the hotel before and after a renewal.
    fn learn_hotel(&mut self, count: usize) {
        self.play_in_turns(&self.sessions(|_| HOTEL)[..count]);
        self.renew_after(10 * HOUR);
        self.play_in_turns(&self.sessions(|_| HOTEL)[..count]);
    }

    /// The group plays for 48 minutes without heartbeats. Returns whether any flag is open, and how many devices are
    /// restricted.
    fn play_silently(&mut self, address: AddressDigest) -> (bool, usize) {
        let sessions = self.sessions(|_| address);
        for _ in 0..12 {
            only_heard(&mut self.world, &mut self.others);
            self.report(&sessions);
            self.world.obey_wants();
        }
        let is_restricted = |one: &&Terminal| self.world.legitimacy(one.id) == Legitimacy::Restricted;
        (!self.world.flags().is_empty(), self.group.iter().filter(is_restricted).count())
    }
}

#[test]
fn level_12_restricts_the_hotel_and_learns_no_addresses() {
    let mut fleet = Fleet::of_level(12, Together);
    fleet.learn_hotel(12);
    let entries = vec![AddressSeen { device: fleet.group[0].id, lease: 1, address: HOTEL }];
    assert_eq!(fleet.world.tell(ServiceAddressesSeen { entries }), Outcome::Declined(Decline::Malformed));
    assert_eq!(fleet.play_silently(HOTEL), STOPPED);
}

#[test]
fn a_hotel_is_unharmed_if_its_firewall_closes_before_anything_is_learned() {
    for heartbeats in [Together, Ingress, Unknown] {
        for reports in [0, 1] {
            let mut fleet = Fleet::of_level(12, heartbeats);
            fleet.world.accept(LevelRaised { level: 13 });
            fleet.report(&fleet.sessions(|_| HOTEL)[..12 * reports]);
            assert_eq!(fleet.play_silently(HOTEL), UNHARMED, "{heartbeats:?}, {reports} reports");
        }
    }
}

#[test]
fn a_hotel_is_learned_from_terminals_that_play_at_different_times_and_survives_a_restart() {
    for heartbeats in [Apart, Ingress, Unknown] {
        let mut fleet = Fleet::new(heartbeats);
        let installer = network(1);
        fleet.play_in_turns(&fleet.sessions(|_| installer));
        fleet.learn_hotel(12);
        fleet.world.fold = Projector::from_snapshot(&fleet.world.fold.to_snapshot()).unwrap();
        assert_eq!(fleet.play_silently(HOTEL), UNHARMED, "{heartbeats:?}");
    }
}

#[test]
fn a_hotel_may_change_its_service_address_together_with_its_firewall() {
    let mut fleet = Fleet::new(Together);
    fleet.learn_hotel(12);
    assert_eq!(fleet.play_silently(network(1)), UNHARMED);
}

#[test]
fn only_a_majority_that_is_at_home_vouches_for_the_other_terminals() {
    for (learned, away) in [(7, 0), (2, 10)] {
        let mut fleet = Fleet::new(Apart);
        fleet.learn_hotel(learned);
        only_heard(&mut fleet.world, &mut fleet.others);
        let entries = survey(&fleet.world, &fleet.sessions(|_| HOTEL));
        assert_eq!(entries.iter().filter(|entry| entry.elsewhere).count(), away);
    }
}

#[test]
fn a_home_expires_unless_it_keeps_presenting_new_tokens() {
    for (is_used, expected) in [(true, UNHARMED), (false, STOPPED)] {
        let mut fleet = Fleet::new(Apart);
        fleet.learn_hotel(12);
        fleet.renew_after(DAY);
        assert_eq!(fleet.play_in_turns(&fleet.sessions(|_| HOTEL)), 12, "the second day of each device");
        fleet.renew_after(DAY);
        assert_eq!(fleet.play_in_turns(&fleet.sessions(|_| HOTEL)), 0, "a home is logged once a week");
        fleet.renew_after(20 * DAY);
        if is_used {
            fleet.play_in_turns(&fleet.sessions(|_| HOTEL));
        }
        fleet.renew_after(50 * DAY);
        assert_eq!(fleet.play_silently(HOTEL), expected);
    }
}

#[test]
fn a_farm_that_starts_while_the_originals_are_on_is_restricted_after_they_go_off() {
    for heartbeats in [Apart, Ingress, Unknown] {
        let mut fleet = Fleet::new(heartbeats);
        fleet.report(&fleet.sessions(home));
        // A copy of the flash can contain two tokens.
        let older = fleet.sessions(|_| FARM);
        fleet.renew_after(10 * HOUR);
        fleet.play_in_turns(&older);
        for _ in 0..2 {
            fleet.play_in_turns(&fleet.sessions(|_| FARM));
            only_heard(&mut fleet.world, &mut fleet.group);
        }
        assert_eq!(fleet.play_silently(FARM), STOPPED, "{heartbeats:?}");
    }
}

#[test]
fn copies_of_a_hotel_are_superseded_while_the_originals_are_on() {
    let mut fleet = Fleet::new(Together);
    let copies = fleet.sessions(|_| FARM);
    fleet.report(&copies);
    fleet.renew_after(MINUTE);
    assert!(fleet.group.iter().zip(&copies).all(|(one, copy)| floor(&fleet.world, one).0 > copy.lease));
    assert_eq!(fleet.report(&copies), 0);
}

#[test]
fn copies_that_keep_changing_networks_log_little_and_displace_no_home() {
    let mut fleet = Fleet::new(Apart);
    fleet.learn_hotel(12);
    for networks in [1..9, 9..17] {
        fleet.renew_after(2 * DAY);
        let logged = networks.map(|number| fleet.play_in_turns(&fleet.sessions(|_| network(number))));
        assert_eq!(logged.sum::<usize>(), 3 * 12);
    }
    assert_eq!(fleet.play_silently(HOTEL), UNHARMED);
}
