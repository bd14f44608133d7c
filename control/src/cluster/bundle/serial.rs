//! The serial number counts changes, not runs or time, so that an outdated copy of the directory stays behind.

use super::{Bundle, digest};
use anyhow::Result;
use nodes_client::exit::usage;
use nodes_client::files::{read_text, write_secret};
use serde::{Deserialize, Serialize};
use std::path::Path;

#[derive(Default, Serialize, Deserialize)]
struct LastSerial {
    serial: u64,
    digest: String,
}

pub(super) fn assign<'a>(dir: &Path, bundles: impl Iterator<Item = &'a Bundle>) -> Result<u64> {
    let file = dir.join("bundle-serial.json");
    let mut last = LastSerial::default();
    if file.exists() {
        last = events::json::read(&read_text(&file)?)
            .map_err(|why| usage(format!("{}: {why}", file.display())))?;
    }
    let digest = digest(bundles.map(Bundle::digest).collect::<Result<String>>()?.as_bytes());
    if digest != last.digest {
        last = LastSerial { serial: last.serial.saturating_add(1), digest };
        write_secret(&file, &serde_json::to_vec_pretty(&last)?)?;
    }
    Ok(last.serial)
}
