//! One sample of each key rotation event.

use events::ids::{BootId, DeviceId};
use events::keyring::KeyNumbers;
use events::vocabulary::{BundleVersionSeen, Event, KeyringChanged, TrustBundlePublished};

pub(crate) fn samples(device: DeviceId) -> Vec<Event> {
    let (by, reason) = ("kim".to_owned(), "a call".to_owned());
    vec![
        KeyringChanged {
            key_sets: KeyNumbers { oldest: 2, active: 3, newest: 4, stolen_through: 1 },
            ticket_keys: KeyNumbers::default(),
        }
        .into(),
        TrustBundlePublished { bundle_version: 3, previous_version: 2, bundle: vec![1, 2, 3], by, reason }
            .into(),
        BundleVersionSeen { device, boot: BootId::from_bytes([7; 16]), bundle_version: 3 }.into(),
    ]
}
