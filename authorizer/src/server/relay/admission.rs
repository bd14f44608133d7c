//! Decides on a relayed request, and on when its response must end.

use super::{REVIEW_EVERY, headers};
use crate::config::AuthorizerMode;
use crate::decision::{Allowed, Authorizer, Refusal, Stream, StreamKind, StreamRequest};
use crate::server::Shared;
use crate::server::request::{access_token, client_address, is_later_part, required_entitlements};
use hyper::{HeaderMap, Request};
use prometheus_client::metrics::gauge::Gauge;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// A response counts toward the stream limit only past one of these, so that previews replace no stream.
const SHORT_WITHIN: Duration = Duration::from_secs(10);
const SHORT_BYTES_MAX: usize = 1 << 20;

pub(super) struct Admitted {
    /// None if the request was allowed only because of shadow mode.
    pub stream: Option<(Allowed, Arc<Stream>)>,
    _slot: StreamSlot,
}

/// Counts toward `max_streams` until it is dropped.
struct StreamSlot(Gauge);

impl StreamSlot {
    fn take(open: &Gauge, limit: u32) -> Result<Self, Refusal> {
        let (before, slot) = (open.inc(), StreamSlot(open.clone()));
        if before < limit.into() { Ok(slot) } else { Err(Refusal::RelayFull) }
    }
}

impl Drop for StreamSlot {
    fn drop(&mut self) {
        self.0.dec();
    }
}

/// Also returns the headers that identify the device.
pub(super) fn admit<B>(
    shared: &Shared,
    peer: IpAddr,
    request: &Request<B>,
) -> Result<(Admitted, HeaderMap), Refusal> {
    let Shared { authorizer, metrics, clock, .. } = shared;
    let (config, headers) = (authorizer.config(), request.headers());
    let slot = StreamSlot::take(&metrics.open_streams, config.relay.max_streams);
    let _slot = slot.inspect_err(|refusal| metrics.count_refused(*refusal))?;
    let token = access_token(headers, request.uri().query(), |token| authorizer.recognizes(token));
    let client = client_address(headers, peer, &config.trusted_proxies);
    let kind = if headers::is_websocket(request) { StreamKind::WebSocket } else { StreamKind::Response };
    let wanted = StreamRequest {
        kind,
        path: Some(request.uri().path()),
        is_resumed: headers.contains_key(headers::RESUME),
        is_later_part: is_later_part(headers),
    };
    // Responses that do not count must not let a few devices fill the relay.
    let is_crowded = metrics.open_streams.get() > i64::from(config.relay.max_streams) * 9 / 10;
    let open = if kind == StreamKind::WebSocket || is_crowded {
        Authorizer::open_stream
    } else {
        Authorizer::open_response
    };
    let opened = required_entitlements(headers)
        .and_then(|needed| open(authorizer, wanted, token.as_deref(), &needed, client, clock.now()));
    let stream = opened.as_ref().ok().cloned();
    let identity = shared.apply_mode(opened.map(|(allowed, _)| allowed), token.as_deref())?;
    Ok((Admitted { stream, _slot }, identity))
}

impl Admitted {
    /// In shadow mode, a stream that would be refused or closed stays open until the mode changes.
    pub(super) async fn must_end(self, shared: Arc<Shared>) {
        let mode = || shared.authorizer.config().mode;
        if let Some((Allowed { device, .. }, stream)) = &self.stream {
            let began = Instant::now();
            let is_long = async {
                while stream.bytes() <= SHORT_BYTES_MAX && began.elapsed() < SHORT_WITHIN {
                    sleep(REVIEW_EVERY).await;
                }
            };
            tokio::select! {
                () = is_long => shared.authorizer.count_stream(*device, stream),
                _ = stream.ended() => {}
            }
            let reason = stream.ended().await;
            shared.metrics.count_closed_stream(reason, mode());
            // A client can replace its streams as often as it likes, which must not fill the log.
            if reason != Refusal::TooManyStreams {
                tracing::info!(%device, reason = reason.reason(), mode = ?mode(), "a stream is no longer authorized");
            }
        }
        let _ = shared.reloads.subscribe().wait_for(|()| mode() == AuthorizerMode::Enforce).await;
    }
}
