//! The authorizer's routes.

use super::Shared;
use super::request::{access_token, bearer_token, client_address, other_cookies, target};
use super::response::{self, Response};
use crate::config::AuthorizerMode;
use crate::decision::{NONCE_RANDOM_BYTES, NONCE_SECONDS, RENEWALS_BYTES_MAX, Refusal, SESSION_BYTES_MAX};
use http_body_util::{BodyExt as _, LengthLimitError, Limited};
use hyper::body::{Body as _, Incoming};
use hyper::{Method, Request, StatusCode};
use percent_encoding::percent_decode_str;
use platform::entropy::{Entropy as _, OsEntropy};
use serde_json::json;
use std::net::IpAddr;
use std::time::Duration;

pub(super) const RENEWALS_ROUTE: &str = "/peer/renewals";
/// Is `1` if nginx will send the request to the relay of the authorizer that checks it.
const NEEDS_RELAY: &str = "muster-needs-relay";
const BODY_WITHIN: Duration = Duration::from_secs(5);

pub(super) async fn answer(shared: &Shared, peer: IpAddr, request: Request<Incoming>) -> Response {
    let client = client_address(request.headers(), peer, &shared.authorizer.config().trusted_proxies);
    let path = request.uri().path();
    let (route, entitlement) = match path.get(1..).and_then(|path| path.split_once('/')) {
        Some((route, rest)) => (route, Some(rest)),
        None => (path.get(1..).unwrap_or_default(), None),
    };
    if route == "check" || route == "nginx-check" {
        let is_draining = shared.draining.is_cancelled();
        // nginx then asks the next authorizer. Unlike 503, this status neither marks the server as failed nor fails open.
        if is_draining
            && route == "nginx-check"
            && request.headers().get(NEEDS_RELAY).is_some_and(|it| it == "1")
        {
            return response::no_relay();
        }
        // `/check/` requires the empty entitlement, which no plan has. So an unset variable in a proxy's configuration fails safe.
        let entitlement = entitlement.map(|name| percent_decode_str(name).decode_utf8_lossy());
        let token = access_token(request.headers(), None, |token| shared.authorizer.recognizes(token));
        let target = target(request.headers(), request.uri().query());
        let checked = shared.authorizer.check_target(
            target,
            token.as_deref(),
            entitlement.as_deref(),
            client,
            shared.clock.now(),
        );
        return match shared.apply_mode(checked, token.as_deref()) {
            Ok(mut identity) => {
                // Traefik cannot remove one cookie, but it can replace the header.
                if request.uri().query() == Some("cookies") {
                    identity.extend(
                        other_cookies(request.headers()).map(|cookies| (hyper::header::COOKIE, cookies)),
                    );
                }
                // With these, nginx can send a request to this relay alone. A `rewrite` can hide that it is relayed.
                if route == "nginx-check" && !is_draining {
                    identity.extend(shared.ports.clone().map(|ports| (response::PORTS, ports)));
                }
                response::allowed(identity)
            }
            Err(refusal) if route == "check" => response::refused(refusal),
            Err(refusal) => response::refused_for_nginx(refusal),
        };
    }
    let answered = match (path, request.method()) {
        // Boxed, so that the future of a check stays small.
        ("/muster/session", &Method::POST) => Box::pin(session(shared, client, request.into_body())).await,
        ("/muster/nonce", &Method::POST) => nonce(shared, &request),
        (RENEWALS_ROUTE, &Method::POST) => Box::pin(renewals(shared, request.into_body())).await,
        ("/muster/session" | "/muster/nonce" | RENEWALS_ROUTE, _) => Ok(response::method_not_allowed("POST")),
        (_, &Method::GET | &Method::HEAD) => read(shared, path),
        _ => match read(shared, path) {
            Err(Refusal::NotFound) => Err(Refusal::NotFound),
            Ok(_) | Err(_) => Ok(response::method_not_allowed("GET, HEAD")),
        },
    };
    answered.unwrap_or_else(response::refused)
}

