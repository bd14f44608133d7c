//! Distinguishes hardware that the boot check could not read from hardware that differs. Only a difference is evidence
//! of tampering: a driver may not be probed yet, udev may not have set permissions yet, or a memory chip may be busy.
//! The terminal is restricted in both cases, so unplugging a part gains an attacker nothing.

use super::boot_check::BootCheck;
use events::identity::fingerprint::ComponentPolicy;
use events::vocabulary::rejection::TamperReason;
use events::vocabulary::shared::ComponentKind;

/// One part of the hardware that the boot check reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HardwareSource {
    Record,
    FuseSecret,
    Component(ComponentKind),
}

impl HardwareSource {
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            HardwareSource::Record => "otp-record",
            HardwareSource::FuseSecret => "fuse-secret",
            HardwareSource::Component(kind) => kind.as_str(),
        }
    }
}

impl serde::Serialize for HardwareSource {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.as_str())
    }
}

impl BootCheck {
    /// Records which parts are missing from this check only because they could not be read.
    #[must_use]
    pub fn with_unread(mut self, unread: Vec<HardwareSource>, policy: &ComponentPolicy) -> Self {
        self.awaits_hardware = !self.is_full() && could_pass(&self, &unread, policy);
        if self.awaits_hardware {
            // Everything that could be read matches, so the unreadable parts are the only known cause. Do not report
            // unreadable memory as blank.
            let names: Vec<_> = unread.iter().map(|source| source.as_str()).collect();
            self.explained = format!("cannot read {}", names.join(", "));
        }
        self.unread = unread;
        self
    }

    /// Whether only unreadable hardware restricts the terminal. The check must then be repeated, and nothing is
    /// reported.
    #[must_use]
    pub fn awaits_hardware(&self) -> bool {
        self.awaits_hardware
    }

    #[must_use]
    pub fn unread(&self) -> &[HardwareSource] {
        &self.unread
    }
}

/// Whether the check would pass if all unreadable parts were right.
fn could_pass(check: &BootCheck, unread: &[HardwareSource], policy: &ComponentPolicy) -> bool {
    let is_unread = |kind: &ComponentKind| unread.contains(&HardwareSource::Component(*kind));
    let lacks_secret = unread.contains(&HardwareSource::FuseSecret);
    match check.reason {
        None => true,
        Some(TamperReason::RecordMissing) => unread.contains(&HardwareSource::Record),
        Some(TamperReason::RecordInvalid) => check.wants_fuse_secret && lacks_secret,
        // The other components can be checked only after the required ones have decrypted the record.
        Some(TamperReason::RequiredHardware) => lacks_secret || policy.required().iter().any(is_unread),
        Some(TamperReason::ComponentMismatch) => {
            let differs = |kind: &ComponentKind| check.mismatched.contains(kind) && !is_unread(kind);
            let could_match = policy.optional().iter().filter(|kind| !differs(kind)).count();
            could_match >= usize::from(policy.threshold())
        }
    }
}
