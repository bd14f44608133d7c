//! Does numbered pieces of work on all cores. The results come in the order of their numbers, so that they do not depend
//! on the machine.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::mpsc;
use std::thread;

/// The result of `work` for each number below `count`. `progress` gets the number of results so far.
pub fn map<T: Send>(count: u64, work: impl Fn(u64) -> T + Sync, mut progress: impl FnMut(u64)) -> Vec<T> {
    let mut results = Vec::new();
    let take = |result| {
        results.push(result);
        progress(results.len() as u64);
        true
    };
    in_order(|number, _| (number < count).then(|| work(number)), take);
    results
}

/// Calls `work` with 0, 1, 2, … until it returns nothing or `take` returns false. The flag tells work that has begun
/// that its result is no longer wanted.
pub(crate) fn in_order<T: Send>(
    work: impl Fn(u64, &AtomicBool) -> Option<T> + Sync,
    mut take: impl FnMut(T) -> bool,
) {
    let (next, stop, work) = (&AtomicU64::new(0), &AtomicBool::new(false), &work);
    let (done, results) = mpsc::channel();
    thread::scope(|scope| {
        for _ in 0..thread::available_parallelism().map_or(1, usize::from) {
            let done = done.clone();
            scope.spawn(move || {
                while !stop.load(Ordering::Relaxed) {
                    let number = next.fetch_add(1, Ordering::Relaxed);
                    if work(number, stop).is_none_or(|result| done.send((number, result)).is_err()) {
                        return;
                    }
                }
            });
        }
        drop(done);
        let (mut waiting, mut taken) = (BTreeMap::new(), 0);
        for (number, result) in results {
            waiting.insert(number, result);
            while let Some(result) = waiting.remove(&taken) {
                taken += 1;
                if !take(result) {
                    return stop.store(true, Ordering::Relaxed);
                }
            }
        }
    });
}
