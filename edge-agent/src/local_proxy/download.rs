//! Reads a response body. Players skip a segment that breaks off, and servers disconnect a paused player, so an
//! interrupted body is continued with a range request if the site confirms that the file has not changed.

use super::body::{self, Body};
use super::headers::{RESUME, text};
use super::pool::{Outgoing, SiteBody};
use super::problem::Problem;
use super::retry::Upstream;
use super::tokens::Activity;
use bytes::Bytes;
use hyper::header::{CONTENT_LENGTH, CONTENT_RANGE, DATE, ETAG, HeaderMap, IF_RANGE, LAST_MODIFIED, RANGE};
use hyper::http::response::Parts;
use hyper::{Method, StatusCode};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// Applies only to a body that can be resumed. Any other may be silent for as long as its connection is alive.
const STALL_TIMEOUT: Duration = Duration::from_secs(20);
const RESUME_PAUSE: Duration = Duration::from_millis(250);
const RESUMES_WITHOUT_PROGRESS_MAX: usize = 3;

/// The part of a file that a response contains. `end` is exclusive.
#[derive(Clone, Copy, PartialEq)]
pub struct Span {
    pub start: u64,
    pub end: u64,
    pub total: Option<u64>,
}

impl Span {
    pub fn of(head: &Parts) -> Option<Self> {
        match head.status {
            StatusCode::OK => {
                let end = text(&head.headers, CONTENT_LENGTH)?.parse().ok()?;
                Some(Span { start: 0, end, total: Some(end) })
            }
            StatusCode::PARTIAL_CONTENT => {
                let (range, total) =
                    text(&head.headers, CONTENT_RANGE)?.strip_prefix("bytes ")?.split_once('/')?;
                let (first, last) = range.split_once('-')?;
                let end = last.parse::<u64>().ok()?.checked_add(1)?;
                Some(Span { start: first.parse().ok()?, end, total: total.parse().ok() })
            }
            _ => None,
        }
    }
}

/// A strong validator (RFC 9110, 13.1.5).
fn validator(headers: &HeaderMap) -> Option<&str> {
    if let Some(tag) = text(headers, ETAG) {
        return Some(tag).filter(|tag| !tag.starts_with("W/"));
    }
    let time = |name| httpdate::parse_http_date(text(headers, name)?).ok();
    if time(LAST_MODIFIED)? < time(DATE)? { text(headers, LAST_MODIFIED) } else { None }
}

pub struct Download {
    upstream: Arc<Upstream>,
    pub request: Outgoing,
    body: SiteBody,
    /// The missing bytes and the file's validator, if the body can be resumed.
    remaining: Option<(Span, String)>,
    _activity: Activity,
}

impl Download {
    pub async fn start(upstream: Arc<Upstream>, mut request: Outgoing) -> Result<(Parts, Self), Problem> {
        let _activity = upstream.tokens.activity();
        let (head, body) = upstream.send(&mut request).await?.into_parts();
        let span = Span::of(&head).filter(|_| request.method == Method::GET && request.is_safe_to_repeat());
        let remaining = span.zip(validator(&head.headers).map(str::to_owned));
        Ok((head, Download { upstream, request, body, remaining, _activity }))
    }

    /// The next chunk, or `None` at the end of a complete body.
    pub async fn next(&mut self) -> Result<Option<Bytes>, Problem> {
        let mut resumes = 0;
        loop {
            let Some((span, _)) = &mut self.remaining else { return self.body.next().await };
            let problem = match timeout(STALL_TIMEOUT, self.body.next()).await {
                Ok(Ok(chunk)) => {
                    span.start = span.start.saturating_add(chunk.as_ref().map_or(0, Bytes::len) as u64);
                    return Ok(chunk);
                }
                Ok(Err(problem)) => problem,
                Err(_) => Problem::upstream_timeout(),
            };
            if resumes == RESUMES_WITHOUT_PROGRESS_MAX {
                return Err(problem);
            }
            resumes += 1;
            self.body = Box::pin(self.request_remainder()).await.ok_or(problem)?;
        }
    }

    async fn request_remainder(&mut self) -> Option<SiteBody> {
        let (span, expected) = self.remaining.as_ref().filter(|(span, _)| span.start < span.end)?;
        let mut headers = self.request.headers.clone();
        headers.insert(RANGE, format!("bytes={}-{}", span.start, span.end - 1).parse().ok()?);
        headers.insert(IF_RANGE, expected.parse().ok()?);
        sleep(RESUME_PAUSE).await;
        let original = std::mem::replace(&mut self.request.headers, headers);
        let response = self.upstream.send(&mut self.request).await;
        self.request.headers = original;
        let (head, body) = response.ok()?.into_parts();
        (Span::of(&head) == Some(*span) && validator(&head.headers) == Some(expected)).then_some(body)
    }

    /// Requests a response of unknown length again. Returns `None` if the site does not serve it any more.
    pub async fn reconnect(&mut self) -> Option<()> {
        self.request.headers.insert(RESUME, 1.into());
        sleep(RESUME_PAUSE).await;
        let (head, body) = self.upstream.send(&mut self.request).await.ok()?.into_parts();
        (head.status == StatusCode::OK).then(|| self.body = body)
    }

    /// Whether the response may be endless, and can be requested again.
    pub fn can_reconnect(&self, head: &Parts) -> bool {
        head.status == StatusCode::OK
            && !head.headers.contains_key(CONTENT_LENGTH)
            && self.request.method == Method::GET
            && self.request.is_safe_to_repeat()
    }

    /// Abandons the response.
    pub fn into_request(self) -> Outgoing {
        self.request
    }

    /// `start` has been read already.
    pub fn into_body(self, start: Bytes) -> Body {
        body::for_player(start, Box::new(self), |mut download| async {
            Ok(download.next().await?.map(|chunk| (chunk, download)))
        })
    }
}
