//! What a connection may publish and subscribe to. There are only allow lists, never deny lists.

use events::ids::{DeviceId, GATE, LotId, RegionName, SourceName};

/// Never empty: an empty list would allow everything.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Permissions {
    pub publish: Vec<String>,
    pub subscribe: Vec<String>,
}

impl Permissions {
    /// A terminal publishes under its own id and receives its own answers. It may use the subjects of every region,
    /// so that it can use another region's server when its own is down.
    #[must_use]
    pub fn of_device(device: DeviceId, regions: &[RegionName]) -> Self {
        let publish = regions.iter().map(|region| format!("muster.v1.{region}.up.{GATE}.{device}.*"));
        Permissions { publish: publish.collect(), subscribe: vec![format!("_INBOX_{device}.>")] }
    }

    /// A terminal without a key may send tamper reports and ask for updates of its lot.
    #[must_use]
    pub fn of_lot(lot: LotId, regions: &[RegionName]) -> Self {
        let kinds =
            |region| ["tamper", "update"].map(|kind| format!("muster.v1.{region}.up.{GATE}.{lot}.{kind}"));
        Permissions {
            publish: regions.iter().flat_map(kinds).collect(),
            subscribe: vec![format!("_INBOX_{lot}.>")],
        }
    }

    /// A shop or a gateway with a password of its own.
    #[must_use]
    pub fn of_source(region: &RegionName, source: &SourceName, inbox: &str) -> Self {
        Permissions {
            publish: vec![format!("muster.v1.{region}.up.{source}.>")],
            subscribe: vec![inbox.to_owned()],
        }
    }
}
