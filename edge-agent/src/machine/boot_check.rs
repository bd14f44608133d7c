//! The boot check, a pure function that verifies that the OTP record was provisioned for this board.
//!
//! If the record cannot be decrypted, the terminal has no key (protocol.md rule 25). It can then only report a digest
//! of the record, using a key of its lot. If the record decrypts but too much of the hardware has changed, the terminal
//! has its key but is restricted.

use super::effects::Standing;
use super::unread::HardwareSource;
use events::identity::fingerprint::{Component, Fingerprint};
use events::identity::key::{DeviceKey, PreSharedKey, PublicKey};
use events::identity::lot::{LotFirmware, TamperKey};
use events::identity::nkey::NatsKey;
use events::identity::otp::{FuseSecret, OpenedRecord, OtpError, OtpRecord, record_digest};
use events::ids::{DeviceId, LotId, RecordDigest};
use events::vocabulary::provisioning::ComponentDigest;
use events::vocabulary::rejection::TamperReason;
use events::vocabulary::shared::ComponentKind;
use protocol::envelope::TamperReport;
use std::fmt;

/// The terminal's identity, derived from a decrypted record. The seed itself is erased immediately.
#[derive(Clone, Debug)]
pub struct Identity {
    pub device: DeviceId,
    pub(super) key: DeviceKey,
    pub(super) pre_shared_key: PreSharedKey,
    nats_key: NatsKey,
    /// Digests of the components as they are now.
    pub(super) components: Vec<ComponentDigest>,
}

/// The result of the boot check.
#[derive(Clone, Debug)]
pub struct BootCheck {
    pub standing: Standing,
    pub lot: LotId,
    /// Digest of the bytes at the record's location, whether or not they are a valid record.
    pub record: RecordDigest,
    /// Why the terminal is restricted.
    pub reason: Option<TamperReason>,
    /// Components that differ or are missing. The lot's threshold may tolerate some.
    pub mismatched: Vec<ComponentKind>,
    /// `None` if the record cannot be decrypted.
    pub(super) identity: Option<Identity>,
    /// The hardware that could not be read, see `unread.rs`.
    pub(super) unread: Vec<HardwareSource>,
    pub(super) awaits_hardware: bool,
    /// The record uses the `seed` profile, and the secret that decrypts it is missing.
    pub(super) wants_fuse_secret: bool,
    tamper_key: TamperKey,
    pub(super) explained: String,
}

/// Checks `record`, the bytes where the OTP record should be, against the components that could be read.
#[must_use]
pub fn boot_check(
    record: Option<&[u8]>,
    firmware: &LotFirmware,
    fuse_secret: Option<&FuseSecret>,
    components: Vec<Component>,
) -> BootCheck {
    let missing = |kind: &ComponentKind| !components.iter().any(|component| component.kind() == *kind);
    let missing_required: Vec<_> = firmware.policy.required().iter().copied().filter(missing).collect();
    match open(record, firmware, fuse_secret, components) {
        Ok(opened) => BootCheck::of_opened(opened, record, firmware),
        Err(error) => BootCheck {
            mismatched: missing_required,
            explained: error.to_string(),
            wants_fuse_secret: error == OtpError::FuseSecret && fuse_secret.is_none(),
            ..BootCheck::restricted(error.tamper_reason(), record, firmware)
        },
    }
}

/// The decrypted record, and the digests of the current hardware.
type OpenedIdentity = (OpenedRecord, Vec<ComponentDigest>);

fn open(
    record: Option<&[u8]>,
    firmware: &LotFirmware,
    fuse_secret: Option<&FuseSecret>,
    components: Vec<Component>,
) -> Result<OpenedIdentity, OtpError> {
    let record = OtpRecord::parse(record.ok_or(OtpError::Blank)?)?;
    // With no components, or a duplicate kind, the hardware that the record is bound to cannot be present.
    let fingerprint = Fingerprint::new(components).map_err(|_| OtpError::RequiredHardware)?;
    let opened = firmware.open_record(&record, fuse_secret, &fingerprint)?;
    let digests = fingerprint.digests(&opened.seed);
    Ok((opened, digests))
}

impl BootCheck {
    /// For the messages that need no session.
    pub(crate) fn pre_shared_key(&self) -> Option<(DeviceId, &PreSharedKey)> {
        self.identity.as_ref().map(|identity| (identity.device, &identity.pre_shared_key))
    }

    fn restricted(reason: TamperReason, record: Option<&[u8]>, firmware: &LotFirmware) -> Self {
        BootCheck {
            standing: Standing::Restricted,
            lot: firmware.lot,
            record: digest_of(record),
            reason: Some(reason),
            mismatched: Vec::new(),
            identity: None,
            unread: Vec::new(),
            awaits_hardware: false,
            wants_fuse_secret: false,
            tamper_key: firmware.lot_secret.tamper_key(firmware.lot),
            explained: String::new(),
        }
    }

