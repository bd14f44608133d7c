//! Gives the terminal that the scripts clone a home. A network becomes one after 24 hours of log time, so the cluster is
//! founded with a clock that is behind, activates that terminal, and is then restarted with the real clock.

use crate::agents::{ReportedEvent, RunningAgent};
use crate::cluster::LocalCluster;
use crate::wait;
use anyhow::{Context as _, Result};
use events::time::{HOUR_MILLIS, Timestamp};
use platform::fake_clock::FakeClock;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

/// The cluster rounds the time of a login up to the next hour.
pub(super) const HOURS: u64 = 26;
/// The address from which real agents log in to NATS.
pub(super) const HOME_ADDRESS: Ipv4Addr = Ipv4Addr::LOCALHOST;

const PRESENT_WITHIN: Duration = Duration::from_mins(1);

pub(super) fn clock() -> Arc<FakeClock> {
    let start = ops_present::times::now().as_millis().saturating_sub(HOURS * HOUR_MILLIS);
    Arc::new(FakeClock::running_from(Timestamp::from_millis(start)))
}

/// Waits until the log has a heartbeat of `agent`, and replaces the nodes that use [`clock`] with processes.
pub(super) async fn return_to_present(
    local: &mut LocalCluster,
    clock: &FakeClock,
    agent: &mut RunningAgent,
) -> Result<()> {
    let is_heard = |event: &ReportedEvent| matches!(event, ReportedEvent::Acknowledged { .. });
    agent.wait_for_event("sends a heartbeat", is_heard).await?;
    // A single node would distrust a long gap at its next start, so the log reaches the present first.
    clock.advance(HOURS * HOUR_MILLIS);
    let is_present = |node: &nodes::node::Node| {
        let log_time = node.core().projector().read(projector::Projector::stamp);
        ops_present::times::now().millis_since(log_time) < HOUR_MILLIS
    };
    wait::until("log time reaches the present", PRESENT_WITHIN, || {
        Ok(local.in_process.iter().all(is_present))
    })
    .await?;
    let stops = local.in_process.drain(..).map(nodes::node::Node::stop);
    futures::future::try_join_all(stops).await.context("stopping the nodes")?;
    local.nodes.launch().await?;
    Ok(())
}
