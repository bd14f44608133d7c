//! Reports of leaked NATS connections, with the shipped rules and policies.

use crate::usage::{customer, with_shipped_rules};
use crate::world::{World, device_id};
use events::ids::DeviceId;
use events::limits::LEAK_ENTRIES_MAX;
use events::vocabulary::shared::{FlagKind, Legitimacy};
use events::vocabulary::signal::LeakCount;
use events::vocabulary::{ConnectionsLeaked, LevelRaised, ScenariosAdopted};
use projector::rule::shipped;
use projector::view::FlagSubject;
use projector::{Decline, Outcome};

fn leaked(devices: &[DeviceId]) -> ConnectionsLeaked {
    ConnectionsLeaked {
        entries: devices.iter().map(|&device| LeakCount { device, closed: u32::MAX }).collect(),
    }
}

#[test]
fn a_lasting_leak_flags_only_the_device_and_never_restricts_or_bans_it() {
    let mut world = with_shipped_rules();
    customer(&mut world, 1);
    for _ in 0..40 {
        world.accept(leaked(&[device_id(1), device_id(99)]));
        world.obey_wants();
        world.wait(60_000);
    }
    assert_eq!(world.flags(), [(FlagKind::Flood, FlagSubject::Device(device_id(1)))]);
    assert_eq!(world.legitimacy(device_id(1)), Legitimacy::Legitimate);
    assert!(world.fold.wanted_bans().is_empty() && world.fold.bans().next().is_none());
    assert_eq!(
        world.tell(leaked(&[device_id(1); LEAK_ENTRIES_MAX + 1])),
        Outcome::Declined(Decline::Malformed)
    );
}

#[test]
fn the_report_and_its_rule_need_level_14() {
    let mut world = World::of_level(13);
    let adoption =
        ScenariosAdopted { text: shipped().for_level(14).text(), by: "ada".into(), reason: "a test".into() };
    let events = [leaked(&[]).into(), adoption.into()];
    assert_eq!(world.commit(&events), vec![Outcome::Declined(Decline::Malformed); 2]);
    world.accept(LevelRaised { level: 14 });
    assert_eq!(world.commit(&events), vec![Outcome::Accepted; 2]);
}
