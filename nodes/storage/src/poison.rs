//! A flag that permanently marks storage as failed after a write error.

use super::error::PoisonError;
use tokio::sync::watch;

/// Shared between the writer, which sets it, and all tasks that must stop.
#[derive(Clone, Debug)]
pub struct Poison(watch::Sender<Option<PoisonError>>);

impl Default for Poison {
    fn default() -> Self {
        Poison(watch::Sender::new(None))
    }
}

impl Poison {
    /// Records a failed write. The first reason is kept.
    pub(crate) fn set(&self, reason: &str) -> PoisonError {
        self.set_to(PoisonError::Failed(reason.into()))
    }

    /// Records that the data on disk differs from what was written. The first reason is kept.
    pub(crate) fn condemn(&self, reason: &str) -> PoisonError {
        self.set_to(PoisonError::Condemned(reason.into()))
    }

    fn set_to(&self, reason: PoisonError) -> PoisonError {
        let mut kept = reason;
        self.0.send_if_modified(|poisoned| match poisoned {
            Some(first) => {
                kept = first.clone();
                false
            }
            None => {
                tracing::error!(reason = %kept, "this node must shut down");
                *poisoned = Some(kept.clone());
                true
            }
        });
        kept
    }

    pub(crate) fn check(&self) -> Result<(), PoisonError> {
        self.0.borrow().clone().map_or(Ok(()), Err)
    }

    /// Resolves once storage failed; the node then ends its process.
    pub async fn failed(&self) -> PoisonError {
        let mut receiver = self.0.subscribe();
        let poisoned = receiver.wait_for(Option::is_some).await.ok().and_then(|reason| reason.clone());
        match poisoned {
            Some(poisoned) => poisoned,
            // The sender is `self`, so it outlives this borrow.
            None => std::future::pending().await,
        }
    }
}
