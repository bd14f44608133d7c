//! Integrity protection for file headers: the last 20 bytes of a header are a tag and a checksum.
//!
//! ```text
//!   …    the header's fields
//!   tag       16   AES-256-GCM of an empty message under the file's key, nonce 12 × 0xff, associated data = all before it
//!   checksum   4   CRC-32C of all before it
//! ```
//!
//! The checksum distinguishes a damaged header from a wrong key. The tag detects a wrong key before anything else is
//! decrypted. All other nonces under a file's key begin with zero bytes, so this nonce is never reused.

use super::segment::HeaderError;
use aes_gcm::Aes256Gcm;
use aes_gcm::aead::{AeadInOut, Nonce, Tag};

/// Bytes at the end of a header that are tag and checksum.
pub(super) const PROOF_BYTES: usize = 20;

const CHECKSUM_BYTES: usize = 4;
const HEADER_NONCE: [u8; 12] = [0xff; 12];

/// Fills in tag and checksum.
pub(super) fn seal_header(aead: &Aes256Gcm, header: &mut [u8]) {
    let (said, proof) = header.split_at_mut(header.len() - PROOF_BYTES);
    let nonce = Nonce::<Aes256Gcm>::from(HEADER_NONCE);
    #[allow(clippy::expect_used, reason = "GCM seals any message below 64 GiB")]
    let tag = aead
        .encrypt_inout_detached(&nonce, said, [0u8; 0].as_mut_slice().into())
        .expect("an empty message is sealed");
    proof[..PROOF_BYTES - CHECKSUM_BYTES].copy_from_slice(&tag);
    let checksum = checksum(header);
    let at = header.len() - CHECKSUM_BYTES;
    header[at..].copy_from_slice(&checksum);
}

/// The header at the beginning of a file, which must have this magic and version.
pub(super) fn read_header<const BYTES: usize>(
    file: &[u8],
    magic: &[u8; 8],
    version: u16,
) -> Result<[u8; BYTES], HeaderError> {
    let header: [u8; BYTES] = *file.first_chunk().ok_or(HeaderError::Short)?;
    if &header[..8] != magic {
        return Err(HeaderError::Magic);
    }
    if header[BYTES - CHECKSUM_BYTES..] != checksum(&header) {
        return Err(HeaderError::Checksum);
    }
    match u16::from_le_bytes([header[8], header[9]]) {
        found if found == version => Ok(header),
        found => Err(HeaderError::UnknownVersion(found)),
    }
}

/// Whether the tag was made under this key.
pub(super) fn is_genuine(aead: &Aes256Gcm, header: &[u8]) -> bool {
    let (said, proof) = header.split_at(header.len() - PROOF_BYTES);
    let Ok(tag) = Tag::<Aes256Gcm>::try_from(&proof[..PROOF_BYTES - CHECKSUM_BYTES]) else { return false };
    let nonce = Nonce::<Aes256Gcm>::from(HEADER_NONCE);
    aead.decrypt_inout_detached(&nonce, said, [0u8; 0].as_mut_slice().into(), &tag).is_ok()
}

fn checksum(header: &[u8]) -> [u8; CHECKSUM_BYTES] {
    crc32c::crc32c(&header[..header.len() - CHECKSUM_BYTES]).to_le_bytes()
}
