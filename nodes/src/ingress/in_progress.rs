//! Coalesces identical requests: the work is done once, for the first request, and all of them are answered.
//!
//! Invariants: a key is in progress for exactly as long as its [`FirstRequest`] lives; at most [`COMPANIONS_MAX`]
//! duplicates wait with it, so that memory is bounded.

use parking_lot::Mutex;
use std::collections::HashMap;
use std::fmt;
use std::hash::Hash;
use std::sync::Arc;

/// The maximum number of duplicates (retries by one terminal) that wait with the first request. Further ones get no
/// reply, and the terminal sends them again.
const COMPANIONS_MAX: usize = 4;

type Companions<K, T> = Arc<Mutex<HashMap<K, Vec<T>>>>;

/// Requests in progress, and the duplicates that are waiting for them.
pub(super) struct RequestsInProgress<K: Eq + Hash, T>(Companions<K, T>);

/// The first of a set of identical requests. If it is dropped, its duplicates get no reply.
pub struct FirstRequest<K: Eq + Hash, T> {
    waiting: Companions<K, T>,
    key: K,
}

/// The result of registering a request.
pub(super) enum JoinResult<K: Eq + Hash, T> {
    /// It is the first, so the caller does the work.
    First(FirstRequest<K, T>, T),
    /// The request is a duplicate, and will be answered together with the first one.
    Companion,
    /// Too many duplicates are already waiting.
    Full(T),
}

impl<K: Eq + Hash + Clone, T> RequestsInProgress<K, T> {
    pub fn new() -> Self {
        RequestsInProgress(Arc::default())
    }

    pub fn join(&self, key: K, waiter: T) -> JoinResult<K, T> {
        let mut waiting = self.0.lock();
        let Some(companions) = waiting.get_mut(&key) else {
            waiting.insert(key.clone(), Vec::new());
            return JoinResult::First(FirstRequest { waiting: Arc::clone(&self.0), key }, waiter);
        };
        if companions.len() >= COMPANIONS_MAX {
            return JoinResult::Full(waiter);
        }
        companions.push(waiter);
        JoinResult::Companion
    }

    /// Whether such a request is in progress.
    pub fn contains(&self, key: &K) -> bool {
        self.0.lock().contains_key(key)
    }
}

impl<K: Eq + Hash, T> FirstRequest<K, T> {
    /// Marks the work as finished, and returns the waiting duplicates.
    pub fn companions(self) -> Vec<T> {
        self.waiting.lock().remove(&self.key).unwrap_or_default()
    }
}

impl<K: Eq + Hash + fmt::Debug, T> fmt::Debug for FirstRequest<K, T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("First").field(&self.key).finish()
    }
}

impl<K: Eq + Hash, T> Drop for FirstRequest<K, T> {
    fn drop(&mut self) {
        let companions = self.waiting.lock().remove(&self.key);
        // Dropped outside of the lock, since dropping them may run other code.
        drop(companions);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn first(joined: JoinResult<u8, u32>) -> FirstRequest<u8, u32> {
        let JoinResult::First(first, _) = joined else { panic!("nobody was before him") };
        first
    }

    #[test]
    fn a_bounded_number_of_identical_requests_wait_on_the_first() {
        let under_way = RequestsInProgress::new();
        let begun = first(under_way.join(7, 0));
        let joined = (1..10).filter(|n| matches!(under_way.join(7, *n), JoinResult::Companion)).count();
        assert_eq!(joined, COMPANIONS_MAX);
        assert_eq!(begun.companions(), [1, 2, 3, 4]);
        assert!(!under_way.contains(&7));
        first(under_way.join(7, 9));
    }

    #[test]
    fn dropped_work_leaves_no_state_behind() {
        let under_way = RequestsInProgress::new();
        let begun = first(under_way.join(7, 0));
        assert!(matches!(under_way.join(7, 1), JoinResult::Companion));
        drop(begun);
        assert!(under_way.0.lock().is_empty());
    }
}
