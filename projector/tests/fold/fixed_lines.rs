//! The shipped rules about fixed lines, with MMDB files that have only countries and ASNs.

use crate::ledger::subscriber_at;
use crate::terminal::Terminal;
use crate::world::{HOUR, World};
use events::ids::AddressDigest;
use events::vocabulary::network::{DescribedNetwork, NetworkFacts, NetworkKind};
use events::vocabulary::{ConnectionSeen, NetworksDescribed};
use projector::policy;
use projector::rule::shipped;

/// A network, its provider, and the hours that the terminal stays there. Providers from 100 on are abroad.
pub(crate) type Stay = (u8, u32, u64);

pub(crate) fn travel(world: &mut World, terminal: &Terminal, kind: Option<NetworkKind>, stays: &[Stay]) {
    for &(network, asn, hours) in stays {
        let country = if asn < 100 { "QX" } else { "QY" }.parse().ok();
        let (network, facts) = ([network; 8], NetworkFacts { country, asn: Some(asn), kind });
        let entries = vec![DescribedNetwork { address: AddressDigest::from_bytes(network), facts }];
        world.commit(&[
            NetworksDescribed { entries }.into(),
            ConnectionSeen { device: terminal.id, source: terminal.source.clone(), network }.into(),
        ]);
        world.wait(hours * HOUR);
    }
}

fn flagged_at(level: u16, kind: Option<NetworkKind>, stays: &[Stay]) -> Vec<String> {
    let (mut world, terminal) = subscriber_at(level);
    world.adopt(&shipped().for_level(level).text(), policy::SHIPPED);
    travel(&mut world, &terminal, kind, stays);
    world.fold.flags().map(|flag| flag.rule().to_owned()).collect()
}

fn in_turns() -> Vec<Stay> {
    [(1, 1, 12), (2, 100, 12)].repeat(10)
}

#[test]
fn an_identity_that_is_used_in_turns_in_two_countries_is_flagged_from_level_15() {
    assert_eq!(flagged_at(15, None, &in_turns()), ["country-hopping"]);
    assert!(flagged_at(14, None, &in_turns()).is_empty());
}

#[test]
fn a_terminal_that_is_rented_out_every_weekend_is_flagged_from_level_15() {
    let weekends = Vec::from_iter((2..9).flat_map(|bar| [(1, 1, 6 * 24), (bar, bar.into(), 24)]));
    assert_eq!(flagged_at(15, None, &weekends), ["terminal-in-many-homes"]);
    assert!(flagged_at(14, None, &weekends).is_empty());
}

#[test]
fn a_known_kind_of_network_takes_precedence() {
    for kind in [NetworkKind::Mobile, NetworkKind::Hosting] {
        assert!(flagged_at(15, Some(kind), &in_turns()).is_empty(), "{kind}");
    }
}

#[test]
fn mobile_terminals_are_not_flagged() {
    let days = || 1..=20_u8;
    let border =
        [(1, 1, 14), (2, 100, 2), (1, 1, 2), (2, 100, 2), (1, 1, 2), (2, 100, 2)].repeat(days().count());
    let commuter = days().flat_map(|day| [(day, 1, 15), (100 + day, 100, 9)]).collect();
    let commuter_with_one_address = days().flat_map(|day| [(1, 1, 15), (100 + day, 100, 9)]).collect();
    let truck = days().map(|day| (day, u32::from(day % 2) * 100 + u32::from(day % 7), 24)).collect();
    for (name, stays) in [
        ("border", border),
        ("commuter", commuter),
        ("commuter with one address", commuter_with_one_address),
        ("truck", truck),
    ] {
        assert_eq!(flagged_at(15, None, &stays), [""; 0], "{name}");
    }
}
