//! The factory of the development cluster: one lot, one offline station, and its terminals.
//!
//! It works only on files. The station's manifest is imported later, as an operator would do.

use anyhow::{Context as _, Result};
use events::identity::fingerprint::{Component, ComponentPolicy, Fingerprint};
use events::identity::key::PublicKey;
use events::identity::lot::LotFirmware;
use events::identity::manifest::Manifest;
use events::identity::otp::{OpenedRecord, OtpRecord};
use events::ids::{DeviceId, LotId, RecordDigest};
use events::keyring::ClusterPublic;
use events::vocabulary::shared::ComponentKind;
use nodes_client::files::write_secret;
use ops_present::components::{SLOT_BYTES, read_fingerprint};
use ops_present::dirs::create_dir;
use ops_present::times::{DAY_MILLIS, now};
use platform::entropy::{Entropy, EntropyRng, OsEntropy};
use provisioning::ceremony::create_factory_key;
use provisioning::lot::{FIRMWARE_FILE, Lot};
use provisioning::otp::FileOtp;
use provisioning::station::{BurnConsent, Memory, Station, Terminal, setup};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

/// The SoC is required; one of the other two components may have been replaced.
const REQUIRED: [ComponentKind; 1] = [ComponentKind::SocSerial];
const OPTIONAL: [ComponentKind; 2] = [ComponentKind::EmmcCid, ComponentKind::MacAddress];
const THRESHOLD: u8 = 1;
/// How often provisioning progress is reported.
const TELL_EVERY: Duration = Duration::from_secs(10);

/// A provisioned lot.
pub struct BurnedLot {
    pub lot: LotId,
    /// The lot's firmware file, which is in every terminal.
    pub firmware: PathBuf,
    /// The contents of that file.
    pub lot_firmware: LotFirmware,
    /// The factory's public key, which the cluster's operator trusts.
    pub factory_key: PublicKey,
    /// The factory's directory, for the context file.
    pub factory_dir: PathBuf,
    pub terminals: Vec<BurnedTerminal>,
    pub manifests: Vec<Manifest>,
}

/// A provisioned terminal and the directory that simulates its hardware.
#[derive(Clone, Debug)]
pub struct BurnedTerminal {
    pub unit: u32,
    pub device: DeviceId,
    pub record: RecordDigest,
    /// `otp.bin` and `hardware/<kind>`.
    pub dir: PathBuf,
}

impl BurnedTerminal {
    #[must_use]
    pub fn otp(&self) -> PathBuf {
        self.dir.join("otp.bin")
    }

    /// Every component and the file that contains its value.
    #[must_use]
    pub fn components(&self) -> Vec<(ComponentKind, PathBuf)> {
        hardware_files(&self.dir)
    }

    /// A board in `dir` with other components and a copy of this terminal's OTP record.
    pub fn copy_record_to(&self, dir: &Path) -> Result<Self> {
        make_hardware(dir)?;
        let board = BurnedTerminal { dir: dir.to_owned(), ..self.clone() };
        std::fs::copy(self.otp(), board.otp()).context("copying an OTP record")?;
        Ok(board)
    }

    /// Decrypts the OTP record using the hardware in the directory, as the terminal does at boot.
    pub fn open(&self, firmware: &LotFirmware) -> Result<(OpenedRecord, Fingerprint)> {
        let slot = std::fs::read(self.otp()).with_context(|| format!("reading {}", self.otp().display()))?;
        let record = OtpRecord::parse(&slot).context("reading an OTP record")?;
        let fingerprint = read_fingerprint(&self.components())?;
        let opened = firmware.open_record(&record, None, &fingerprint).context("opening an OTP record")?;
        Ok((opened, fingerprint))
    }
}

