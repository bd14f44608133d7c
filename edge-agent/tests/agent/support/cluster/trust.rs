//! Key sets and trust bundles.

use super::ModelCluster;
use events::ids::DeviceId;
use events::keyring::ClusterPublic;
use events::keyring::rotation::KeyList;
use events::vocabulary::challenge::extensions::{READS_TRUST_BUNDLES, REQUESTS_BUNDLE};
use protocol::envelope::SuiteSet;
use protocol::trust_bundle::encode_response;
use std::collections::BTreeMap;

#[derive(Default)]
pub struct ModelTrust {
    /// The version that the cluster claims, and the bytes that it serves.
    pub published: Option<(u16, Vec<u8>)>,
    pub bundles_sent: u32,
    /// From each device's last activation or resume.
    pub announced: BTreeMap<DeviceId, SuiteSet>,
    /// The key set of each device's last activation or re-key.
    pub key_sets: BTreeMap<DeviceId, u32>,
}

impl ModelTrust {
    pub(super) fn hint(&self, device: DeviceId) -> Option<u16> {
        let (version, offered) = (self.published.as_ref()?.0, self.announced[&device]);
        (offered.extensions() & READS_TRUST_BUNDLES != 0 && offered.pins().bundle_version != version)
            .then_some(version)
    }

    pub(super) fn respond(&mut self, hello: SuiteSet) -> Option<Vec<u8>> {
        let (version, bundle) = self.published.as_ref()?;
        let is_wanted = hello.extensions() & REQUESTS_BUNDLE != 0 && hello.pins().bundle_version < *version;
        self.bundles_sent += u32::from(is_wanted);
        is_wanted.then(|| encode_response(bundle))
    }
}

impl ModelCluster {
    /// Promotes a new key set. A re-key to it has no cooldown.
    pub fn rotate(&mut self) -> ClusterPublic {
        self.keyring.stage(KeyList::Cluster, &mut self.rng).unwrap();
        self.keyring.promote(KeyList::Cluster).unwrap();
        self.rekey_rest_millis = 0;
        self.keyring.public()
    }
}
