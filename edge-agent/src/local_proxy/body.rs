//! Message bodies, and the buffering that makes a small request repeatable.

use super::problem::Problem;
use bytes::Bytes;
use futures::{Stream, StreamExt, TryStreamExt, stream};
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt, Full, StreamBody};
use hyper::StatusCode;
use hyper::body::{Frame, Incoming};
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::time::timeout;

const BUFFERED_BYTES_MAX: usize = 64 * 1024;
const READ_TIMEOUT: Duration = Duration::from_secs(30);

pub type Body = UnsyncBoxBody<Bytes, Problem>;

pub fn full(bytes: Bytes) -> Body {
    Full::new(bytes).map_err(|never| match never {}).boxed_unsync()
}

/// An error in `rest` aborts the message, so that the receiver does not take it for complete.
fn streamed(start: Bytes, rest: impl Stream<Item = Result<Bytes, Problem>> + Send + 'static) -> Body {
    StreamBody::new(stream::iter([Ok(start)]).chain(rest).map_ok(Frame::data)).boxed_unsync()
}

/// A response body that calls `next` only as fast as the player reads.
pub fn for_player<S: Send + 'static, F>(start: Bytes, state: S, next: fn(S) -> F) -> Body
where
    F: Future<Output = Result<Option<(Bytes, S)>, Problem>> + Send + 'static,
{
    let rest = stream::try_unfold(state, next).or_else(|problem| async {
        tracing::warn!("a response ended early: {problem}");
        // hyper discards its write buffer after an error, so let it flush first.
        tokio::task::yield_now().await;
        Err(problem)
    });
    streamed(start, rest)
}

/// The body of a player's request.
pub enum Upload {
    Buffered(Bytes),
    /// Too large to keep, so it can be sent only once.
    Streamed(Bytes, Incoming),
    Spent,
}

impl Upload {
    pub async fn read(mut body: Incoming) -> Result<Self, Problem> {
        let mut start = Vec::new();
        while let Some(chunk) = next_chunk(&mut body).await? {
            start.extend_from_slice(&chunk);
            if start.len() > BUFFERED_BYTES_MAX {
                return Ok(Upload::Streamed(start.into(), body));
            }
        }
        Ok(Upload::Buffered(start.into()))
    }

    /// The body for one attempt. For a streamed body, the channel closes when the upload has ended.
    pub fn take(&mut self) -> (Body, Option<oneshot::Receiver<()>>) {
        match std::mem::replace(self, Upload::Spent) {
            Upload::Buffered(bytes) => {
                *self = Upload::Buffered(bytes.clone());
                (full(bytes), None)
            }
            Upload::Streamed(start, body) => {
                let (uploading, ended) = oneshot::channel();
                let rest = stream::try_unfold((body, uploading), |(mut body, uploading)| async {
                    Ok(next_chunk(&mut body).await?.map(|chunk| (chunk, (body, uploading))))
                });
                (streamed(start, rest), Some(ended))
            }
            Upload::Spent => (Body::default(), None),
        }
    }
}

async fn next_chunk(body: &mut Incoming) -> Result<Option<Bytes>, Problem> {
    let too_slow = |_| Problem::new(StatusCode::REQUEST_TIMEOUT, "timeout", "the request body stalled");
    let frame = timeout(READ_TIMEOUT, body.frame()).await.map_err(too_slow)?;
    Ok(frame.transpose().map_err(Problem::malformed)?.and_then(|frame| frame.into_data().ok()))
}
