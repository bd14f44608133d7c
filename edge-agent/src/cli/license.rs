//! `muster-agent license`: asks the running agent for the license token, as an app does.

use super::args::LicenseArgs;
use super::exit::{FAILED, Failure, REFUSED, UNREACHABLE};
use super::output::Output;
use crate::license::LICENSE_SOCKET;
use crate::license::client::{self, ClientError};
use crate::license::wire::Nonce;
use crate::platform::entropy::Entropy;
use crate::shell::config::{Config, ConfigError};
use events::license::proof::NONCE_BYTES;
use rand_core::Rng;
use std::path::{Path, PathBuf};

pub fn show(wanted: &LicenseArgs, config_file: &Path, output: Output) -> Result<(), Failure> {
    let nonce = wanted.nonce.unwrap_or_else(fresh_nonce);
    let socket = wanted.socket.clone().unwrap_or_else(|| socket_of(config_file));
    let answer =
        client::ask(&socket, &wanted.app, nonce).map_err(|error| Failure::new(exit_code(&error), error))?;
    output.answer(&answer, || {
        format!(
            "token    {}\nlease    until {}\nchecked  at {}\nproof    valid for this app and nonce, signed with the device key",
            answer.token, answer.expires, answer.at
        )
    });
    Ok(())
}

pub fn exit_code(error: &ClientError) -> u8 {
    match error {
        ClientError::Refused { .. } | ClientError::Mistyped(_) => REFUSED,
        ClientError::Socket { .. } => UNREACHABLE,
        ClientError::Answer(_) | ClientError::Proof(_) => FAILED,
    }
}

/// Apps may be unable to read the config, in which case they use the default socket.
pub fn socket_of(config_file: &Path) -> PathBuf {
    let config = Config::load(config_file);
    if let Err(error @ ConfigError::Parse { .. }) = &config {
        tracing::warn!(%error, "the configuration is invalid; using the default license socket");
    }
    config.map_or_else(|_| LICENSE_SOCKET.into(), |config| config.license.socket)
}

fn fresh_nonce() -> Nonce {
    let mut nonce = [0; NONCE_BYTES];
    Entropy.fill_bytes(&mut nonce);
    Nonce(nonce)
}
