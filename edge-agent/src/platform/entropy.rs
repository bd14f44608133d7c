//! Adapts the operating system's random source for the pure crates.

use rand_core::{Rng, TryCryptoRng, TryRng};
use std::convert::Infallible;
use std::time::Duration;

/// `getrandom(2)`. It fails only if the kernel has no random source. The process then ends, because it would
/// otherwise reuse keys.
#[derive(Clone, Copy, Debug, Default)]
pub struct Entropy;

/// A random pause below `bound`, so that terminals do not all act at once.
pub fn jitter(bound: Duration) -> Duration {
    Duration::from_millis(Entropy.next_u64() % (bound.as_millis() as u64).max(1))
}

impl TryRng for Entropy {
    type Error = Infallible;

    fn try_next_u32(&mut self) -> Result<u32, Infallible> {
        let mut bytes = [0; 4];
        self.try_fill_bytes(&mut bytes).map(|()| u32::from_le_bytes(bytes))
    }

    fn try_next_u64(&mut self) -> Result<u64, Infallible> {
        let mut bytes = [0; 8];
        self.try_fill_bytes(&mut bytes).map(|()| u64::from_le_bytes(bytes))
    }

    #[allow(clippy::expect_used, reason = "without entropy no key is safe: ending is the only right answer")]
    fn try_fill_bytes(&mut self, destination: &mut [u8]) -> Result<(), Infallible> {
        getrandom::fill(destination).expect("the kernel has a random source");
        Ok(())
    }
}

impl TryCryptoRng for Entropy {}
