//! Forwards an admitted request, and returns the site's response as a stream, a rewritten playlist or a WebSocket.

use super::body::{self, Body, Upload};
use super::cookies::SharedCookies;
use super::download::Download;
use super::headers::{self, text};
use super::origins::origin_of;
use super::playlist::{self, Budget, Content};
use super::pool::Outgoing;
use super::problem::Problem;
use super::redirects::Redirects;
use super::retry::Upstream;
use super::routes::{Links, Routes};
use super::screen::{MUSTER_SCREEN, Screen};
use super::transport_stream;
use bytes::Bytes;
use hyper::body::Incoming;
use hyper::header::{CONTENT_ENCODING, LOCATION, ORIGIN, RANGE};
use hyper::http::response::Parts;
use hyper::upgrade::OnUpgrade;
use hyper::{Method, Request, Response, StatusCode, Version};
use hyper_util::rt::TokioIo;
use std::sync::Arc;

/// How often a request is repeated if its response breaks off before the player has received any of it.
const RESTARTS_MAX: usize = 2;

pub struct Forwarder {
    pub routes: Arc<Routes>,
    pub upstream: Arc<Upstream>,
    playlists: Arc<Budget>,
    cookies: SharedCookies,
    redirects: Redirects,
    screen: Screen,
}

impl Forwarder {
    pub fn new(routes: Routes, upstream: Upstream, screen: Screen, playlist_bytes_max: usize) -> Self {
        let playlists = Arc::new(Budget::new(playlist_bytes_max));
        Forwarder {
            routes: Arc::new(routes),
            upstream: Arc::new(upstream),
            playlists,
            cookies: SharedCookies::default(),
            redirects: Redirects::default(),
            screen,
        }
    }

    /// A WebSocket keeps `slot` until it closes.
    pub async fn respond(
        &self,
        request: Request<Incoming>,
        links: &Links,
        slot: impl Send + 'static,
    ) -> Response<Body> {
        let (origin, uri) = (request.headers().get(ORIGIN).cloned(), request.uri().clone());
        let is_browser = request.headers().contains_key("sec-fetch-mode");
        // Scripts cannot set this header.
        let loads_page = text(request.headers(), "sec-fetch-mode") == Some("navigate");
        let method = request.method().clone();
        let mut response = self.forward(request, links, slot).await.unwrap_or_else(|problem| {
            tracing::warn!("a request failed: {problem}");
            problem.into_response()
        });
        if loads_page {
            response = Box::pin(self.screen.in_place_of(response, &method)).await;
        }
        *response.version_mut() = Version::HTTP_11;
        headers::for_player(response.headers_mut(), links);
        self.cookies.take_from_response(response.headers_mut(), links, is_browser);
        if let Some(local) = self.redirects.location(response.headers(), links, uri.query()) {
            response.headers_mut().insert(LOCATION, local);
        }
        if let Some(origin) = origin {
            headers::allow_origin(response.headers_mut(), origin);
        }
        response
    }

    async fn forward(
        &self,
        mut request: Request<Incoming>,
        links: &Links,
        slot: impl Send + 'static,
    ) -> Result<Response<Body>, Problem> {
        if request.method() == Method::OPTIONS
            && let Some(allowed) = headers::preflight(request.headers())
        {
            let mut response = Response::default();
            (*response.status_mut(), *response.headers_mut()) = (StatusCode::NO_CONTENT, allowed);
            return Ok(response);
        }
        if request.headers().contains_key(MUSTER_SCREEN) {
            return Box::pin(self.screen.answer(request)).await;
        }
        let upgrade = headers::is_websocket(request.headers()).then(|| hyper::upgrade::on(&mut request));
        let player_accepts_gzip = headers::accepts_gzip(request.headers());
        let (mut head, download) =
            Download::start(self.upstream.clone(), self.outgoing(request, links).await?).await?;
        if head.status != StatusCode::SWITCHING_PROTOCOLS {
            return self.deliver(head, download, links, player_accepts_gzip).await;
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
        links: &Links,
        player_accepts_gzip: bool,
    ) -> Result<Response<Body>, Problem> {
        let mut restarts = 0;
        loop {
            let is_unreadable = !player_accepts_gzip
                && headers::accepts_gzip(&download.request.headers)
                && head.headers.contains_key(CONTENT_ENCODING)
                && !head.status.is_redirection();
            let may_restart = restarts < RESTARTS_MAX && download.request.is_safe_to_repeat();
            match playlist::inspect(&mut head, &mut download, links, &self.playlists).await {
                Ok(Content::Opaque(start)) if !is_unreadable => {
                    let body = match download.can_reconnect(&head) {
                        true => transport_stream::into_body(download, start),
                        false => download.into_body(start),
                    };
                    return Ok(Response::from_parts(head, body));
                }
                Ok(Content::Rewritten(start, remainder)) => {
                    let mut response = Response::new(match remainder {
                        Some(remainder) => remainder.into_body(Bytes::from_owner(start), download),
                        None => body::full(Bytes::from_owner(start)),
                    });
                    playlist::remove_lengths(&mut head);
                    *response.headers_mut() = head.headers;
                    return Ok(response);
                }
                Ok(_) if !may_restart => {
                    return Err(Problem::bad_gateway(
                        "invalid_playlist",
                        "the site's playlist is incomplete",
                    ));
                }
                Ok(Content::Opaque(_) | Content::NeedsUncompressed) => {
                    headers::set_accepts_gzip(&mut download.request.headers, false)
                }
                Ok(Content::NeedsWhole) => drop(download.request.headers.remove(RANGE)),
                Err(problem) if may_restart && problem.is_interruption() => {}
                Err(problem) => return Err(problem),
            }
            restarts += 1;
            (head, download) = Download::start(self.upstream.clone(), download.into_request()).await?;
        }
    }

    async fn outgoing(&self, request: Request<Incoming>, links: &Links) -> Result<Outgoing, Problem> {
        let (mut head, body) = request.into_parts();
        let path = links.base.path();
        headers::for_site(&mut head.headers, links);
        self.cookies.add_to_request(&mut head.headers, links);
        self.redirects.prepare_request(&mut head.headers, &links.base);
        if head.method == Method::GET
            && playlist::has_extension(path)
            && matches!(text(&head.headers, RANGE), None | Some("bytes=0-"))
        {
            head.headers.remove(RANGE);
            headers::set_accepts_gzip(&mut head.headers, true);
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
}
