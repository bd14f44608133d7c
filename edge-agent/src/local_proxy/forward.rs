//! Forwards an admitted request, and returns the site's response as a stream, a rewritten playlist or a WebSocket.

use super::body::{self, Body, Upload};
use super::download::{Download, Span};
use super::headers::{self, text};
use super::playlist::{self, Budget, Buffer};
use super::pool::Outgoing;
use super::problem::Problem;
use super::retry::Upstream;
use super::routes::{Links, Routes, origin_of};
use bytes::Bytes;
use hyper::body::Incoming;
use hyper::header::{
    ACCEPT_RANGES, CONTENT_ENCODING, CONTENT_LENGTH, CONTENT_RANGE, CONTENT_TYPE, ORIGIN, RANGE,
};
use hyper::http::response::Parts;
use hyper::upgrade::OnUpgrade;
use hyper::{Method, Request, Response, StatusCode, Version};
use hyper_util::rt::TokioIo;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;

/// How long the head of a response of unknown length is held back to see whether it is a playlist.
const SNIFF_TIMEOUT: Duration = Duration::from_secs(1);
const PLAYLIST_TIMEOUT: Duration = Duration::from_secs(60);
/// How often a request is repeated if its response breaks off before the player has received any of it.
const RESTARTS_MAX: usize = 2;

pub struct Forwarder {
    pub routes: Routes,
    pub upstream: Arc<Upstream>,
    playlists: Arc<Budget>,
}

enum Content {
    /// The first bytes of a body that passes unchanged.
    Opaque(Bytes),
    Playlist(Buffer),
    /// A range of a playlist, which cannot be rewritten.
    PartialPlaylist,
}

impl Forwarder {
    pub fn new(routes: Routes, upstream: Upstream, playlist_bytes_max: usize) -> Self {
        let playlists = Arc::new(Budget::new(playlist_bytes_max));
        Forwarder { routes, upstream: Arc::new(upstream), playlists }
    }

    /// A WebSocket keeps `slot` until it closes.
    pub async fn respond(
        &self,
        request: Request<Incoming>,
        links: &Links<'_>,
        slot: impl Send + 'static,
    ) -> Response<Body> {
        let origin = request.headers().get(ORIGIN).cloned();
        let is_browser = request.headers().contains_key("sec-fetch-mode");
        let mut response = self.forward(request, links, slot).await.unwrap_or_else(|problem| {
            tracing::warn!("a request failed: {problem}");
            problem.into_response()
        });
        *response.version_mut() = Version::HTTP_11;
        headers::for_player(response.headers_mut(), links, is_browser);
        if let Some(origin) = origin {
            headers::allow_origin(response.headers_mut(), origin);
        }
        response
    }

    async fn forward(
        &self,
        mut request: Request<Incoming>,
        links: &Links<'_>,
        slot: impl Send + 'static,
    ) -> Result<Response<Body>, Problem> {
        if request.method() == Method::OPTIONS
            && let Some(allowed) = headers::preflight(request.headers())
        {
            let mut response = Response::default();
            (*response.status_mut(), *response.headers_mut()) = (StatusCode::NO_CONTENT, allowed);
            return Ok(response);
        }
        let upgrade = headers::is_websocket(request.headers()).then(|| hyper::upgrade::on(&mut request));
        let (mut head, download) =
            Download::start(self.upstream.clone(), outgoing(request, links).await?).await?;
        if head.status != StatusCode::SWITCHING_PROTOCOLS {
            return self.deliver(head, download, links).await;
        }
        let sides = upgrade.zip(head.extensions.remove::<OnUpgrade>());
        let (player, site) = sides.ok_or_else(|| Problem::upstream_failed("unexpected protocol upgrade"))?;
        tokio::spawn(async move {
            let _held = (slot, download);
            if let (Ok(player), Ok(site)) = (player.await, site.await) {
                let _ =
                    tokio::io::copy_bidirectional(&mut TokioIo::new(player), &mut TokioIo::new(site)).await;
            }
        });
        Ok(Response::from_parts(head, Body::default()))
    }

