//! Random text for passwords, tokens and idempotency keys.

use data_encoding::HEXLOWER;
use platform::entropy::Entropy;
use zeroize::Zeroizing;

/// Random bytes as hexadecimal digits.
pub fn random_text(entropy: &dyn Entropy, bytes: usize) -> Zeroizing<String> {
    let mut raw = Zeroizing::new(vec![0; bytes]);
    entropy.fill(&mut raw);
    Zeroizing::new(HEXLOWER.encode(&raw))
}
