//! Remembers which nodes did not answer, so that the next request does not wait for them again.

use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// How long an unresponsive node is tried last.
const AVOIDED_FOR: Duration = Duration::from_secs(30);

/// The URLs of unresponsive nodes, and when each failed to respond.
#[derive(Clone, Default)]
pub(crate) struct AvoidedNodes(Arc<Mutex<BTreeMap<String, Instant>>>);

impl AvoidedNodes {
    pub(crate) fn note(&self, url: &str, is_silent: bool) {
        let mut silent = self.0.lock();
        if is_silent {
            silent.insert(url.to_owned(), Instant::now());
        } else {
            silent.remove(url);
        }
    }

    pub(crate) fn has(&self, url: &str) -> bool {
        self.0.lock().get(url).is_some_and(|since| since.elapsed() < AVOIDED_FOR)
    }
}
