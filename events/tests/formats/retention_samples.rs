//! One sample of each retention event.

use events::ids::{DeviceId, Generation, LicenseId};
use events::log::horizon::Horizon;
use events::time::Timestamp;
use events::vocabulary::retention::{ReferenceKey, RetentionChange};
use events::vocabulary::{
    CustomerErased, DeviceRetired, Event, HorizonAdvanced, RetentionChanged, SegmentBoundary,
};

pub(crate) fn samples(device: DeviceId) -> Vec<Event> {
    let (by, reason) = (|| "kim".to_owned(), || "a call".to_owned());
    let horizon = Horizon {
        index: 7,
        term: 2,
        stamp: Timestamp::from_millis(9),
        digest: [1; 32],
        frontier: vec![2],
        generation: Generation(3),
        signature: vec![4],
        membership: vec![5],
    };
    vec![
        RetentionChanged {
            change: RetentionChange::MaxAge { millis: Some(5), delay_millis: 6 },
            by: by(),
            reason: reason(),
        }
        .into(),
        SegmentBoundary {}.into(),
        HorizonAdvanced { horizon }.into(),
        DeviceRetired { device, detach_license: true, by: by(), reason: reason() }.into(),
        CustomerErased {
            licenses: vec![LicenseId::from_bytes([8; 16])],
            devices: vec![device],
            key: ReferenceKey([9; 32]),
            by: by(),
        }
        .into(),
    ]
}
