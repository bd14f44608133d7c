//! Passes a request on to its service, through the route's queue if it has one.

use super::admission::admit;
use super::buffers::{BufferedBody, SMALL_BYTES};
use super::queue::Queue;
use super::upstream::{RequestBody, UpstreamBody};
use super::{Relay, headers};
use crate::config::{AuthorizerMode, HttpServer, Mode, Route};
use crate::decision::{Allowed, Refusal, Stream};
use crate::server::response::SHADOW_REASON;
use futures::future::BoxFuture;
use http_body_util::{Either, Full};
use hyper::body::{Body as _, Incoming};
use hyper::header::{CONTENT_TYPE, HeaderValue};
use hyper::upgrade::Upgraded;
use hyper::{Method, Request, Response, StatusCode};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

pub(super) type ServiceBody = Either<UpstreamBody, BufferedBody>;
/// The response, and the connection of a WebSocket.
type Sent<B = ServiceBody> = Result<(Response<B>, Option<Upgraded>), Refusal>;

pub(super) struct Forwarded {
    pub response: Response<ServiceBody>,
    /// The connection to the service, if it has accepted a WebSocket.
    pub websocket: Option<Upgraded>,
    pub stream: Option<Arc<Stream>>,
    /// Resolves when the response must end. Dropping it frees the stream's slot.
    pub must_end: BoxFuture<'static, ()>,
}

