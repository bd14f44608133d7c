//! One sample of each event about NATS connections, from feature level 14 on.

use events::ids::DeviceId;
use events::vocabulary::signal::LeakCount;
use events::vocabulary::{ConnectionsLeaked, Event};

pub(crate) fn samples(device: DeviceId) -> Vec<Event> {
    vec![ConnectionsLeaked { entries: vec![LeakCount { device, closed: 7 }] }.into()]
}
