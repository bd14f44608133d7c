//! A bounded LIFO queue of pending logins.
//!
//! After an outage, all terminals of a region log in at once, more than can be admitted within a server's timeout. In
//! FIFO order, every response would arrive just after the server gave up.

use super::counters::CalloutCounters;
use parking_lot::Mutex;
use platform::clock::Clock;
use std::collections::VecDeque;
use std::sync::Arc;
use tokio::sync::Notify;

/// The servers wait two seconds (`timeout` in their configuration), part of which is spent on the round trip.
const WAITS_MILLIS_MAX: u64 = 1_000;
/// The queue's capacity, which is more than a node can answer within that wait.
const WAITING_MAX: usize = 8_192;

pub(super) struct LoginQueue<T> {
    line: Mutex<WaitingLogins<T>>,
    changed: Notify,
    clock: Arc<dyn Clock>,
    counters: Arc<CalloutCounters>,
}

struct WaitingLogins<T> {
    /// With their times of arrival, the oldest first.
    logins: VecDeque<(u64, T)>,
    closed: bool,
}

impl<T> LoginQueue<T> {
    pub fn new(clock: Arc<dyn Clock>, counters: Arc<CalloutCounters>) -> Self {
        let line = Mutex::new(WaitingLogins { logins: VecDeque::new(), closed: false });
        LoginQueue { line, changed: Notify::new(), clock, counters }
    }

    /// If the queue is full, the oldest login is dropped. Its terminal retries.
    pub fn push(&self, login: T) {
        let mut line = self.line.lock();
        if line.logins.len() == WAITING_MAX {
            line.logins.pop_front();
            self.counters.late.inc();
        }
        line.logins.push_back((self.clock.monotonic_millis(), login));
        self.changed.notify_one();
    }

    /// Closes the queue. Logins that are already queued can still be taken.
    pub fn close(&self) {
        self.line.lock().closed = true;
        self.changed.notify_one();
    }

    /// Waits for logins, and takes up to `count` of them, the newest first. None once it is closed and empty.
    pub async fn newest(&self, count: usize) -> Option<Vec<T>> {
        loop {
            let changed = self.changed.notified();
            {
                let mut line = self.line.lock();
                self.drop_late(&mut line);
                let rest = line.logins.len().saturating_sub(count);
                let newest: Vec<T> = line.logins.drain(rest..).rev().map(|(_, login)| login).collect();
                if rest > 0 || line.closed {
                    // Wakes the next task that waits.
                    self.changed.notify_one();
                }
                if !newest.is_empty() {
                    return Some(newest);
                }
                if line.closed {
                    return None;
                }
            }
            changed.await;
        }
    }

    fn drop_late(&self, line: &mut WaitingLogins<T>) {
        let oldest = self.clock.monotonic_millis().saturating_sub(WAITS_MILLIS_MAX);
        while line.logins.front().is_some_and(|(arrived, _)| *arrived < oldest) {
            line.logins.pop_front();
            self.counters.late.inc();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use platform::fake_clock::FakeClock;

    fn waiting() -> (Arc<FakeClock>, LoginQueue<usize>) {
        let clock = Arc::<FakeClock>::default();
        (clock.clone(), LoginQueue::new(clock, Arc::default()))
    }

    fn late(waiting: &LoginQueue<usize>) -> u64 {
        waiting.counters.by_name()["gate_late"].count
    }

    #[tokio::test]
    async fn the_newest_login_is_answered_first() {
        let (_, waiting) = waiting();
        (1..=5).for_each(|login| waiting.push(login));
        assert_eq!(waiting.newest(2).await, Some(vec![5, 4]));
        waiting.push(6);
        assert_eq!(waiting.newest(9).await, Some(vec![6, 3, 2, 1]));
    }

    #[tokio::test]
    async fn a_login_that_the_server_timed_out_is_not_answered() {
        let (clock, waiting) = waiting();
        waiting.push(1);
        clock.advance_to(WAITS_MILLIS_MAX);
        waiting.push(2);
        clock.advance_to(WAITS_MILLIS_MAX + 1);
        assert_eq!(waiting.newest(9).await, Some(vec![2]));
        assert_eq!(late(&waiting), 1);
    }

    #[tokio::test]
    async fn a_flood_drops_the_oldest_logins() {
        let (_, waiting) = waiting();
        (0..=WAITING_MAX).for_each(|login| waiting.push(login));
        let left = waiting.newest(usize::MAX).await.unwrap();
        assert_eq!((left.len(), left.last()), (WAITING_MAX, Some(&1)));
        assert_eq!(late(&waiting), 1);
    }

    #[tokio::test]
    async fn every_task_ends_once_the_queue_is_closed_and_drained() {
        let (_, waiting) = waiting();
        waiting.push(1);
        let take_all = async || {
            let mut taken = 0;
            while let Some(some) = waiting.newest(1).await {
                taken += some.len();
            }
            taken
        };
        let closing = async {
            tokio::task::yield_now().await;
            waiting.close();
        };
        let (one, other, ()) = tokio::join!(take_all(), take_all(), closing);
        assert_eq!(one + other, 1);
    }
}
