//! A client for the operator API. Any node of the cluster can respond.
//!
//! It trusts only the cluster's own CA, and sends the operator's token and certificate only to the cluster. Slow
//! requests are hedged:
//!
//! ```text
//!   first node ──── no response for a while ─▶ keep waiting ──────┐
//!                            └─▶ next node, the same request ─────┴─▶ the first response wins
//! ```
//!
//! All copies of a write share one idempotency key, so the write is applied once. A read sees every change that was
//! acknowledged before the command started. A stale response is used only as a last resort, with a warning.

#![warn(clippy::print_stderr, reason = "it panics on a full disk")]

mod answer;
mod avoided_nodes;
mod bulk_undo;
mod callers;
pub mod confirmation;
pub mod context;
pub mod exit;
pub mod files;
mod freshness;
mod older_nodes;
pub mod random;
pub mod stderr;
mod timeouts;
pub mod tls;
mod transport;
pub mod unknown_kinds;

pub use freshness::OldState;

use crate::context::Context;
use crate::exit::{UNREACHABLE, refusal_of, refused, usage};
use crate::random::random_text;
use crate::stderr::say;
use crate::unknown_kinds::{MaybeKnown, read_known};
use answer::NodeResponse;
use anyhow::{Context as _, Result, anyhow};
use avoided_nodes::AvoidedNodes;
use bytes::Bytes;
use events::ids::LogIndex;
use freshness::Freshness;
use futures::FutureExt as _;
use futures::stream::{FuturesUnordered, StreamExt as _};
use nodes_api::endpoint::{Address, NoBody};
use nodes_api::{Person, READ_HEADER, RefusalCode, STATE_AGE_HEADER, UNCHANGED_SINCE_HEADER};
use parking_lot::RwLock;
use platform::entropy::OsEntropy;
use platform::reloadable::Reloadable;
use reqwest::Method;
use reqwest::header::CONTENT_TYPE;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::collections::BTreeMap;
use std::sync::{Arc, Once};
use std::time::Duration;
use timeouts::{DEFAULT_TIMEOUTS, LONG_TIMEOUTS, PAGE_TIMEOUTS, SILENT_WITHIN, Timeouts};
use tokio::time::{Instant, timeout, timeout_at};
use transport::Transport;
use zeroize::Zeroizing;

/// An API client for one cluster.
#[derive(Clone)]
pub struct Api {
    transport: Reloadable<Transport>,
    /// Shared by all clones.
    urls: Arc<RwLock<Vec<String>>>,
    /// Overrides the token of the context.
    token: Option<Zeroizing<String>>,
    /// The user on whose behalf a console sends requests.
    person: Option<Person>,
    timeouts: Timeouts,
    silent: AvoidedNodes,
    freshness: Freshness,
    /// Console pages show their own staleness notice; commands warn on standard error.
    is_for_pages: bool,
}

impl Api {
    /// Loads the CA certificate, and the token or client certificate, from the context. They are reloaded when their
    /// files change.
    pub fn of(context: &Context) -> Result<Self> {
        if context.token.is_none() && context.client.is_none() {
            let why =
                "the context has no credentials: it needs `token`, or `client` with `certificate` and `key`";
            return Err(usage(why));
        }
        Ok(Api::over(Transport::load(context.clone())?, context.apis.clone()))
    }

    fn over(transport: Reloadable<Transport>, urls: Vec<String>) -> Self {
        let (silent, freshness) = (AvoidedNodes::default(), Freshness::default());
        Api {
            transport,
            urls: Arc::new(RwLock::new(urls)),
            token: None,
            person: None,
            timeouts: DEFAULT_TIMEOUTS,
            silent,
            freshness,
            is_for_pages: false,
        }
    }

    /// Replaces the nodes' URLs, for all clones.
    pub fn set_urls(&self, urls: Vec<String>) {
        *self.urls.write() = urls;
    }

