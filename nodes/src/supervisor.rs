//! Starts a node's long-lived tasks, and reports the first one that fails. The node then exits, and its service manager
//! restarts it. Otherwise it could pass health checks while it serves nobody.
//!
//! Tasks for one connection or request are not supervised, because their failure affects only that client.

use futures::FutureExt as _;
use futures::future::BoxFuture;
use std::panic::{AssertUnwindSafe, resume_unwind};
use tokio::sync::watch;
use tokio::task::{JoinError, JoinHandle};

/// Clones share their state. Each component keeps the handles of its tasks, so that it can stop them in order. Aborting a
/// task is not a failure.
#[derive(Clone, Debug, Default)]
pub struct Supervisor {
    failure: watch::Sender<Option<TaskFailure>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TaskFailure {
    #[error("the {0} task panicked")]
    Panicked(&'static str),
    #[error("the {0} task exited unexpectedly")]
    Exited(&'static str),
}

impl Supervisor {
    /// Starts a task that must run until the node stops.
    pub fn spawn(
        &self,
        name: &'static str,
        task: impl Future<Output = ()> + Send + 'static,
    ) -> JoinHandle<()> {
        self.start(name, task.boxed(), Some(TaskFailure::Exited(name)))
    }

    /// Starts a task that may finish, but must not panic.
    pub fn spawn_finite(
        &self,
        name: &'static str,
        task: impl Future<Output = ()> + Send + 'static,
    ) -> JoinHandle<()> {
        self.start(name, task.boxed(), None)
    }

    fn start(
        &self,
        name: &'static str,
        task: BoxFuture<'static, ()>,
        on_exit: Option<TaskFailure>,
    ) -> JoinHandle<()> {
        let first = self.failure.clone();
        tokio::spawn(async move {
            let failure = match AssertUnwindSafe(task).catch_unwind().await {
                Ok(()) => on_exit,
                Err(_) => Some(TaskFailure::Panicked(name)),
            };
            first.send_modify(|first| *first = first.or(failure));
        })
    }

    /// Resolves once a task has failed.
    pub async fn failed(&self) -> TaskFailure {
        let mut failure = self.failure.subscribe();
        loop {
            if let Some(failure) = *failure.borrow_and_update() {
                return failure;
            }
            // `self` is a sender, so the channel stays open.
            let _ = failure.changed().await;
        }
    }
}

/// Ties a task to the lifetime of its owner.
pub(crate) struct AbortOnDrop(pub JoinHandle<()>);

impl Drop for AbortOnDrop {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// Continues the panic of a child task in its supervised parent.
pub(crate) fn propagate_panic(joined: Result<(), JoinError>) {
    if let Err(Ok(panic)) = joined.map_err(JoinError::try_into_panic) {
        resume_unwind(panic);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_first_failure_is_kept_and_an_abort_or_a_finished_job_is_none() {
        let supervisor = Supervisor::default();
        let aborted = supervisor.spawn("aborted", std::future::pending());
        aborted.abort();
        assert!(aborted.await.unwrap_err().is_cancelled());
        supervisor.spawn_finite("finite", async {}).await.unwrap();
        assert_eq!(supervisor.failed().now_or_never(), None);

        supervisor.spawn("first", async {}).await.unwrap();
        supervisor.spawn("second", async { panic!("injected") }).await.unwrap();
        assert_eq!(supervisor.failed().await, TaskFailure::Exited("first"));
    }
}
