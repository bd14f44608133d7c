//! The OTP record: the device identity that is written to one-time programmable memory (protocol.md rule 23).
//!
//! ```text
//!   0  version u8 = 1 ‖ profile u8 ‖ k u8 ‖ count u8           k: the threshold; count: components in use
//!   4  lot 4 ‖ signer (station) 4 ‖ unit u32 ‖ salt 16          all numbers little endian
//!  32  ciphertext 96: device seed 32 ‖ eight component digests of 8 (required, then optional, then zeros)
//! 128  AES-256-GCM tag 16                                       associated data: the 32 bytes before
//! 144  ECDSA P-384 signature 96 of the station                  over "muster v1 otp record" ‖ bytes 0..144
//! 240
//! ```
//!
//! Key = HKDF-SHA384(salt; lot secret ‖ fuse secret (`seed` profile only), each with its length as u16, ‖ every
//! required component as kind u8 ‖ length u16 ‖ value; info "muster v1 otp record"), 32 bytes. The nonce is zero
//! because each key is used once: every record has a random salt, and a retry after a failed write gets a new one.
//!
//! This binds the record to the hardware, but does not keep it confidential: components have 20 to 40 bits of entropy,
//! and every firmware image of a lot contains the lot secret (rule 24).

use super::fingerprint::{Comparison, ComponentPolicy, Fingerprint, compare};
use super::key::{DeviceSeed, PublicKey, Signature, StationKey};
use super::lot::LotSecret;
use crate::ids::{LotId, RecordDigest, StationId};
use crate::limits::COMPONENTS_MAX;
use crate::secret::{derive, secret_bytes};
use crate::vocabulary::provisioning::ComponentDigest;
use crate::vocabulary::rejection::TamperReason;
use crate::vocabulary::shared::{ComponentKind, plain_enum};
use aes_gcm::aead::{Aead, KeyInit, Payload};
use aes_gcm::{Aes256Gcm, Key};
use sha2::{Digest, Sha384};
use zeroize::{Zeroize, Zeroizing};

/// Bytes of a record.
pub const RECORD_BYTES: usize = 240;
/// The size of the OTP slot for a record, in bytes. The bytes after the record are blank.
pub const SLOT_BYTES: usize = 256;

const VERSION: u8 = 1;
const LABEL: &[u8] = b"muster v1 otp record";
const HEADER_BYTES: usize = 32;
const SIGNED_BYTES: usize = 144;
const DIGEST_BYTES: usize = 8;
const PLAIN_BYTES: usize = DeviceSeed::BYTES + COMPONENTS_MAX * DIGEST_BYTES;
const _: () = assert!(HEADER_BYTES + PLAIN_BYTES + 16 == SIGNED_BYTES);
const _: () = assert!(SIGNED_BYTES + Signature::BYTES == RECORD_BYTES);

plain_enum! {
    /// Where a record is stored.
    OtpProfile {
        /// The whole record is in OTP memory, and relies on that memory's read protection.
        Full = 1 => "full",
        /// A 32-byte secret in fuses, the record in ordinary storage.
        Seed = 2 => "seed",
    }
}

secret_bytes!(
    /// The secret that the `seed` profile writes to fuses. It is an input to the record's encryption key.
    FuseSecret,
    32
);

/// A well-formed record; nothing in it is verified yet.
#[derive(Clone, PartialEq, Eq)]
pub struct OtpRecord([u8; RECORD_BYTES]);

/// A record with a valid signature of its station.
#[derive(Clone, Debug)]
#[must_use]
pub struct VerifiedRecord(OtpRecord);

/// The contents of a record, and the comparison with the present hardware.
#[derive(Debug)]
pub struct OpenedRecord {
    pub seed: DeviceSeed,
    /// The digests from provisioning: required components, then optional ones.
    pub burned: Vec<ComponentDigest>,
    /// Whether this terminal passes its boot check, and which components differ from the record.
    pub comparison: Comparison,
}

