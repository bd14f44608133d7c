//! A running authorizer: its listener, and the tasks that talk to the cluster.

mod listener;
mod metrics;
mod relay;
mod request;
mod response;
mod routes;
mod status;
mod trace;
mod verifiers;

use crate::cluster::{Cache, Follower, ProcessIdentity, send_report};
use crate::config::{AuthorizerMode, Config};
use crate::decision::{Allowed, Authorizer, Refusal};
use anyhow::{Context as _, Result};
use hyper::HeaderMap;
use hyper::header::HeaderValue;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use metrics::Metrics;
use nodes_client::Api;
use nodes_client::context::Context;
use parking_lot::Mutex;
use platform::clock::Clock;
use platform::span_limiter::SpanLimiter;
use std::convert::Infallible;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tokio_util::sync::CancellationToken;
use verifiers::Verifiers;

/// Longer than proxies keep an idle connection, so that they close it first.
const IDLE_TIMEOUT: Duration = Duration::from_mins(3);
const HEADER_BYTES_MAX: usize = 64 * 1024;
const CONNECTIONS_MAX: usize = 16_384;
/// Requests in progress may finish within this time after a stop.
const DRAIN_WITHIN: Duration = Duration::from_secs(5);
/// Under continuous change, updates are batched for this long to reduce the load on nodes and disk.
const GATHER_CHANGES: Duration = Duration::from_millis(20);
const RETRY_FIRST: Duration = Duration::from_millis(100);
const RETRY_MAX: Duration = Duration::from_secs(2);

pub struct Server {
    shared: Arc<Shared>,
    tasks: JoinSet<()>,
    api: Api,
}

/// The state shared by all requests and tasks.
struct Shared {
    address: SocketAddr,
    /// The ports of checks and of the relay, if the relay listens wherever checks are answered.
    ports: Option<HeaderValue>,
    authorizer: Arc<Authorizer>,
    clock: Arc<dyn Clock>,
    verifiers: Verifiers,
    metrics: Metrics,
    /// `None` without a collector.
    spans: Option<SpanLimiter>,
    /// Why the last request for the feed failed; none if it succeeded.
    problem: Mutex<Option<String>>,
    /// Changes whenever the settings do.
    reloads: watch::Sender<()>,
    /// The relay accepts no more streams.
    draining: CancellationToken,
}

impl Server {
    /// Loads the cache and starts serving, without waiting for the cluster.
    pub async fn start(config: Config, context: &Context, clock: Arc<dyn Clock>) -> Result<Self> {
        let (api, cluster, dir, listen) =
            (Api::of(context)?, context.cluster, config.state_dir.clone(), config.listen);
        let authorizer = Arc::new(Authorizer::new(config, platform::crypto_engine::node_engine()));
        let loaded = authorizer.clone();
        let cache = tokio::task::spawn_blocking(move || Cache::open(&dir, cluster, loaded)).await??;
        listener::raise_file_limit();
        let (mode, relay) = (authorizer.config().mode, authorizer.config().relay.address());
        let (listener, relay) = (
            listener::bind(listen)?,
            relay.map(listener::bind).transpose().context("setting `relay.listen`")?,
        );
        let address = listener.local_addr()?;
        let relay_address = relay.as_ref().map(TcpListener::local_addr).transpose()?;
        let ports = relay_address.filter(|relay| relay.ip() == address.ip() || relay.ip().is_unspecified());
        let shared = Arc::new(Shared {
            address,
            ports: ports
                .map(|relay| format!("{} {}", address.port(), relay.port()).try_into())
                .transpose()?,
            reloads: watch::Sender::new(()),
            draining: CancellationToken::new(),
            spans: authorizer.config().telemetry.otlp_endpoint.is_some().then(SpanLimiter::default),
            verifiers: Verifiers::start(&authorizer, &clock)?,
            metrics: Metrics::new(cache.failures()),
            problem: Mutex::new(Some("the cluster has not answered yet".to_owned())),
            authorizer: authorizer.clone(),
            clock: clock.clone(),
        });
        tracing::info!(%address, ?mode, devices = authorizer.device_count(), "the authorizer is listening");
        let identity = ProcessIdentity::load(&authorizer.config().state_dir);
        let follower = Follower::new(&api, cluster, authorizer, clock, Some(cache));
        let (stopping, mut tasks) = (CancellationToken::new(), JoinSet::new());
        tasks.spawn(follow(shared.clone(), follower, stopping.clone()));
        tasks.spawn(report(shared.clone(), api.clone(), identity.instance.clone(), stopping.clone()));
        tasks.spawn(status::report(shared.clone(), api.clone(), identity, stopping.clone()));
        tasks.spawn(accept(shared.clone(), listener, stopping.clone()));
        if let Some(address) = relay_address {
            tracing::info!(%address, "the relay is listening");
        }
        tasks.spawn(relay_then_stop(shared.clone(), relay, stopping));
        Ok(Server { shared, tasks, api })
    }

