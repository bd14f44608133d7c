//! A thread pool for P-384 operations, so that heartbeats never wait for them (protocol.md rule 15).
//!
//! Invariants: at most `threads` operations run at once; at most `waiting_max` jobs of each kind wait; a job that gets
//! no slot is rejected immediately; replies to granted requests run before new requests.

use parking_lot::{Condvar, Mutex};
use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

type Job = Box<dyn FnOnce() + Send>;

/// All slots are taken. Try again later.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the P-384 pool is full")]
pub struct PoolFull;

/// What a job is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Work {
    /// Sealing the answer to a committed request.
    Answer,
    /// Opening a new request.
    Open,
}

/// A bounded pool of dedicated threads.
pub struct Pool {
    shared: Arc<Shared>,
    threads: Vec<JoinHandle<()>>,
}

#[derive(Default)]
struct Shared {
    waiting: Mutex<JobQueues>,
    changed: Condvar,
    waiting_max: usize,
    started: AtomicU64,
}

#[derive(Default)]
struct JobQueues {
    answers: JobQueue,
    opens: JobQueue,
    running: usize,
    closed: bool,
}

#[derive(Default)]
struct JobQueue {
    jobs: VecDeque<Job>,
    reserved: usize,
}

impl JobQueue {
    fn len(&self) -> usize {
        self.jobs.len() + self.reserved
    }
}

impl JobQueues {
    fn line(&mut self, work: Work) -> &mut JobQueue {
        match work {
            Work::Answer => &mut self.answers,
            Work::Open => &mut self.opens,
        }
    }

    fn next(&mut self) -> Option<Job> {
        self.answers.jobs.pop_front().or_else(|| self.opens.jobs.pop_front())
    }

    fn is_idle(&self) -> bool {
        self.running + self.answers.len() + self.opens.len() == 0
    }
}

/// A reserved slot for one job, released if it is dropped unused.
#[must_use]
pub struct JobSlot<'a> {
    shared: &'a Shared,
    work: Work,
}

impl JobSlot<'_> {
    pub fn submit(self, job: impl FnOnce() + Send + 'static) {
        // Dropping the slot wakes a thread.
        self.shared.waiting.lock().line(self.work).jobs.push_back(Box::new(job));
    }
}

impl Drop for JobSlot<'_> {
    fn drop(&mut self) {
        self.shared.waiting.lock().line(self.work).reserved -= 1;
        // A closing pool waits for reserved slots.
        self.shared.changed.notify_all();
    }
}

impl Pool {
    #[must_use]
    pub fn new(threads: usize, waiting_max: usize) -> Self {
        let mut pool = Pool::without_threads(waiting_max);
        pool.threads = (0..threads.max(1)).filter_map(|number| spawn(number, &pool.shared)).collect();
        pool
    }

    /// A pool without threads, whose jobs wait for [`Pool::run_next`].
    #[must_use]
    pub fn without_threads(waiting_max: usize) -> Self {
        let shared = Shared { waiting_max, ..Shared::default() };
        Pool { shared: Arc::new(shared), threads: Vec::new() }
    }

    /// Does the next job here and now; false if none waits.
    pub fn run_next(&self) -> bool {
        let next = self.shared.waiting.lock().next();
        next.map(|job| job()).is_some()
    }

    /// Reserves a slot before the job is built, since a rejected job would be dropped with everything that it owns.
    pub fn reserve(&self, work: Work) -> Result<JobSlot<'_>, PoolFull> {
        let mut waiting = self.shared.waiting.lock();
        if waiting.closed || waiting.line(work).len() >= self.shared.waiting_max {
            return Err(PoolFull);
        }
        waiting.line(work).reserved += 1;
        Ok(JobSlot { shared: &self.shared, work })
    }

    /// Jobs that were begun since the node started.
    #[must_use]
    pub fn started(&self) -> u64 {
        self.shared.started.load(Ordering::Relaxed)
    }

    /// Jobs that run, and jobs that wait.
    #[must_use]
    pub fn load(&self) -> (usize, usize) {
        let waiting = self.shared.waiting.lock();
        (waiting.running, waiting.answers.len() + waiting.opens.len())
    }

    /// Waits at most `within` until no job is running, queued or reserved, and returns whether the pool became idle.
    /// Blocks, so it must not be called from an async task.
    pub fn wait_until_idle(&self, within: Duration) -> bool {
        let deadline = Instant::now() + within;
        let mut waiting = self.shared.waiting.lock();
        while !waiting.is_idle() {
            if self.shared.changed.wait_until(&mut waiting, deadline).timed_out() {
                return waiting.is_idle();
            }
        }
        true
    }

    /// Takes no more jobs; those that wait are still done.
    pub fn close(&self) {
        self.shared.waiting.lock().closed = true;
        self.shared.changed.notify_all();
    }
}

