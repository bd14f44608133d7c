//! Measures a node with a maximum age and a constant fleet, at two ages of its cluster.

use super::cost::Cost;
use super::{PATIENCE, RAFT, STOP_WITHIN, wait_until_idle};
use crate::{log_bytes, own_folder};
use anyhow::Result;
use events::time::{DAY_MILLIS, Timestamp};
use nodes_api::{RetentionStatus, Status};
use nodes_storage::SNAPSHOT_FOLDER;
use ops_demo::wait;
use serde::Serialize;
use std::path::Path;
use std::process::Command;
use std::time::Instant;
use tests_lab::generated::cluster::GeneratedCluster;

const HEARTBEATS_A_DAY: u32 = 6;
/// Entries must be less than an hour apart, or the time between them counts as an outage.
const ENTRIES_AN_INTERVAL: u32 = 10;

pub struct ExpiryPlan {
    pub devices: u32,
    pub max_age_days: u32,
    pub days: [u32; 2],
    pub restarts: usize,
}

#[derive(Serialize)]
pub struct Footprint {
    pub days: u32,
    pub written_bytes: u64,
    pub disk_bytes: u64,
    /// The size of a snapshot. Unlike memory, it leaves out what a node needs without any fleet.
    pub state_bytes: u64,
    /// The restart with the median time.
    pub restart: Cost,
}

pub(super) async fn measure(muster: &Path, plan: &ExpiryPlan) -> Result<Vec<Footprint>> {
    let (dir, mut clusters) = (own_folder()?, Vec::new());
    for days in plan.days {
        let dir = std::path::absolute(dir.path())?.join(days.to_string());
        std::fs::create_dir(&dir)?;
        clusters.push((days, expired_cluster(muster, plan, days, &dir).await?, Vec::new()));
    }
    // In turns, so that other load on the machine affects both alike.
    for _ in 0..plan.restarts {
        for (_, cluster, restarts) in &mut clusters {
            let began = Instant::now();
            let mut node = cluster.start(muster, PATIENCE).await?;
            restarts.push(Cost::of_process(node.pid(), began)?);
            node.stop(STOP_WITHIN).await?;
        }
    }
    clusters.into_iter().map(|(days, cluster, restarts)| footprint(days, &cluster, restarts)).collect()
}

async fn expired_cluster(
    muster: &Path,
    plan: &ExpiryPlan,
    days: u32,
    dir: &Path,
) -> Result<GeneratedCluster> {
    let ExpiryPlan { devices, max_age_days, .. } = plan;
    let flags = format!(
        "--devices {devices} --heartbeats {} --interval {} --batch {} --max-age-days {max_age_days} --begin {}d",
        devices * days * HEARTBEATS_A_DAY,
        86_400 / HEARTBEATS_A_DAY,
        devices / ENTRIES_AN_INTERVAL,
        days * 101 / 100 + 1,
    );
    let cluster = GeneratedCluster::lay_out(muster, dir, &flags, |text| text + RAFT)?;
    // A node that has run all along replays only one day to each horizon.
    let near =
        Timestamp::from_millis(cluster.log.until.as_millis() - u64::from(max_age_days + 5) * DAY_MILLIS);
    let mut index = Command::new(muster);
    index.args(["log", "index", "--before", &near.to_string(), "--data"]).arg(&cluster.log.data);
    Cost::of_command(index.arg("--keyring").arg(&cluster.log.keyring))?;
    let mut node = cluster.start(muster, PATIENCE).await?;
    wait::answer("the node deletes expired history", super::SNAPSHOT_WITHIN, async || {
        node.still_running()?;
        let horizon = cluster.api.get::<RetentionStatus>("/v1/retention").await?.horizon.map(|it| it.index);
        let status: Status = cluster.api.get("/v1/status").await?;
        Ok(horizon.filter(|_| status.deleted_through == horizon))
    })
    .await?;
    wait_until_idle(&mut node).await?;
    node.stop(STOP_WITHIN).await?;
    Ok(cluster)
}

fn footprint(days: u32, cluster: &GeneratedCluster, mut restarts: Vec<Cost>) -> Result<Footprint> {
    restarts.sort_by(|one, other| one.seconds.total_cmp(&other.seconds));
    let (written_bytes, disk_bytes) = (cluster.log.bytes, log_bytes::of(&cluster.log.data)?);
    let snapshots = std::fs::read_dir(cluster.log.data.join(SNAPSHOT_FOLDER))?.flatten();
    let state_bytes = snapshots.filter_map(|file| Some(file.metadata().ok()?.len())).max().unwrap_or(0);
    Ok(Footprint { days, written_bytes, disk_bytes, state_bytes, restart: restarts[restarts.len() / 2] })
}
