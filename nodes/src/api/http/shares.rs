//! A pool of concurrency slots with a per-caller limit, so that a caller that sends too many requests delays only
//! itself.

use crate::connection_limiter::Bounds;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;

/// One caller can use at most this fraction of all slots, rounded up.
const SHARE: usize = 4;

pub(in crate::api) struct Shares {
    bounds: Bounds,
    all: Arc<Semaphore>,
    /// A semaphore for each caller that has or awaits a slot. Other callers have no entry.
    callers: Mutex<HashMap<String, Arc<Semaphore>>>,
}

/// A concurrency slot, released on drop.
pub(in crate::api) struct SharePermit {
    shares: Arc<Shares>,
    caller: String,
    /// Permits from the caller's share and from the whole pool; `None` once released.
    held: Option<(OwnedSemaphorePermit, OwnedSemaphorePermit)>,
}

/// Why no slot is available.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::api) enum NoPermit {
    /// All slots are in use.
    All,
    /// Slots are free, but the caller has reached its limit of this many.
    Share(usize),
}

impl Shares {
    pub fn of(all: usize) -> Arc<Self> {
        let bounds = Bounds { all, share: all.div_ceil(SHARE) };
        Arc::new(Shares { bounds, all: Arc::new(Semaphore::new(all)), callers: Mutex::default() })
    }

    /// The number of slots in use.
    pub fn taken(&self) -> usize {
        self.bounds.all - self.all.available_permits()
    }

    pub fn enter(self: &Arc<Self>, caller: &str) -> Result<SharePermit, NoPermit> {
        let place = self.place_of(caller);
        let all = self.all.clone().try_acquire_owned().map_err(|_| NoPermit::All)?;
        let own =
            self.share_of(caller).try_acquire_owned().map_err(|_| NoPermit::Share(self.bounds.share))?;
        Ok(place.holding(own, all))
    }

    /// Like [`Shares::enter`], but waits briefly for a slot in FIFO order, so that a burst of short requests is not
    /// rejected.
    pub async fn enter_within(
        self: &Arc<Self>,
        caller: &str,
        within: Duration,
    ) -> Result<SharePermit, NoPermit> {
        let (place, own) = (self.place_of(caller), self.share_of(caller));
        let entering = async {
            let own = own.acquire_owned().await.ok()?;
            Some((own, self.all.clone().acquire_owned().await.ok()?))
        };
        match timeout(within, entering).await {
            Ok(Some((own, all))) => Ok(place.holding(own, all)),
            Ok(None) | Err(_) if self.all.available_permits() == 0 => Err(NoPermit::All),
            Ok(None) | Err(_) => Err(NoPermit::Share(self.bounds.share)),
        }
    }

    fn share_of(&self, caller: &str) -> Arc<Semaphore> {
        let share = || Arc::new(Semaphore::new(self.bounds.share));
        self.callers.lock().entry(caller.to_owned()).or_insert_with(share).clone()
    }

    /// Creates a handle that removes the caller's entry on drop, if it was the caller's last slot.
    fn place_of(self: &Arc<Self>, caller: &str) -> SharePermit {
        SharePermit { shares: Arc::clone(self), caller: caller.to_owned(), held: None }
    }
}

impl SharePermit {
    fn holding(mut self, own: OwnedSemaphorePermit, all: OwnedSemaphorePermit) -> Self {
        self.held = Some((own, all));
        self
    }
}

impl Drop for SharePermit {
    fn drop(&mut self) {
        self.held = None;
        let mut callers = self.shares.callers.lock();
        // The caller's other requests, running or waiting, also have a reference to the semaphore.
        if callers.get(&self.caller).is_some_and(|share| Arc::strong_count(share) == 1) {
            callers.remove(&self.caller);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_greedy_caller_fills_its_share_and_leaves_the_rest_to_others() {
        let shares = Shares::of(8);
        let mut greedy: Vec<_> = (0..2).map(|_| shares.enter("greedy").ok()).collect();
        assert_eq!(shares.enter("greedy").err(), Some(NoPermit::Share(2)));
        let others: Vec<_> = (0..6).filter_map(|n| shares.enter(&format!("other-{n}")).ok()).collect();
        assert_eq!((others.len(), shares.taken()), (6, 8));
        assert_eq!(shares.enter("one more").err(), Some(NoPermit::All));
        greedy.pop();
        assert!(shares.enter("one more").is_ok());
    }

    #[tokio::test(start_paused = true)]
    async fn a_waiting_caller_gets_the_next_free_slot_or_times_out() {
        let shares = Shares::of(4);
        let first = shares.enter("kim").ok().unwrap();
        let within = Duration::from_millis(100);
        assert_eq!(shares.enter_within("kim", within).await.err(), Some(NoPermit::Share(1)));
        let leaves = async {
            tokio::time::sleep(within / 2).await;
            drop(first);
        };
        let (second, ()) = tokio::join!(shares.enter_within("kim", within), leaves);
        assert!(second.is_ok());
    }

    #[test]
    fn a_caller_without_slots_is_forgotten_and_a_single_slot_is_open_to_all() {
        let shares = Shares::of(1);
        for caller in ["kim", "lee", "kim"] {
            drop(shares.enter(caller).ok().unwrap());
        }
        assert!(shares.callers.lock().is_empty());
    }
}