    fn of_opened(
        (opened, components): OpenedIdentity,
        record: Option<&[u8]>,
        firmware: &LotFirmware,
    ) -> Self {
        let key = opened.seed.device_key();
        let identity = Identity {
            device: key.public().device_id(),
            key,
            pre_shared_key: opened.seed.pre_shared_key(),
            nats_key: opened.seed.nats_key(),
            components,
        };
        let restricted = BootCheck::restricted(TamperReason::ComponentMismatch, record, firmware);
        let mismatched = opened.comparison.mismatched;
        if opened.comparison.passes {
            let (standing, reason) = (Standing::Full, None);
            return BootCheck { standing, reason, mismatched, identity: Some(identity), ..restricted };
        }
        let names: Vec<_> = mismatched.iter().map(|kind| kind.as_str()).collect();
        let explained = format!("more components differ than the lot allows: {}", names.join(", "));
        BootCheck { mismatched, explained, identity: Some(identity), ..restricted }
    }

    #[must_use]
    pub fn is_full(&self) -> bool {
        self.standing == Standing::Full
    }

    /// The device ID, if the record could be decrypted.
    #[must_use]
    pub fn device(&self) -> Option<DeviceId> {
        self.identity.as_ref().map(|identity| identity.device)
    }

    /// The device's public signing key, if the record could be decrypted.
    #[must_use]
    pub fn public_key(&self) -> Option<PublicKey> {
        self.identity.as_ref().map(|identity| identity.key.public())
    }

    /// The device's NATS login key, if the record could be decrypted.
    #[must_use]
    pub fn nats_key(&self) -> Option<&NatsKey> {
        self.identity.as_ref().map(|identity| &identity.nats_key)
    }

    /// The sealed report of a failed check.
    pub(super) fn tamper_report(&self, random: [u8; 16]) -> Vec<u8> {
        let report = TamperReport {
            lot: self.lot,
            record: self.record,
            reason: self.reason.unwrap_or(TamperReason::RecordInvalid),
            mismatched: self.mismatched.iter().fold(0, |bits, kind| bits | 1 << (*kind as u16)),
            random,
        };
        report.seal(&self.tamper_key)
    }

    /// A summary for applications and users. It contains no secrets.
    #[must_use]
    pub fn report(&self) -> BootCheckReport {
        BootCheckReport {
            standing: self.standing,
            device: self.device(),
            lot: self.lot,
            record: self.record,
            reason: self.reason,
            mismatched: self.mismatched.clone(),
            unread: self.unread.clone(),
            explained: self.explained.clone(),
        }
    }
}

/// A 240-byte record is stored in a 256-byte slot. The digest covers only the record, so that the cluster can recognize
/// it.
fn digest_of(record: Option<&[u8]>) -> RecordDigest {
    let bytes = record.unwrap_or_default();
    OtpRecord::parse(bytes).map_or_else(|_| record_digest(bytes), |record| record.digest())
}

/// The contents of `boot-check.json`.
#[derive(Clone, Debug, serde::Serialize)]
pub struct BootCheckReport {
    pub standing: Standing,
    pub device: Option<DeviceId>,
    pub lot: LotId,
    pub record: RecordDigest,
    pub reason: Option<TamperReason>,
    pub mismatched: Vec<ComponentKind>,
    /// The hardware that could not be read. If nothing else restricts the terminal, the check is repeated.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub unread: Vec<HardwareSource>,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub explained: String,
}

impl fmt::Display for BootCheckReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.standing {
            Standing::Full => writeln!(f, "boot check  full")?,
            Standing::Restricted => writeln!(f, "boot check  restricted: {}", self.explained)?,
        }
        if let Some(device) = self.device {
            writeln!(f, "device      {device}")?;
        }
        writeln!(f, "lot         {}\nrecord      {}", self.lot, self.record)?;
        let is_unread = |kind: &&ComponentKind| self.unread.contains(&HardwareSource::Component(**kind));
        let differ = self.mismatched.iter().filter(|kind| !is_unread(kind));
        let names: Vec<_> = differ.map(|kind| kind.as_str()).collect();
        if !names.is_empty() {
            writeln!(f, "differs     {}", names.join(", "))?;
        }
        if !self.unread.is_empty() {
            let names: Vec<_> = self.unread.iter().map(|source| source.as_str()).collect();
            writeln!(f, "unreadable  {}", names.join(", "))?;
        }
        Ok(())
    }
}
