//! The stations in a cluster's directory: one for each SKU and set of components, each with a lot of its own.
//!
//! A station provisions a local file, which is then copied to the terminal. So no terminal can leave a unit unfinished,
//! and one that has lost its disk can get its identity back.

use crate::cluster::STATIONS_FOLDER;
use anyhow::{Context as _, Result};
use events::identity::fingerprint::{Component, ComponentPolicy, Fingerprint};
use events::identity::key::FactoryKey;
use events::identity::manifest::Manifest;
use events::identity::otp::{OtpRecord, SLOT_BYTES};
use events::ids::DeviceId;
use events::keyring::ClusterPublic;
use events::time::DAY_MILLIS;
use nodes_client::files::{load_toml, read_bytes, write_secret};
use ops_present::dirs::create_once;
use ops_present::output::joined;
use ops_present::times::now;
use platform::entropy::{EntropyRng, OsEntropy};
use provisioning::ceremony::{FACTORY_KEY_FILE, load_factory_key};
use provisioning::files::{lock_folder, secret_folder};
use provisioning::lot::{Lot, load_firmware};
use provisioning::otp::FileOtp;
use provisioning::station::{BurnConsent, Memory, Station, Terminal, setup};
use serde::{Deserialize, Serialize};
use std::path::{Path, PathBuf};
use zeroize::Zeroizing;

/// A certificate allows this many more units, for this long. It is renewed when needed.
const QUOTA_STEP: u32 = 1_000;
const TERM_MILLIS: u64 = 7 * DAY_MILLIS;

/// It holds a lock against other threads and processes.
pub(super) struct Stations<'a> {
    dir: PathBuf,
    factory: &'a Path,
    cluster: &'a ClusterPublic,
    _lock: std::fs::File,
}

/// A terminal's place in a station, whether or not it has been provisioned.
pub(super) struct Entry<'a> {
    pub dir: PathBuf,
    pub station: Station,
    fingerprint: &'a Fingerprint,
}

/// Which terminal has a record. This tells a repeated command from a second terminal with the same hardware values.
#[derive(Serialize, Deserialize)]
pub(super) struct Holder {
    pub address: String,
    pub has_received_record: bool,
}

impl<'a> Stations<'a> {
    pub fn lock(cluster_dir: &Path, factory: &'a Path, cluster: &'a ClusterPublic) -> Result<Self> {
        let dir = cluster_dir.join(STATIONS_FOLDER);
        secret_folder(&dir)?;
        Ok(Stations { _lock: lock_folder(&dir)?, dir, factory, cluster })
    }