    /// Returns a client with long timeouts, for requests that may take minutes.
    #[must_use]
    pub fn patient(&self) -> Api {
        Api { timeouts: LONG_TIMEOUTS, ..self.clone() }
    }

    /// Returns a client for console pages, where a user is waiting.
    #[must_use]
    pub fn for_pages(self) -> Api {
        Api { timeouts: PAGE_TIMEOUTS, is_for_pages: true, ..self }
    }

    /// The URLs of nodes that recently failed to respond.
    #[must_use]
    pub fn silent_nodes(&self) -> Vec<String> {
        self.urls.read().iter().filter(|url| self.silent.has(url)).cloned().collect()
    }

    /// If the last read used stale state, describes where that state came from.
    #[must_use]
    pub fn old_state(&self) -> Option<OldState> {
        self.freshness.old.lock().clone()
    }

    /// Prefers other nodes for a while to the one that sent the last response.
    pub fn avoid_last_node(&self) {
        self.freshness.distrust_last();
    }

    /// Sends a GET request to each node in turn until one responds.
    pub async fn get<T: DeserializeOwned + Send>(&self, to: impl Address<NoBody, T>) -> Result<T> {
        self.send(ApiRequest { path: &to.path(), body: None, kind: RequestKind::Read }).await
    }

    /// As [`Api::get`], but keeps the parts of the response that only a newer version knows.
    pub async fn get_whole<T: DeserializeOwned + Send>(
        &self,
        to: impl Address<NoBody, T>,
    ) -> Result<MaybeKnown<T>> {
        self.get(to.read_as()).await
    }

    /// As [`Api::get`], for a POST request that changes nothing.
    pub async fn look_up<B: Serialize + ?Sized, T: DeserializeOwned + Send>(
        &self,
        to: impl Address<B, T>,
        body: &B,
    ) -> Result<T> {
        self.send(ApiRequest::post(&to.path(), body, RequestKind::Read)?).await
    }

    /// Sends a POST request to any node, which forwards it to the leader.
    pub async fn post<B: Serialize + ?Sized, T: DeserializeOwned + Send>(
        &self,
        to: impl Address<B, T>,
        body: &B,
    ) -> Result<T> {
        self.send(ApiRequest::post(&to.path(), body, RequestKind::write(None))?).await
    }

    /// Like [`Api::post`], with the caller's idempotency key, so that a repeated call returns the first result.
    pub async fn post_with_key<B: Serialize + ?Sized, T: DeserializeOwned + Send>(
        &self,
        to: impl Address<B, T>,
        body: &B,
        key: &str,
    ) -> Result<T> {
        let kind = RequestKind::Write { key: key.to_owned(), unchanged_since: None };
        self.send(ApiRequest::post(&to.path(), body, kind)?).await
    }

    /// Like [`Api::post`], for a read-modify-write. `since` is the log index of the last change that the read showed,
    /// and `is_changed` repeats the read. Returns `None`, and writes nothing, if there was a concurrent change.
    pub async fn post_unless_changed<
        B: Serialize + ?Sized,
        T: DeserializeOwned + Send,
        F: Future<Output = Result<bool>>,
    >(
        &self,
        to: impl Address<B, T>,
        body: &B,
        since: LogIndex,
        is_changed: impl Fn() -> F,
    ) -> Result<Option<T>> {
        let refused =
            match self.send(ApiRequest::post(&to.path(), body, RequestKind::write(Some(since)))?).await {
                Err(error) if refusal_of(&error) == Some(RefusalCode::Declined) => error,
                other => return other.map(Some),
            };
        self.freshness.forget_proof();
        if matches!(is_changed().await, Ok(true)) { Ok(None) } else { Err(refused) }
    }

    /// Like [`Api::post`], for a route that does not support idempotency keys. If the response is lost, the request is
    /// not retried on another node.
    pub async fn post_once<B: Serialize + ?Sized, T: DeserializeOwned + Send>(
        &self,
        to: impl Address<B, T>,
        body: &B,
    ) -> Result<T> {
        self.send(ApiRequest::post(&to.path(), body, RequestKind::WriteOnce)?).await
    }

