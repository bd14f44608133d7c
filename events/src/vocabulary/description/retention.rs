//! Descriptions of the events that delete data.

use super::GuardClass::{Removes, Unguarded};
use super::Subject::{Device, License};
use super::{Audit, Description, Guarded, describe};
use crate::span::in_words;
use crate::vocabulary::retention::RetentionChange;
use crate::vocabulary::{CustomerErased, DeviceRetired, RetentionChanged};

pub(super) fn change(event: &RetentionChanged) -> Description<'_> {
    let about = match &event.change {
        RetentionChange::MaxAge { millis: Some(millis), .. } => {
            format!("maximum age {}", in_words(millis / 1_000))
        }
        RetentionChange::MaxAge { millis: None, .. } => "off".to_owned(),
        RetentionChange::Cancel => "cancel".to_owned(),
        RetentionChange::Hold { name } => format!("hold {name}"),
        RetentionChange::Release { name } => format!("release {name}"),
    };
    describe("change the retention of history", [], Unguarded).by(&event.by, &event.reason).about(about)
}

pub(super) fn retirement(event: &DeviceRetired) -> Description<'_> {
    describe("retire a device", [Device(event.device)], Removes(Guarded::DeviceRetired(event)))
        .by(&event.by, &event.reason)
}

pub(super) fn erasure(event: &CustomerErased) -> Description<'_> {
    let subjects =
        event.licenses.iter().copied().map(License).chain(event.devices.iter().copied().map(Device));
    describe("erase a customer", subjects, Unguarded).author(&event.by).audit(Audit::Devices)
}
