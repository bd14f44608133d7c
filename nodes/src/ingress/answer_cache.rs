//! Sealed answers that cost P-384 operations. A repeated request gets the same bytes again, which costs nothing and
//! reveals nothing new.
//!
//! Invariants: bounded; an answer is found only by the very request that it answers, and the caller has checked that
//! its ticket is still valid and that the log's state did not change.

use bytes::Bytes;
use events::envelope::RequestDigest;
use events::ids::{BootId, CodeDigest, Epoch};
use events::vocabulary::rejection::RejectionReason;
use std::collections::{HashMap, VecDeque};

/// Answers kept: at most about 8 MiB.
const ANSWERS_MAX: usize = 4_096;

/// The part of an answer that can become outdated.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum AnswerBasis {
    Granted(Epoch),
    /// Refused. Holds the log's decision about this code and this boot.
    Refused(Option<CodeDigest>, BootId, Result<(), RejectionReason>),
}

pub(super) struct AnswerCache {
    max: usize,
    known: HashMap<[u8; 16], (AnswerBasis, Bytes)>,
    order: VecDeque<[u8; 16]>,
}

impl AnswerCache {
    pub fn new() -> Self {
        AnswerCache { max: ANSWERS_MAX, known: HashMap::new(), order: VecDeque::new() }
    }

    pub fn find(&self, request: &[u8]) -> Option<(AnswerBasis, Bytes)> {
        self.known.get(&name(request)).cloned()
    }

    pub fn keep(&mut self, request: &[u8], said: AnswerBasis, sealed: Bytes) {
        let name = name(request);
        if self.known.insert(name, (said, sealed)).is_some() {
            return;
        }
        self.order.push_back(name);
        if self.order.len() > self.max
            && let Some(oldest) = self.order.pop_front()
        {
            self.known.remove(&oldest);
        }
    }
}

fn name(request: &[u8]) -> [u8; 16] {
    let digest = RequestDigest::of(request);
    std::array::from_fn(|i| digest.as_bytes()[i])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_answer_is_found_by_its_request_alone_and_the_oldest_are_forgotten() {
        let mut answered = AnswerCache { max: 2, ..AnswerCache::new() };
        for request in [b"a", b"b", b"b", b"c"] {
            answered.keep(request, AnswerBasis::Granted(1), Bytes::from_static(request));
        }
        assert_eq!(answered.find(b"a"), None);
        assert_eq!(answered.find(b"c"), Some((AnswerBasis::Granted(1), Bytes::from_static(b"c"))));
        assert_eq!((answered.known.len(), answered.order.len()), (2, 2));
    }
}