    /// Opens an event stream on the first node that accepts the request. The stream continues indefinitely.
    pub async fn follow<T>(&self, to: impl Address<NoBody, T>) -> Result<reqwest::Response> {
        for url in &self.best_first() {
            let request = self.request(Method::GET, url, &to.path());
            if let Ok(Ok(response)) = timeout(self.timeouts.next_node, request.send()).await
                && response.status().is_success()
            {
                return Ok(response);
            }
        }
        Err(refused(UNREACHABLE, None, "no node offers an event stream"))
    }

    /// Sends the same request to all nodes concurrently, and returns the responses in the order of the context's URLs.
    /// Once one node has responded, the others get a short timeout.
    pub async fn get_from_each<T: DeserializeOwned + Send>(
        &self,
        to: impl Address<NoBody, T>,
    ) -> Vec<(String, Result<T>)> {
        let path = &to.path();
        let read = |body: Bytes| {
            read_known(&body).with_context(|| {
                format!("{path} returned an unexpected response; the node may need an upgrade")
            })
        };
        self.ask_each(path).await.into_iter().map(|(url, body)| (url, body.and_then(read))).collect()
    }

    /// Sends a POST request to all nodes concurrently, and ignores their responses. It is for periodic reports, where
    /// the next one makes up for a failure.
    pub async fn notify_each<B: Serialize>(&self, to: impl Address<B, NoBody>, body: &B, within: Duration) {
        let path = &to.path();
        let send = |url: &String| self.request(Method::POST, url, path).json(body).timeout(within).send();
        let read = async |response: reqwest::Result<reqwest::Response>| response?.bytes().await;
        let urls = self.urls.read().clone();
        // Reading the body keeps the connection reusable.
        futures::future::join_all(urls.iter().map(|url| send(url).then(read))).await;
    }

    async fn ask_each(&self, path: &str) -> Vec<(String, Result<Bytes>)> {
        let wanted = &ApiRequest { path, body: None, kind: RequestKind::OfEachNode };
        let were_silent = self.silent_nodes();
        let urls = self.urls.read().clone();
        let asks = urls.iter().enumerate().map(|(at, url)| async move {
            (at, self.ask(url, wanted).await.and_then(NodeResponse::into_result))
        });
        let mut asked: FuturesUnordered<_> = asks.collect();
        let (mut answers, mut first) = (BTreeMap::<usize, Result<Bytes>>::new(), None::<Instant>);
        loop {
            let mut missing = (0..urls.len()).filter(|at| !answers.contains_key(at));
            let is_known = missing.all(|at| were_silent.contains(&urls[at]));
            let rest = if is_known { SILENT_WITHIN } else { self.timeouts.next_node };
            let answer = match first {
                None => asked.next().await,
                Some(first) => timeout_at(first + rest, asked.next()).await.ok().flatten(),
            };
            let Some((at, answer)) = answer else { break };
            first = first.or_else(|| answer.is_ok().then(Instant::now));
            answers.insert(at, answer);
        }
        let answers = urls.iter().enumerate().map(|(at, url)| {
            let answer = answers.remove(&at).unwrap_or_else(|| {
                self.silent.note(url, true);
                Err(refused(UNREACHABLE, None, "it is slow or unresponsive"))
            });
            (url.clone(), answer)
        });
        answers.collect()
    }

    /// The nodes in context order, except that stale nodes come later and unresponsive nodes last.
    fn best_first(&self) -> Vec<String> {
        let mut urls = self.urls.read().clone();
        urls.sort_by_cached_key(|url| (self.silent.has(url), self.freshness.behind.has(url)));
        urls
    }

