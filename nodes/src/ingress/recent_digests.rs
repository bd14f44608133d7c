//! Remembers a value for each of the last messages, by the digest of its bytes.

use protocol::envelope::RequestDigest;
use std::collections::{HashMap, VecDeque};

/// At most `max` values; the oldest is forgotten first.
pub(super) struct RecentDigests<V> {
    max: usize,
    known: HashMap<[u8; 16], V>,
    order: VecDeque<[u8; 16]>,
}

impl<V: Clone> RecentDigests<V> {
    pub fn new(max: usize) -> Self {
        RecentDigests { max, known: HashMap::new(), order: VecDeque::new() }
    }

    pub fn find(&self, bytes: &[u8]) -> Option<V> {
        self.known.get(&digest(bytes)).cloned()
    }

    /// True if these bytes were not seen lately.
    pub fn insert(&mut self, bytes: &[u8], value: V) -> bool {
        let digest = digest(bytes);
        if self.known.insert(digest, value).is_some() {
            return false;
        }
        self.order.push_back(digest);
        if self.order.len() > self.max
            && let Some(oldest) = self.order.pop_front()
        {
            self.known.remove(&oldest);
        }
        true
    }
}

fn digest(bytes: &[u8]) -> [u8; 16] {
    let digest = RequestDigest::of(bytes);
    std::array::from_fn(|at| digest.as_bytes()[at])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_is_found_by_its_bytes_alone_and_the_oldest_is_forgotten() {
        let mut recent = RecentDigests::new(2);
        let are_new = [b"a", b"b", b"b", b"c"].map(|bytes| recent.insert(bytes, bytes[0]));
        assert_eq!(are_new, [true, true, false, true]);
        assert_eq!([b"a", b"b", b"c"].map(|bytes| recent.find(bytes)), [None, Some(b'b'), Some(b'c')]);
        assert_eq!((recent.known.len(), recent.order.len()), (2, 2));
    }
}
