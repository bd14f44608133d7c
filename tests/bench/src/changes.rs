//! Measures API write throughput: one client sells single codes through one node, with many requests in flight. The
//! three nodes are first in one region, and then 88 ms apart from each other.

use super::Plan;
use super::load::{Run, TimedReply, WorkerResult};
use super::processes::CpuMark;
use super::report::Measurement;
use anyhow::{Context as _, Result};
use events::ids::NodeId;
use events::vocabulary::license::Plan as LicensePlan;
use futures::future::join_all;
use nodes_api::{Done, IssueCodes};
use nodes_client::Api;
use nodes_client::context::Context;
use nodes_client::files::{read_text, write_secret};
use ops_demo::cluster::members::DevCluster;
use ops_demo::cluster::{LocalCluster, LocalPlan};
use ops_demo::ports;
use serde::Serialize;
use std::net::SocketAddr;
use std::path::Path;
use std::time::{Duration, Instant};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

pub const ROUND_TRIP_MS: u64 = 88;
/// A node's concurrency limit for one caller.
const IN_FLIGHT: usize = 128;

#[derive(Clone, Debug, Serialize)]
pub struct ChangeFigures {
    pub round_trip_ms: u64,
    pub at_leader: Measurement,
    pub at_follower: Measurement,
}

impl ChangeFigures {
    /// Writes per second through the leader or the follower, whichever is slower.
    pub fn least(&self) -> f64 {
        self.at_leader.per_second.min(self.at_follower.per_second)
    }
}

pub async fn measure(plan: &Plan, dir: &Path) -> Result<Vec<ChangeFigures>> {
    let mut local = LocalCluster::start(LocalPlan::new(&plan.muster, &plan.nats_server, dir, 3)).await?;
    let near = at_both(plan, &mut local.nodes, 0).await?;
    let _links = move_apart(&mut local.nodes).await?;
    Ok(vec![near, at_both(plan, &mut local.nodes, ROUND_TRIP_MS).await?])
}

async fn at_both(plan: &Plan, cluster: &mut DevCluster, round_trip_ms: u64) -> Result<ChangeFigures> {
    let leader = cluster.wait_until_ready().await?;
    let at_leader = sell_at(plan, cluster, leader).await?;
    Ok(ChangeFigures { round_trip_ms, at_leader, at_follower: sell_at(plan, cluster, leader % 3 + 1).await? })
}

async fn sell_at(plan: &Plan, cluster: &DevCluster, node: NodeId) -> Result<Measurement> {
    let mut apis = cluster.ids().zip(&cluster.context.apis);
    let (_, url) = apis.find(|(id, _)| *id == node).context("a node without an API")?;
    let api = Api::of(&Context { apis: vec![url.clone()], ..cluster.context.clone() })?;
    let in_flight = 0..if plan.smoke { 4 } else { IN_FLIGHT };
    // This opens the connections.
    join_all(in_flight.clone().map(|_| sell(&api))).await;
    let (began, mark) = (Instant::now(), CpuMark::now());
    let one_after_the_other = async |_| {
        let mut answers = Vec::new();
        while began.elapsed() < plan.measure_for {
            answers.push(Some(sell(&api).await));
        }
        WorkerResult { count: answers.len(), answers, began, ended: Instant::now() }
    };
    let results = join_all(in_flight.map(one_after_the_other)).await;
    Ok(Measurement::of(Run { results, cpu_cores: mark.cores_since() }, |_, _, error| match error {
        [] => Ok(()),
        _ => Err(String::from_utf8_lossy(error).into_owned()),
    }))
}

/// The answer's payload is the error, if there is one.
pub(super) async fn sell(api: &Api) -> TimedReply {
    let plan = LicensePlan {
        name: "basic".to_owned(),
        entitlements: vec!["tv".to_owned()],
        term_seconds: 365 * 86_400,
        lease_seconds: 72 * 3_600,
    };
    let (reseller, sent) = ("web-shop".to_owned(), Instant::now());
    let sale = IssueCodes {
        batch: None,
        plan,
        reseller,
        codes: Vec::new(),
        count: Some(1),
        reference: None,
        top_up: None,
    };
    let error = api.post::<_, Done>("/v1/codes", &sale).await.err();
    let payload = error.map(|error| error.to_string()).unwrap_or_default().into();
    TimedReply { payload, after: sent.elapsed(), at: Instant::now() }
}

/// Restarts each node on another port. A delaying proxy listens on the address that its peers know.
async fn move_apart(cluster: &mut DevCluster) -> Result<JoinSet<()>> {
    let mut links = JoinSet::new();
    for ((node, file), moved) in (1..).zip(cluster.files.node_configs.clone()).zip(ports::free(3)?) {
        cluster.stop(node).await?;
        let mut config: toml::Table = read_text(&file)?.parse()?;
        let known = std::mem::replace(&mut config["peers"]["listen"], moved.to_string().into());
        write_secret(&file, format!("{config}\n[raft]\nround_trip_ms = {ROUND_TRIP_MS}\n").as_bytes())?;
        links.spawn(link(TcpListener::bind(known.as_str().context("a node's address")?).await?, moved));
    }
    cluster.launch().await?;
    Ok(links)
}

async fn link(listener: TcpListener, node: SocketAddr) {
    while let Ok((peer, _)) = listener.accept().await {
        let Ok(node) = TcpStream::connect(node).await else { continue };
        let _ = (peer.set_nodelay(true), node.set_nodelay(true));
        let ((from_peer, to_peer), (from_node, to_node)) = (peer.into_split(), node.into_split());
        delay(from_peer, to_node);
        delay(from_node, to_peer);
    }
}

/// Passes bytes on after half a round trip, until the connection ends.
fn delay(mut from: OwnedReadHalf, mut to: OwnedWriteHalf) {
    let (send, mut under_way) = tokio::sync::mpsc::unbounded_channel();
    tokio::spawn(async move {
        let mut bytes = vec![0; 64 * 1024];
        while let Ok(length @ 1..) = from.read(&mut bytes).await {
            let due = Instant::now() + Duration::from_millis(ROUND_TRIP_MS / 2);
            let _ = send.send((due, bytes[..length].to_vec()));
        }
    });
    tokio::spawn(async move {
        while let Some((due, bytes)) = under_way.recv().await {
            tokio::time::sleep_until(due.into()).await;
            if to.write_all(&bytes).await.is_err() {
                return;
            }
        }
    });
}
