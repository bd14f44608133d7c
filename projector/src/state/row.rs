//! The hot row of a device: the data that a routine heartbeat needs, by slot.

use super::networks::RecentNetworks;
use super::window::Window;
use events::ids::{Epoch, Generation, LogIndex, Sequence};
use events::time::Timestamp;
use events::vocabulary::shared::Legitimacy;
use serde::{Deserialize, Serialize};

/// A million of these are stored contiguously. Each occupies two cache lines, which the CPU fetches as a pair.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[repr(align(128))]
pub(crate) struct Row {
    pub window: Window,
    pub last_heard: Timestamp,
    /// When the next lease of the license is due; see [`marks::LICENSED`].
    pub lease_due: Timestamp,
    pub heartbeats: u64,
    /// The confirmed epoch; 0 if there was none yet.
    pub epoch: Epoch,
    /// The number that the next grant gets.
    pub next_epoch: Epoch,
    /// In which generation the epoch was confirmed: no evidence counts across generations.
    pub generation: Generation,
    /// Index of the NATS user of the last message in this epoch, or [`NO_SOURCE`] before the first.
    pub source: u32,
    pub firmware: u32,
    pub boot_count: u32,
    /// See `ConnectionSeen`.
    pub places: RecentNetworks,
    pub legitimacy: Legitimacy,
    pub condition: u8,
    /// Bit set of [`marks`].
    pub marks: u8,
}

/// The size of a hot row.
pub const HOT_ROW_BYTES: usize = std::mem::size_of::<Row>();

const _: () = assert!(
    HOT_ROW_BYTES <= 160,
    "a million devices must fit the memory of a small server: a hot row has at most 160 bytes"
);

/// No NATS user was heard yet.
pub(crate) const NO_SOURCE: u32 = u32::MAX;

/// Flags about the cold record, so that a routine heartbeat need not read it.
pub(crate) mod marks {
    /// A fork is recorded. Every heartbeat must then be logged with its full `seen` value, so none is routine.
    pub(crate) const FORKED: u8 = 1;
    /// A directive is incomplete, so every verdict carries it.
    pub(crate) const DIRECTED: u8 = 2;
    /// There is an active license, so leases fall due.
    pub(crate) const LICENSED: u8 = 4;
    /// The device is throttled. Its interval is stored in the cold record.
    pub(crate) const THROTTLED: u8 = 8;
    /// The device has been silent for a long time, so its next heartbeat produces a signal.
    pub(crate) const SILENT: u8 = 16;
}

impl Row {
    pub(crate) fn new(generation: Generation) -> Self {
        Row {
            window: Window::default(),
            last_heard: Timestamp::ZERO,
            lease_due: Timestamp::ZERO,
            heartbeats: 0,
            epoch: Epoch::NONE,
            next_epoch: Epoch(1),
            generation,
            source: NO_SOURCE,
            firmware: 0,
            boot_count: 0,
            places: RecentNetworks::default(),
            legitimacy: Legitimacy::Provisioned,
            condition: 0,
            marks: 0,
        }
    }

    /// Reads a byte of each cache line that a heartbeat will change, to prefetch it.
    #[inline]
    pub(crate) fn touch(&self) -> u8 {
        self.marks ^ self.window.touch()
    }

    /// Swaps the per-terminal fields with those of another terminal of the same device. The device's own fields are
    /// unchanged.
    pub(crate) fn exchange(&mut self, other: &mut Row) {
        const DEVICES_OWN: u8 = marks::LICENSED;
        std::mem::swap(self, other);
        std::mem::swap(&mut self.next_epoch, &mut other.next_epoch);
        std::mem::swap(&mut self.heartbeats, &mut other.heartbeats);
        std::mem::swap(&mut self.places, &mut other.places);
        let (own, others) = (self.marks, other.marks);
        self.marks = own & !DEVICES_OWN | others & DEVICES_OWN;
        other.marks = others & !DEVICES_OWN | own & DEVICES_OWN;
    }

    pub(crate) fn has(&self, mark: u8) -> bool {
        self.marks & mark != 0
    }

    /// Whether the device has an active license, and was not written off.
    pub(crate) fn is_licensed(&self) -> bool {
        self.has(marks::LICENSED) && !matches!(self.legitimacy, Legitimacy::Revoked | Legitimacy::Retired)
    }

    pub(crate) fn set(&mut self, mark: u8, on: bool) {
        self.marks = if on { self.marks | mark } else { self.marks & !mark };
    }
}

/// The fields of a heartbeat's header.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HeardHeader {
    pub epoch: Epoch,
    pub sequence: Sequence,
    /// First 4 bytes of SHA-384 of the sealed message.
    pub digest: u32,
    /// Every sequence up to this one was answered.
    pub acked: Sequence,
    /// Log index of the last verdict that the sender verified.
    pub seen: LogIndex,
}
