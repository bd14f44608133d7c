//! Decides whether and when a request is sent again.

use super::body::Upload;
use super::headers::{RESUME, text};
use super::origins::origin_of;
use super::pool::{Outgoing, Pool, SiteBody};
use super::problem::{MUSTER_REASON, Problem};
use super::throttle::Throttle;
use super::tokens::Tokens;
use crate::access::{Exchange, Site};
use crate::platform::entropy::jitter;
use hyper::header::{CACHE_CONTROL, CONTENT_DISPOSITION, HeaderMap, SERVER, WWW_AUTHENTICATE};
use hyper::{Response, StatusCode};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout, timeout_at};
use url::Url;

const RETRY_FOR_DEFAULT: Duration = Duration::from_secs(30);
const BACKOFF_FIRST: Duration = Duration::from_millis(100);
const BACKOFF_MAX: Duration = Duration::from_secs(2);
/// During a key rotation, one authorizer may reject the token that another has just issued.
const RENEWALS_MAX: usize = 2;
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);
/// A reverse proxy's health checks may take this long to notice that the relay is back.
const RECOVERY_TIME: Duration = Duration::from_secs(5);

pub struct Upstream {
    pub pool: Pool,
    pub tokens: Arc<Tokens>,
    throttle: Throttle,
    site: Site,
    retry_for: Option<Duration>,
}

enum Next {
    Finish,
    RenewToken,
    /// The refusal names no reason. It may come from a CDN that verifies the token.
    DoubtToken,
    /// The device has reached a limit, so all requests wait.
    Throttle,
    Wait,
}

impl Upstream {
    pub fn new(exchange: Exchange, tokens: Arc<Tokens>, retry_for: Option<Duration>) -> Self {
        Upstream {
            site: exchange.site.clone(),
            pool: Pool::new(exchange),
            tokens,
            throttle: Throttle::default(),
            retry_for,
        }
    }

    /// Returns the first final result, or the last one when the time for retries is over.
    pub async fn send(&self, request: &mut Outgoing) -> Result<Response<SiteBody>, Problem> {
        let deadline = Instant::now() + self.retry_for.unwrap_or(RETRY_FOR_DEFAULT);
        let (mut backoff, mut renewals) = (BACKOFF_FIRST, 0);
        let (mut last_down, mut has_tried_previous) = (None, false);
        loop {
            timeout_at(deadline, self.throttle.wait()).await.map_err(|_| {
                Problem::new(StatusCode::TOO_MANY_REQUESTS, "rate_limited", "the device has reached a limit")
            })?;
            let token = match request.body {
                // There is no second attempt after a 401.
                Upload::Streamed(..) => self.tokens.fresh(deadline).await,
                _ => self.tokens.current().await,
            };
            let result = self.pool.send(request, token.as_ref()).await;
            if !request.is_safe_to_repeat() && result.as_ref().is_ok_and(is_refused_after_service) {
                return Err(Problem::bad_gateway(
                    "upstream_failed",
                    "the service has received the request, but the site refused its response",
                ));
            }
            let is_spent = matches!(request.body, Upload::Spent);
            let retry_after =
                result.as_ref().ok().and_then(|response| self.pool.http.retry_after(response.headers()));
            if result.as_ref().is_ok_and(|response| response.status().is_success()) {
                self.tokens.record_success(&request.origin);
            }
            match self.next(&result, request, token.is_some()) {
                Next::RenewToken if renewals < RENEWALS_MAX => {
                    renewals += 1;
                    self.tokens.replace(token.as_ref(), deadline).await?;
                    if is_spent {
                        return result;
                    }
                    continue;
                }
                // An edge that has not fetched the new key yet still accepts the previous one.
                Next::DoubtToken
                    if request.is_safe_to_repeat()
                        && !has_tried_previous
                        && let Some(previous) = self.tokens.previous() =>
                {
                    has_tried_previous = true;
                    let second = Box::pin(self.pool.send(request, Some(&previous))).await;
                    if second.as_ref().is_ok_and(|response| response.status().as_u16() < 400) {
                        return second;
                    }
                }
                Next::Finish if request.is_safe_to_repeat() && result.as_ref().is_ok_and(is_bare_error) => {
                    if Box::pin(self.is_authorizer_down(&request.origin)).await {
                        last_down = Some(Instant::now());
                    }
                    if last_down.is_none_or(|at| at.elapsed() > RECOVERY_TIME) {
                        return result;
                    }
                }
                Next::DoubtToken => {
                    if renewals == 0 {
                        renewals += 1;
                        if self.tokens.refresh(token.as_ref(), &request.origin).await
                            && request.is_safe_to_repeat()
                        {
                            continue;
                        }
                    }
                    // The edge may be loading the key. Waiting after other refusals would delay a player's failover.
                    let awaits_key =
                        self.tokens.has_new_key() && result.as_ref().is_ok_and(is_refused_by_edge);
                    if !(awaits_key && request.is_safe_to_repeat()) {
                        return result;
                    }
                }
                Next::Finish | Next::RenewToken => return result,
                Next::Throttle => self.throttle.refused(retry_after),
                Next::Wait => {}
            }
            let pause = retry_after.unwrap_or_default().max(backoff / 2).saturating_add(jitter(backoff / 2));
            if is_spent || pause >= deadline.saturating_duration_since(Instant::now()) {
                return result;
            }
            drop(result);
            sleep(pause).await;
            backoff = (backoff * 2).min(BACKOFF_MAX);
        }
    }

