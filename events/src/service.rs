//! Why a device may not play, and what its customer can do. The API, the authorizer and the terminal use the same codes.

use crate::time::Timestamp;
use serde::{Deserialize, Serialize};

/// An enum that later versions may extend. Unknown names and numbers are read as `Other`.
macro_rules! open_enum {
    ($(#[$doc:meta])* $name:ident { $($(#[$about:meta])* $variant:ident = $number:literal => $text:literal),+ $(,)? }) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
        #[repr(u8)]
        pub enum $name {
            $($(#[$about])* #[serde(rename = $text)] $variant = $number,)+
            /// A value that a later version added.
            #[serde(other, rename = "other")]
            Other = u8::MAX,
        }

        impl $name {
            /// All values except `Other`.
            pub const ALL: &'static [$name] = &[$($name::$variant),+];

            #[must_use]
            pub const fn as_str(self) -> &'static str {
                match self { $($name::$variant => $text,)+ $name::Other => "other" }
            }

            const fn from_number(number: u8) -> Self {
                match number { $($number => $name::$variant,)+ _ => $name::Other }
            }
        }

        impl std::fmt::Display for $name {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.write_str(self.as_str())
            }
        }

        impl std::str::FromStr for $name {
            type Err = String;
            fn from_str(text: &str) -> Result<Self, String> {
                let found = Self::ALL.iter().copied().find(|one| one.as_str().eq_ignore_ascii_case(text));
                found.ok_or_else(|| format!("expected one of {}", [$($text),+].join(", ")))
            }
        }
    };
}

open_enum! {
    /// Why a device may not play.
    ServiceReason {
        Revoked = 1 => "revoked",
        /// Its connection is refused.
        Banned = 2 => "banned",
        Restricted = 3 => "restricted",
        /// Its boot check does not find the hardware that was provisioned.
        HardwareChanged = 4 => "hardware_changed",
        Suspended = 5 => "suspended",
        Cancelled = 6 => "cancelled",
        Expired = 7 => "expired",
        NoLicense = 8 => "no_license",
        /// The customer paused the license until a date.
        Paused = 9 => "paused",
        /// It is revoked because it was reported stolen.
        Stolen = 10 => "stolen",
        /// The terminal cannot sign with the hardware key that its device is bound to. It may be a copy, so this reason
        /// applies only to that terminal, never to the device.
        HardwareKey = 11 => "hardware_key",
    }
}

open_enum! {
    /// What the customer can do to play again.
    CustomerAction {
        /// Type the activation code at the terminal.
        EnterCode = 1 => "enter_code",
        /// Buy a renewal, or a new code.
        Renew = 2 => "renew",
        Wait = 3 => "wait",
        ContactSupport = 4 => "contact_support",
    }
}

impl ServiceReason {
    /// Whether the cause is the license, and not the device.
    #[must_use]
    pub const fn concerns_license(self) -> bool {
        matches!(self, Self::NoLicense | Self::Expired | Self::Cancelled | Self::Suspended | Self::Paused)
    }
}

/// The notice that the cluster sends to a terminal that may not play.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ServiceNotice {
    pub reason: ServiceReason,
    pub action: CustomerAction,
    /// When service resumes automatically; zero if it does not.
    pub until: Timestamp,
}

impl ServiceNotice {
    /// reason u8 │ action u8 │ until u64
    pub const BYTES: usize = 10;

    #[must_use]
    pub fn encode(self) -> [u8; Self::BYTES] {
        let [a, b, c, d, e, f, g, h] = self.until.as_millis().to_le_bytes();
        [self.reason as u8, self.action as u8, a, b, c, d, e, f, g, h]
    }

    /// Reason 0 means that there is no notice.
    #[must_use]
    pub fn decode([reason, action, until @ ..]: [u8; Self::BYTES]) -> Option<Self> {
        (reason != 0).then(|| ServiceNotice {
            reason: ServiceReason::from_number(reason),
            action: CustomerAction::from_number(action),
            until: Timestamp::from_millis(u64::from_le_bytes(until)),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unknown_reasons_and_actions_are_read_as_other() {
        let notice = ServiceNotice::decode([77, 78, 5, 0, 0, 0, 0, 0, 0, 0]).unwrap();
        assert_eq!((notice.reason, notice.action), (ServiceReason::Other, CustomerAction::Other));
        assert_eq!(ServiceNotice::decode(notice.encode()), Some(notice));
        assert_eq!(serde_json::from_str::<ServiceReason>("\"moon\"").unwrap(), ServiceReason::Other);
        assert_eq!(ServiceNotice::decode([0; ServiceNotice::BYTES]), None);
    }
}
