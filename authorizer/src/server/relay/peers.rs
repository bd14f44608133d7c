//! Asks the other authorizers whether the sessions of open streams were renewed there.

use crate::config::HttpServer;
use crate::decision::RENEWALS_BYTES_MAX;
use crate::server::Shared;
use crate::server::routes::{RENEWALS_ROUTE, read_body};
use anyhow::{Context as _, Result, anyhow, ensure};
use bytes::Bytes;
use futures::future::join_all;
use http_body_util::Full;
use hyper::Request;
use hyper_util::client::legacy::Client;
use hyper_util::rt::TokioExecutor;
use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::Duration;
use tokio::net::lookup_host;
use tokio::time::{sleep, timeout};

const ASK_EVERY: Duration = Duration::from_secs(1);
const ANSWER_WITHIN: Duration = Duration::from_secs(2);

/// Never returns.
pub(super) async fn poll(shared: &Shared) {
    let mut failing = BTreeSet::new();
    loop {
        sleep(ASK_EVERY).await;
        let config = shared.authorizer.config();
        if config.relay.peers.is_empty() {
            continue;
        }
        let queries: Vec<_> =
            shared.authorizer.renewal_queries(shared.clock.now()).into_iter().map(Bytes::from).collect();
        let results = join_all(config.relay.peers.iter().map(|peer| ask_all(shared, peer, &queries))).await;
        for (peer, result) in config.relay.peers.iter().map(HttpServer::host_and_port).zip(results) {
            if let Err(error) = result {
                shared.metrics.peer_failures.inc();
                if failing.insert(peer.to_owned()) {
                    tracing::warn!(peer, "cannot ask a peer for renewed sessions: {error:#}");
                }
            } else if failing.remove(peer) {
                tracing::info!(peer, "the peer answers again");
            }
        }
    }
}

/// A host name may stand for several authorizers, or for addresses on which none listens. So one answer is a success.
async fn ask_all(shared: &Shared, peer: &HttpServer, queries: &[Bytes]) -> Result<()> {
    let addresses = timeout(ANSWER_WITHIN, lookup_host(peer.host_and_port())).await??;
    let ask = |address| async move { timeout(ANSWER_WITHIN, ask(shared, address, queries)).await? };
    join_all(addresses.map(ask)).await.into_iter().reduce(Result::or).context("the name has no address")?
}

async fn ask(shared: &Shared, address: SocketAddr, queries: &[Bytes]) -> Result<()> {
    let client = Client::builder(TokioExecutor::new()).build_http();
    for query in queries {
        let request = Request::post(format!("http://{address}{RENEWALS_ROUTE}"));
        let response = client.request(request.body(Full::new(query.clone()))?).await?;
        ensure!(
            response.status().is_success(),
            "status {}; expected the `listen` address of an authorizer 0.3.0 or later, with the same cluster and audience",
            response.status()
        );
        let answer = read_body(response.into_body(), RENEWALS_BYTES_MAX).await;
        let applied = answer.and_then(|answer| shared.authorizer.apply_renewals(&answer, shared.clock.now()));
        applied.map_err(|refusal| anyhow!("invalid answer: {}", refusal.reason()))?;
    }
    Ok(())
}
