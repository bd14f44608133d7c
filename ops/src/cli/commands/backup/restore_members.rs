//! Refuses a restore whose members could not form a cluster, or would compete with a running one.

use anyhow::Result;
use events::ids::NodeId;
use nodes::config::{MemberConfig, NodeConfig};
use nodes::node::{RunningLeader, recorded_members, running_leader};
use nodes::peers::Roster;
use nodes_client::exit::{REFUSED, coded, usage};
use nodes_client::stderr::say;
use nodes_storage::backup::RestorePlan;
use nodes_storage::history_record::RecordedMember;
use std::collections::BTreeSet;

pub(super) fn check_majority(
    voters: &BTreeSet<NodeId>,
    without: &[NodeId],
    has_new_members: bool,
) -> Result<()> {
    for node in without.iter().filter(|node| !voters.contains(node)) {
        say(&format!("warning: `--without {node}` has no effect, because node {node} is not a voter"));
    }
    let left = voters.iter().filter(|voter| !without.contains(voter)).count();
    if 2 * left > voters.len() {
        return Ok(());
    }
    let advice = if has_new_members { "" } else { ", and restore each of them with `--until latest`" };
    Err(usage(format!(
        "without these members, {left} of {} voters remain, which is too few to elect a leader. Create \
         the nodes of a new cluster with `muster backup replace`{advice} (docs/operate/recovery.md)",
        voters.len()
    )))
}

/// Asks the members of every history in the backups, and those of the configuration.
pub(super) async fn refuse_running_cluster(
    config: &NodeConfig,
    roster: &Roster,
    predecessors: &[Vec<RecordedMember>],
) -> Result<()> {
    let voter = |it: &MemberConfig| RecordedMember { id: it.id, address: it.address.clone(), votes: true };
    let own = [recorded_members(roster), config.members.iter().map(voter).collect()];
    let asks = own.iter().chain(predecessors).map(|members| running_leader(config, members));
    let leaders = futures::future::try_join_all(asks).await?.into_iter().flatten();
    let Some(RunningLeader { node, address, has_majority }) = leaders.max_by_key(|it| it.has_majority) else {
        return Ok(());
    };
    let why = match has_majority {
        true => format!(
            "the cluster is running at {address}, and node {node} is its leader. To restore the whole cluster, \
             stop all nodes first. To test a recovery, add --rehearsal. To replace one lost node, use `muster \
             cluster extend`, `muster member add` and `muster member remove`"
        ),
        false => format!(
            "node {node} is still the leader, at {address}. Stop it, restore, and then start all nodes"
        ),
    };
    Err(coded(REFUSED, why))
}

/// The nodes of a rehearsal contact each other, so none may have the address of a production node.
pub(super) fn refuse_old_addresses(config: &NodeConfig, predecessors: &[Vec<RecordedMember>]) -> Result<()> {
    let is_reused = |old: &&RecordedMember| config.members.iter().any(|member| member.address == old.address);
    match predecessors.iter().flatten().find(is_reused) {
        Some(RecordedMember { id, address, .. }) => Err(usage(format!(
            "a rehearsal must not use {address}, the address of node {id} in the backup. Create nodes with other \
             hosts or ports with `muster backup replace`"
        ))),
        None => Ok(()),
    }
}

pub(super) fn refuse_removed_ids(
    voters: &BTreeSet<NodeId>,
    roster: &Roster,
    plan: &RestorePlan<'_>,
) -> Result<()> {
    match voters.iter().find(|voter| roster.was_removed(**voter) || plan.removed_members.contains(voter)) {
        Some(node) => Err(usage(format!(
            "`[[members]]` lists node {node}, which was removed from the cluster, and IDs are never \
             reused. Remove it from the list on every node, or create new nodes with `muster \
             backup replace`"
        ))),
        None => Ok(()),
    }
}
