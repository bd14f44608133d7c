//! Threads that verify the signatures of session requests. They run at a lower priority, so that checks never wait behind them.

use crate::decision::{Authorizer, PendingSession, Refusal, SessionGrant};
use parking_lot::{Condvar, Mutex};
use platform::clock::Clock;
use std::collections::VecDeque;
use std::sync::Arc;
use tokio::sync::oneshot;

/// The capacity of each queue: about a second of work for one thread.
const QUEUE_MAX: usize = 1_024;
const NICENESS: i32 = 5;

type Job = (PendingSession, oneshot::Sender<Result<SessionGrant, Refusal>>);

pub(super) struct Verifiers(Arc<Queues>);

#[derive(Default)]
struct Queues {
    waiting: Mutex<Waiting>,
    changed: Condvar,
}

/// The two queues take turns, so that a flood of one kind cannot starve the other.
#[derive(Default)]
struct Waiting {
    /// One queue for new sessions, and one for renewals.
    queues: [VecDeque<Job>; 2],
    turn: usize,
    is_closed: bool,
}

impl Verifiers {
    pub(super) fn start(authorizer: &Arc<Authorizer>, clock: &Arc<dyn Clock>) -> std::io::Result<Self> {
        let verifiers = Verifiers(Arc::default());
        for _ in 0..std::thread::available_parallelism().map_or(1, usize::from) {
            let (queues, authorizer, clock) = (verifiers.0.clone(), authorizer.clone(), clock.clone());
            std::thread::Builder::new().name("verifier".to_owned()).spawn(move || {
                // On Linux this changes only the calling thread. If it fails, the thread keeps its priority.
                let _ = rustix::process::nice(NICENESS);
                while let Some((pending, answer)) = queues.next() {
                    if !answer.is_closed() {
                        let _ = answer.send(authorizer.finish_session(&pending, clock.now()));
                    }
                }
            })?;
        }
        Ok(verifiers)
    }

    pub(super) async fn finish(&self, pending: PendingSession) -> Result<SessionGrant, Refusal> {
        let (answer, answered) = oneshot::channel();
        {
            let mut waiting = self.0.waiting.lock();
            let queue = &mut waiting.queues[usize::from(pending.is_renewal())];
            if queue.len() == QUEUE_MAX {
                return Err(Refusal::Busy);
            }
            queue.push_back((pending, answer));
        }
        self.0.changed.notify_one();
        answered.await.unwrap_or(Err(Refusal::Busy))
    }
}

impl Drop for Verifiers {
    fn drop(&mut self) {
        self.0.waiting.lock().is_closed = true;
        self.0.changed.notify_all();
    }
}

impl Queues {
    fn next(&self) -> Option<Job> {
        let mut waiting = self.waiting.lock();
        while !waiting.is_closed {
            waiting.turn ^= 1;
            let turn = waiting.turn;
            if let Some(job) =
                waiting.queues[turn].pop_front().or_else(|| waiting.queues[turn ^ 1].pop_front())
            {
                return Some(job);
            }
            self.changed.wait(&mut waiting);
        }
        None
    }
}
