//! Decides which identity a terminal has, and creates one if it has none. It changes nothing on the terminal.

use super::hardware::Hardware;
use super::settings::{CONFIG_FILE, RECORD_FILE, Settings};
use super::stations::{Entry, Holder};
use super::terminal::Shell;
use super::{Enrollment, Request};
use anyhow::{Context as _, Result, bail, ensure};
use events::ids::DeviceId;
use std::path::PathBuf;
use zeroize::Zeroizing;

/// The exit statuses of `muster-agent boot-check`.
const PASSES: &str = "0";
const FAILS: &str = "5";

pub(super) struct Identity {
    pub device: DeviceId,
    pub label: String,
    pub hardware: Hardware,
    pub station: PathBuf,
    pub record: Zeroizing<Vec<u8>>,
    pub lot_file: Zeroizing<String>,
    pub is_new: bool,
}

impl Enrollment {
    /// Returns once the cluster knows the device.
    pub(super) fn identify(&self, shell: &Shell, request: &Request, settings: &Settings) -> Result<Identity> {
        let stored = shell.read(RECORD_FILE)?;
        let stored = stored.as_ref().map(|record| record.as_slice());
        let (hardware, is_valid) = self.hardware_of(shell, settings)?;
        let label = request.label.clone().or_else(|| request.default_label(shell)).context("pass --label")?;

        let stations = self.stations()?;
        let fingerprint = &hardware.fingerprint;
        let known = stations.find(fingerprint)?;
        let is_new = known.is_none() && !is_valid;
        let mut entry = match known {
            Some(entry) => entry,
            None if is_valid => {
                let entry = stations.find_signer(fingerprint, stored.unwrap_or_default())?;
                stations.provision(entry.context(HAS_OTHER_IDENTITY)?, stored)?
            }
            None => {
                self.require_free_label(&label, None)?;
                let sku =
                    self.options.sku.clone().or_else(|| Some(format!("linux-{}", shell.fact("machine")?)));
                stations.provision(stations.entry_for(&sku.context("pass --sku")?, fingerprint)?, None)?
            }
        };
        let (device, record) = (entry.device().context("the station has no unit for it")?, entry.record()?);
        let is_installed = stored == Some(&record);
        ensure!(is_installed || !is_valid, HAS_OTHER_IDENTITY);
        self.claim(&entry, device, request, is_installed)?;
        let label = self.register(&mut entry, device, label, request.label.is_some())?;
        let (lot_file, station) = (entry.station.firmware().to_json(), entry.dir);
        Ok(Identity { device, label, hardware, station, record, lot_file, is_new })
    }

    /// Also returns whether the terminal passes its boot check, with the record that this command manages.
    fn hardware_of(&self, shell: &Shell, settings: &Settings) -> Result<(Hardware, bool)> {
        if let Some(record) = settings.record_file() {
            let check = shell.call(&["check_identity"])?;
            if record == RECORD_FILE {
                let configured = settings.components().and_then(|files| Hardware::read(shell, files).ok());
                match configured {
                    Some(hardware)
                        if check == PASSES || self.stations()?.find(&hardware.fingerprint)?.is_some() =>
                    {
                        return Ok((hardware, check == PASSES));
                    }
                    _ => {}
                }
            }
            ensure!(check != PASSES, HAS_OTHER_IDENTITY);
            if record != RECORD_FILE && (check != FAILS || settings.uses_fuses()) {
                bail!(
                    "its {CONFIG_FILE} is from another setup, and does not work. Repair it with `muster-agent doctor`, or move it away"
                );
            }
        }
        let hardware = match self.options.components.as_slice() {
            [] => Hardware::detect(shell)?,
            named => Hardware::check(shell, named)?,
        };
        Ok((hardware, false))
    }

    /// Two terminals with the same hardware values would share one identity, and be taken for clones.
    fn claim(
        &self,
        entry: &Entry<'_>,
        device: DeviceId,
        request: &Request,
        is_installed: bool,
    ) -> Result<()> {
        let address = request.address();
        match entry.holder()?.filter(|_| !self.options.is_same_terminal) {
            Some(holder) if holder.address != address || holder.has_received_record && !is_installed => {
                bail!(
                    "it has the same hardware values as {device}, which was added as {}. If that terminal was reinstalled or \
                 has a new address, pass --same-terminal. Otherwise give this one its own UUID and MAC address, or pass \
                 --component",
                    holder.address
                )
            }
            _ => entry.set_holder(&Holder { address: address.to_owned(), has_received_record: is_installed }),
        }
    }
}

const HAS_OTHER_IDENTITY: &str =
    "it has a valid identity from a factory or another cluster directory, which is never overwritten";