/// Continues in a task of its own if it is dropped early.
struct Uncancellable(Option<BoxFuture<'static, Sent>>);

impl Uncancellable {
    async fn run(mut self) -> Sent {
        let sent = self.0.as_mut().ok_or(Refusal::UpstreamFailed)?.await;
        self.0 = None;
        sent
    }
}

impl Drop for Uncancellable {
    fn drop(&mut self) {
        if let Some((rest, runtime)) = self.0.take().zip(tokio::runtime::Handle::try_current().ok()) {
            runtime.spawn(async move { drop(rest.await) });
        }
    }
}

impl Relay {
    pub(super) async fn forward(
        self: &Arc<Self>,
        peer: IpAddr,
        mut request: Request<Incoming>,
    ) -> Result<Forwarded, Refusal> {
        let (config, uri) = (self.shared.authorizer.config(), request.uri());
        if request.method() == Method::CONNECT || uri.authority().is_some() || !uri.path().starts_with('/') {
            return Err(Refusal::Malformed("the request target must be a path"));
        }
        let route = config.relay.route_for(uri.path());
        let server = route.map(|(_, route)| &route.upstream).or(config.relay.upstream.as_ref());
        let server = server.ok_or(Refusal::NotFound)?;
        let (admitted, mut identity) = admit(&self.shared, peer, &request)?;
        let (allowed, stream) = admitted.stream.clone().unzip();
        let mut must_end = Box::pin(admitted.must_end(self.shared.clone()));
        let queue = route.and_then(|(prefix, route)| Some((self.queues.of(prefix, route)?, route)));
        let (mut response, websocket) = match queue.zip(allowed) {
            // The route's own time limits apply, and the response counts as a stream only from its header on.
            Some(((queue, route), allowed))
                if route.mode == Mode::Enforce && config.mode == AuthorizerMode::Enforce =>
            {
                headers::prepare_request(&mut request, server, &identity);
                let sent = self.send_in_turn(&queue, route, &allowed, request, stream.clone()).await;
                if matches!(sent, Err(Refusal::OverCapacity)) {
                    self.shared.metrics.count_refused(Refusal::OverCapacity);
                    if queue.is_far_above_share(allowed.device) {
                        self.shared.authorizer.count_over_share(&allowed);
                    }
                }
                sent?
            }
            unenforced => {
                let mut _claim = None;
                if let Some(((queue, route), allowed)) = unenforced {
                    let (claim, is_excess) = queue.bypass(allowed.device);
                    _claim = Some(claim);
                    // Other devices would only have waited for a moment.
                    if is_excess {
                        self.shared.authorizer.count_over_share(&allowed);
                        if route.mode == Mode::Enforce {
                            self.shared.metrics.count_shadow_refusal(Refusal::OverCapacity);
                        }
                        identity
                            .insert(SHADOW_REASON, HeaderValue::from_static(Refusal::OverCapacity.reason()));
                    }
                }
                let _write = (!request.method().is_safe()).then(|| self.writes.clone());
                headers::prepare_request(&mut request, server, &identity);
                tokio::select! {
                    biased;
                    sent = self.send(server, request.map(Either::Left), stream.clone()) => {
                        sent.map(|(response, websocket)| (response.map(Either::Left), websocket))?
                    }
                    // After a reset, the reverse proxy might repeat a request that the service has acted on.
                    () = &mut must_end => return Err(Refusal::UpstreamFailed),
                }
            }
        };
        headers::prepare_response(&mut response, &identity);
        Ok(Forwarded { response, websocket, stream, must_end })
    }

    /// The service keeps working on a request whose client has left, so that request keeps its slot.
    async fn send_in_turn(
        self: &Arc<Self>,
        queue: &Arc<Queue>,
        route: &Route,
        allowed: &Allowed,
        request: Request<Incoming>,
        stream: Option<Arc<Stream>>,
    ) -> Sent {
        let [wait, timeout] = [route.wait, route.timeout].map(|seconds| Duration::from_secs(seconds.into()));
        let (head, body) = request.into_parts();
        let (body, _upload) = self.buffers.read_request(allowed.device, body, route).await?;
        let claim = queue.wait(allowed.device, wait, &self.shared.metrics.queued_requests).await;
        let claim = claim.ok_or(Refusal::OverCapacity)?;
        let request = Request::from_parts(head, Either::Right(Full::new(body)));
        let (relay, server) = (self.clone(), route.upstream.clone());
        let send = async move {
            let sent = tokio::time::timeout(timeout, relay.send(&server, request, stream)).await;
            let (response, websocket) =
                sent.unwrap_or_else(|elapsed| Err(relay.count_failure(&server, &elapsed.into())))?;
            let keeps_slot = keeps_service_busy(&response);
            let body = |body| match keeps_slot {
                true => Either::Right(relay.buffers.read_response(body, claim, timeout)),
                false => Either::Left(body),
            };
            Ok((response.map(body), websocket))
        };
        Uncancellable(Some(Box::pin(send))).run().await
    }

    async fn send(
        &self,
        server: &HttpServer,
        request: Request<RequestBody>,
        stream: Option<Arc<Stream>>,
    ) -> Sent<UpstreamBody> {
        let is_websocket = headers::is_websocket(&request);
        let send = async {
            let mut response = self.upstream.send(server, request, stream).await?;
            if response.status() != StatusCode::SWITCHING_PROTOCOLS {
                return Ok((response, None));
            }
            anyhow::ensure!(is_websocket, "it switched protocols without being asked to");
            let websocket = hyper::upgrade::on(&mut response).await?;
            Ok((response, Some(websocket)))
        };
        send.await.map_err(|error| self.count_failure(server, &error))
    }

    fn count_failure(&self, server: &HttpServer, error: &anyhow::Error) -> Refusal {
        // A service that is down fails every request, so the log gets ever fewer of them.
        let failures = self.shared.metrics.upstream_failures.inc() + 1;
        if failures.is_power_of_two() {
            tracing::warn!(
                failures,
                "a request to the upstream {} failed: {error:#}",
                server.host_and_port()
            );
        }
        if error.is::<tokio::time::error::Elapsed>() {
            Refusal::UpstreamTimeout
        } else {
            Refusal::UpstreamFailed
        }
    }
}

/// A small body fits into the socket's buffer. An event stream is meant to stay open, and is mostly idle.
fn keeps_service_busy(response: &Response<UpstreamBody>) -> bool {
    let is_small = response.body().size_hint().exact().is_some_and(|bytes| bytes <= SMALL_BYTES as u64);
    let kind = response.headers().get(CONTENT_TYPE);
    !is_small && !kind.is_some_and(|kind| kind.as_bytes().starts_with(b"text/event-stream"))
}
