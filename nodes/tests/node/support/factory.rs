//! A factory of one lot and one station that exports manifests.

use super::CLUSTER;
use events::identity::fingerprint::{Component, ComponentPolicy, Fingerprint};
use events::identity::in_memory_factory::InMemoryFactory;
use events::identity::key::DeviceSeed;
use events::identity::lot::LotFirmware;
use events::identity::manifest::{EntryBody, ExportParams, Manifest, seal_entry};
use events::keyring::ClusterPublic;
use events::time::Timestamp;
use events::vocabulary::shared::ComponentKind;
use nodes_api::{Base64, CertifyStation, CreateLot, ImportManifest};
use platform::entropy::{EntropyRng, OsEntropy};
use std::ops::RangeInclusive;

pub struct Factory(InMemoryFactory);

const UNTIL: Timestamp = Timestamp::from_millis(4_000_000_000_000);

fn rng() -> EntropyRng<'static> {
    EntropyRng(&OsEntropy)
}

impl Factory {
    pub fn new() -> Self {
        Factory::of("box")
    }

    /// One whose lot, under the same number, is of another product.
    pub fn of(sku: &str) -> Self {
        let policy = ComponentPolicy::new(vec![ComponentKind::SocSerial], vec![], 0).unwrap();
        Factory(InMemoryFactory::new(&mut rng(), sku, policy, 1_000, UNTIL).unwrap())
    }

    /// Its lot, as `muster lot register` posts it.
    pub fn lot(&self) -> CreateLot {
        let LotFirmware { declaration, lot_secret, .. } = &self.0.firmware;
        CreateLot {
            declaration: Base64(declaration.encode()),
            tamper_key: Base64(lot_secret.tamper_key(declaration.lot()).as_bytes().to_vec()),
            factory_key: self.public(),
        }
    }

    /// Its station, as `muster station register` posts it.
    pub fn station(&self) -> CertifyStation {
        let certificate = Base64(self.0.certificate.encode().to_vec());
        CertifyStation { certificate, factory_key: self.public() }
    }

    fn public(&self) -> Base64 {
        Base64(self.0.key.public().as_bytes().to_vec())
    }

    /// The manifest of freshly burned units, as `muster manifest import` posts it.
    pub fn manifest(&self, cluster: &ClusterPublic, units: RangeInclusive<u32>) -> ImportManifest {
        let entries = units.map(|unit| self.burn(cluster, unit)).collect();
        let params = ExportParams {
            cluster: CLUSTER,
            import_key: &cluster.import_key,
            firmware: &self.0.firmware,
            station_key: &self.0.station,
            entries,
        };
        let manifest = Manifest::export(&mut rng(), params).unwrap();
        ImportManifest { manifest: Base64(manifest.encode()), factory_key: self.public() }
    }

    fn burn(&self, cluster: &ClusterPublic, unit: u32) -> Vec<u8> {
        let seed = DeviceSeed::generate(&mut rng());
        let serial = Component::new(ComponentKind::SocSerial, format!("soc-{unit}").as_bytes()).unwrap();
        let fingerprint = Fingerprint::new(vec![serial]).unwrap();
        let record = self.0.seal(unit, [1; 16], &seed, &fingerprint).unwrap();
        let body = EntryBody::new(&seed, &fingerprint, &record, Timestamp::from_millis(1_000));
        seal_entry(&mut rng(), CLUSTER, &cluster.import_key, &body).unwrap()
    }
}
