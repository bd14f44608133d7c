//! A wrapped secret as the state stores it: the same data as [`Wrapped`], inline.

use events::vocabulary::shared::Wrapped;
use serde::{Deserialize, Serialize};

/// A 48-byte secret and its tag, which is the size of pre-shared keys and resumption secrets.
const SEALED_BYTES: usize = 48 + 16;

/// Serialized like [`Wrapped`].
#[derive(Clone, PartialEq, Eq)]
pub(crate) enum InlineSecret {
    Here {
        key: u32,
        salt: [u8; 16],
        sealed: [u8; SEALED_BYTES],
    },
    /// Invariant: its length is not the inline length.
    Other(Box<Wrapped>),
}

/// A borrowed form of the stored fields.
#[derive(Serialize, Deserialize)]
struct SecretParts<'a>(u32, [u8; 16], #[serde(borrow, with = "super::octets")] &'a [u8]);

impl InlineSecret {
    /// Number of the key-encryption key.
    pub(crate) fn key(&self) -> u32 {
        self.stored().0
    }

    fn stored(&self) -> SecretParts<'_> {
        match self {
            InlineSecret::Here { key, salt, sealed } => SecretParts(*key, *salt, sealed),
            InlineSecret::Other(wrapped) => SecretParts(wrapped.key, wrapped.salt, &wrapped.sealed),
        }
    }
}

impl From<SecretParts<'_>> for InlineSecret {
    fn from(SecretParts(key, salt, sealed): SecretParts<'_>) -> Self {
        match sealed.try_into() {
            Ok(sealed) => InlineSecret::Here { key, salt, sealed },
            Err(_) => InlineSecret::Other(Box::new(Wrapped { key, salt, sealed: sealed.to_vec() })),
        }
    }
}

impl From<Wrapped> for InlineSecret {
    fn from(Wrapped { key, salt, sealed }: Wrapped) -> Self {
        SecretParts(key, salt, &sealed).into()
    }
}

impl From<&InlineSecret> for Wrapped {
    fn from(kept: &InlineSecret) -> Self {
        let SecretParts(key, salt, sealed) = kept.stored();
        Wrapped { key, salt, sealed: sealed.to_vec() }
    }
}

impl Serialize for InlineSecret {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.stored().serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for InlineSecret {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        SecretParts::deserialize(deserializer).map(InlineSecret::from)
    }
}

impl std::fmt::Debug for InlineSecret {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let SecretParts(key, _, sealed) = self.stored();
        write!(f, "Kept(key {key}, {} bytes)", sealed.len())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_secret_of_any_length_round_trips_and_keeps_its_stored_format() {
        for length in [0, 1, 63, 64, 65, 300] {
            let wrapped = Wrapped { key: 300, salt: [7; 16], sealed: (0..length).map(|n| n as u8).collect() };
            let kept = InlineSecret::from(wrapped.clone());
            assert_eq!(Wrapped::from(&kept), wrapped);
            let stored = postcard::to_vec(&wrapped).unwrap();
            assert_eq!(postcard::to_vec(&kept).unwrap(), stored);
            assert_eq!(postcard::from_bytes::<InlineSecret>(&stored).unwrap(), kept);
        }
    }
}