    async fn deliver(
        &self,
        mut head: Parts,
        mut download: Download,
        links: &Links<'_>,
    ) -> Result<Response<Body>, Problem> {
        let mut restarts = 0;
        loop {
            let problem = match self.inspect(&mut head, &mut download, links).await {
                Ok(Content::Opaque(start)) => {
                    return Ok(Response::from_parts(head, download.into_body(start)));
                }
                Ok(Content::Playlist(rewritten)) => {
                    let mut response = Response::new(body::full(Bytes::from_owner(rewritten)));
                    remove_lengths(&mut head);
                    *response.headers_mut() = head.headers;
                    return Ok(response);
                }
                Ok(Content::PartialPlaylist) => {
                    download.request.headers.remove(RANGE);
                    playlist::invalid("is incomplete")
                }
                Err(problem) if problem.is_interruption() => problem,
                Err(problem) => return Err(problem),
            };
            if restarts == RESTARTS_MAX || !download.request.is_safe_to_repeat() {
                return Err(problem);
            }
            restarts += 1;
            (head, download) = Download::start(self.upstream.clone(), download.request).await?;
        }
    }

    /// Sites often send wrong content types, so the first bytes decide whether a response is a playlist.
    async fn inspect(
        &self,
        head: &mut Parts,
        download: &mut Download,
        links: &Links<'_>,
    ) -> Result<Content, Problem> {
        let unread = Ok(Content::Opaque(Bytes::new()));
        let has_extension = playlist::has_extension(links.base.path());
        let is_expected = has_extension || playlist::has_content_type(&head.headers);
        if is_expected && download.request.method == Method::HEAD {
            remove_lengths(head);
        }
        let span = Span::of(head);
        let has_start = head.status == StatusCode::OK || span.is_some_and(|span| span.start == 0);
        let has_events =
            text(&head.headers, CONTENT_TYPE).is_some_and(|kind| kind.starts_with("text/event-stream"));
        if download.request.method != Method::GET || !has_start || has_events {
            return unread;
        }
        if text(&head.headers, CONTENT_ENCODING).is_some_and(|encoding| encoding != "identity") {
            if is_expected {
                tracing::warn!(
                    "the site compresses a playlist against the proxy's request, so only its relative URLs work"
                );
            }
            return unread;
        }
        let mut start = Bytes::new();
        let may_be_silent = !is_expected && span.is_none();
        let time_limit = if may_be_silent { SNIFF_TIMEOUT } else { PLAYLIST_TIMEOUT };
        let is_playlist = match timeout(time_limit, sniff(download, &mut start)).await {
            Ok(result) => result?,
            Err(_) if may_be_silent => false,
            Err(_) => return Err(Problem::upstream_timeout()),
        };
        match is_playlist {
            false if has_extension => Err(playlist::invalid("does not start with #EXTM3U")),
            false => Ok(Content::Opaque(start)),
            true if span.is_some_and(|span| Some(span.end) != span.total) => Ok(Content::PartialPlaylist),
            true => {
                self.playlists.check_size(span.map_or(0, |span| span.end))?;
                let read = timeout(PLAYLIST_TIMEOUT, self.read_playlist(download, start)).await;
                playlist::rewrite(&read.map_err(|_| Problem::upstream_timeout())??, links)
                    .map(Content::Playlist)
            }
        }
    }

    async fn read_playlist(&self, download: &mut Download, start: Bytes) -> Result<Buffer, Problem> {
        let mut buffer = Buffer::new(&self.playlists);
        buffer.push(&start)?;
        while let Some(chunk) = download.next().await? {
            buffer.push(&chunk)?;
            self.playlists.check_size(buffer.as_ref().len() as u64)?;
        }
        Ok(buffer)
    }
}

async fn outgoing(request: Request<Incoming>, links: &Links<'_>) -> Result<Outgoing, Problem> {
    let (mut head, body) = request.into_parts();
    let path = links.base.path();
    headers::for_site(&mut head.headers, links);
    if playlist::has_extension(path) {
        head.headers.remove(RANGE);
    }
    let target = head.uri.query().map_or_else(|| path.to_owned(), |query| [path, "?", query].concat());
    Ok(Outgoing {
        method: head.method,
        origin: origin_of(&links.base).to_owned(),
        target: target.try_into().map_err(Problem::malformed)?,
        headers: head.headers,
        body: Upload::read(body).await?,
    })
}

/// Reads into `start` until it is clear whether the body is a playlist.
async fn sniff(download: &mut Download, start: &mut Bytes) -> Result<bool, Problem> {
    while let Some(chunk) = download.next().await? {
        *start = if start.is_empty() { chunk } else { [&start[..], &chunk].concat().into() };
        if let Some(is_playlist) = playlist::sniff(start) {
            return Ok(is_playlist);
        }
    }
    Ok(false)
}

/// The site's byte offsets do not apply to a rewritten playlist.
fn remove_lengths(head: &mut Parts) {
    for name in [CONTENT_LENGTH, CONTENT_RANGE, ACCEPT_RANGES] {
        head.headers.remove(name);
    }
}