/// The inputs that a station needs to create a record.
#[derive(Debug)]
pub struct SealParams<'a> {
    pub profile: OtpProfile,
    pub lot: LotId,
    pub unit: u32,
    /// Fresh and random for every provisioning attempt.
    pub salt: [u8; 16],
    pub policy: &'a ComponentPolicy,
    pub lot_secret: &'a LotSecret,
    /// Required in the `seed` profile, and not allowed in any other.
    pub fuse_secret: Option<&'a FuseSecret>,
}

/// An error from creating a record.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SealError {
    #[error("the lot requires component `{0}`, which this terminal does not report")]
    ComponentMissing(ComponentKind),
    #[error("the `seed` profile requires a fuse secret, and no other profile accepts one")]
    FuseSecret,
}

/// An error from parsing, verifying or decrypting a record.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum OtpError {
    #[error("the OTP memory is blank: this terminal was never provisioned")]
    Blank,
    #[error("expected an OTP record of 240 bytes, or up to 256 with blank padding; got {0}")]
    Length(usize),
    #[error("the bytes after the record are not blank")]
    Padding,
    #[error("no OTP record of a known version was found (the first byte is {0}): check the offset")]
    Version(u8),
    #[error("the header of the OTP record is malformed")]
    Header,
    #[error("the record is for {got}, but this firmware is for {expected}")]
    WrongLot { expected: LotId, got: LotId },
    #[error("this firmware has no certificate of station {0}, which signed the record")]
    UnknownStation(StationId),
    #[error("the station's signature on the record is invalid")]
    Signature,
    #[error("the record was created with a component policy that differs from its lot's")]
    Policy,
    #[error(
        "a `seed` profile record needs the fuse secret, and a `full` profile record must be read without one"
    )]
    FuseSecret,
    #[error("REQUIRED_HARDWARE: the record cannot be decrypted with the required components of this board")]
    RequiredHardware,
}

impl OtpError {
    /// The reason that a terminal reports to the cluster (protocol.md rule 25).
    #[must_use]
    pub fn tamper_reason(&self) -> TamperReason {
        match self {
            OtpError::Blank => TamperReason::RecordMissing,
            OtpError::RequiredHardware => TamperReason::RequiredHardware,
            OtpError::Length(_)
            | OtpError::Padding
            | OtpError::Version(_)
            | OtpError::Header
            | OtpError::WrongLot { .. }
            | OtpError::UnknownStation(_)
            | OtpError::Signature
            | OtpError::Policy
            | OtpError::FuseSecret => TamperReason::RecordInvalid,
        }
    }
}

/// The first 16 bytes of SHA-384 over the record's bytes, valid or not; for tamper reports.
#[must_use]
pub fn record_digest(bytes: &[u8]) -> RecordDigest {
    let digest = Sha384::digest(bytes);
    RecordDigest::from_bytes(std::array::from_fn(|i| digest[i]))
}

impl OtpRecord {
    /// Encrypts and signs the record of one unit. Every component that the policy names must be present.
    pub fn seal(
        params: &SealParams<'_>,
        seed: &DeviceSeed,
        fingerprint: &Fingerprint,
        station: &StationKey,
    ) -> Result<Self, SealError> {
        if let Some(missing) = params.policy.slots().find(|kind| fingerprint.find(*kind).is_none()) {
            return Err(SealError::ComponentMissing(missing));
        }
        if params.fuse_secret.is_some() != (params.profile == OtpProfile::Seed) {
            return Err(SealError::FuseSecret);
        }
        let mut bytes = [0; RECORD_BYTES];
        bytes[..HEADER_BYTES].copy_from_slice(&header(params, station.public().station_id()));
        let cipher = cipher(&params.salt, params.lot_secret, params.fuse_secret, params.policy, fingerprint);
        let plain = plaintext(seed, &slot_digests(seed, fingerprint, params.policy));
        let payload = Payload { msg: &plain[..], aad: &bytes[..HEADER_BYTES] };
        #[allow(clippy::expect_used, reason = "96 bytes are far below the limit of AES-GCM")]
        let sealed = cipher.encrypt(&[0; 12].into(), payload).expect("a short plaintext seals");
        bytes[HEADER_BYTES..SIGNED_BYTES].copy_from_slice(&sealed);
        let signature = station.sign(&signed_message(&bytes));
        bytes[SIGNED_BYTES..].copy_from_slice(signature.as_bytes());
        Ok(OtpRecord(bytes))
    }

