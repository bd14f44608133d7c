//! A proof that the state has a device, so that code looks a device up once.

use super::State;
use super::device::{Record, Records};
use super::license::{License, NO_DEVICE};
use super::pages::Pages;
use super::row::Row;
use events::ids::Slot;
use std::ops::{Index, IndexMut};

const DEVICES_STAY: &str = "a device that has a handle is never removed";

/// A device that has a row and a record. Devices are never removed, so a handle stays valid in the state that gave it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct DeviceHandle(Slot);

impl DeviceHandle {
    /// The device's key in timers, stored maps and the public API.
    #[inline]
    pub(crate) fn slot(self) -> Slot {
        self.0
    }
}

impl State {
    /// The device in a slot that may be unknown, such as one from a log entry or a caller.
    #[inline]
    pub(crate) fn handle(&self, slot: Slot) -> Option<DeviceHandle> {
        (slot < self.end_of_devices()).then_some(DeviceHandle(slot))
    }

    /// The device in a slot that the state itself has stored. Only [`NO_DEVICE`] has none, but a replica must not panic
    /// if another one is missing.
    #[inline]
    pub(crate) fn stored_handle(&self, slot: Slot) -> Option<DeviceHandle> {
        let handle = self.handle(slot);
        debug_assert!(handle.is_some() || slot == NO_DEVICE, "the stored slot {slot} has no device");
        handle
    }

    /// The device that a license names, if any. That device may own a newer license.
    pub(crate) fn handle_of_license(&self, license: &License) -> Option<DeviceHandle> {
        self.handle(license.slot)
    }

    /// Like [`State::handle_of_license`], for the license with this index.
    pub(crate) fn handle_of_license_at(&self, at: u32) -> Option<DeviceHandle> {
        self.handle_of_license(self.licenses.get(at)?)
    }

    /// All devices, in the order of their slots.
    pub(crate) fn handles(&self) -> impl DoubleEndedIterator<Item = DeviceHandle> + use<> {
        self.handles_in(Slot(0)..Slot::MAX)
    }

    /// The devices in a range of slots.
    pub(crate) fn handles_in(
        &self,
        slots: std::ops::Range<Slot>,
    ) -> impl DoubleEndedIterator<Item = DeviceHandle> + use<> {
        Slot::range(slots.start..slots.end.min(self.end_of_devices())).map(DeviceHandle)
    }

    /// The devices in `count` slots, for callers that scan the fleet in parts.
    pub(crate) fn handles_from(&self, first: Slot, count: u32) -> impl Iterator<Item = DeviceHandle> + use<> {
        self.handles_in(first..first.saturating_add(count))
    }

    pub(crate) fn rows_with_handles(&self) -> impl Iterator<Item = (DeviceHandle, &Row)> {
        self.handles().zip(self.rows.iter())
    }

    pub(crate) fn records_with_handles(&self) -> impl Iterator<Item = (DeviceHandle, &Record)> {
        self.handles().zip(self.records.iter())
    }

    /// Adds a device. The caller adds it to the index.
    pub(crate) fn add_device(&mut self, record: Record) -> DeviceHandle {
        let handle = DeviceHandle(self.end_of_devices());
        self.rows.push(Row::new(self.generation));
        self.records.push(record);
        handle
    }

    #[inline]
    pub(crate) fn row(&self, handle: DeviceHandle) -> &Row {
        &self.rows[handle]
    }

    #[inline]
    pub(crate) fn row_mut(&mut self, handle: DeviceHandle) -> &mut Row {
        &mut self.rows[handle]
    }

    #[inline]
    pub(crate) fn record(&self, handle: DeviceHandle) -> &Record {
        &self.records[handle]
    }

    #[inline]
    pub(crate) fn record_mut(&mut self, handle: DeviceHandle) -> &mut Record {
        &mut self.records[handle]
    }

    /// The row and the record of a device, to change them.
    #[inline]
    pub(crate) fn device_mut(&mut self, handle: DeviceHandle) -> (&mut Row, &mut Record) {
        (&mut self.rows[handle], &mut self.records[handle])
    }

    /// Only a damaged snapshot has tables of different lengths.
    #[inline]
    fn end_of_devices(&self) -> Slot {
        self.rows.end().min(self.records.end())
    }
}

/// Only these two tables have an item for every device.
macro_rules! index_by_handle {
    ($table:ty, $item:ty) => {
        impl Index<DeviceHandle> for $table {
            type Output = $item;

            #[inline]
            fn index(&self, handle: DeviceHandle) -> &$item {
                self.get(handle.0).expect(DEVICES_STAY)
            }
        }

        impl IndexMut<DeviceHandle> for $table {
            #[inline]
            fn index_mut(&mut self, handle: DeviceHandle) -> &mut $item {
                self.get_mut(handle.0).expect(DEVICES_STAY)
            }
        }
    };
}

index_by_handle!(Pages<Row, Slot>, Row);
index_by_handle!(Records, Record);