    #[must_use]
    pub fn address(&self) -> SocketAddr {
        self.shared.address
    }

    /// Uses the nodes at these URLs from now on.
    pub fn set_nodes(&self, urls: Vec<String>) {
        self.api.set_urls(urls);
    }

    /// Applies settings that were read again. If they are invalid, the running ones stay.
    pub fn reload(&self, config: Result<Config>) {
        let Shared { authorizer, metrics, clock, reloads, .. } = &*self.shared;
        let mut config = match config {
            Ok(config) => config,
            Err(error) => {
                metrics.reload_failed.set(1);
                return tracing::error!("cannot reload the settings, keeping the previous ones: {error:#}");
            }
        };
        let (fixed, mode) = (config.keep_fixed_settings(&authorizer.config()), config.mode);
        authorizer.set_config(config, clock.now());
        reloads.send_replace(());
        metrics.reload_failed.set((!fixed.is_empty()).into());
        tracing::info!(?mode, "reloaded the settings");
        for setting in fixed {
            tracing::warn!("the change of `{setting}` takes effect only after a restart");
        }
    }

    /// Resolves only if a task exits without being asked to stop. The process must then exit, since it would serve
    /// stale state.
    pub async fn failed(&mut self) -> anyhow::Error {
        anyhow::anyhow!("an authorizer task exited unexpectedly: {:?}", self.tasks.join_next().await)
    }

    /// Drains the streams and requests in progress, and flushes the cache.
    pub async fn stop(mut self) {
        self.shared.draining.cancel();
        while self.tasks.join_next().await.is_some() {}
    }
}

impl Shared {
    /// Counts a decision, and overrules a refusal in shadow mode. Returns the headers for the service.
    fn apply_mode(
        &self,
        decision: Result<Allowed, Refusal>,
        token: Option<&str>,
    ) -> Result<HeaderMap, Refusal> {
        let identity = match decision.inspect_err(|refusal| self.trace_request(token, *refusal)) {
            Ok(allowed) => response::identity(&allowed),
            Err(refusal) if self.authorizer.config().mode == AuthorizerMode::Shadow => {
                self.metrics.count_shadow_refusal(refusal);
                let known = token.and_then(|token| self.authorizer.identify(token, self.clock.now()));
                response::shadow_identity(known.as_ref(), refusal)
            }
            Err(refusal) => {
                self.metrics.count_refused(refusal);
                return Err(refusal);
            }
        };
        self.metrics.count_allowed();
        Ok(identity)
    }
}

/// The other tasks stop after the relay, so that checks, renewals and revocations keep working while it drains.
async fn relay_then_stop(shared: Arc<Shared>, listener: Option<TcpListener>, stopping: CancellationToken) {
    let _stop = stopping.drop_guard();
    match listener {
        Some(listener) => relay::run(shared, listener).await,
        None => shared.draining.cancelled().await,
    }
}

async fn follow(shared: Arc<Shared>, mut follower: Follower, stopping: CancellationToken) {
    let (mut pause, mut unknown_plans) = (RETRY_FIRST, Vec::new());
    while let Some(mut stepped) = stopping.run_until_cancelled(follower.step()).await {
        // A node aborts a long poll when its login is revoked. The next response gives the reason.
        if stepped.is_err() && shared.problem.lock().is_none() {
            let Some(again) = stopping.run_until_cancelled(follower.step()).await else { break };
            stepped = again;
        }
        let is_current = matches!(stepped, Ok(true));
        let problem = stepped.err().map(|error| format!("{error:#}").replace('\n', " "));
        let before = std::mem::replace(&mut *shared.problem.lock(), problem.clone());
        match &problem {
            None if before.is_some() => tracing::info!("connected to the cluster"),
            Some(problem) if pause == RETRY_FIRST => {
                tracing::warn!("cannot sync with the cluster: {problem}")
            }
            None | Some(_) => {}
        }
        if problem.is_none() {
            pause = RETRY_FIRST;
            if is_current {
                let before = std::mem::replace(&mut unknown_plans, shared.authorizer.unknown_plans());
                for plan in unknown_plans.iter().filter(|plan| !before.contains(plan)) {
                    tracing::warn!(
                        plan,
                        "no device has this plan of `limits.channels.plans`; check its spelling"
                    );
                }
                sleep(GATHER_CHANGES).await;
            }
        } else {
            stopping.run_until_cancelled(sleep(pause)).await;
            pause = RETRY_MAX.min(2 * pause);
        }
    }
    // Dropping it waits for the cache's writes.
    let _ = tokio::task::spawn_blocking(move || drop(follower)).await;
}

