//! One sample of each event with which a restore repeats changes.

use events::ids::{DeviceId, Generation, StationId};
use events::vocabulary::restore::ChangeOrigin;
use events::vocabulary::{ChangesRepeated, Event, LostImportsAllowed};

pub(crate) fn samples(device: DeviceId) -> Vec<Event> {
    let origin = |index| ChangeOrigin { generation: Generation(3), index, position: 2 };
    vec![
        ChangesRepeated { previous_change: Some(origin(7)), last_change: origin(9) }.into(),
        LostImportsAllowed { station: StationId::from_bytes([4; 4]), lost_devices: vec![device] }.into(),
    ]
}