    /// Only this small function is monomorphized for each response type.
    async fn send<T: DeserializeOwned + Send>(&self, wanted: ApiRequest<'_>) -> Result<T> {
        let mut value = None;
        self.ask_confirmed(wanted, &mut |body| read_known(body).map(|read| value = Some(read)))
            .boxed()
            .await?;
        value.context("no node answered")
    }

    /// Tries the nodes in turn, moving on to the next one if there is no response for a while. `read` receives each
    /// body that is better than the previous ones. If it fails, that node is treated as unresponsive.
    async fn ask_any(&self, wanted: &ApiRequest<'_>, read: &mut ReadBody<'_>) -> Result<()> {
        let urls = self.best_first();
        let mut left = urls.iter().map(String::as_str).peekable();
        let (mut asked, mut failures, mut last_code) = (FuturesUnordered::new(), Vec::new(), None);
        // The most recent of the stale responses.
        let mut old: Option<(OldState, Box<NodeResponse>)> = None;
        loop {
            let latest = left.next();
            asked.extend(latest.map(|url| async move { (url, self.ask(url, wanted).await) }));
            let (is_last, was_silent) =
                (left.peek().is_none(), latest.is_some_and(|url| self.silent.has(url)));
            let timeouts = match old {
                None => (!is_last && wanted.is_repeatable()).then_some(self.timeouts.next_node),
                Some(_) => Some(if was_silent { SILENT_WITHIN } else { self.timeouts.next_node }),
            };
            let answer = match timeouts {
                None => Ok(asked.next().await),
                Some(timeouts) => timeout(timeouts, asked.next()).await,
            };
            let Ok(answer) = answer else {
                if let Some(url) = latest.filter(|_| !was_silent) {
                    self.silent.note(url, true);
                }
                if is_last {
                    break;
                }
                continue;
            };
            let Some((url, mut answer)) = answer else { break };
            if let (Ok(NodeResponse::Old(age, _)), Some((newest, _))) = (&answer, &old)
                && *age >= newest.age
            {
                continue;
            }
            if let Some(Err(error)) = answer.as_ref().ok().and_then(NodeResponse::body).map(&mut *read) {
                answer = Err(anyhow!(
                    "{} returned an unexpected response: {error}",
                    wanted.path.split('?').next().unwrap_or_default()
                ));
            }
            match answer {
                Ok(NodeResponse::Unavailable(
                    why,
                    code @ Some(RefusalCode::Unknown | RefusalCode::TimedOut),
                )) if !wanted.is_repeatable() => {
                    let why = format!("{url}: {why}; the request may have been carried out");
                    return Err(refused(UNREACHABLE, code, why));
                }
                Ok(NodeResponse::Unavailable(why, code)) => {
                    last_code = code.or(last_code);
                    failures.push(format!("{url}: {why}"));
                }
                Ok(NodeResponse::Unreached(why)) => failures.push(format!("{url}: {why}")),
                Ok(NodeResponse::Old(age, answer)) => {
                    old = Some((OldState { url: url.to_owned(), age }, answer))
                }
                Ok(answer) => {
                    *self.freshness.old.lock() = None;
                    return answer.into_result().map(drop);
                }
                Err(error) if !wanted.is_repeatable() => {
                    let why = format!("{url}: {error:#}; the request may have been carried out");
                    return Err(refused(UNREACHABLE, None, why));
                }
                Err(error) => failures.push(format!("{url}: {error:#}")),
            }
        }
        if let Some((state, answer)) = old {
            static WARNED: Once = Once::new();
            if !self.is_for_pages {
                WARNED.call_once(|| say(&format!("muster: warning: {state}")));
            }
            *self.freshness.old.lock() = Some(state);
            return answer.into_result().map(drop);
        }
        let tried = failures.join("\n  ");
        // If a node returned an error code, it is running, so do not ask whether the nodes are up.
        let (what, hint) = match last_code {
            Some(_) => ("complete the request", "For details, run"),
            None => ("answer", "Are the nodes up?"),
        };
        let why = format!("no node could {what}; tried\n  {tried}\n{hint} `muster status`");
        Err(refused(UNREACHABLE, last_code, why))
    }

