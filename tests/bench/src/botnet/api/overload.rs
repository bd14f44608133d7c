//! Paying terminals post sales, while zombies ask for more searches than the API can serve.

use super::load::{Load, Sample};
use super::service::{PREFIX, SALE_PATH, SEARCH_PATH, Service};
use super::{ApiPlan, Launcher, Relay};
use crate::authorizer::credentials::Player;
use crate::report::{millis, percentile};
use anyhow::Result;
use events::time::Timestamp;
use ops_demo::wait;
use serde::Serialize;
use std::collections::BTreeMap;
use std::ops::Range;
use std::time::{Duration, Instant};
use tokio::time::sleep;

const SALE: &str = r#"{"items":[{"sku":"4006381333931","quantity":1}],"total":199}"#;
const ONSET_WITHIN: Duration = Duration::from_secs(90);
const ONSET_POLL: Duration = Duration::from_millis(100);

#[derive(Serialize)]
pub struct Overload {
    pub calm: Phase,
    /// From the first search until each zombie has been served. Before that, the relay cannot tell a zombie from a
    /// paying terminal.
    pub onset: Phase,
    /// Fewer than all zombies if the onset reached its time limit.
    pub zombies_served: usize,
    pub attack: Phase,
    /// The same attack on a route without `capacity`.
    pub control: Phase,
    /// The most requests that the API had at once, behind the route with `capacity`.
    pub peak_requests: u32,
    #[serde(skip)]
    pub attack_began: Timestamp,
}

/// A sale belongs to the phase in which it was due, and a search to the phase in which it ended.
#[derive(Serialize)]
pub struct Phase {
    pub seconds: f64,
    pub sales: usize,
    pub failed_sales: BTreeMap<String, u64>,
    /// The latency of all sales, including failed ones.
    pub p50_ms: f64,
    pub p99_ms: f64,
    pub max_ms: f64,
    pub searches: usize,
    pub failed_searches: BTreeMap<String, u64>,
    pub utilization: f64,
}

impl Phase {
    fn of(window: Range<Instant>, service: &Service, sales: &[Sample], searches: &[Sample]) -> Self {
        let sales: Vec<_> = sales.iter().filter(|sale| window.contains(&sale.due)).collect();
        let searches: Vec<_> =
            searches.iter().filter(|search| window.contains(&(search.due + search.latency))).collect();
        let mut latencies: Vec<_> = sales.iter().map(|sale| sale.latency).collect();
        latencies.sort_unstable();
        let [p50_ms, p99_ms, max_ms] = [0.5, 0.99, 1.0].map(|part| millis(percentile(&latencies, part)));
        Phase {
            seconds: (window.end - window.start).as_secs_f64(),
            sales: sales.len(),
            failed_sales: failures(&sales),
            p50_ms,
            p99_ms,
            max_ms,
            searches: searches.len(),
            failed_searches: failures(&searches),
            utilization: service.utilization(&window),
        }
    }
}

fn failures(samples: &[&Sample]) -> BTreeMap<String, u64> {
    let mut counts = BTreeMap::new();
    for cause in samples.iter().filter_map(|sample| sample.failure.clone()) {
        *counts.entry(cause).or_default() += 1;
    }
    counts
}

pub async fn measure(
    plan: &ApiPlan,
    launcher: &Launcher<'_>,
    paying: &[Player],
    zombies: &[Player],
    say: &dyn Fn(&str),
) -> Result<Overload> {
    let start_sales = |relay: &Relay| {
        let requests = paying.iter().map(|player| player.request("POST", SALE_PATH, SALE));
        Load::start(relay.nginx.address, requests.collect(), plan.sale_period)
    };
    let start_searches = |relay: &Relay| {
        let requests = zombies.iter().map(|player| player.request("GET", SEARCH_PATH, ""));
        Load::start(relay.nginx.address, requests.collect(), plan.search_period())
    };

    say("the API: the calm phase");
    let service = Service::start(plan).await?;
    let settings = format!("report_interval = \"{}s\"", plan.report_interval_seconds);
    let mut relay =
        launcher.relay("queue", &settings, service.address, &[(PREFIX, Some(plan.workers))]).await?;
    let calm_start = Instant::now();
    let sales = start_sales(&relay);
    sleep(plan.calm).await;

    say("the API: the attack");
    let (onset_start, attack_began) = (Instant::now(), ops_present::times::now());
    let searches = start_searches(&relay);
    let all_served = async || Ok((searches.terminals_served() == zombies.len()).then_some(()));
    wait::poll(ONSET_WITHIN, ONSET_POLL, all_served).await?;
    let (attack_start, zombies_served) = (Instant::now(), searches.terminals_served());
    sleep(plan.attack).await;
    let attack_end = Instant::now();
    // The zombies continue until the last sale has ended.
    let (sales, searches) = (sales.finish().await, searches.abort());
    let [calm, onset, attack] =
        [calm_start..onset_start, onset_start..attack_start, attack_start..attack_end]
            .map(|window| Phase::of(window, &service, &sales, &searches));
    let peak_requests = service.peak_requests();

    // The first authorizer keeps running, so that its last usage report reaches the cluster. The second one ends before
    // its first report.
    say("the API: the attack without `capacity`");
    let service = Service::start(plan).await?;
    let without =
        launcher.relay("no-queue", "report_interval = \"5m\"", service.address, &[(PREFIX, None)]).await?;
    let control_start = Instant::now();
    let (sales, searches) = (start_sales(&without), start_searches(&without));
    sleep(plan.control).await;
    let window = control_start..Instant::now();
    // The API's queue is first in, first out, so later searches could not delay these sales.
    let (searches, sales) = (searches.abort(), sales.finish().await);
    let control = Phase::of(window, &service, &sales, &searches);
    relay.authorizer.still_running()?;
    Ok(Overload { calm, onset, zombies_served, attack, control, peak_requests, attack_began })
}
