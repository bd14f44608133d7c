//! Tracks in-flight disk calls. A hanging disk reports no error, so this is the only way to detect it.

use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

#[derive(Debug, Default)]
pub struct DiskCalls {
    next: AtomicU64,
    /// The calls in flight, oldest first.
    running: Mutex<BTreeMap<u64, (Instant, Arc<Path>)>>,
}

impl DiskCalls {
    pub fn during<T>(&self, path: impl Into<Arc<Path>>, call: impl FnOnce() -> T) -> T {
        let number = self.next.fetch_add(1, Ordering::Relaxed);
        self.running.lock().insert(number, (Instant::now(), path.into()));
        let result = call();
        self.running.lock().remove(&number);
        result
    }

    /// Describes the oldest call whose path matches `is_meant`, if it has run for at least `time`.
    pub fn stuck(&self, time: Duration, is_meant: impl Fn(&Path) -> bool) -> Option<String> {
        let (began, path) = self.running.lock().values().find(|(_, path)| is_meant(path))?.clone();
        let waited = Some(began.elapsed()).filter(|waited| *waited >= time)?;
        Some(format!("it has been waiting {} s for disk I/O on {}", waited.as_secs(), path.display()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_call_is_stuck_only_while_it_runs_and_only_for_its_own_folder() {
        let calls = DiskCalls::default();
        let stuck = |time, folder| calls.stuck(time, |path| path.starts_with(folder));
        calls.during(Path::new("/archive/copy.tmp"), || {
            assert!(stuck(Duration::ZERO, "/archive").unwrap().ends_with("/archive/copy.tmp"));
            assert_eq!((stuck(Duration::ZERO, "/log"), stuck(Duration::MAX, "/archive")), (None, None));
        });
        assert_eq!(stuck(Duration::ZERO, "/archive"), None);
    }
}