    async fn ask(&self, url: &str, ApiRequest { path, body, kind }: &ApiRequest<'_>) -> Result<NodeResponse> {
        let (method, within) = match body {
            None => (Method::GET, self.timeouts.read),
            Some(_) => (Method::POST, self.timeouts.write),
        };
        let mut request = self.request(method, url, path).timeout(within);
        if let RequestKind::Write { key, unchanged_since } = kind {
            request = request.header("Idempotency-Key", key);
            if let Some(index) = unchanged_since {
                request = request.header(UNCHANGED_SINCE_HEADER, *index);
            }
        }
        // This also applies to writes, which a node may compute from its state.
        if *kind != RequestKind::OfEachNode && !self.freshness.is_proven(url) {
            request = request.header(READ_HEADER, "current");
        }
        if let Some(body) = body {
            request =
                confirmation::add_header(request).header(CONTENT_TYPE, "application/json").body(body.clone());
        }
        let response = request.send().await;
        self.silent.note(url, response.is_err());
        let response = match response {
            Ok(response) => response,
            Err(error) if error.is_connect() => return Ok(NodeResponse::Unreached(root_cause(&error))),
            Err(error) => return Err(anyhow!(root_cause(&error))),
        };
        let status = response.status();
        let age = response.headers().get(STATE_AGE_HEADER).and_then(|age| age.to_str().ok()?.parse().ok());
        let bytes = response.bytes().await.map_err(|error| anyhow!(root_cause(&error)))?;
        let answer = self.reclassify(url, confirmation::read_answer(status, bytes)).await;
        match answer {
            NodeResponse::Unavailable(_, None) => self.silent.note(url, true),
            NodeResponse::Value(_) | NodeResponse::Refused(..) if *kind != RequestKind::OfEachNode => {
                self.freshness.note(url, age.is_none());
                if let Some(seconds) = age.filter(|_| *kind == RequestKind::Read) {
                    return Ok(NodeResponse::Old(Duration::from_secs(seconds), Box::new(answer)));
                }
            }
            _ => {}
        }
        Ok(answer)
    }
}

type ReadBody<'a> = dyn FnMut(&[u8]) -> serde_json::Result<()> + Send + 'a;

/// A POST request if it has a body, and otherwise a GET request.
struct ApiRequest<'a> {
    path: &'a str,
    body: Option<Bytes>,
    kind: RequestKind,
}

#[derive(PartialEq, Eq)]
enum RequestKind {
    /// Reads the state of the cluster.
    Read,
    /// Reads one node's local state, however stale.
    OfEachNode,
    /// All nodes get the same idempotency key, so that the next node does not repeat a write that the first may have
    /// applied.
    Write { key: String, unchanged_since: Option<LogIndex> },
    /// A write without an idempotency key.
    WriteOnce,
}

impl RequestKind {
    fn write(unchanged_since: Option<LogIndex>) -> Self {
        RequestKind::Write { key: random_text(&OsEntropy, 16).to_string(), unchanged_since }
    }
}

impl<'a> ApiRequest<'a> {
    fn post(path: &'a str, body: &(impl Serialize + ?Sized), kind: RequestKind) -> Result<Self> {
        let body = serde_json::to_vec(body).context("encoding the request")?;
        Ok(ApiRequest { path, body: Some(body.into()), kind })
    }

    /// Whether the request is idempotent, so that it is safe to send to two nodes.
    fn is_repeatable(&self) -> bool {
        self.kind != RequestKind::WriteOnce
    }
}

/// reqwest wraps the cause several times, and only the innermost one is useful to the user.
fn root_cause(error: &reqwest::Error) -> String {
    let mut cause: &dyn std::error::Error = error;
    while let Some(deeper) = cause.source() {
        cause = deeper;
    }
    cause.to_string()
}

#[cfg(test)]
mod tests;
