//! Restart time and memory of a `muster authorizer` process with a large fleet, while the cluster is down.
//!
//! The authorizer's own code writes the cache from synthetic feed pages. The cache lists every device almost twice, as
//! just before it is compacted, and is in the page cache. Then each device sends one check over HTTP with its own
//! access token, which gives it a session, a rate limit and a network.

use super::credentials::{Issuer, Licensee, requests, sold_plan};
use super::http::{self, Connection, Pace, send};
use super::resources::megabytes;
use super::{AuthorizerPlan, CHECK_PATH};
use anyhow::{Result, ensure};
use authorizer::Config;
use authorizer::cluster::Cache;
use authorizer::decision::Authorizer;
use events::ids::{DeviceId, LicenseId};
use nodes_api::{AuthorizationPage, DeviceAuthorization};
use ops_demo::service::AuthorizerProcess;
use ops_demo::wait;
use ops_present::times::now;
use platform::crypto_engine::node_engine;
use platform::entropy::{Entropy as _, OsEntropy};
use serde::Serialize;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

/// The cache queues at most 256 pages.
const PAGES: usize = 200;
/// Access tokens that are issued at a time.
const BATCH: usize = 20_000;
const CONNECTIONS: usize = 64;
const COUNTED_WITHIN: Duration = Duration::from_mins(2);

#[derive(Serialize)]
pub struct LargeFleetFigures {
    pub devices: u32,
    pub cache_megabytes: f64,
    /// From the start of the process to the first allowed check.
    pub restart_seconds: f64,
    /// Resident memory after the restart, with all devices active, and at its peak.
    pub idle_megabytes: f64,
    pub active_megabytes: f64,
    pub peak_megabytes: f64,
}

pub async fn measure(
    plan: &AuthorizerPlan,
    muster: &Path,
    context: &Path,
    dir: &Path,
    issuer: &Issuer,
    say: &dyn Fn(&str),
) -> Result<LargeFleetFigures> {
    let devices = plan.large_fleet;
    say(&format!("restart from a cache of {devices} devices"));
    let fleet: Vec<_> = (0..devices).map(synthetic).collect();
    let cache_bytes = write_cache(&dir.join("state"), issuer, &fleet)?;
    let first = requests(&issuer.players(&fleet[fleet.len() - 1..])?, CHECK_PATH);
    // Active devices are counted with each usage report.
    let settings = format!("report_interval = \"{}s\"", if plan.cluster.smoke { 1 } else { 5 });
    let began = Instant::now();
    let authorizer = AuthorizerProcess::start(muster, context, dir, &settings).await?;
    let (address, pid) = (authorizer.address(), authorizer.process()?.pid());
    send(address, 1, &first, Pace::Once).await.all_ok("the first check after a restart")?;
    let restart_seconds = began.elapsed().as_secs_f64();
    let idle_megabytes = megabytes(pid, "VmRSS")?;

    say(&format!("a session and a request for each of {devices} devices"));
    for batch in fleet.chunks(BATCH) {
        let checks = requests(&issuer.players(batch)?, CHECK_PATH);
        send(address, CONNECTIONS, &checks, Pace::Once).await.all_ok("checks of the large fleet")?;
    }
    let (mut connection, metrics) =
        (Connection::new(address), http::request("GET", "/metrics", "::1", None, ""));
    let expected = format!("muster_authorizer_active_devices {devices}");
    wait::answer("the authorizer counts every device as active", COUNTED_WITHIN, async || {
        let (_, body) = connection.send(&metrics).await;
        Ok(String::from_utf8_lossy(&body).lines().any(|line| line == expected).then_some(()))
    })
    .await?;
    Ok(LargeFleetFigures {
        devices,
        cache_megabytes: cache_bytes as f64 / 1e6,
        restart_seconds,
        idle_megabytes,
        active_megabytes: megabytes(pid, "VmRSS")?,
        peak_megabytes: megabytes(pid, "VmHWM")?,
    })
}

fn synthetic(number: u32) -> Licensee {
    let (mut device, mut license) = ([0; DeviceId::BYTES], [0; LicenseId::BYTES]);
    OsEntropy.fill(&mut device);
    OsEntropy.fill(&mut license);
    Licensee { number, device: DeviceId::from_bytes(device), license: LicenseId::from_bytes(license) }
}

/// Returns its size in bytes.
fn write_cache(dir: &Path, issuer: &Issuer, fleet: &[Licensee]) -> Result<u64> {
    let row = |licensee: &Licensee| DeviceAuthorization {
        confined: false,
        disputed: false,
        owner_lease: 0,
        ended_after_restore: false,
        hardware_key: None,
        device: licensee.device,
        refusal: None,
        license: Some(licensee.license),
        plan: Some(0),
        min_lease_to_open: 0,
        min_lease_to_continue: 0,
    };
    let page = |licensees: &[Licensee]| AuthorizationPage {
        as_of: Some(now()),
        plans: vec![sold_plan()],
        devices: licensees.iter().map(row).collect(),
        ..AuthorizationPage::default()
    };
    let authorizer = Arc::new(Authorizer::new(Config::default(), node_engine()));
    let cache = Cache::open(dir, issuer.cluster(), authorizer.clone())?;
    authorizer.apply(&page(fleet), now());
    cache.store_keys(issuer.keys.clone());
    // The first page makes the cache write the whole state. The others are appended.
    fleet.chunks(fleet.len().div_ceil(PAGES)).for_each(|changed| cache.store_page(page(changed), now()));
    let failures = cache.failures();
    drop(cache);
    ensure!(failures.load(Ordering::Relaxed) == 0, "cannot write the cache in {}", dir.display());
    std::fs::read_dir(dir)?.map(|file| Ok(file?.metadata()?.len())).sum()
}
