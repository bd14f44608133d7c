//! A lot: a production batch of devices that share a SKU, a secret and a component policy.
//!
//! `declaration.rs` has the description that the factory signs and the cluster imports. `firmware.rs` has the secret
//! file that ships inside the terminals' firmware.

mod declaration;
mod firmware;
#[cfg(test)]
mod tests;

pub use declaration::{DeclarationError, LotDeclaration};
pub use firmware::{FirmwareError, LotFirmware};

use crate::ids::LotId;
use crate::secret::{derive, secret_bytes};
use zeroize::Zeroizing;

secret_bytes!(
    /// An input to the encryption key of every OTP record of the lot. Every firmware image of the lot contains it, so
    /// it gives little confidentiality (protocol.md rule 24).
    LotSecret,
    32
);
secret_bytes!(
    /// The key with which terminals of the lot report a record that they cannot decrypt (protocol.md rule 25).
    TamperKey,
    32
);

impl LotSecret {
    /// HKDF-SHA384(salt "muster v1 lot secret"; the secret; info "muster v1 tamper key" ‖ lot).
    #[must_use]
    pub fn tamper_key(&self, lot: LotId) -> TamperKey {
        let mut key = Zeroizing::new([0; TamperKey::BYTES]);
        let info: [&[u8]; 2] = [b"muster v1 tamper key", lot.as_bytes()];
        derive(b"muster v1 lot secret", self.as_bytes(), &info, &mut key[..]);
        TamperKey::from_bytes(*key)
    }
}
