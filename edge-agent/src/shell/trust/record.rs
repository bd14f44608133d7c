//! The bundles on flash, in `state_dir/trust`. They are kept in two copies like the state, but separately from it, so
//! that an older agent leaves them alone.

use crate::platform::flash::FolderFlash;
use crate::platform::reserve::{is_full, with_reserve};
use crate::platform::state_file::{self, StateFile};
use crate::shell::config::Config;
use events::keyring::ClusterPublic;
use fileio::atomic_file::{replace, sync_folder_of};
use fileio::text_file::read_bytes;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use std::path::{Path, PathBuf};
use std::{fs, io};

/// The cause of the last refusal, for `status` and `doctor`.
const REFUSAL: &str = "refused.txt";

/// Later versions may only append fields.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Record {
    pub latest: Option<Accepted>,
    /// A bundle whose signers a software update has removed. It applies again if that update is rolled back.
    pub shelved: Option<Accepted>,
    /// The last endpoints that worked. `None` stands for those of the firmware.
    pub proven: Option<Proven>,
}

#[derive(Clone, Serialize, Deserialize)]
pub struct Accepted {
    pub bundle: Vec<u8>,
    /// The firmware's settings at that time.
    pub firmware: FirmwareDigests,
}

#[derive(Clone, Serialize, Deserialize)]
pub struct Proven {
    pub bundle: Vec<u8>,
    pub overrides: Overrides,
}

/// Which settings of the firmware a bundle replaces.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub struct Overrides {
    pub keys: bool,
    pub urls: bool,
    pub authorities: bool,
}

#[derive(Clone, Copy, Serialize, Deserialize)]
pub struct FirmwareDigests {
    keys: [u8; 32],
    urls: [u8; 32],
    authorities: [u8; 32],
}

impl FirmwareDigests {
    pub fn of(config: &Config, cluster: &ClusterPublic) -> Self {
        let keys =
            [cluster.cluster_key.key, cluster.license_key, cluster.checkpoint_key].map(|key| *key.as_bytes());
        let authorities =
            config.nats.ca_file.as_deref().and_then(|file| read_bytes(file).ok()).unwrap_or_default();
        let digest = |bytes: &[u8]| Sha256::digest(bytes).into();
        FirmwareDigests {
            keys: digest(keys.as_flattened()),
            urls: digest(config.nats.url.to_string().as_bytes()),
            authorities: digest(&authorities),
        }
    }

    /// A bundle replaces only the settings that no software update has changed since it was accepted.
    pub fn unchanged_in(&self, now: &FirmwareDigests) -> Overrides {
        Overrides {
            keys: self.keys == now.keys,
            urls: self.urls == now.urls,
            authorities: self.authorities == now.authorities,
        }
    }
}

pub fn folder(config: &Config) -> PathBuf {
    config.state_dir.join("trust")
}

impl Record {
    pub fn read(folder: &Path) -> io::Result<Self> {
        let flash = match FolderFlash::existing(folder) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Record::default()),
            flash => flash?,
        };
        let found = state_file::read_only(&flash).map_err(io::Error::other)?;
        for file in found.damaged {
            tracing::warn!(file, "a copy of the stored trust bundle is damaged");
        }
        Ok(found.payload.and_then(|payload| postcard::from_bytes(&payload).ok()).unwrap_or_default())
    }

    pub fn write(&self, config: &Config) -> io::Result<()> {
        with_reserve(&config.state_dir, || self.write_to(&folder(config)), is_full)
    }

    fn write_to(&self, folder: &Path) -> io::Result<()> {
        let (mut file, _) = StateFile::open(FolderFlash::open(folder)?).map_err(io::Error::other)?;
        sync_folder_of(folder)?;
        let payload = postcard::to_vec(self).map_err(io::Error::other)?;
        file.save(&payload).map_err(|error| match error.lacks_space() {
            true => io::Error::new(io::ErrorKind::StorageFull, error),
            false => io::Error::other(error),
        })?;
        // Replace the other copy too, so that one bad sector cannot bring revoked keys back.
        if let Err(error) = file.save(&payload) {
            tracing::warn!(%error, "cannot write the second copy of the trust bundle");
        }
        Ok(())
    }
}

pub fn read_refusal(folder: &Path) -> Option<String> {
    fs::read_to_string(folder.join(REFUSAL)).ok()
}

pub fn write_refusal(folder: &Path, why: Option<&str>) -> io::Result<()> {
    match why {
        _ if read_refusal(folder).as_deref() == why => Ok(()),
        Some(why) => {
            FolderFlash::open(folder).and_then(|_| replace(&folder.join(REFUSAL), why.as_bytes(), 0o600))
        }
        None => fs::remove_file(folder.join(REFUSAL)),
    }
}
