//! `muster log check`: checks a proof or a checkpoint offline.

use super::{open_checkpoint, open_note, public_key, read_document};
use crate::cli::shared::options::Global;
use anyhow::Result;
use clap::Args;
use events::ids::{ClusterId, Generation, LogIndex, NodeId, Sequence, Slot};
use events::log::checkpoint::{Checkpoint, CheckpointError};
use events::log::leaf::{BatchLeaf, Item};
use events::log::proof_file::{ProofError, ProofFile, ProvenClaim};
use events::time::Timestamp;
use events::vocabulary::Event;
use nodes_client::exit::{CHECK_FAILED, FAILED, USAGE, coded};
use serde::Serialize;
use std::path::{Path, PathBuf};

#[derive(Args)]
pub(crate) struct CheckArguments {
    /// File with a proof or a checkpoint
    #[arg(value_name = "FILE")]
    file: PathBuf,
    /// Public checkpoint key, in hexadecimal or as the cluster's public key file; can be repeated after a key
    /// rotation
    #[arg(long, value_name = "KEY", required = true)]
    key: Vec<String>,
    /// The older checkpoint, for a consistency proof
    #[arg(long, value_name = "CHECKPOINT")]
    since: Option<PathBuf>,
    /// A key that is trusted only for the older checkpoint, such as one that was stolen later [default: --key]
    #[arg(long, value_name = "KEY", requires = "since")]
    since_key: Option<String>,
}

/// The result of a check.
#[derive(Serialize)]
struct CheckReport {
    cluster: ClusterId,
    /// `None` for a checkpoint from an older version.
    generation: Option<Generation>,
    /// The number of entries that the checkpoint covers.
    size: u64,
    #[serde(flatten)]
    shown: ProvenFact,
}

#[derive(Serialize)]
#[serde(tag = "shows", rename_all = "snake_case")]
enum ProvenFact {
    Checkpoint,
    Growth {
        since: u64,
    },
    Entry {
        index: LogIndex,
        batch: Option<BatchSummary>,
    },
    Event {
        index: LogIndex,
        item: u32,
        batch: BatchSummary,
        event: Box<Event>,
    },
    Heartbeat {
        index: LogIndex,
        item: u32,
        batch: BatchSummary,
        slot: Slot,
        sequence: Sequence,
        condition: u8,
    },
}

#[derive(Serialize)]
struct BatchSummary {
    term: u64,
    stamp: Timestamp,
    /// The node that made it.
    node: NodeId,
    events: u32,
    heartbeats: u32,
}

pub(crate) fn check(global: &Global, arguments: CheckArguments) -> Result<()> {
    let keys = arguments.key.iter().map(|key| public_key(key)).collect::<Result<Vec<_>>>()?;
    let since_key = arguments.since_key.as_deref().map(public_key).transpose()?;
    let since_keys = since_key.as_ref().map_or(&keys[..], std::slice::from_ref);
    let since = arguments.since.as_deref().map(|path| open_checkpoint(path, since_keys)).transpose()?;
    let file = &arguments.file;
    let text = read_document(file)?;
    let checked = match ProofFile::parse(&text) {
        Some(proof) => {
            let mut results = keys.iter().map(|key| proof.check(key, since.as_ref()));
            let result =
                results.find(|it| !matches!(it, Err(ProofError::Checkpoint(CheckpointError::UnknownKey))));
            let result = result.unwrap_or(Err(CheckpointError::UnknownKey.into()));
            CheckReport::of(result.map_err(|error| proof_error(file, &error))?)
        }
        None if text.starts_with("muster/clu_") => {
            CheckReport::at(open_note(file, &text, &keys)?, ProvenFact::Checkpoint)
        }
        None => {
            let why = format!("{} is neither a proof nor a checkpoint, or it is damaged", file.display());
            return Err(coded(USAGE, why));
        }
    };
    global.format().print(&checked, human)
}

/// A proof is reported as invalid only if it could be parsed.
fn proof_error(file: &Path, error: &ProofError) -> anyhow::Error {
    match error {
        ProofError::Malformed | ProofError::Checkpoint(CheckpointError::Malformed) => {
            coded(USAGE, format!("{} is damaged, or not a proof: {error}", file.display()))
        }
        ProofError::NoOlder => coded(USAGE, format!("{error} with --since")),
        ProofError::Item(_) => coded(FAILED, error.to_string()),
        ProofError::Checkpoint(CheckpointError::UnknownKey) => coded(
            CHECK_FAILED,
            format!(
                "THE PROOF IS NOT VALID: {error}. If the keys were rotated, also pass the other key with --key"
            ),
        ),
        ProofError::Checkpoint(CheckpointError::Signature | CheckpointError::Retired(_))
        | ProofError::NotInTheLog
        | ProofError::NotInTheBatch
        | ProofError::NotGrown => coded(CHECK_FAILED, format!("THE PROOF IS NOT VALID: {error}")),
    }
}

impl CheckReport {
    fn at(head: Checkpoint, shown: ProvenFact) -> CheckReport {
        let Checkpoint { cluster, generation, size, .. } = head;
        CheckReport { cluster, generation, size, shown }
    }

    fn of(shown: ProvenClaim) -> CheckReport {
        match shown {
            ProvenClaim::Entry { index, batch, head } => {
                CheckReport::at(head, ProvenFact::Entry { index, batch: batch.map(BatchSummary::of) })
            }
            ProvenClaim::Growth { since, head } => CheckReport::at(head, ProvenFact::Growth { since }),
            ProvenClaim::Item { index, number, item, batch, head } => {
                let batch = BatchSummary::of(batch);
                CheckReport::at(
                    head,
                    match item {
                        Item::Event(event) => ProvenFact::Event { index, item: number, batch, event },
                        Item::Heartbeat(row) => ProvenFact::Heartbeat {
                            index,
                            item: number,
                            batch,
                            slot: row.slot,
                            sequence: row.sequence,
                            condition: row.condition,
                        },
                    },
                )
            }
        }
    }
}

impl BatchSummary {
    fn of(leaf: BatchLeaf) -> BatchSummary {
        let BatchLeaf { term, stamp, id, events, heartbeats, .. } = leaf;
        BatchSummary { term, stamp, node: id.node, events, heartbeats }
    }
}

fn human(report: &CheckReport) -> String {
    let CheckReport { cluster, size, .. } = report;
    match &report.shown {
        ProvenFact::Checkpoint => format!("the checkpoint is signed: {size} entries of {cluster}"),
        ProvenFact::Growth { since } => {
            format!("the log of {cluster} was only appended to: it grew from {since} to {size} entries")
        }
        ProvenFact::Entry { index, batch } => {
            let what = batch.as_ref().map_or_else(String::new, human_batch);
            format!("entry {index} of {cluster} is in the log of {size} entries{what}")
        }
        ProvenFact::Event { index, item, batch, event } => {
            let content = serde_json::to_string_pretty(event).unwrap_or_default();
            format!(
                "item {item} of entry {index} of {cluster} is in the log of {size} entries{}\n{content}",
                human_batch(batch)
            )
        }
        ProvenFact::Heartbeat { index, item, batch, slot, sequence, .. } => format!(
            "item {item} of entry {index} of {cluster} is in the log of {size} entries{}\nheartbeat \
             {sequence} of the device in slot {slot}",
            human_batch(batch)
        ),
    }
}

fn human_batch(batch: &BatchSummary) -> String {
    format!(
        "\nlog time {}, term {}; created by node {} from {} events and {} heartbeats",
        batch.stamp, batch.term, batch.node, batch.events, batch.heartbeats
    )
}
