//! Reads the hardware key of the connected terminal through a helper command, before the terminal is provisioned.

use super::Station;
use crate::files::{FileError, read_public, replace_secret};
use crate::otp::Board;
use data_encoding::HEXLOWER;
use events::identity::fingerprint::Fingerprint;
use events::identity::hardware_key::{HardwareKey, HardwareSignature, digest_of, parse_helper_output};
use rand_core::CryptoRng;
use std::path::Path;
use std::str::FromStr;

/// A line for each terminal: the start of its key, and the tag of its components.
const KEYS_FILE: &str = "hardware-keys";
const KEY_DIGITS_KEPT: usize = 26;

/// Why a terminal could not be bound to a hardware key. Nothing was written to its OTP memory.
#[derive(Debug, thiserror::Error)]
pub enum HardwareKeyError {
    #[error("the hardware key's command `{command}`: {why}")]
    Command { command: &'static str, why: String },
    #[error(
        "the signature of the hardware key does not match its public key: `sign` must sign the digest \
         without hashing it again"
    )]
    WrongSignature,
    #[error(
        "another terminal had the same hardware key: the command must use the chip of each terminal, and not a key of the \
         station or of a firmware image"
    )]
    SameKey,
    #[error(transparent)]
    File(#[from] FileError),
}

impl Station {
    /// Runs `helper public` and `helper sign` in `shell`, and returns the key if it signed a random challenge. `dir` is the
    /// station's directory.
    pub fn read_hardware_key(
        &self,
        dir: &Path,
        (shell, helper): (&Board, &str),
        fingerprint: &Fingerprint,
        rng: &mut impl CryptoRng,
    ) -> Result<HardwareKey, HardwareKeyError> {
        let mut challenge = [0; 32];
        rng.fill_bytes(&mut challenge);
        let digest = digest_of(&[&b"muster v1 hardware key test\0"[..], &challenge].concat());
        let key: HardwareKey = run(shell, helper, "public", "")?;
        let signature: HardwareSignature = run(shell, helper, "sign", &HEXLOWER.encode(&digest))?;
        key.verify_digest(&digest, &signature).map_err(|_| HardwareKeyError::WrongSignature)?;

        let file = dir.join(KEYS_FILE);
        let known = if file.exists() { read_public(&file)? } else { Vec::new() };
        let start = format!("{:.KEY_DIGITS_KEPT$} ", key.to_string());
        let line = format!("{start}{}\n", String::from(self.hardware_tag(fingerprint)));
        match known.split_inclusive(|byte| *byte == b'\n').find(|known| known.starts_with(start.as_bytes())) {
            Some(known) if known != line.as_bytes() => return Err(HardwareKeyError::SameKey),
            Some(_) => {}
            None => replace_secret(&file, &[&known, line.as_bytes()].concat())?,
        }
        Ok(key)
    }
}

fn run<T: FromStr<Err = &'static str>>(
    shell: &Board,
    helper: &str,
    command: &'static str,
    argument: &str,
) -> Result<T, HardwareKeyError> {
    let output =
        shell.output_of(&format!("{helper} {command} {argument}")).map_err(|error| error.to_string());
    let result = output.and_then(|text| {
        parse_helper_output(text.as_bytes())
            .map_err(|expected| format!("it printed an unusable result: {expected}"))
    });
    result.map_err(|why| HardwareKeyError::Command { command, why })
}
