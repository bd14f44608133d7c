//! Runs disk I/O on the blocking thread pool.

use super::NodeError;
use std::sync::Arc;
use std::time::Instant;

pub(super) async fn blocking<T: Send + 'static, E: Into<NodeError> + Send + 'static>(
    work: impl FnOnce() -> Result<T, E> + Send + 'static,
) -> Result<T, NodeError> {
    let done = tokio::task::spawn_blocking(work).await;
    done.map_err(|e| NodeError::Failed(e.to_string()))?.map_err(Into::into)
}

/// Returns a throttle that a long job calls after each step. It sleeps `rest_ratio` times as long as the step took, and
/// returns whether to continue, which is false once the second return value has been dropped.
pub(super) fn at_leisure(rest_ratio: u32) -> (impl FnMut() -> bool + Send + 'static, Arc<()>) {
    let (wanted, mut since) = (Arc::new(()), Instant::now());
    let is_wanted = Arc::downgrade(&wanted);
    let goes_on = move || {
        std::thread::sleep(since.elapsed() * rest_ratio);
        since = Instant::now();
        is_wanted.strong_count() > 0
    };
    (goes_on, wanted)
}