impl Drop for Pool {
    fn drop(&mut self) {
        self.close();
        let own = std::thread::current().id();
        for thread in self.threads.drain(..) {
            // The last handle of the pool may be dropped by one of its own threads, which cannot join itself.
            if thread.thread().id() != own {
                let _ = thread.join();
            }
        }
    }
}

fn spawn(number: usize, shared: &Arc<Shared>) -> Option<JoinHandle<()>> {
    let shared = Arc::clone(shared);
    let thread = std::thread::Builder::new().name(format!("p384-{number}"));
    match thread.spawn(move || work_on(&shared)) {
        Ok(handle) => Some(handle),
        Err(error) => {
            tracing::error!(%error, number, "cannot start a P-384 worker thread");
            None
        }
    }
}

fn work_on(shared: &Shared) {
    while let Some(job) = next_job(shared) {
        shared.started.fetch_add(1, Ordering::Relaxed);
        // One job's panic must cost one answer, not the thread.
        if std::panic::catch_unwind(std::panic::AssertUnwindSafe(job)).is_err() {
            tracing::error!("a P-384 job panicked; its message gets no reply");
        }
        shared.waiting.lock().running -= 1;
        shared.changed.notify_all();
    }
}

fn next_job(shared: &Shared) -> Option<Job> {
    let mut waiting = shared.waiting.lock();
    loop {
        if let Some(job) = waiting.next() {
            waiting.running += 1;
            return Some(job);
        }
        if waiting.closed && waiting.answers.reserved + waiting.opens.reserved == 0 {
            return None;
        }
        shared.changed.wait(&mut waiting);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::mpsc;

    #[test]
    fn a_job_without_a_free_slot_is_refused_immediately() {
        let pool = Pool::new(1, 2);
        let (release, gate) = mpsc::channel::<()>();
        let (begun, has_begun) = mpsc::channel();
        pool.reserve(Work::Open).unwrap().submit(move || {
            begun.send(()).unwrap();
            gate.recv().unwrap();
        });
        has_begun.recv().unwrap();
        let (done, finished) = mpsc::channel();
        for number in 0..2 {
            let done = done.clone();
            pool.reserve(Work::Open).unwrap().submit(move || done.send(number).unwrap());
        }
        assert!(pool.reserve(Work::Open).is_err());
        release.send(()).unwrap();
        assert_eq!((finished.recv().unwrap(), finished.recv().unwrap()), (0, 1));
    }

    #[test]
    fn an_unused_slot_is_released() {
        let pool = Pool::new(1, 1);
        drop(pool.reserve(Work::Open).unwrap());
        let place = pool.reserve(Work::Open).unwrap();
        assert!(pool.reserve(Work::Open).is_err(), "a reserved place is taken");
        drop(place);
    }

    #[test]
    fn answer_jobs_run_before_new_open_jobs() {
        let pool = Pool::new(1, 2);
        let (release, gate) = mpsc::channel::<()>();
        let (done, finished) = mpsc::channel();
        pool.reserve(Work::Open).unwrap().submit(move || gate.recv().unwrap());
        for work in [Work::Open, Work::Answer] {
            let done = done.clone();
            pool.reserve(work).unwrap().submit(move || done.send(work).unwrap());
        }
        release.send(()).unwrap();
        assert_eq!(finished.recv().unwrap(), Work::Answer);
        assert_eq!(finished.recv().unwrap(), Work::Open);
    }

    #[test]
    fn waiting_until_idle_has_a_time_limit() {
        let pool = Pool::new(1, 2);
        let (release, gate) = mpsc::channel::<()>();
        pool.reserve(Work::Open).unwrap().submit(move || gate.recv().unwrap());
        assert!(!pool.wait_until_idle(Duration::from_millis(1)));
        release.send(()).unwrap();
        assert!(pool.wait_until_idle(Duration::from_secs(20)));
    }

    #[test]
    fn a_panic_fails_one_job_and_the_thread_survives() {
        let pool = Pool::new(1, 2);
        let (done, finished) = mpsc::channel();
        pool.reserve(Work::Open).unwrap().submit(|| panic!("a planted panic"));
        pool.reserve(Work::Open).unwrap().submit(move || done.send(()).unwrap());
        finished.recv().unwrap();
        assert_eq!(pool.started(), 2);
    }

    #[test]
    fn closing_finishes_queued_jobs_and_accepts_no_more() {
        let pool = Pool::new(1, 8);
        let (done, finished) = mpsc::channel();
        for number in 0..8 {
            let done = done.clone();
            pool.reserve(Work::Open).unwrap().submit(move || done.send(number).unwrap());
        }
        pool.close();
        assert!(pool.reserve(Work::Open).is_err());
        drop(pool);
        drop(done);
        assert_eq!(finished.iter().collect::<Vec<_>>(), (0..8).collect::<Vec<_>>());
    }
}
