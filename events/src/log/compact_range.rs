//! Consecutive leaves of a Merkle tree as the roots of the fewest perfect subtrees that cover them.

use super::merkle::{Frontier, TreeHash, empty_root, node_hash};
use serde::{Deserialize, Serialize};
use std::ops::Range;

/// Invariant: one hash for each of `perfect_subtrees(start..end)`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CompactRange {
    start: u64,
    end: u64,
    hashes: Vec<TreeHash>,
}

impl CompactRange {
    #[must_use]
    pub fn empty_at(start: u64) -> Self {
        CompactRange { start, end: start, hashes: Vec::new() }
    }

    #[must_use]
    pub fn leaves(&self) -> Range<u64> {
        self.start..self.end
    }

    pub fn push(&mut self, leaf: TreeHash) {
        self.push_subtree(1, leaf, &mut |_, _| {});
    }

    /// Appends the range that starts where this one ends. `visit` is called for each of its subtrees, and for each
    /// subtree that merging the two ranges creates.
    pub fn append(&mut self, next: &CompactRange, mut visit: impl FnMut(Range<u64>, TreeHash)) {
        debug_assert_eq!(self.end, next.start, "the ranges are neighbours");
        for (leaves, hash) in next.subtrees() {
            self.push_subtree(leaves.end - leaves.start, hash, &mut visit);
        }
    }

    pub fn subtrees(&self) -> impl Iterator<Item = (Range<u64>, TreeHash)> + '_ {
        perfect_subtrees(self.leaves()).zip(self.hashes.iter().copied())
    }

    /// The right edge of the tree, or `None` unless this range starts at leaf 0.
    #[must_use]
    pub fn frontier(&self) -> Option<Frontier> {
        (self.start == 0).then(|| Frontier { size: self.end, subtrees: self.hashes.clone() })
    }

    fn push_subtree(
        &mut self,
        mut size: u64,
        mut hash: TreeHash,
        visit: &mut impl FnMut(Range<u64>, TreeHash),
    ) {
        let mut from = self.end;
        self.end += size;
        visit(from..self.end, hash);
        // Merge while the subtree is a right child whose sibling lies within this range.
        while from & size != 0
            && from - size >= self.start
            && let Some(left) = self.hashes.pop()
        {
            (hash, from, size) = (node_hash(&left, &hash), from - size, 2 * size);
            visit(from..self.end, hash);
        }
        self.hashes.push(hash);
    }
}

impl From<Frontier> for CompactRange {
    fn from(Frontier { size, subtrees }: Frontier) -> Self {
        CompactRange { start: 0, end: size, hashes: subtrees }
    }
}

/// The fewest perfect subtrees that cover these leaves, from left to right.
pub fn perfect_subtrees(Range { mut start, end }: Range<u64>) -> impl Iterator<Item = Range<u64>> {
    std::iter::from_fn(move || {
        let height = end.checked_sub(start)?.checked_ilog2()?.min(start.trailing_zeros());
        let from = start;
        start += 1 << height;
        Some(from..start)
    })
}

/// Computes the root of an RFC 6962 subtree from the roots of its perfect subtrees, which are requested from right to
/// left.
pub fn root_from<E>(
    leaves: Range<u64>,
    mut perfect_root: impl FnMut(Range<u64>) -> Result<TreeHash, E>,
) -> Result<TreeHash, E> {
    let mut right = None;
    for subtree in perfect_subtrees(leaves).collect::<Vec<_>>().into_iter().rev() {
        let left = perfect_root(subtree)?;
        right = Some(right.map_or(left, |right| node_hash(&left, &right)));
    }
    Ok(right.unwrap_or_else(empty_root))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::log::merkle::leaf_hash;

    fn leaves(range: Range<u64>) -> impl Iterator<Item = TreeHash> {
        range.map(|index| leaf_hash(&index.to_le_bytes()))
    }

    #[test]
    fn two_ranges_form_the_subtrees_of_the_whole_tree_at_any_split_point() {
        for (cut, end) in (0..35).flat_map(|end| (0..=end).map(move |cut| (cut, end))) {
            let mut all = CompactRange::from(leaves(0..cut).collect::<Frontier>());
            let mut rest = CompactRange::empty_at(cut);
            leaves(cut..end).for_each(|leaf| rest.push(leaf));
            let root_of = |subtree| leaves(subtree).collect::<Frontier>().root();
            all.append(&rest, |subtree, hash| assert_eq!(hash, root_of(subtree)));
            assert_eq!(all.frontier(), Some(leaves(0..end).collect()));
            assert_eq!(root_from(0..end, |subtree| Ok::<_, ()>(root_of(subtree))), Ok(root_of(0..end)));
        }
    }
}
