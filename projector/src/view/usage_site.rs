//! Decides whether silent devices at one service address are copies, or a site that lost its connection to NATS.

use crate::state::networks::Network;
use std::collections::BTreeMap;

/// Devices with the same uplink are one site if there are at least this many, and at least a quarter of the devices at
/// their service address.
const SITE_MIN: usize = 3;

/// The NATS user and the network through which a device last sent heartbeats.
pub(super) type Uplink = (u32, Network);

/// What the state knows about a device that plays at some address.
#[derive(Clone, Copy)]
pub(super) struct Location {
    pub uplink: Uplink,
    pub is_silent: bool,
    /// The device is known to belong at this address, or its next renewal will show whether it does.
    pub belongs_here: bool,
    /// The device usually plays at a different address.
    pub has_other_address: bool,
}

#[derive(Clone, Copy, Default)]
struct Counts {
    devices: usize,
    heard: usize,
}

/// The playing devices on each uplink.
pub(super) struct Uplinks(BTreeMap<Uplink, Counts>);

impl Uplinks {
    pub(super) fn of(devices: impl Iterator<Item = Location>) -> Self {
        let mut uplinks = BTreeMap::<_, Counts>::new();
        for device in devices {
            let counts = uplinks.entry(device.uplink).or_default();
            counts.devices += 1;
            counts.heard += usize::from(!device.is_silent);
        }
        Uplinks(uplinks)
    }

    /// For each device at one address, whether it is silent and away from home. `self` covers the whole report.
    pub(super) fn away_from_home(&self, devices: &[Location]) -> Vec<bool> {
        let at_address = Uplinks::of(devices.iter().copied());
        let is_at_home = |device: &Location| {
            let (all, here) = (self.0[&device.uplink], at_address.0[&device.uplink]);
            let is_site = here.devices >= SITE_MIN && 4 * here.devices >= devices.len();
            // An uplink that still works for other addresses is an ingress or a carrier, and says little about a device.
            let is_shared = all.heard > here.heard;
            device.belongs_here || is_site && !(is_shared && device.has_other_address)
        };
        // The majority vouches for the rest, such as the terminals in rooms that were vacant for months.
        let is_home_of_most = 2 * devices.iter().filter(|device| is_at_home(device)).count() > devices.len();
        devices.iter().map(|device| device.is_silent && !is_home_of_most && !is_at_home(device)).collect()
    }
}
