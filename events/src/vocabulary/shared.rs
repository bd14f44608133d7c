//! Types that several families of events share.

use crate::ids::{Generation, LogIndex};
use rkyv::{Archive, Deserialize, Serialize};

/// A secret that only a holder of the keyring can read: AES-256-GCM under HKDF(key-encryption key, salt), with cluster,
/// device, epoch and purpose as associated data (protocol.md rule 19). The projector stores it without decrypting it.
#[derive(Archive, Serialize, Deserialize, Clone, PartialEq, Eq, PartialOrd, Ord)]
#[derive(serde::Serialize, serde::Deserialize)]
pub struct Wrapped {
    /// Which key-encryption key; counts up with each rotation.
    pub key: u32,
    /// 16 fresh random bytes, which make the wrapping key unique.
    pub salt: [u8; 16],
    /// Ciphertext and 16-byte tag.
    pub sealed: Vec<u8>,
}

impl std::fmt::Debug for Wrapped {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Wrapped(key {}, {} bytes)", self.key, self.sealed.len())
    }
}

#[macro_export]
macro_rules! plain_enum {
    ($(#[$doc:meta])* $name:ident { $($(#[$vdoc:meta])* $variant:ident = $number:literal => $text:literal),+ $(,)? }) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        #[derive(rkyv::Archive, rkyv::Serialize, rkyv::Deserialize)]
        #[derive(serde::Serialize, serde::Deserialize)]
        #[repr(u8)]
        pub enum $name { $($(#[$vdoc])* #[serde(rename = $text)] $variant = $number),+ }

        impl $name {
            pub const ALL: &'static [$name] = &[$($name::$variant),+];

            #[must_use]
            pub const fn from_number(number: u8) -> Option<Self> {
                match number { $($number => Some($name::$variant),)+ _ => None }
            }

            #[must_use]
            pub const fn as_str(self) -> &'static str {
                match self { $($name::$variant => $text),+ }
            }
        }

        impl std::str::FromStr for $name {
            type Err = String;
            fn from_str(text: &str) -> Result<Self, String> {
                let found = Self::ALL.iter().copied().find(|one| one.as_str() == text);
                found.ok_or_else(|| format!("expected one of {}", [$($text),+].join(", ")))
            }
        }

        #[cfg(feature = "schema")]
        impl utoipa::PartialSchema for $name {
            fn schema() -> utoipa::openapi::RefOr<utoipa::openapi::schema::Schema> {
                $crate::schema::one_of(&[$($text),+])
            }
        }

        #[cfg(feature = "schema")]
        impl utoipa::ToSchema for $name {}

        impl std::fmt::Display for $name {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.write_str(self.as_str())
            }
        }
    };
}
pub use plain_enum;

plain_enum! {
    /// Kinds of hardware component, in canonical order.
    ComponentKind {
        SocSerial = 1 => "soc-serial",
        EmmcCid = 2 => "emmc-cid",
        MacAddress = 3 => "mac-address",
        BoardSerial = 4 => "board-serial",
        TpmEndorsement = 5 => "tpm-endorsement",
        RadioSerial = 6 => "radio-serial",
        PanelSerial = 7 => "panel-serial",
        VendorDefined = 8 => "vendor-defined",
    }
}

plain_enum! {
    /// Cipher suites of a session. The server chooses; a suite that the cluster retired is refused.
    Suite {
        Aes256Gcm = 1 => "aes-256-gcm",
        ChaCha20Poly1305 = 2 => "chacha20-poly1305",
    }
}

plain_enum! {
    /// The cluster's assessment of whether a device is legitimate.
    Legitimacy {
        Provisioned = 1 => "provisioned",
        Legitimate = 2 => "legitimate",
        Suspect = 3 => "suspect",
        Restricted = 4 => "restricted",
        Revoked = 5 => "revoked",
        Retired = 6 => "retired",
    }
}

plain_enum! {
    /// The kind of attack that a flag reports.
    FlagKind {
        Clone = 1 => "clone",
        Replay = 2 => "replay",
        Forgery = 3 => "forgery",
        Flood = 4 => "flood",
        Zombie = 5 => "zombie",
        Simulator = 6 => "simulator",
        LotLeak = 7 => "lot_leak",
        CodeBruteforce = 8 => "code_bruteforce",
        CodeReuse = 9 => "code_reuse",
        ImpossibleTravel = 10 => "impossible_travel",
        Rollback = 11 => "rollback",
        Tamper = 12 => "tamper",
        Silence = 13 => "silence",
        Downgrade = 14 => "downgrade",
    }
}

plain_enum! {
    /// Commands that change what a device or a NATS user may do.
    OperationKind {
        Challenge = 1 => "challenge",
        Throttle = 2 => "throttle",
        Restrict = 3 => "restrict",
        Rekey = 4 => "rekey",
        Revoke = 5 => "revoke",
        SuspendLicense = 6 => "suspend-license",
        BanSource = 7 => "ban-source",
        OfferUpdate = 8 => "offer-update",
        Notify = 9 => "notify",
        Reinstate = 10 => "reinstate",
    }
}

plain_enum! {
    /// A factor that a challenge requires the terminal to prove.
    Factor {
        /// The secret of the OTP record.
        Otp = 1 => "otp",
        /// The hardware's values, read again.
        Hardware = 2 => "hardware",
        /// A signature over a fresh ticket, made with the device key.
        Signature = 3 => "signature",
        /// The activation code, typed again: proof of purchase.
        Code = 4 => "code",
    }
}

/// A set of factors: bit `n - 1` represents factor number `n`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
#[derive(serde::Serialize, serde::Deserialize)]
#[serde(transparent)]
pub struct Factors(u8);

impl Factors {
    pub const NONE: Factors = Factors(0);
    pub const CODE: Factors = Factors(1 << (Factor::Code as u8 - 1));

    #[must_use]
    pub const fn from_bits(bits: u8) -> Self {
        Factors(bits & 0x0f)
    }

    #[must_use]
    pub const fn bits(self) -> u8 {
        self.0
    }

    #[must_use]
    pub const fn is_empty(self) -> bool {
        self.0 == 0
    }

    #[must_use]
    pub const fn has(self, factor: Factor) -> bool {
        self.0 & (1 << (factor as u8 - 1)) != 0
    }

    #[must_use]
    pub const fn and(self, others: Factors) -> Self {
        Factors(self.0 | others.0)
    }

    #[must_use]
    pub const fn without(self, others: Factors) -> Self {
        Factors(self.0 & !others.0)
    }

    pub fn iter(self) -> impl Iterator<Item = Factor> {
        Factor::ALL.iter().copied().filter(move |factor| self.has(*factor))
    }
}

impl FromIterator<Factor> for Factors {
    fn from_iter<I: IntoIterator<Item = Factor>>(factors: I) -> Self {
        Factors(factors.into_iter().fold(0, |bits, factor| bits | 1 << (factor as u8 - 1)))
    }
}

/// Identifies a command to a device (a directive), and defines the order of all commands (protocol.md rule 12).
#[derive(Archive, Serialize, Deserialize, Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
#[derive(serde::Serialize, serde::Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct DirectiveId {
    pub generation: Generation,
    pub index: LogIndex,
    pub ordinal: u16,
}
