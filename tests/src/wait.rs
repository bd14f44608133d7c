//! Polling for the system tests. Each function panics if its condition is still false after two minutes.

use ops_demo::wait::load_note;
use std::time::{Duration, Instant};

const TIMEOUT: Duration = Duration::from_mins(2);
const INTERVAL: Duration = Duration::from_millis(100);

/// Waits until `find` returns a value.
pub async fn until<T>(what: &str, mut find: impl FnMut() -> Option<T>) -> T {
    let started = Instant::now();
    loop {
        if let Some(found) = find() {
            return found;
        }
        assert_in_time(what, started);
        tokio::time::sleep(INTERVAL).await;
    }
}

/// Waits until an asynchronous condition is true.
pub async fn until_true(what: &str, mut condition: impl AsyncFnMut() -> bool) {
    let started = Instant::now();
    while !condition().await {
        assert_in_time(what, started);
        tokio::time::sleep(INTERVAL).await;
    }
}

/// Blocks the thread until the condition is true.
pub fn block_until(what: &str, mut condition: impl FnMut() -> bool) {
    let started = Instant::now();
    while !condition() {
        assert_in_time(what, started);
        std::thread::sleep(INTERVAL);
    }
}

fn assert_in_time(what: &str, started: Instant) {
    assert!(started.elapsed() < TIMEOUT, "timed out after {TIMEOUT:?} waiting for: {what}{}", load_note());
}
