//! The four commands of a TPM 2.0 that a signature needs (TPM 2.0 Library, part 3). All numbers are big endian.
//!
//! The key is a primary key of the endorsement hierarchy. The TPM derives it from its seed and [`template`] each time, so it needs
//! no storage and survives `TPM2_Clear`. A change of the template would change the key of every terminal.

use events::identity::hardware_key::{HardwareKey, HardwareSignature, MessageDigest};
use std::fs::File;
use std::io::{self, Read, Write};
use std::os::fd::OwnedFd;
use std::os::unix::fs::FileTypeExt as _;
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::time::Duration;

const NO_SESSIONS: u16 = 0x8001;
const SESSIONS: u16 = 0x8002;
const CREATE_PRIMARY: u32 = 0x131;
const STARTUP: u32 = 0x144;
const SIGN: u32 = 0x15d;
const FLUSH_CONTEXT: u32 = 0x165;
const ENDORSEMENT: u32 = 0x4000_000b;
/// One session with the empty password: size, `TPM_RS_PW`, no nonce, no attributes, no password.
const EMPTY_PASSWORD: [u8; 13] = [0, 0, 0, 9, 0x40, 0, 0, 9, 0, 0, 0, 0, 0];
/// The scheme of the key, and no ticket: `TPM_ALG_NULL`, `TPM_ST_HASHCHECK`, `TPM_RH_NULL`, no digest.
const KEY_SCHEME_WITHOUT_TICKET: [u8; 10] = [0, 0x10, 0x80, 0x24, 0x40, 0, 0, 7, 0, 0];

const NOT_STARTED: u32 = 0x100;
/// The warnings `MEMORY`, `YIELDED`, `CANCELED`, `TESTING`, `NV_RATE`, `RETRY` and `NV_UNAVAILABLE`.
const BUSY: [u32; 7] = [0x904, 0x908, 0x909, 0x90a, 0x920, 0x922, 0x923];
const BUSY_PAUSE: Duration = Duration::from_millis(50);
const ATTEMPTS_MAX: u32 = 40;
const HEADER_BYTES: usize = 10;
const RESPONSE_BYTES_MAX: usize = 4096;

#[derive(Debug, thiserror::Error)]
pub enum TpmError {
    #[error("{0}{advice}", advice = access_advice(.0))]
    Io(#[from] io::Error),
    #[error("this is neither a character device nor a socket")]
    NoDevice,
    #[error("it returned error code {0:#x}{meaning}", meaning = meaning(*.0))]
    Code(u32),
    #[error("its response is malformed; a TPM 2.0 is required")]
    Malformed,
}

fn access_advice(error: &io::Error) -> &'static str {
    match error.kind() {
        io::ErrorKind::PermissionDenied => "; give the agent's user access to it (often the group `tss`)",
        io::ErrorKind::NotFound => "; check that its driver is loaded",
        _ => "",
    }
}

const fn meaning(code: u32) -> &'static str {
    match code {
        0xa | 0x1e => ": it appears to be a TPM 1.2, but a TPM 2.0 is required",
        0x101 => ": it has failed its self-test",
        0x185 => ": the endorsement hierarchy is disabled in the firmware settings",
        0x902 => ": it has no room for another key; use /dev/tpmrm0 instead of /dev/tpm0, or restart the TPM",
        0x98e | 0x9a2 => ": the endorsement hierarchy has a password; use a helper command that knows it",
        _ => "",
    }
}

pub(super) struct Tpm(File);

impl Tpm {
    pub fn open(path: &Path, timeout: Duration) -> Result<Self, TpmError> {
        let kind = std::fs::metadata(path)?.file_type();
        if kind.is_socket() {
            let socket = UnixStream::connect(path)?;
            // Longer than the caller's timeout, so that a slow TPM still receives the command to free the key.
            socket.set_read_timeout(Some(timeout * 8))?;
            return Ok(Tpm(OwnedFd::from(socket).into()));
        }
        // Writing a command to anything else would destroy its contents.
        kind.is_char_device().then_some(()).ok_or(TpmError::NoDevice)?;
        Ok(Tpm(File::options().read(true).write(true).open(path)?))
    }

    pub fn sign(&mut self, digest: &MessageDigest) -> Result<(HardwareKey, HardwareSignature), TpmError> {
        let (no_secrets, nothing_else) = (sized(&[0; 4]), [0; 6]);
        let create = [
            &ENDORSEMENT.to_be_bytes(),
            &EMPTY_PASSWORD[..],
            &no_secrets,
            &sized(&template()),
            &nothing_else,
        ];
        let created = self.call(SESSIONS, CREATE_PRIMARY, &create)?;
        let handle = created.get(..4).ok_or(TpmError::Malformed)?;
        let signed =
            self.call(SESSIONS, SIGN, &[handle, &EMPTY_PASSWORD, &sized(digest), &KEY_SCHEME_WITHOUT_TICKET]);
        // Free the key explicitly. The kernel's resource manager would do it too, but a TPM without one has room for
        // only three.
        let _freed = self.call(NO_SESSIONS, FLUSH_CONTEXT, &[handle]);
        // The point follows the handle, the size of the parameters, the size of the public area, and its fixed fields.
        let point = created.get(10 + FIXED_FIELDS.len()..).and_then(two_numbers);
        let key = point.and_then(|point| HardwareKey::from_bytes(&[&[4], &point[..]].concat()));
        // The signature follows the size of the parameters and two algorithm IDs.
        let signature = signed?.get(8..).and_then(two_numbers);
        key.zip(signature.and_then(|both| HardwareSignature::normalized(&both).ok()))
            .ok_or(TpmError::Malformed)
    }

