//! Which of an authorizer's active sessions reach the log.

use crate::challenges::MINUTE;
use crate::terminal::{COMMITTED, Terminal};
use crate::usage::{FARM, customer, fetch_token, floor, leases, with_shipped_rules};
use crate::world::{HOUR, World};
use events::ids::AddressDigest;
use events::vocabulary::authorizer::{UsageEntry, UsageKind};
use events::vocabulary::{ConnectionSeen, UsageReported};
use projector::view::{SessionSeen, SessionSurvey};

pub(crate) const HOTEL: AddressDigest = AddressDigest::from_bytes([0xb0; 8]);

pub(crate) fn home(terminal: &Terminal) -> AddressDigest {
    AddressDigest::from_bytes(u64::from(terminal.slot + 1).to_le_bytes())
}

/// Twelve terminals whose heartbeats come from `address`, or from their homes, and twelve others at their homes.
fn fleet(address: Option<AddressDigest>) -> (World, Vec<Terminal>, Vec<Terminal>) {
    let mut world = with_shipped_rules();
    let mut group: Vec<_> = (1..=24).map(|unit| customer(&mut world, unit)).collect();
    for (at, terminal) in group.iter().enumerate() {
        let network = *address.filter(|_| at < 12).unwrap_or(home(terminal)).as_bytes();
        world.accept(ConnectionSeen { device: terminal.id, source: terminal.source.clone(), network });
    }
    let others = group.split_off(12);
    (world, group, others)
}

pub(crate) fn session(terminal: &Terminal, address: AddressDigest) -> SessionSeen {
    SessionSeen {
        device: terminal.id,
        address,
        lease: 1,
        age_seconds: 600,
        renewed_seconds_ago: 10,
        refused: false,
        is_proved: true,
    }
}

pub(crate) fn survey(world: &World, sessions: &[SessionSeen]) -> Vec<UsageEntry> {
    let mut survey = SessionSurvey::default();
    world.fold.survey(&mut survey, sessions, 30);
    survey.entries(&world.fold.silent_regions())
}

/// The group plays from `address`, and the others from their homes.
fn playing(group: &[Terminal], address: AddressDigest, others: &[Terminal]) -> Vec<SessionSeen> {
    let at_home = others.iter().map(|terminal| session(terminal, home(terminal)));
    group.iter().map(|terminal| session(terminal, address)).chain(at_home).collect()
}

fn kinds(entries: &[UsageEntry]) -> Vec<(UsageKind, u32, bool)> {
    entries.iter().map(|entry| (entry.kind, entry.amount, entry.elsewhere)).collect()
}

/// Four minutes pass in which only these terminals send heartbeats.
pub(crate) fn only_heard(world: &mut World, heard: &mut [Terminal]) {
    world.wait(4 * MINUTE);
    heard.iter_mut().for_each(|terminal| assert_eq!(terminal.beat(world), COMMITTED));
}

#[test]
fn a_hotel_and_households_produce_no_usage_entries() {
    let (world, hotel, others) = fleet(Some(HOTEL));
    assert_eq!(survey(&world, &playing(&hotel, HOTEL, &others)), []);
}

#[test]
fn many_devices_used_at_an_address_other_than_that_of_their_heartbeats_are_logged_once() {
    let (mut world, owners, others) = fleet(None);
    assert_eq!(survey(&world, &playing(&owners[..9], FARM, &others)), []);
    let entries = survey(&world, &playing(&owners, FARM, &others));
    assert_eq!(kinds(&entries), [(UsageKind::CrowdedAddress, 12, true); 12]);
    world.accept(UsageReported { window_seconds: 30, entries, overflow: 0 });
    assert_eq!(survey(&world, &playing(&owners, FARM, &others)), []);
}

#[test]
fn copies_that_join_an_already_blocked_crowded_address_are_logged() {
    let (mut world, mut owners, others) = fleet(None);
    let entries = survey(&world, &playing(&owners[..10], FARM, &others));
    world.accept(UsageReported { window_seconds: 30, entries, overflow: 0 });
    owners[..10].iter_mut().for_each(|owner| fetch_token(&mut world, owner));
    let mut sessions = playing(&owners, FARM, &others);
    sessions[..10].iter_mut().for_each(|session| session.refused = true);
    let mut entries = survey(&world, &sessions);
    entries.retain(|entry| entry.kind == UsageKind::CrowdedAddress);
    assert_eq!(kinds(&entries), [(UsageKind::CrowdedAddress, 12, true); 2]);
}

#[test]
fn silence_counts_unless_an_outage_or_a_recent_start_explains_it() {
    let (mut world, owners, mut others) = fleet(None);
    let sessions = playing(&owners, FARM, &others);
    only_heard(&mut world, &mut []);
    assert_eq!(survey(&world, &sessions), [], "the region's NATS is down");
    only_heard(&mut world, &mut others[..4]);
    assert_eq!(survey(&world, &sessions), [], "the region is coming back");
    only_heard(&mut world, &mut others);
    assert_eq!(kinds(&survey(&world, &sessions)), [(UsageKind::WithoutHeartbeats, 12, true); 12]);
    let just_started: Vec<_> =
        sessions.iter().map(|session| SessionSeen { age_seconds: 20, ..*session }).collect();
    assert_eq!(survey(&world, &just_started), []);
}

#[test]
fn a_hotel_whose_firewall_blocks_nats_is_not_flagged() {
    let (mut world, hotel, mut others) = fleet(Some(HOTEL));
    only_heard(&mut world, &mut others);
    let entries = survey(&world, &playing(&hotel, HOTEL, &others));
    assert_eq!(kinds(&entries), [(UsageKind::WithoutHeartbeats, 12, false); 12]);
    world.accept(UsageReported { window_seconds: 30, entries, overflow: 0 });
    assert_eq!(world.flags(), []);
}

#[test]
fn a_single_silent_copy_is_superseded_after_the_owners_next_lease() {
    let (mut world, mut owners, _) = fleet(None);
    let owner = &mut owners[0];
    world.wait(10 * HOUR);
    fetch_token(&mut world, owner);
    let copy = [session(owner, FARM)];
    assert_eq!(survey(&world, &copy), [], "the owner's own session may be older than its token");
    world.wait(2 * MINUTE);
    let entries = survey(&world, &copy);
    assert_eq!(kinds(&entries), [(UsageKind::OutdatedToken, 1, true)]);
    world.accept(UsageReported { window_seconds: 30, entries, overflow: 0 });
    assert_eq!((floor(&world, owner), world.flags()), ((leases(&world, owner), 0), vec![]));
}