    /// Takes a record of 240 bytes, or a slot of up to 256 whose rest is all zeros or all ones.
    pub fn parse(slot: &[u8]) -> Result<Self, OtpError> {
        if !slot.is_empty() && is_blank(slot) {
            return Err(OtpError::Blank);
        }
        if slot.len() > SLOT_BYTES {
            return Err(OtpError::Length(slot.len()));
        }
        let (bytes, padding) = slot.split_first_chunk().ok_or(OtpError::Length(slot.len()))?;
        let record = OtpRecord(*bytes);
        record.check_header()?;
        if is_blank(padding) { Ok(record) } else { Err(OtpError::Padding) }
    }

    fn check_header(&self) -> Result<(), OtpError> {
        let [version, profile, threshold, count, ..] = self.0;
        if version != VERSION {
            return Err(OtpError::Version(version));
        }
        let counts = count >= 1 && usize::from(count) <= COMPONENTS_MAX && threshold < count;
        if !counts || OtpProfile::from_number(profile).is_none() {
            return Err(OtpError::Header);
        }
        Ok(())
    }

    #[must_use]
    pub const fn as_bytes(&self) -> &[u8; RECORD_BYTES] {
        &self.0
    }

    #[must_use]
    pub fn digest(&self) -> RecordDigest {
        record_digest(&self.0)
    }

    #[must_use]
    pub fn profile(&self) -> OtpProfile {
        match self.0[1] {
            1 => OtpProfile::Full,
            // `check_header` accepts only these two values.
            _ => OtpProfile::Seed,
        }
    }

    #[must_use]
    pub fn lot(&self) -> LotId {
        LotId::from_bytes(self.field(4))
    }

    /// The station that the record names as its signer.
    #[must_use]
    pub fn station(&self) -> StationId {
        StationId::from_bytes(self.field(8))
    }

    #[must_use]
    pub fn unit(&self) -> u32 {
        u32::from_le_bytes(self.field(12))
    }

    fn field<const N: usize>(&self, at: usize) -> [u8; N] {
        std::array::from_fn(|i| self.0[at + i])
    }

    /// Verified before anything is decrypted.
    pub fn verify(&self, station: &PublicKey) -> Result<VerifiedRecord, OtpError> {
        if station.station_id() != self.station() {
            return Err(OtpError::Signature);
        }
        let signature = Signature::from_bytes(self.field(SIGNED_BYTES));
        station.verify(&signed_message(&self.0), &signature).map_err(|_| OtpError::Signature)?;
        Ok(VerifiedRecord(self.clone()))
    }
}

impl std::fmt::Debug for OtpRecord {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "OtpRecord({}, {}, unit {})", self.digest(), self.lot(), self.unit())
    }
}

impl VerifiedRecord {
    #[must_use]
    pub fn record(&self) -> &OtpRecord {
        &self.0
    }

    /// Decrypts the record with this board's hardware values. Fails with [`OtpError::RequiredHardware`] if a required
    /// component differs or is missing. Optional components that differ are listed in the comparison.
    pub fn open(
        &self,
        policy: &ComponentPolicy,
        lot_secret: &LotSecret,
        fuse_secret: Option<&FuseSecret>,
        fingerprint: &Fingerprint,
    ) -> Result<OpenedRecord, OtpError> {
        let OtpRecord(bytes) = &self.0;
        if bytes[2] != policy.threshold() || usize::from(bytes[3]) != policy.slots().count() {
            return Err(OtpError::Policy);
        }
        if fuse_secret.is_some() != (self.0.profile() == OtpProfile::Seed) {
            return Err(OtpError::FuseSecret);
        }
        if policy.required().iter().any(|kind| fingerprint.find(*kind).is_none()) {
            return Err(OtpError::RequiredHardware);
        }
        let cipher = cipher(&self.0.field(16), lot_secret, fuse_secret, policy, fingerprint);
        let payload = Payload { msg: &bytes[HEADER_BYTES..SIGNED_BYTES], aad: &bytes[..HEADER_BYTES] };
        let plain = cipher.decrypt(&[0; 12].into(), payload).map_err(|_| OtpError::RequiredHardware)?;
        Ok(opened(&Zeroizing::new(plain), policy, fingerprint))
    }
}

