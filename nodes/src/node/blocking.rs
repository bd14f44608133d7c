//! Work that waits for the disk, on a thread for blocking work.

use super::NodeError;
use std::sync::Arc;
use std::time::Instant;

pub(super) async fn blocking<T: Send + 'static, E: Into<NodeError> + Send + 'static>(
    work: impl FnOnce() -> Result<T, E> + Send + 'static,
) -> Result<T, NodeError> {
    let done = tokio::task::spawn_blocking(work).await;
    done.map_err(|e| NodeError::Failed(e.to_string()))?.map_err(Into::into)
}

/// Returns a function for long work to call after each piece: it pauses `rest_ratio` times as long as the piece took,
/// and returns whether to continue. That is false once the second value is dropped.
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