    /// Sends a command, and returns the response without its header.
    fn call(&mut self, tag: u16, command: u32, parts: &[&[u8]]) -> Result<Vec<u8>, TpmError> {
        let mut code = 0;
        for _ in 0..ATTEMPTS_MAX {
            let body;
            (code, body) = self.exchange(tag, command, &parts.concat())?;
            match code {
                0 => return Ok(body),
                // The firmware or the kernel has usually started the TPM already.
                NOT_STARTED => drop(self.exchange(NO_SESSIONS, STARTUP, &[0, 0])?),
                _ if BUSY.contains(&code) => std::thread::sleep(BUSY_PAUSE),
                _ => break,
            }
        }
        Err(TpmError::Code(code))
    }

    /// A TPM device requires the whole command in a single write.
    fn exchange(&mut self, tag: u16, command: u32, body: &[u8]) -> Result<(u32, Vec<u8>), TpmError> {
        let size = (HEADER_BYTES + body.len()) as u32;
        self.0.write_all(
            &[&tag.to_be_bytes()[..], &size.to_be_bytes(), &command.to_be_bytes(), body].concat(),
        )?;
        let (mut response, mut length) = (vec![0; RESPONSE_BYTES_MAX], 0);
        loop {
            match self.0.read(&mut response[length..])? {
                0 => return Err(TpmError::Malformed),
                read => length += read,
            }
            let Some((&[_, _, a, b, c, d, e, f, g, h], body)) = response[..length].split_first_chunk() else {
                continue;
            };
            if length >= u32::from_be_bytes([a, b, c, d]) as usize {
                return Ok((u32::from_be_bytes([e, f, g, h]), body.to_vec()));
            }
        }
    }
}

/// The public area up to its point.
const FIXED_FIELDS: [u8; 20] = [
    0, 0x23, // ECC
    0, 0x0b, // named with SHA-256
    // sign, noDA, userWithAuth, sensitiveDataOrigin, fixedParent, fixedTPM. Without noDA, power cuts would count as wrong
    // passwords and lock the key.
    0, 0x04, 0x04, 0x72, 0, 0, // no policy
    0, 0x10, // no symmetric cipher
    0, 0x18, 0, 0x0b, // ECDSA with SHA-256
    0, 0x03, // P-256
    0, 0x10, // no key derivation
];

/// The key template. A fixed string in place of the public point makes this key differ from those of other programs.
fn template() -> Vec<u8> {
    [&FIXED_FIELDS[..], &sized(b"muster v1 hardware key"), &sized(&[])].concat()
}

fn sized(bytes: &[u8]) -> Vec<u8> {
    [&(bytes.len() as u16).to_be_bytes(), bytes].concat()
}

/// Parses two length-prefixed numbers, and pads each to 32 bytes. A TPM may omit leading zeros.
fn two_numbers(mut bytes: &[u8]) -> Option<[u8; 64]> {
    let mut both = [0; 64];
    for half in both.chunks_mut(32) {
        let (size, rest) = bytes.split_first_chunk()?;
        let (number, rest) = rest.split_at_checked(u16::from_be_bytes(*size).into())?;
        half[32usize.checked_sub(number.len())?..].copy_from_slice(number);
        bytes = rest;
    }
    Some(both)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn short_numbers_are_padded_and_long_or_truncated_ones_are_rejected() {
        let both = two_numbers(&[sized(&[7; 31]), sized(&[8; 32])].concat()).unwrap();
        assert_eq!((both[0], both[1], both[32]), (0, 7, 8));
        assert_eq!(two_numbers(&[sized(&[7; 33]), sized(&[8; 32])].concat()), None);
        assert_eq!(two_numbers(&[sized(&[7; 32]), vec![0, 32, 8]].concat()), None);
    }

    #[test]
    fn temporary_warnings_are_retried_and_an_error_is_not() {
        let (ours, mut chip) = UnixStream::pair().unwrap();
        std::thread::spawn(move || {
            for code in [0x904_u32, 0x909, 0x920, 0x923, 0x101, 0] {
                chip.read_exact(&mut [0; HEADER_BYTES])?;
                chip.write_all(&[&[0x80, 1, 0, 0, 0, 10][..], &code.to_be_bytes()].concat())?;
            }
            io::Result::Ok(())
        });
        std::assert_matches!(
            Tpm(OwnedFd::from(ours).into()).call(SESSIONS, SIGN, &[]),
            Err(TpmError::Code(0x101))
        );
    }

    #[test]
    fn an_ordinary_file_is_not_written_to() {
        let file = tempfile::NamedTempFile::new().unwrap();
        assert!(matches!(Tpm::open(file.path(), BUSY_PAUSE), Err(TpmError::NoDevice)));
    }
}