fn opened(plain: &[u8], policy: &ComponentPolicy, fingerprint: &Fingerprint) -> OpenedRecord {
    let (seed, slots) = plain.split_at(DeviceSeed::BYTES);
    let seed = DeviceSeed::from_bytes(std::array::from_fn(|i| seed[i]));
    let (digests, _) = slots.as_chunks::<DIGEST_BYTES>();
    let burned: Vec<_> =
        policy.slots().zip(digests).map(|(kind, &digest)| ComponentDigest { kind, digest }).collect();
    let comparison = compare(&burned, &fingerprint.digests(&seed), policy);
    OpenedRecord { seed, burned, comparison }
}

fn header(params: &SealParams<'_>, station: StationId) -> [u8; HEADER_BYTES] {
    let mut bytes = [0; HEADER_BYTES];
    // At most eight components, which the policy enforces.
    let count = params.policy.slots().count() as u8;
    bytes[..4].copy_from_slice(&[VERSION, params.profile as u8, params.policy.threshold(), count]);
    bytes[4..8].copy_from_slice(params.lot.as_bytes());
    bytes[8..12].copy_from_slice(station.as_bytes());
    bytes[12..16].copy_from_slice(&params.unit.to_le_bytes());
    bytes[16..].copy_from_slice(&params.salt);
    bytes
}

fn signed_message(bytes: &[u8; RECORD_BYTES]) -> Vec<u8> {
    [LABEL, &bytes[..SIGNED_BYTES]].concat()
}

fn slot_digests(
    seed: &DeviceSeed,
    fingerprint: &Fingerprint,
    policy: &ComponentPolicy,
) -> Vec<ComponentDigest> {
    let digests = fingerprint.digests(seed);
    policy.slots().filter_map(|kind| digests.iter().find(|digest| digest.kind == kind).copied()).collect()
}

fn plaintext(seed: &DeviceSeed, digests: &[ComponentDigest]) -> Zeroizing<[u8; PLAIN_BYTES]> {
    let mut plain = Zeroizing::new([0; PLAIN_BYTES]);
    let (seed_part, slots) = plain.split_at_mut(DeviceSeed::BYTES);
    seed_part.copy_from_slice(seed.as_bytes());
    for (slot, component) in slots.as_chunks_mut::<DIGEST_BYTES>().0.iter_mut().zip(digests) {
        *slot = component.digest;
    }
    plain
}

/// The cipher, whose key depends on the lot, the fuses and the required components.
fn cipher(
    salt: &[u8; 16],
    lot_secret: &LotSecret,
    fuse_secret: Option<&FuseSecret>,
    policy: &ComponentPolicy,
    fingerprint: &Fingerprint,
) -> Aes256Gcm {
    // Preallocate the full size, because a growing buffer would leave unwiped copies.
    let mut material = Zeroizing::new(Vec::with_capacity(1024));
    let secrets = [Some(lot_secret.as_bytes()), fuse_secret.map(FuseSecret::as_bytes)];
    for secret in secrets.into_iter().flatten() {
        material.extend_from_slice(&(secret.len() as u16).to_le_bytes());
        material.extend_from_slice(secret);
    }
    for component in policy.required().iter().filter_map(|kind| fingerprint.find(*kind)) {
        material.extend_from_slice(&component.encode());
    }
    let mut key = Key::<Aes256Gcm>::default();
    derive(salt, &material, &[LABEL], &mut key);
    let cipher = Aes256Gcm::new(&key);
    key.zeroize();
    cipher
}

/// All zeros or all ones, as in unprogrammed memory. An empty slice is blank too.
fn is_blank(bytes: &[u8]) -> bool {
    bytes.iter().all(|byte| *byte == 0) || bytes.iter().all(|byte| *byte == 0xff)
}

#[cfg(test)]
mod tests;
