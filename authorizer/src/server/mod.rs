//! A running authorizer: its listener, and the tasks that talk to the cluster.

mod metrics;
mod request;
mod response;
mod routes;
mod verifiers;

use crate::cluster::{Cache, Follower, send_report};
use crate::config::Config;
use crate::decision::Authorizer;
use anyhow::{Context as _, Result};
use control::api::Api;
use control::context::Context;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use metrics::Metrics;
use nodes::clock::Clock;
use nodes::entropy::{Entropy as _, OsEntropy};
use parking_lot::Mutex;
use std::convert::Infallible;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::task::JoinSet;
use tokio::time::{MissedTickBehavior, sleep, timeout};
use tokio_util::sync::CancellationToken;
use verifiers::Verifiers;

/// Longer than proxies keep an idle connection, so that they close it first.
const IDLE_TIMEOUT: Duration = Duration::from_secs(180);
const HEADER_BYTES_MAX: usize = 64 * 1024;
const CONNECTIONS_MAX: usize = 16_384;
const BACKLOG: u32 = 4_096;
/// Requests in progress may finish within this time after a stop.
const DRAIN_WITHIN: Duration = Duration::from_secs(5);
/// Under continuous change, updates are batched for this long to reduce the load on nodes and disk.
const GATHER_CHANGES: Duration = Duration::from_millis(20);
const RETRY_FIRST: Duration = Duration::from_millis(100);
const RETRY_MAX: Duration = Duration::from_secs(2);

pub struct Server {
    address: SocketAddr,
    stopping: CancellationToken,
    tasks: JoinSet<()>,
}

/// The state shared by all requests and tasks.
struct Shared {
    authorizer: Arc<Authorizer>,
    clock: Arc<dyn Clock>,
    verifiers: Verifiers,
    metrics: Metrics,
    /// Why the last request for the feed failed; none if it succeeded.
    problem: Mutex<Option<String>>,
}

impl Server {
    /// Loads the cache and starts serving, without waiting for the cluster.
    pub async fn start(config: Config, context: &Context, clock: Arc<dyn Clock>) -> Result<Self> {
        let (api, cluster, dir, listen) =
            (Api::of(context)?, context.cluster, config.state_dir.clone(), config.listen);
        let authorizer = Arc::new(Authorizer::new(config, nodes::crypto_engine::node_engine()));
        let loaded = authorizer.clone();
        let cache = tokio::task::spawn_blocking(move || Cache::open(&dir, cluster, loaded)).await??;
        let listener = bind(listen).with_context(|| format!("cannot listen on {listen}"))?;
        let address = listener.local_addr()?;
        let shared = Arc::new(Shared {
            verifiers: Verifiers::start(&authorizer, &clock)?,
            metrics: Metrics::new(cache.failures()),
            problem: Mutex::new(Some("the cluster has not answered yet".to_owned())),
            authorizer: authorizer.clone(),
            clock: clock.clone(),
        });
        tracing::info!(%address, devices = authorizer.device_count(), "the authorizer is listening");
        let follower = Follower::new(&api, cluster, authorizer, clock, Some(cache));
        let (stopping, mut tasks) = (CancellationToken::new(), JoinSet::new());
        tasks.spawn(follow(shared.clone(), follower, stopping.clone()));
        tasks.spawn(report(shared.clone(), api, stopping.clone()));
        tasks.spawn(accept(shared, listener, stopping.clone()));
        Ok(Server { address, stopping, tasks })
    }

    #[must_use]
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Resolves only if a task exits without being asked to stop. The process must then exit, since it would serve
    /// stale state.
    pub async fn failed(&mut self) -> anyhow::Error {
        anyhow::anyhow!("an authorizer task exited unexpectedly: {:?}", self.tasks.join_next().await)
    }

    /// Drains the requests in progress, and flushes the cache.
    pub async fn stop(mut self) {
        self.stopping.cancel();
        while self.tasks.join_next().await.is_some() {}
    }
}

fn bind(address: SocketAddr) -> std::io::Result<TcpListener> {
    let socket = if address.is_ipv4() { TcpSocket::new_v4()? } else { TcpSocket::new_v6()? };
    socket.set_reuseaddr(true)?;
    socket.bind(address)?;
    socket.listen(BACKLOG)
}

async fn follow(shared: Arc<Shared>, mut follower: Follower, stopping: CancellationToken) {
    let mut pause = RETRY_FIRST;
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

async fn report(shared: Arc<Shared>, api: Api, stopping: CancellationToken) {
    let instance = format!("{:016x}", OsEntropy.number());
    let window = Duration::from_secs(shared.authorizer.config().report_interval.into());
    let mut ticks = tokio::time::interval_at(tokio::time::Instant::now() + window, window);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let (mut has_rules, mut has_failed) = (true, false);
    while stopping.run_until_cancelled(ticks.tick()).await.is_some() {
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
                     not flagged; see docs/authorizer.md"
                );
            }
            Err(error) if !has_failed => tracing::warn!("{}", format!("{error:#}").replace('\n', " ")),
            Ok(_) | Err(_) => {}
        }
        has_failed = sent.is_err();
    }
}

async fn accept(shared: Arc<Shared>, listener: TcpListener, stopping: CancellationToken) {
    let mut connections = JoinSet::new();
    loop {
        tokio::select! {
            () = stopping.cancelled() => break,
            Some(_) = connections.join_next() => {}
            accepted = listener.accept(), if connections.len() < CONNECTIONS_MAX => match accepted {
                Ok((stream, peer)) => drop(connections.spawn(serve(shared.clone(), stream, peer, stopping.child_token()))),
                Err(error) => {
                    tracing::warn!(%error, "cannot accept a connection");
                    sleep(Duration::from_secs(1)).await;
                }
            },
        }
    }
    drop(listener);
    let _ = timeout(DRAIN_WITHIN, async { while connections.join_next().await.is_some() {} }).await;
}

async fn serve(shared: Arc<Shared>, stream: TcpStream, peer: SocketAddr, stopping: CancellationToken) {
    let _ = stream.set_nodelay(true);
    let shared = &*shared;
    let service =
        service_fn(
            |request| async move { Ok::<_, Infallible>(routes::answer(shared, peer.ip(), request).await) },
        );
    let connection = http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(IDLE_TIMEOUT)
        .max_buf_size(HEADER_BYTES_MAX)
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
