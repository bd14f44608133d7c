//! Handles requests that get a response before their body was read. On HTTP/1 the connection cannot be reused, and the
//! response must say so, or the client's next request fails with "server disconnected". On HTTP/2 the stream would be
//! reset, which RFC 9113, 8.1 allows, but curl then drops the response. The stream is therefore kept open for a while.

use axum::body::{Body, HttpBody};
use axum::extract::Request;
use axum::http::header::{CONNECTION, EXPECT};
use axum::http::{HeaderValue, Version};
use axum::middleware::Next;
use axum::response::Response;
use bytes::Bytes;
use http_body::{Frame, SizeHint};
use nodes_api::endpoint::LARGE_BODY_BYTES_MAX;
use parking_lot::Mutex;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

/// The rest of a body is read and discarded if it is at most this large and arrives within this time. Mostly it has
/// arrived already.
const REST_BYTES_MAX: usize = 1024 * 1024;
const REST_WITHIN: Duration = Duration::from_millis(100);
/// On HTTP/2, a larger or slower body may continue for this long after the response.
const STREAM_KEPT: Duration = Duration::from_secs(2);

/// Drains the rest of a rejected request's body, or announces that the connection will close.
pub(in crate::api) async fn read_away_or_close(request: Request, next: Next) -> Response {
    if request.body().is_end_stream() {
        return next.run(request).await;
    }
    // Reading would tell a client that sent `Expect: 100-continue` to send its body.
    let waits = request.headers().contains_key(EXPECT);
    let has_streams = request.version() > Version::HTTP_11;
    let left = Arc::new(Mutex::new(None));
    let lent = left.clone();
    let response =
        next.run(request.map(|body| Body::new(BorrowedBody { body: Some(body), left: lent }))).await;
    let Some(mut rest) = left.lock().take() else { return response };
    let is_read = !waits
        && tokio::time::timeout(REST_WITHIN, read_away(&mut rest, REST_BYTES_MAX)).await.unwrap_or(false);
    if is_read {
        return response;
    }
    if !has_streams {
        return closing(response);
    }
    tokio::spawn(tokio::time::timeout(STREAM_KEPT, async move {
        read_away(&mut rest, LARGE_BODY_BYTES_MAX).await
    }));
    response
}

fn closing(mut response: Response) -> Response {
    response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
    response
}

/// Returns true if the whole body arrived.
async fn read_away(rest: &mut Body, bytes_max: usize) -> bool {
    let mut bytes = 0;
    while bytes <= bytes_max {
        match poll_fn(|cx| Pin::new(&mut *rest).poll_frame(cx)).await {
            None => return true,
            Some(Ok(frame)) => bytes += frame.data_ref().map_or(0, Bytes::len),
            Some(Err(_)) => return false,
        }
    }
    false
}

/// Returns the body to the caller if it was not read to its end.
struct BorrowedBody {
    body: Option<Body>,
    left: Arc<Mutex<Option<Body>>>,
}

impl HttpBody for BorrowedBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        let Some(body) = &mut self.body else { return Poll::Ready(None) };
        let frame = ready!(Pin::new(body).poll_frame(cx));
        if frame.is_none() {
            self.body = None;
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.body.as_ref().is_none_or(HttpBody::is_end_stream)
    }

    fn size_hint(&self) -> SizeHint {
        self.body.as_ref().map_or_else(|| SizeHint::with_exact(0), HttpBody::size_hint)
    }
}

impl Drop for BorrowedBody {
    fn drop(&mut self) {
        *self.left.lock() = self.body.take().filter(|body| !body.is_end_stream());
    }
}