/// Runs [`burn_lot`] on a separate thread, because provisioning mostly waits for the disk.
pub async fn burn(dir: &Path, public: &ClusterPublic, count: u32, say: &dyn Fn(&str)) -> Result<BurnedLot> {
    let (dir, public, burned) = (dir.to_owned(), public.clone(), Arc::new(AtomicU32::new(0)));
    let counter = burned.clone();
    let note = move |number| counter.store(number, Ordering::Relaxed);
    let mut burning = tokio::task::spawn_blocking(move || burn_lot(&dir, &public, count, note));
    loop {
        match tokio::time::timeout(TELL_EVERY, &mut burning).await {
            Ok(done) => return done.context("burning")?,
            Err(_elapsed) => {
                say(&format!("{} of {count} terminals are provisioned", burned.load(Ordering::Relaxed)))
            }
        }
    }
}

/// Provisions `count` terminals of a new lot in `dir`, offline, and calls `progress` after each.
pub fn burn_lot(
    dir: &Path,
    cluster: &ClusterPublic,
    count: u32,
    mut progress: impl FnMut(u32),
) -> Result<BurnedLot> {
    let rng = &mut EntropyRng(&OsEntropy);
    let factory_dir = dir.join("factory");
    let factory = create_factory_key(&factory_dir, rng)?;
    let policy = ComponentPolicy::new(REQUIRED.to_vec(), OPTIONAL.to_vec(), THRESHOLD)?;
    let mut lot = Lot::create(&factory_dir.join("lots"), &factory, "STB-7", policy, rng)?;

    let station_dir = dir.join("station");
    let station_key = setup::create(&station_dir, rng)?;
    lot.certify(&factory, station_key, count, now().plus_millis(365 * DAY_MILLIS), now())?;
    setup::equip(&station_dir, lot.firmware(), cluster)?;

    let mut station = Station::open(&station_dir, now())?;
    let terminals_dir = dir.join("terminals");
    let mut terminals = Vec::new();
    for number in 1..=count {
        let home = terminals_dir.join(format!("{number:04}"));
        terminals.push(burn_one(&mut station, home)?);
        progress(number);
    }
    let mut manifests = Vec::new();
    loop {
        let exported = station.export(rng, now())?;
        manifests.push(exported.manifest);
        if exported.left == 0 {
            break;
        }
    }
    Ok(BurnedLot {
        lot: lot.firmware().lot,
        firmware: lot.folder().join(FIRMWARE_FILE),
        lot_firmware: lot.firmware().clone(),
        factory_key: factory.public(),
        factory_dir,
        terminals,
        manifests,
    })
}

fn burn_one(station: &mut Station, dir: PathBuf) -> Result<BurnedTerminal> {
    let fingerprint = make_hardware(&dir)?;
    let mut otp = FileOtp::new(dir.join("otp.bin"), SLOT_BYTES);
    let mut terminal = Terminal { fingerprint: &fingerprint, memory: Memory::Full(&mut otp) };
    let rng = &mut EntropyRng(&OsEntropy);
    let unit = station.burn_unit(&mut terminal, BurnConsent::DevelopmentOnly, rng, now())?;
    Ok(BurnedTerminal { unit: unit.unit, device: unit.device, record: unit.record, dir })
}

/// Makes a board with new serial numbers in `dir/hardware/`.
fn make_hardware(dir: &Path) -> Result<Fingerprint> {
    create_dir(&dir.join("hardware"))?;
    let mut components = Vec::new();
    for (kind, path) in hardware_files(dir) {
        let mut serial = [0; 8];
        OsEntropy.fill(&mut serial);
        let value = data_encoding::HEXLOWER.encode(&serial);
        write_secret(&path, value.as_bytes())?;
        let component = Component::new(kind, value.as_bytes());
        components.push(component.with_context(|| format!("generating component {kind}"))?);
    }
    Ok(Fingerprint::new(components)?)
}

/// Every component of a terminal of this factory, and its file.
#[must_use]
pub fn hardware_files(dir: &Path) -> Vec<(ComponentKind, PathBuf)> {
    let kinds = REQUIRED.into_iter().chain(OPTIONAL);
    kinds.map(|kind| (kind, dir.join("hardware").join(kind.as_str()))).collect()
}
