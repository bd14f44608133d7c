//! Measures the API's most expensive queries, and how much they delay writes.

use super::changes::sell;
use super::report::percentile;
use anyhow::{Result, ensure};
use futures::future::try_join_all;
use nodes_client::Api;
use serde::Serialize;
use serde_json::Value;
use std::time::{Duration, Instant};

/// The filter and the search match nothing, so they cannot stop early.
const PATHS: [&str; 4] =
    ["/v1/devices", "/v1/devices?legitimacy=revoked", "/v1/search?words=nobody", "/v1/charts"];

#[derive(Clone, Debug, Serialize)]
pub struct RequestLatency {
    pub request: String,
    pub count: usize,
    pub p50_ms: f64,
    pub p99_ms: f64,
}

/// Measures each request alone for `period`, and then writes while one client repeats each query.
pub async fn measure(api: &Api, period: Duration) -> Result<Vec<RequestLatency>> {
    let query = |path| repeat(path, period, async move || api.get::<Value>(path).await.map(drop));
    let mut latencies = Vec::new();
    for path in PATHS {
        latencies.push(query(path).await?);
    }
    latencies.push(repeat("write", period, async || write(api).await).await?);
    let writes = repeat("write during queries", period, async || write(api).await);
    latencies.push(tokio::try_join!(writes, try_join_all(PATHS.map(query)))?.0);
    Ok(latencies)
}

async fn write(api: &Api) -> Result<()> {
    let error = sell(api).await.payload;
    ensure!(error.is_empty(), "a write failed: {}", String::from_utf8_lossy(&error));
    Ok(())
}

async fn repeat(
    request: &str,
    period: Duration,
    send: impl AsyncFn() -> Result<()>,
) -> Result<RequestLatency> {
    let (began, mut times) = (Instant::now(), Vec::new());
    while times.is_empty() || began.elapsed() < period {
        let sent = Instant::now();
        send().await?;
        times.push(sent.elapsed());
    }
    times.sort_unstable();
    let [p50_ms, p99_ms] = [0.50, 0.99].map(|part| percentile(&times, part).as_secs_f64() * 1e3);
    Ok(RequestLatency { request: request.to_owned(), count: times.len(), p50_ms, p99_ms })
}

impl std::fmt::Display for RequestLatency {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let RequestLatency { request, count, p50_ms, p99_ms } = self;
        write!(f, "{request:<32} p50 {p50_ms:>7.1} ms, p99 {p99_ms:>7.1} ms, {count} requests")
    }
}
