//! The serial number counts changes. An outdated copy of the directory can count past the current one, so each number also
//! has a digest.

use super::{Bundle, digest};
use anyhow::Result;
use nodes_client::exit::usage;
use nodes_client::files::{read_text, write_secret};
use serde::{Deserialize, Serialize};
use std::path::Path;

const DIGESTS_MAX: usize = 200;

/// Rises whenever any bundle of the cluster changes. The number is 0 before version 0.4.0.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Serial {
    pub number: u64,
    /// Of the cluster's bundles at this number and the earlier ones.
    digests: Vec<String>,
}

impl Serial {
    /// Whether it comes from the same directory as `earlier`, after further changes.
    #[must_use]
    pub fn follows(&self, earlier: &Serial) -> bool {
        self.number > earlier.number
            && self
                .digests
                .get((self.number - earlier.number) as usize)
                .is_none_or(|it| Some(it) == earlier.digests.first())
    }

    pub(super) fn assign<'a>(dir: &Path, bundles: impl Iterator<Item = &'a Bundle>) -> Result<Serial> {
        let file = dir.join("bundle-serial.json");
        let mut serial = Serial::default();
        if file.exists() {
            serial = events::json::read(&read_text(&file)?)
                .map_err(|why| usage(format!("{}: {why}", file.display())))?;
        }
        let digest = digest(&zeroize::Zeroizing::new(serde_json::to_vec(&Vec::from_iter(bundles))?));
        if serial.digests.first() != Some(&digest) {
            serial.number = serial.number.saturating_add(1);
            serial.digests.insert(0, digest);
            serial.digests.truncate(DIGESTS_MAX);
            write_secret(&file, &serde_json::to_vec_pretty(&serial)?)?;
        }
        Ok(serial)
    }
}
