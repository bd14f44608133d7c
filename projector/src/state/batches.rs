//! Deduplicates batches. Stores each node's most recent boots, and the highest batch counter of each boot.
//!
//! A node numbers its batches from 1 in each boot, and proposes one only after the previous one was decided. A batch
//! whose counter is not above the highest is therefore a duplicate. One process counts as several boots, because each
//! of its lanes has its own boot number.

use events::batch::BatchId;
use events::ids::NodeId;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Boots remembered per node: those of the lanes of three processes, since a batch of a killed process may still be
/// in flight when the next one begins.
pub(crate) const BOOTS_KEPT: usize = 512;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Batches {
    /// (boot, highest counter), the latest boot last.
    nodes: BTreeMap<NodeId, Vec<(u64, u64)>>,
}

impl Batches {
    /// Records this batch, and returns whether it is a duplicate.
    pub(crate) fn is_repetition(&mut self, id: BatchId, boots_kept: usize) -> bool {
        let boots = self.nodes.entry(id.node).or_default();
        if let Some((_, highest)) = boots.iter_mut().find(|(boot, _)| *boot == id.boot) {
            let before = id.counter <= *highest;
            *highest = id.counter.max(*highest);
            return before;
        }
        if boots.len() == boots_kept {
            boots.remove(0);
        }
        boots.push((id.boot, id.counter));
        false
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(boot: u64, counter: u64) -> BatchId {
        BatchId { node: 1, boot, counter }
    }

    #[test]
    fn a_repeated_batch_is_recognised() {
        let mut batches = Batches::default();
        assert!(!batches.is_repetition(id(7, 1), BOOTS_KEPT));
        assert!(!batches.is_repetition(id(7, 2), BOOTS_KEPT));
        assert!(batches.is_repetition(id(7, 2), BOOTS_KEPT));
        assert!(batches.is_repetition(id(7, 1), BOOTS_KEPT));
        assert!(!batches.is_repetition(BatchId { node: 2, ..id(7, 1) }, BOOTS_KEPT));
    }

    #[test]
    fn a_late_batch_of_the_boot_before_is_still_known() {
        let mut batches = Batches::default();
        assert!(!batches.is_repetition(id(7, 9), BOOTS_KEPT));
        assert!(!batches.is_repetition(id(8, 1), BOOTS_KEPT));
        assert!(batches.is_repetition(id(7, 9), BOOTS_KEPT));
        assert!(batches.is_repetition(id(8, 1), BOOTS_KEPT));
    }

    #[test]
    fn endless_node_restarts_use_bounded_space() {
        for kept in [16, BOOTS_KEPT] {
            let mut batches = Batches::default();
            (0..1000).for_each(|boot| assert!(!batches.is_repetition(id(boot, 1), kept)));
            assert_eq!(batches.nodes[&1].len(), kept);
        }
    }
}