async fn report(shared: Arc<Shared>, api: Api, instance: String, stopping: CancellationToken) {
    let (mut has_rules, mut has_failed, mut window_start) = (true, false, Instant::now());
    let mut reloads = shared.reloads.subscribe();
    loop {
        let window = Duration::from_secs(shared.authorizer.config().report_interval.into());
        tokio::select! {
            () = stopping.cancelled() => return,
            _ = reloads.changed() => continue,
            () = sleep_until(window_start + window) => window_start = Instant::now(),
        }
        let (authorizer, instance, now) = (shared.authorizer.clone(), instance.clone(), shared.clock.now());
        let Ok(report) = tokio::task::spawn_blocking(move || authorizer.take_report(&instance, now)).await
        else {
            return;
        };
        // The cluster would mistake a late report for a current one.
        let sent = timeout(window.max(Duration::from_secs(5)), send_report(&api, &report));
        let Some(sent) = stopping.run_until_cancelled(sent).await else { return };
        let sent = sent.context("sending a usage report").flatten();
        shared.metrics.count_report(sent.is_ok());
        match &sent {
            Ok(receipt) if std::mem::replace(&mut has_rules, receipt.has_rules) && !receipt.has_rules => {
                tracing::warn!(
                    "no adopted detection rule (scenario) counts usage reports, so attacks are limited but \
                     not flagged; see docs/service/reverse-proxy.md"
                );
            }
            Err(error) if !has_failed => tracing::warn!("{}", format!("{error:#}").replace('\n', " ")),
            Ok(_) | Err(_) => {}
        }
        has_failed = sent.is_err();
    }
}

/// A second authorizer makes the first one listen on all addresses, which must close no stream.
async fn accept(shared: Arc<Shared>, mut listener: TcpListener, stopping: CancellationToken) {
    let serve = |stream, peer| serve(shared.clone(), stream, peer, stopping.child_token());
    let mut reloads = shared.reloads.subscribe();
    let mut connections = Vec::new();
    loop {
        let listen = shared.authorizer.config().listen;
        let closing = stopping.child_token();
        let changed = async {
            closing
                .run_until_cancelled(reloads.wait_for(|()| shared.authorizer.config().listen != listen))
                .await;
            closing.cancel();
        };
        connections
            .push(tokio::join!(listener::accept(listener, &closing, || CONNECTIONS_MAX, &serve), changed).0);
        if stopping.is_cancelled() {
            break;
        }
        let wider = SocketAddr::new(shared.authorizer.config().listen.ip(), shared.address.port());
        let bound = listener::bind(wider).inspect_err(|error| tracing::error!("{error:#}"));
        let Ok(bound) = bound.or_else(|_| listener::bind(shared.address)) else { break };
        listener = bound;
    }
    futures::future::join_all(connections.into_iter().map(|open| listener::drain(open, sleep(DRAIN_WITHIN))))
        .await;
}

async fn serve(shared: Arc<Shared>, stream: TcpStream, peer: IpAddr, stopping: CancellationToken) {
    let shared = &*shared;
    let service =
        service_fn(|request| async move { Ok::<_, Infallible>(routes::answer(shared, peer, request).await) });
    let connection = http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(IDLE_TIMEOUT)
        .max_buf_size(HEADER_BYTES_MAX)
        // A proxy may pass on a header that is not valid here. That must not look like a failure of the authorizer.
        .ignore_invalid_headers(true)
        .title_case_headers(true)
        // Responses are small, so one plain write is cheaper than a vectored one.
        .writev(false)
        .serve_connection(TokioIo::new(stream), service);
    let mut connection = std::pin::pin!(connection);
    if stopping.run_until_cancelled(connection.as_mut()).await.is_none() {
        connection.as_mut().graceful_shutdown();
        let _ = connection.await;
    }
}
