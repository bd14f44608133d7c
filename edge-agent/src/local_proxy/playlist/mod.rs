//! Finds out whether a response is a playlist or a manifest, and rewrites its URLs to lead through the proxy.

mod budget;
mod dash;
mod format;
mod hls;
mod source;

pub use budget::Budget;
pub use format::has_extension;

use super::body::{self, Body};
use super::download::{Download, Span};
use super::headers::{accepts_gzip, text};
use super::problem::Problem;
use super::routes::Links;
use budget::Buffer;
use bytes::Bytes;
use format::Format;
use hyper::header::{ACCEPT_RANGES, CONTENT_ENCODING, CONTENT_LENGTH, CONTENT_RANGE, CONTENT_TYPE};
use hyper::http::response::Parts;
use hyper::{Method, StatusCode};
use source::{STALL_TIMEOUT, Source};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, timeout};

/// How long the head of a response of unknown length is held back to see whether it is a playlist.
const SNIFF_TIMEOUT: Duration = Duration::from_secs(1);
/// A playlist is returned whole, so that a failure can be repaired or reported. Past these limits, it is streamed.
const HELD_BYTES_MAX: usize = 12 << 20;
const HELD_TIME_MAX: Duration = Duration::from_secs(10);

pub enum Content {
    /// The first bytes of a body that passes unchanged.
    Opaque(Bytes),
    /// The first bytes of a rewritten body, and what produces the others.
    Rewritten(Buffer, Option<Box<Remainder>>),
    /// A range of a playlist, which cannot be rewritten.
    NeedsWhole,
    NeedsUncompressed,
}

pub async fn inspect(
    head: &mut Parts,
    download: &mut Download,
    links: &Links,
    budget: &Arc<Budget>,
) -> Result<Content, Problem> {
    let has_extension = has_extension(links.base.path());
    let is_expected = has_extension || format::has_content_type(&head.headers);
    if is_expected && download.request.method == Method::HEAD {
        remove_lengths(head);
    }
    let span = Span::of(head);
    let has_start = head.status == StatusCode::OK || span.is_some_and(|span| span.start == 0);
    let has_events =
        text(&head.headers, CONTENT_TYPE).is_some_and(|kind| kind.starts_with("text/event-stream"));
    if download.request.method != Method::GET || has_events || !(has_start || has_extension && span.is_some())
    {
        return Ok(Content::Opaque(Bytes::new()));
    }
    if !has_start {
        let start = download.next().await?.unwrap_or_default();
        return Ok(if format::is_binary(&start) { Content::Opaque(start) } else { Content::NeedsWhole });
    }
    // A client that asks for `list.m3u.gz` expects it compressed.
    let may_be_gzip = has_extension || head.headers.contains_key(CONTENT_ENCODING);
    let may_be_silent = !is_expected && span.is_none();
    let time_limit = if may_be_silent { SNIFF_TIMEOUT } else { STALL_TIMEOUT };
    let mut start = Bytes::new();
    let format = match timeout(time_limit, sniff(download, &mut start, is_expected, may_be_gzip)).await {
        Ok(result) => result?,
        Err(_) if may_be_silent => Format::Other,
        Err(_) => return Err(Problem::upstream_timeout()),
    };
    match format {
        Format::Other => Ok(Content::Opaque(start)),
        _ if span.is_some_and(|span| Some(span.end) != span.total) => Ok(Content::NeedsWhole),
        Format::Dash => read_manifest(Source::new(start), download, links, budget).await,
        Format::Hls => {
            budget.check_size(span.map_or(0, |span| span.end))?;
            let rewriter = Some(hls::Rewriter::new(links.clone()));
            let all = Box::new(Remainder { source: Source::new(start), rewriter, budget: budget.clone() });
            match span.is_some_and(|span| span.end > HELD_BYTES_MAX as u64) {
                true => Ok(Content::Rewritten(Buffer::new(budget), Some(all))),
                false => all.hold(download).await,
            }
        }
    }
}

/// Reads into `start` until the format is clear.
async fn sniff(
    download: &mut Download,
    start: &mut Bytes,
    is_expected: bool,
    may_be_gzip: bool,
) -> Result<Format, Problem> {
    while let Some(chunk) = download.next().await? {
        *start = if start.is_empty() { chunk } else { [&start[..], &chunk].concat().into() };
        if let Some(format) = format::sniff(start, is_expected, may_be_gzip) {
            return Ok(format);
        }
    }
    Ok(Format::Other)
}

async fn read_manifest(
    mut source: Source,
    download: &mut Download,
    links: &Links,
    budget: &Arc<Budget>,
) -> Result<Content, Problem> {
    let (mut input, mut output) = (Buffer::new(budget), Buffer::new(budget));
    while budget.check_size(source.bytes_read()).is_ok()
        && let Some(piece) = source.next(download).await?
    {
        input.push(&piece)?;
    }
    let Err(too_large) = budget.check_size(source.bytes_read()) else {
        dash::rewrite(input.as_ref(), links, |piece| output.push(piece))?;
        return Ok(Content::Rewritten(output, None));
    };
    // Version 0.3.0 plays manifests of any size if their URLs are relative.
    let is_unchanged =
        dash::rewrite(input.as_ref(), links, |piece| (piece == input.as_ref()).then_some(()).ok_or(()))
            .is_ok();
    match source.is_compressed() {
        false if is_unchanged => Ok(Content::Opaque(Bytes::from_owner(input))),
        true if is_unchanged && accepts_gzip(&download.request.headers) => Ok(Content::NeedsUncompressed),
        _ => Err(too_large),
    }
}

/// The unread part of an HLS playlist.
pub struct Remainder {
    source: Source,
    /// `None` after the end.
    rewriter: Option<hls::Rewriter>,
    budget: Arc<Budget>,
}

impl Remainder {
    async fn next(&mut self, download: &mut Download) -> Result<Option<Bytes>, Problem> {
        let Some(rewriter) = &mut self.rewriter else { return Ok(None) };
        let piece = self.source.next(download).await?;
        self.budget.check_size(self.source.bytes_read())?;
        let output = rewriter.push(piece.as_deref());
        self.rewriter.take_if(|_| piece.is_none());
        Ok(Some(output.into()))
    }

    async fn hold(mut self: Box<Self>, download: &mut Download) -> Result<Content, Problem> {
        let (mut held, started) = (Buffer::new(&self.budget), Instant::now());
        while let Some(piece) = self.next(download).await? {
            held.push(&piece)?;
            if held.as_ref().len() > HELD_BYTES_MAX.min(3 * self.budget.bytes_max)
                || started.elapsed() > HELD_TIME_MAX
            {
                return Ok(Content::Rewritten(held, Some(self)));
            }
        }
        Ok(Content::Rewritten(held, None))
    }

    pub fn into_body(self: Box<Self>, start: Bytes, download: Download) -> Body {
        body::for_player(start, (self, Box::new(download)), |(mut rest, mut download)| async {
            Ok(rest.next(&mut download).await?.map(|piece| (piece, (rest, download))))
        })
    }
}

/// The site's byte offsets do not apply to a rewritten playlist.
pub fn remove_lengths(head: &mut Parts) {
    for name in [CONTENT_LENGTH, CONTENT_RANGE, CONTENT_ENCODING, ACCEPT_RANGES] {
        head.headers.remove(name);
    }
}
