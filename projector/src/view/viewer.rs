//! What the state knows about a device that an authorizer has seen at some address.

use crate::apply::projector::Projector;
use events::ids::{AddressDigest, DeviceId};

/// Who pays for a device. A license that names no customer counts as a customer of its own.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Payer {
    Customer(String),
    License(u32),
}

/// The default is that of an unknown device.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Viewer {
    /// `None` if the session may be a copy's: the device sends no heartbeats, or its terminal holds a newer token.
    pub payer: Option<Payer>,
    /// The address is the network of the device's last or previous NATS login.
    pub is_at_login_network: bool,
    pub is_at_home: bool,
}

impl Projector {
    /// `lease` is the lease counter of the session's license token.
    #[must_use]
    pub fn viewer(&self, device: &DeviceId, lease: u32, address: AddressDigest) -> Viewer {
        let state = &self.state;
        let Some(handle) = state.handle_of(device) else { return Viewer::default() };
        let may_be_copy =
            state.misses_heartbeats(handle) || state.held_lease(handle).is_some_and(|(held, _)| lease < held);
        let payer = |license| match state.additions.billing.customers.get(license) {
            Some(customer) => Payer::Customer(customer.to_owned()),
            None => Payer::License(license),
        };
        Viewer {
            payer: state.record(handle).license.filter(|_| !may_be_copy).map(payer),
            is_at_login_network: state.row(handle).places.includes(address.as_bytes()) == Some(true),
            is_at_home: state.is_home(handle, address.as_bytes()),
        }
    }
}