    /// A route of the authorizer, if `origin` is that of the site.
    fn probe_url(&self, origin: &str) -> Option<Url> {
        Url::parse(&self.site.route("jwks.json")).ok().filter(|url| origin_of(url) == origin)
    }

    async fn is_authorizer_down(&self, origin: &str) -> bool {
        let Some(mut probe) = self.probe_url(origin).as_ref().and_then(Outgoing::get) else { return false };
        matches!(timeout(PROBE_TIMEOUT, self.pool.send(&mut probe, None)).await, Ok(Ok(response)) if response.status().is_server_error())
    }

    /// A 401, 429 or 503 with `Muster-Reason` did not reach the service. Any other response may have.
    fn next(
        &self,
        result: &Result<Response<SiteBody>, Problem>,
        request: &Outgoing,
        has_token: bool,
    ) -> Next {
        let is_safe = request.is_safe_to_repeat();
        let is_resumed = request.headers.contains_key(RESUME);
        // Players have their own retries and failover for the failures of an origin, but not within a relayed stream.
        let retries_origins =
            self.retry_for.is_some() || is_resumed && self.probe_url(&request.origin).is_some();
        match result {
            Err(problem) if problem.is_transient() && (retries_origins || self.pool.awaits_agent()) => {
                Next::Wait
            }
            Err(problem) if problem.is_interruption() && is_safe && retries_origins => Next::Wait,
            Err(_) => Next::Finish,
            Ok(response) => match (response.status().as_u16(), text(response.headers(), MUSTER_REASON)) {
                // Something removes the token on its way, so a new one would not help.
                (401, Some("no_token")) if has_token => Next::Finish,
                (401, Some(_)) => Next::RenewToken,
                (401 | 403, None) if !asks_for_password(response.headers()) => Next::DoubtToken,
                (429, Some("rate_limited" | "too_many_sessions")) => Next::Throttle,
                // A newer stream has replaced this one.
                (429, Some("too_many_streams")) if is_resumed => Next::Finish,
                (429 | 503, Some(_)) => Next::Wait,
                (429 | 502..=504, _) if is_safe && retries_origins => Next::Wait,
                _ => Next::Finish,
            },
        }
    }
}

/// The nginx snippets of 0.4.0 check a request again after the service's `X-Accel-Redirect`, and refuse it as they would
/// the first time. Only the headers that nginx keeps from the service's response tell the two apart.
fn is_refused_after_service(response: &Response<SiteBody>) -> bool {
    let headers = response.headers();
    matches!(response.status().as_u16(), 401 | 429 | 503)
        && headers.contains_key(MUSTER_REASON)
        && (headers.contains_key(CONTENT_DISPOSITION) || headers.get_all(CACHE_CONTROL).iter().count() > 1)
}

/// Traefik answers like this while the authorizer restarts, but also for the service.
fn is_bare_error(response: &Response<SiteBody>) -> bool {
    matches!(response.status().as_u16(), 500 | 502 | 503)
        && ![SERVER, MUSTER_REASON].iter().any(|name| response.headers().contains_key(name))
}

fn is_refused_by_edge(response: &Response<SiteBody>) -> bool {
    text(response.headers(), WWW_AUTHENTICATE).is_some_and(|it| it.contains(r#"realm="muster""#))
}

fn asks_for_password(headers: &HeaderMap) -> bool {
    text(headers, WWW_AUTHENTICATE)
        .map(str::to_ascii_lowercase)
        .is_some_and(|it| it.starts_with("basic") || it.starts_with("digest"))
}
