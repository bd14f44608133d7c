//! This node's recent state digests. After a bulk change, hashing takes seconds, so it runs beside apply.

use events::ids::LogIndex;
use nodes_api::DigestAt;
use parking_lot::Mutex;
use projector::StateDigest;
use serde::{Deserialize, Serialize};
use std::collections::VecDeque;
use std::sync::Arc;
use std::thread::JoinHandle;

/// Digests kept for comparison with peers that are behind or ahead.
const DIGESTS_KEPT: usize = 64;

/// A state digest. It is comparable only with another member's digest at the same feature level and index.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LevelDigest {
    /// `Projector::level` of the program that made it.
    pub level: u16,
    pub index: LogIndex,
    pub digest: StateDigest,
}

impl From<LevelDigest> for DigestAt {
    fn from(at: LevelDigest) -> Self {
        let LevelDigest { level, index, digest } = at;
        DigestAt { level, index, digest }
    }
}

#[derive(Default)]
pub(crate) struct StateDigests {
    /// Ascending by index.
    finished: Arc<Mutex<VecDeque<LevelDigest>>>,
    running: Mutex<Option<JoinHandle<()>>>,
}

impl StateDigests {
    pub(crate) fn finished(&self) -> Vec<LevelDigest> {
        self.finished.lock().iter().copied().collect()
    }

    /// Computes a digest on another thread. Waits for the previous one first: a queue would hold many copies of the
    /// state, and members that skipped digests might have none in common.
    pub(crate) fn start(&self, compute: impl FnOnce() -> LevelDigest + Send + 'static) {
        self.wait();
        let finished = self.finished.clone();
        let thread = std::thread::Builder::new().name("state-digest".to_owned()).spawn(move || {
            let digest = compute();
            let mut finished = finished.lock();
            if finished.len() == DIGESTS_KEPT {
                finished.pop_front();
            }
            finished.push_back(digest);
        });
        match thread {
            Ok(thread) => *self.running.lock() = Some(thread),
            Err(error) => tracing::error!(%error, "cannot start a thread; skipping this state digest"),
        }
    }

    /// Forgets all digests, including one that is being computed.
    pub(crate) fn clear(&self) {
        self.wait();
        self.finished.lock().clear();
    }

    fn wait(&self) {
        if self.running.lock().take().is_some_and(|thread| thread.join().is_err()) {
            tracing::error!("the computation of a state digest panicked");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    fn at(index: u64) -> LevelDigest {
        LevelDigest { level: 14, index, digest: StateDigest([0; 32]) }
    }

    #[test]
    fn a_slow_digest_blocks_neither_apply_nor_readers() {
        let (digests, (release, released)) = (StateDigests::default(), std::sync::mpsc::channel());
        digests.start(move || released.recv_timeout(Duration::from_secs(30)).unwrap());
        assert_eq!(digests.finished(), []);
        release.send(at(64)).unwrap();
        digests.wait();
        assert_eq!(digests.finished(), [at(64)]);
    }

    #[test]
    fn digests_stay_in_order_and_none_is_skipped_or_survives_clear() {
        let digests = StateDigests::default();
        let start = |index: u64| {
            digests.start(move || {
                std::thread::sleep(Duration::from_millis(index % 2 * 3));
                at(index)
            });
        };
        (0..70).for_each(start);
        digests.wait();
        assert_eq!(digests.finished(), Vec::from_iter((6..70).map(at)));
        start(71);
        digests.clear();
        digests.wait();
        assert_eq!(digests.finished(), []);
    }
}
