//! `muster cluster transfer-leader`: makes another node the leader.

use crate::cli::shared::options::Global;
use anyhow::Result;
use clap::Args;
use events::ids::{NodeId, RegionName};
use nodes::clock_guard::CLOCK_APART_MILLIS_MAX;
use nodes_api::{MembershipStatus, Status, TransferLeader, endpoints};
use nodes_client::Api;
use nodes_client::exit::{UNREACHABLE, coded, usage};
use ops_present::times;
use std::time::{Duration, Instant};

/// Longer than a transfer and the election that follows a failed one.
const CONFIRM_WITHIN: Duration = Duration::from_secs(15);

/// Transfer leadership to another node, for example before maintenance in a region
///
/// If the nodes' configuration sets `raft.leader_regions`, leadership returns to the preferred region after
/// --hold. The command exits with status 3 if the node does not become the leader, or does not receive the hold.
#[derive(Args)]
pub(crate) struct TransferArguments {
    /// The new leader [default: the node with the newest log]
    #[arg(long, value_name = "N", conflicts_with = "region", value_parser = clap::value_parser!(u64).range(1..))]
    to: Option<NodeId>,
    /// The region of the new leader
    #[arg(long, value_name = "NAME")]
    region: Option<RegionName>,
    /// How long leadership stays there, regardless of the preferred region: for example 30m or 4h, at most 7d
    #[arg(long, value_name = "TIME", default_value = "1h", value_parser = times::lasting)]
    hold: Duration,
}

pub(super) async fn run(global: &Global, arguments: &TransferArguments) -> Result<()> {
    let api = global.api()?;
    let to = match &arguments.region {
        None => arguments.to,
        Some(region) => {
            let status = api.get(endpoints::STATUS).await?;
            let there = status.members.iter().filter(|member| member.region == region.as_str());
            let best = there.min_by_key(|member| {
                let cannot_lead = member.standing.is_some_and(|standing| standing != MembershipStatus::Voter);
                let is_skewed = member.ahead_millis.unwrap_or(0).unsigned_abs() > CLOCK_APART_MILLIS_MAX;
                (cannot_lead, !member.reachable, is_skewed)
            });
            let node = best.ok_or_else(|| usage(format!("the cluster has no node in region {region}")))?;
            Some(node.id)
        }
    };
    let hold_seconds = u32::try_from(arguments.hold.as_secs()).ok().filter(|seconds| *seconds > 0);
    let done = api.post_once(endpoints::TRANSFER_LEADER, &TransferLeader { to, hold_seconds }).await?;
    wait_for_leader(&api, done.to).await?;
    if let Some(why) = &done.warning {
        return Err(coded(UNREACHABLE, format!("{why}; run this again with `--to {}`", done.to)));
    }
    global.print(&done, |done| {
        let hold = hold_seconds
            .map(|seconds| format!(" for {}", times::in_words(seconds.into())))
            .unwrap_or_default();
        format!("node {} is the leader{hold}", done.to)
    })
}

/// The API responds when the transfer starts, and the new leader may still fail.
async fn wait_for_leader(api: &Api, expected: NodeId) -> Result<()> {
    let deadline = Instant::now() + CONFIRM_WITHIN;
    loop {
        let Status { leader, members, .. } = api.get(endpoints::STATUS).await?;
        if leader == Some(expected) {
            return Ok(());
        }
        if Instant::now() >= deadline {
            let leader = leader.map_or_else(|| "no node".to_owned(), |leader| format!("node {leader}"));
            let is_down = members.iter().any(|member| member.id == expected && !member.reachable);
            let cause = if is_down { " because it is unreachable" } else { "" };
            let why = format!(
                "node {expected} did not take over{cause}, and {leader} is the leader; run `muster status`"
            );
            return Err(coded(UNREACHABLE, why));
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}
