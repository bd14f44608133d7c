//! Rebuilds the state by replay when this node's own history has gaps, reading the missing entries from peers.
//!
//! This is needed because a snapshot of a different feature level cannot be used, and Raft does not replay entries at
//! or below the purge floor.

use super::NodeError;
use super::blocking::blocking;
use super::peer_ranking::PeerRanking;
use super::ranges::fetch;
use crate::config::NodeConfig;
use crate::peers::{PeerAddress, PeerTransport};
use crate::raft::machine::Machine;
use crate::raft::snapshot::{Snapshot, of_state};
use nodes_storage::SNAPSHOT_FOLDER;
use nodes_storage::error::StorageError;
use nodes_storage::gaps::GapTracker;
use nodes_storage::log::DurableLog;
use nodes_storage::node_history::NodeHistory;
use nodes_storage::replay_snapshots::ReplaySnapshots;
use platform::entropy::Entropy;
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;

/// Rebuilds the state from the horizon, if Raft's snapshots are lost and the entries before it have expired.
pub(super) async fn from_horizon(
    mut machine: Machine,
    (history, points): (Arc<NodeHistory>, &ReplaySnapshots),
    transport: &dyn PeerTransport,
    peers: &[PeerAddress],
) -> Result<Machine, NodeError> {
    let Some(horizon) =
        machine.below_floor().and_then(|next| points.horizons().current().filter(|it| next <= it.index))
    else {
        return Ok(machine);
    };
    let state = super::history_start::horizon_state(points, transport, peers, &horizon).await.ok_or_else(|| {
        NodeError::Recovery(format!(
            "no snapshot is usable, {}, and no reachable node has an intact copy of that horizon. Start this node \
             when a peer is reachable, or replace it",
            horizon.expired()
        ))
    })?;
    let rebuild = move || {
        machine.skip_to(&Snapshot::of(of_state(
            &horizon.membership,
            (horizon.position(), horizon.tree(), state),
        )?)?)?;
        machine.reach_floor(&history).map(|()| machine)
    };
    blocking(move || rebuild().map_err(|error| NodeError::Recovery(error.to_string()))).await
}

/// Brings the state to the purge floor with committed entries of peers. If no reachable peer has the next one, the
/// state stays below.
///
/// If the projector refuses an entry, the start fails, since the state may contain a part of it. The next start begins
/// with another peer.
pub(super) async fn from_peers(
    mut machine: Machine,
    transport: &dyn PeerTransport,
    mut peers: Vec<PeerAddress>,
    entropy: &dyn Entropy,
) -> Result<Machine, NodeError> {
    let mut ranking = PeerRanking::default();
    let count = peers.len().max(1);
    peers.rotate_left(entropy.number() as usize % count);
    let mut refused = BTreeSet::new();
    while let Some(from) = machine.below_floor() {
        let asked = ranking.order(peers.iter().filter(|peer| !refused.contains(&peer.node)));
        let Some((peer, mut entries)) = fetch(transport, asked, from).await else { break };
        let follow = entries.iter().zip(from..).take_while(|(entry, index)| entry.at.index == *index).count();
        entries.truncate(follow);
        if entries.is_empty() {
            ranking.refuse(peer);
            refused.insert(peer);
            continue;
        }
        refused.clear();
        tracing::info!(from, peer, "rebuilding the state from a peer's history");
        let taken =
            tokio::task::spawn_blocking(move || machine.take_history(entries).map(|()| machine)).await;
        let taken = taken.map_err(|error| NodeError::Failed(error.to_string()))?;
        let refused =
            |error| NodeError::Recovery(format!("entries starting at {from} from node {peer}: {error}"));
        machine = taken.map_err(refused)?;
    }
    Ok(machine)
}

/// Rejects a state from which Raft cannot continue, and computes the log's Merkle tree if it is unknown.
pub(super) async fn check_state(
    config: &Arc<NodeConfig>,
    history: Arc<NodeHistory>,
    log: &Arc<DurableLog>,
    machine: Machine,
    gaps: &GapTracker,
) -> Result<Machine, NodeError> {
    // A tree built from entries that a peer altered would contradict every checkpoint, with no way to tell which side
    // is correct.
    let is_unproven = *gaps.unproven().borrow() > 0;
    let (dir, log) = (config.data_directory.join(SNAPSHOT_FOLDER), log.clone());
    blocking(move || {
        let floor = log.standing().floor.map_or(0, |floor| floor.index);
        if let Some(missing) = machine.below_floor().and_then(|next| history.missing(&(next..=floor))) {
            return Err(NodeError::Recovery(format!(
                "no snapshot in {} is usable, so the state must be rebuilt by replaying the log, but \
                 {missing}. Nothing was lost: copy back the segments that were moved to cold storage, and \
                 restart this node",
                dir.display()
            )));
        }
        if let Some(next) = machine.below_floor().filter(|_| machine.folds_anew()) {
            return Err(NodeError::Recovery(format!(
                "no snapshot in {} has this version's feature level, so the state must be rebuilt by \
                 replaying the log, but entry {next} is neither on this node nor on a reachable peer. \
                 Nothing was lost: start this node when a peer is reachable, or with its previous version",
                dir.display()
            )));
        }
        refuse_gap(&log, &machine, dir)?;
        machine.know_tree((!is_unproven).then_some(&*history))?;
        Ok(machine)
    })
    .await
}

/// If the newest snapshot is damaged, the one before it is used. But Raft replays no entry at or below the purge
/// floor, so a state below it would skip the entries in between.
fn refuse_gap(log: &DurableLog, machine: &Machine, dir: PathBuf) -> Result<(), StorageError> {
    let (found, floor) = (machine.applied_index(), log.standing().floor.map_or(0, |floor| floor.index));
    if found < floor { Err(StorageError::SnapshotBelowFloor { dir, found, floor }) } else { Ok(()) }
}
