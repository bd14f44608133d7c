//! One sample of each event for detection, from feature level 14 on.

use events::ids::{AddressDigest, DeviceId};
use events::vocabulary::network::{DescribedNetwork, NetworkFacts, NetworkKind};
use events::vocabulary::signal::{CustomerKey, LeakCount};
use events::vocabulary::{ConnectionsLeaked, CustomerKeySet, Event, NetworksDescribed};

pub(crate) fn samples(device: DeviceId) -> Vec<Event> {
    let facts =
        NetworkFacts { country: "DE".parse().ok(), asn: Some(64_500), kind: Some(NetworkKind::Mobile) };
    vec![
        ConnectionsLeaked { entries: vec![LeakCount { device, closed: 7 }] }.into(),
        NetworksDescribed {
            entries: vec![DescribedNetwork { address: AddressDigest::from_bytes([3; 8]), facts }],
        }
        .into(),
        CustomerKeySet { key: CustomerKey([4; 32]) }.into(),
    ]
}
