//! `muster-agent hardware-key`: implements the helper commands with the terminal's own hardware key.

use super::args::{HardwareKeyArgs, KeyOperation};
use super::exit::{FAILED, Failure, USAGE};
use super::output::Output;
use crate::hardware_key::HardwareKeyConfig;
use crate::shell::config::Config;
use events::identity::hardware_key::digest_of;
use serde_json::json;
use std::path::Path;

pub async fn run(wanted: &HardwareKeyArgs, config_file: &Path, output: Output) -> Result<(), Failure> {
    let device = match wanted.tpm.clone() {
        tpm @ Some(_) => HardwareKeyConfig { tpm, ..HardwareKeyConfig::default() }.device(),
        None => Config::load(config_file).map_err(|error| Failure::new(USAGE, error))?.key_device(),
    };
    let device = device
        .ok_or_else(|| Failure::new(USAGE, "the config has no [hardware_key]; add it, or pass --tpm"))?;
    let sign = async |digest| device.sign(digest).await.map_err(|error| Failure::new(FAILED, error));
    match wanted.operation {
        KeyOperation::Public => {
            let (key, _) = sign(digest_of(b"muster public key")).await?;
            output.answer(&json!({ "key": key }), || key.to_string());
        }
        KeyOperation::Sign { digest } => {
            let signature = sign(digest.0).await?.1.to_string();
            output.answer(&json!({ "signature": signature }), || signature.clone());
        }
    }
    Ok(())
}
