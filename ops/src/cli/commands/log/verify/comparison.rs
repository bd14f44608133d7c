//! `muster log verify --cluster`: compares the state digests of running nodes with those of a replay.

use crate::cli::shared::options::Global;
use anyhow::Result;
use events::ids::{LogIndex, NodeId};
use nodes_api::{DigestAt, Status, endpoints};
use nodes_client::stderr::say;
use projector::SNAPSHOT_VERSION;
use serde::Serialize;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// An idle cluster writes an entry every second, and a small one makes a digest every 64 entries.
const WAIT_MAX: Duration = Duration::from_mins(2);
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// A log's files show that an entry is committed only once later entries follow it.
const ENTRIES_AFTER: LogIndex = 4;

/// A comparison of a running node with the logs.
#[derive(Serialize)]
pub(super) struct NodeComparison {
    url: String,
    pub node: Option<NodeId>,
    /// The number of indices for which both have a digest.
    compared: u64,
    /// The last of these indices.
    #[serde(skip)]
    pub through: LogIndex,
    /// The first index at which they differ.
    pub differs_at: Option<LogIndex>,
    pub why: Option<String>,
}

/// Asks every node for its status, and waits until those of this version have a digest after this index. A node that has
/// just started has none.
pub(super) async fn statuses_with_digests(
    global: &Global,
    after: LogIndex,
) -> Result<Vec<(String, Result<Status>)>> {
    let lacks_digest = |status: &Status| {
        let is_usable = |at: &DigestAt| at.index > after && at.index + ENTRIES_AFTER <= status.applied;
        status.level == SNAPSHOT_VERSION && !status.digests.iter().any(is_usable)
    };
    let api = global.api()?;
    let mut waiting_since = None;
    loop {
        let statuses = api.get_from_each(endpoints::STATUS).await;
        if !statuses.iter().any(|(_, status)| status.as_ref().is_ok_and(lacks_digest)) {
            return Ok(statuses);
        }
        let since = waiting_since.get_or_insert_with(|| {
            say("muster: waiting up to two minutes for every node to make a state digest");
            Instant::now()
        });
        if since.elapsed() > WAIT_MAX {
            return Ok(statuses);
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// `digests` has the replay's digests, and an empty text for an index that the replay did not reach.
pub(super) fn compare(
    url: &str,
    status: &Result<Status>,
    digests: &BTreeMap<LogIndex, String>,
) -> NodeComparison {
    let url = url.to_owned();
    let status = match status {
        Ok(status) => status,
        Err(error) => {
            let why = Some(format!("it did not answer: {error:#}"));
            return NodeComparison { url, node: None, compared: 0, through: 0, differs_at: None, why };
        }
    };
    let known = |index: LogIndex| digests.get(&index).filter(|digest| !digest.is_empty());
    // The state at index 0 is empty, so its digest proves nothing.
    let both = status.digests.iter().filter(|at| at.level == SNAPSHOT_VERSION && at.index > 0);
    let both: Vec<_> = both.filter_map(|at| Some((at, known(at.index)?))).collect();
    let differs = both.iter().find(|(at, own)| at.digest.to_string() != **own);
    let differs_at = differs.map(|(at, _)| at.index);
    let why = differs.map(|(at, own)| {
        format!(
            "at log index {} its state digest is {}, but replaying the log gives {own}",
            at.index, at.digest
        )
    });
    let why = why.or_else(|| both.is_empty().then(|| why_not_compared(status)));
    let through = both.iter().map(|(at, _)| at.index).max().unwrap_or(0);
    NodeComparison { url, node: Some(status.node), compared: both.len() as u64, through, differs_at, why }
}

fn why_not_compared(status: &Status) -> String {
    let mut indices = status.digests.iter().map(|at| at.index).filter(|index| *index > 0);
    match indices.next() {
        _ if status.level != SNAPSHOT_VERSION => {
            format!("its digests are of another feature level; verify with its version, {}", status.version)
        }
        None => "it has made no state digest yet; check `muster status`, and try again".to_owned(),
        Some(first) => format!(
            "its state digests are of entries {first} to {}, which were not replayed; pass the data directory of a \
             running node",
            indices.next_back().unwrap_or(first)
        ),
    }
}

impl NodeComparison {
    pub(super) fn fault(&self) -> Option<String> {
        let why = self.why.as_ref()?;
        Some(match self.node {
            Some(node) => format!("node {node} at {}: {why}", self.url),
            None => format!("the node at {}: {why}", self.url),
        })
    }
}
