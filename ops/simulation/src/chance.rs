//! Seeded, reproducible random numbers. SplitMix64 (Steele, Lea, Flood 2014) is not cryptographically secure, but
//! nothing here is secret.

use edge_agent::platform::memory_flash::PowerCut;
use parking_lot::Mutex;
use platform::entropy::Entropy;
use rand_core::{Infallible, TryCryptoRng, TryRng};

#[derive(Clone, Debug)]
pub struct Chance(u64);

impl Chance {
    pub fn new(seed: u64) -> Self {
        Chance(seed)
    }

    /// Each `stream` of a seed is a separate sequence.
    pub fn of_stream(seed: u64, stream: u64) -> Self {
        let mut chance = Chance(seed);
        chance.0 = chance.number() ^ stream.wrapping_mul(0xd6e8_feb8_6659_fd93);
        chance
    }

    pub fn number(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut mixed = self.0;
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    }

    /// A number below `bound`, or 0 if `bound` is 0.
    pub fn below(&mut self, bound: u64) -> u64 {
        self.number() % bound.max(1)
    }

    pub fn between(&mut self, least: u64, most: u64) -> u64 {
        least + self.below(most.saturating_sub(least) + 1)
    }

    /// Like `between`, but each order of magnitude is equally likely.
    pub fn spread(&mut self, least: u64, most: u64) -> u64 {
        let doublings = u64::from((most / least.max(1)).max(1).ilog2());
        let at = least << self.below(doublings + 1);
        self.between(at, (2 * at).min(most.max(at)))
    }

    /// True in `permille` of 1000 cases.
    pub fn happens(&mut self, permille: u64) -> bool {
        self.below(1_000) < permille
    }

    /// An index below `length`. If `length` is 0, returns 0 without drawing a number.
    pub fn index(&mut self, length: usize) -> usize {
        if length == 0 { 0 } else { self.below(length as u64) as usize }
    }

    /// `count` distinct numbers below `length`, in the order in which they were drawn.
    pub fn distinct(&mut self, count: usize, length: usize) -> Vec<usize> {
        let mut all: Vec<usize> = (0..length).collect();
        (0..count.min(length)).map(|_| all.swap_remove(self.index(all.len()))).collect()
    }

    pub fn fill(&mut self, bytes: &mut [u8]) {
        for chunk in bytes.chunks_mut(8) {
            chunk.copy_from_slice(&self.number().to_le_bytes()[..chunk.len()]);
        }
    }

    pub fn bytes<const N: usize>(&mut self) -> [u8; N] {
        let mut bytes = [0; N];
        self.fill(&mut bytes);
        bytes
    }
}

impl PowerCut for Chance {
    fn undoes_rename(&mut self) -> bool {
        self.happens(500)
    }

    fn kept_bytes(&mut self, written: usize) -> usize {
        self.index(written + 1)
    }
}

impl TryRng for Chance {
    type Error = Infallible;

    fn try_next_u32(&mut self) -> Result<u32, Infallible> {
        Ok(self.number() as u32)
    }

    fn try_next_u64(&mut self) -> Result<u64, Infallible> {
        Ok(self.number())
    }

    fn try_fill_bytes(&mut self, destination: &mut [u8]) -> Result<(), Infallible> {
        self.fill(destination);
        Ok(())
    }
}

impl TryCryptoRng for Chance {}

/// The entropy source of a world's nodes.
pub(crate) struct SeededEntropy(Mutex<Chance>);

impl SeededEntropy {
    pub fn new(chance: Chance) -> Self {
        SeededEntropy(Mutex::new(chance))
    }
}

impl Entropy for SeededEntropy {
    fn fill(&self, bytes: &mut [u8]) {
        self.0.lock().fill(bytes);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_seed_repeats_its_choices_and_draws_each_number_once() {
        let draw = |seed| Chance::new(seed).distinct(50, 50);
        assert_eq!(draw(1), draw(1));
        assert_ne!(draw(1), draw(2));
        let mut drawn = draw(3);
        drawn.sort_unstable();
        assert_eq!(drawn, (0..50).collect::<Vec<_>>());
    }
}