fn nonce(shared: &Shared, request: &Request<Incoming>) -> Result<Response, Refusal> {
    let mut random = [0; NONCE_RANDOM_BYTES];
    OsEntropy.fill(&mut random);
    let nonce =
        shared.authorizer.nonce(bearer_token(request.headers()).as_deref(), random, shared.clock.now())?;
    Ok(response::json(
        &json!({ "nonce": data_encoding::HEXLOWER.encode(&nonce), "expires_in": NONCE_SECONDS }),
    ))
}

async fn session(shared: &Shared, client: IpAddr, body: Incoming) -> Result<Response, Refusal> {
    let body = read_body(body, SESSION_BYTES_MAX).await;
    let granted = async {
        let pending = shared.authorizer.begin_session(&body.clone()?, client, shared.clock.now())?;
        let result = if pending.is_renewal() { "renewed" } else { "opened" };
        Ok::<_, Refusal>((result, shared.verifiers.finish(pending).await?))
    };
    let granted = granted.await;
    if !matches!(granted, Ok(("renewed", _))) {
        shared.trace_session(&body.unwrap_or_default(), granted.as_ref().err().copied());
    }
    shared
        .metrics
        .count_session(granted.as_ref().map_or_else(|refusal| refusal.reason(), |(result, _)| result));
    granted.map(|(_, grant)| response::json(&grant))
}

async fn renewals(shared: &Shared, body: Incoming) -> Result<Response, Refusal> {
    let query = read_body(body, RENEWALS_BYTES_MAX).await?;
    let answer = shared.authorizer.answer_renewal_query(&query, shared.clock.now())?;
    Ok(response::with_body("application/octet-stream", answer))
}

pub(super) async fn read_body(body: Incoming, bytes_max: usize) -> Result<bytes::Bytes, Refusal> {
    if body.size_hint().lower() > bytes_max as u64 {
        return Err(Refusal::SESSION_TOO_LARGE);
    }
    match tokio::time::timeout(BODY_WITHIN, Limited::new(body, bytes_max).collect()).await {
        Ok(Ok(body)) => Ok(body.to_bytes()),
        Ok(Err(error)) if error.is::<LengthLimitError>() => Err(Refusal::SESSION_TOO_LARGE),
        Ok(Err(_)) => Err(Refusal::Malformed("the body is incomplete")),
        Err(_) => Err(Refusal::Timeout),
    }
}

fn read(shared: &Shared, path: &str) -> Result<Response, Refusal> {
    let (authorizer, now) = (&shared.authorizer, shared.clock.now());
    Ok(match path {
        "/muster/jwks.json" => response::cacheable(response::json(&authorizer.keys()?.jwks(now))),
        "/muster/license-key.jwk" => response::cacheable(response::json(&authorizer.keys()?.license_jwk())),
        "/muster/license-key.pem" => response::cacheable(response::with_body(
            "application/x-pem-file",
            authorizer.keys()?.license_pem(),
        )),
        "/muster/license-keys.json" => {
            response::cacheable(response::json(&authorizer.keys()?.license_jwks()))
        }
        "/muster/license-keys.pem" => response::cacheable(response::with_body(
            "application/x-pem-file",
            authorizer.keys()?.license_pems(),
        )),
        // A cached copy could name servers that are gone.
        "/muster/trust.bundle" => response::with_body(
            "text/plain",
            authorizer.keys()?.trust_bundle.clone().ok_or(Refusal::NotFound)?,
        ),
        "/health/live" => response::json(&json!({ "live": true })),
        "/health/ready" => {
            let can_answer =
                authorizer.ready(now).is_ok() || authorizer.config().mode == AuthorizerMode::Shadow;
            let (ready, problem) =
                (can_answer && !shared.draining.is_cancelled(), shared.problem.lock().clone());
            let mut response = response::json(&json!({
                "ready": ready,
                "connected": problem.is_none(),
                "state_age_seconds": authorizer.state_age(now),
                "devices": authorizer.device_count(),
                "problem": problem,
            }));
            *response.status_mut() = if ready { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
            response
        }
        "/metrics" => {
            let text = shared.metrics.render(authorizer, shared.problem.lock().is_none(), now);
            response::with_body("application/openmetrics-text; version=1.0.0; charset=utf-8", text)
        }
        _ => return Err(Refusal::NotFound),
    })
}