    /// The entry of a terminal that has been provisioned, under any SKU.
    pub fn find<'f>(&self, fingerprint: &'f Fingerprint) -> Result<Option<Entry<'f>>> {
        self.search(fingerprint, |entry| entry.device().is_some())
    }

    /// The entry for a record that one of the stations has signed, but forgotten in a restore.
    pub fn find_signer<'f>(&self, fingerprint: &'f Fingerprint, record: &[u8]) -> Result<Option<Entry<'f>>> {
        let signer = OtpRecord::parse(record).ok().map(|record| record.station());
        self.search(fingerprint, |entry| Some(entry.station.id()) == signer)
    }

    fn search<'f>(
        &self,
        fingerprint: &'f Fingerprint,
        is_meant: impl Fn(&Entry<'_>) -> bool,
    ) -> Result<Option<Entry<'f>>> {
        for dir in std::fs::read_dir(&self.dir)? {
            let dir = dir?.path();
            if dir.to_string_lossy().ends_with(&name_suffix(fingerprint)) {
                let entry = Entry::open(dir, fingerprint)?;
                if is_meant(&entry) {
                    return Ok(Some(entry));
                }
            }
        }
        Ok(None)
    }

    /// Creates the lot and the station if they are new.
    pub fn entry_for<'f>(&self, sku: &str, fingerprint: &'f Fingerprint) -> Result<Entry<'f>> {
        let dir = self.dir.join(format!("{sku}{}", name_suffix(fingerprint)));
        create_once(&dir, |new| {
            let rng = &mut EntropyRng(&OsEntropy);
            let policy = ComponentPolicy::new(
                fingerprint.components().iter().map(Component::kind).collect(),
                Vec::new(),
                0,
            )?;
            setup::create(new, rng)?;
            self.certify(
                Lot::create(&self.factory.join("lots"), &self.factory_key()?, sku, policy, rng)?,
                new,
                0,
            )
        })?;
        Entry::open(dir, fingerprint)
    }

    /// Provisions the entry with a new record, or with the one that its terminal has.
    pub fn provision<'f>(&self, entry: Entry<'f>, existing: Option<&[u8]>) -> Result<Entry<'f>> {
        let Entry { dir, mut station, fingerprint } = entry;
        // Its record has not left this machine.
        station.give_up(now())?;
        let (needs_renewal, burned) =
            (station.until() < now().plus_millis(DAY_MILLIS), station.ledger().burned());
        if needs_renewal || burned >= station.quota() {
            self.certify(
                Lot::open(&self.factory.join("lots").join(station.lot().to_string()))?,
                &dir,
                burned,
            )?;
        }
        drop(station);
        setup::equip(&dir, &load_firmware(&dir)?, self.cluster)?;
        let mut entry = Entry::open(dir, fingerprint)?;
        let file = entry.file("record");
        write_secret(&file, existing.unwrap_or_default())?;
        let mut terminal =
            Terminal { fingerprint, memory: Memory::Full(&mut FileOtp::new(file, SLOT_BYTES)) };
        entry.station.burn_unit(
            &mut terminal,
            BurnConsent::DevelopmentOnly,
            &mut EntropyRng(&OsEntropy),
            now(),
        )?;
        Ok(entry)
    }

    fn certify(&self, mut lot: Lot, station: &Path, burned: u32) -> Result<()> {
        let key = setup::load_public(&station.join(setup::PUBLIC_FILE))?;
        // A station that was restored counts too few units, so its quota never shrinks.
        let quota = lot
            .firmware()
            .station(key.station_id())
            .map_or(burned, |it| it.quota())
            .saturating_add(QUOTA_STEP);
        lot.certify(&self.factory_key()?, key, quota, now().plus_millis(TERM_MILLIS), now())?;
        Ok(setup::equip(station, lot.firmware(), self.cluster)?)
    }

    fn factory_key(&self) -> Result<FactoryKey> {
        Ok(load_factory_key(&self.factory.join(FACTORY_KEY_FILE))?)
    }
}

fn name_suffix(fingerprint: &Fingerprint) -> String {
    format!("={}", joined(fingerprint.components().iter().map(Component::kind), "+"))
}

impl<'f> Entry<'f> {
    pub fn open(dir: PathBuf, fingerprint: &'f Fingerprint) -> Result<Self> {
        secret_folder(&dir.join("terminals"))?;
        Ok(Entry { station: Station::open(&dir, now())?, dir, fingerprint })
    }

    fn file(&self, extension: &str) -> PathBuf {
        self.dir
            .join("terminals")
            .join(String::from(self.station.hardware_tag(self.fingerprint)))
            .with_extension(extension)
    }

    pub fn device(&self) -> Option<DeviceId> {
        self.station.unit_of(self.fingerprint).map(|unit| unit.device)
    }

    pub fn record(&self) -> Result<Zeroizing<Vec<u8>>> {
        read_bytes(&self.file("record"))
    }

    pub fn holder(&self) -> Result<Option<Holder>> {
        Some(self.file("toml")).filter(|file| file.exists()).map(|file| load_toml(&file)).transpose()
    }

    pub fn set_holder(&self, holder: &Holder) -> Result<()> {
        write_secret(&self.file("toml"), toml::to_string(holder)?.as_bytes())
    }

    /// The manifest that lists the entry's unit.
    pub fn manifest(&mut self) -> Result<Manifest> {
        let unit = self.station.unit_of(self.fingerprint).context("the terminal has no unit")?.unit;
        let rng = &mut EntropyRng(&OsEntropy);
        Ok(match self.station.ledger().units().get(&unit).and_then(|unit| unit.manifest) {
            Some(number) => self.station.export_again(number, rng)?.manifest,
            None => self.station.export(rng, now())?.manifest,
        })
    }
}
