//! Existing codes that were refused, and who tried them. Guesses of unknown codes are not recorded.

use events::ids::NodeId;
use events::limits::REFUSED_CODES_MAX;
use events::vocabulary::CodesRefused;
use events::vocabulary::signal::RefusedCode;

/// The codes of one window; the first ones are kept.
#[derive(Debug, Default)]
pub(super) struct ReusedCodes {
    entries: Vec<RefusedCode>,
    overflow: u64,
}

impl ReusedCodes {
    pub fn note(&mut self, refused: RefusedCode) {
        let same = |known: &&mut RefusedCode| {
            known.code == refused.code && known.device == refused.device && known.source == refused.source
        };
        if let Some(known) = self.entries.iter_mut().find(same) {
            known.count = known.count.saturating_add(refused.count);
        } else if self.entries.len() < REFUSED_CODES_MAX {
            self.entries.push(refused);
        } else {
            self.overflow += 1;
        }
    }

    /// Closes the window; nothing if no code was tried.
    pub fn close(&mut self, node: NodeId) -> Option<CodesRefused> {
        let ReusedCodes { entries, overflow } = std::mem::take(self);
        (!entries.is_empty()).then_some(CodesRefused { node, entries, overflow })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use events::ids::{CodeDigest, DeviceId};

    #[test]
    fn a_window_is_bounded_and_counts_repetitions() {
        let mut codes = ReusedCodes::default();
        assert_eq!(codes.close(1), None);
        let refused = |n: u8| RefusedCode {
            code: CodeDigest::from_bytes([n; 16]),
            device: DeviceId::from_bytes([1; 16]),
            source: "eu.shop-7".parse().unwrap(),
            count: 1,
        };
        (0..100).for_each(|n| codes.note(refused(n)));
        codes.note(refused(3));
        let closed = codes.close(1).unwrap();
        assert_eq!(
            (closed.entries.len(), closed.overflow),
            (REFUSED_CODES_MAX, 100 - REFUSED_CODES_MAX as u64)
        );
        assert_eq!(closed.entries[3].count, 2);
        assert_eq!(codes.close(1), None);
    }
}
