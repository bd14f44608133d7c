//! `muster log prove`: creates an inclusion proof for an entry or one of its items, or a consistency proof.

use super::history::{FolderHistory, not_proven};
use super::{open_note, put, read_document};
use crate::cli::shared::options;
use crate::cli::shared::options::Global;
use anyhow::Result;
use clap::Args;
use events::ids::{DeviceId, LogIndex};
use events::keyring::Keyring;
use events::keyring::rotation::KeyList;
use events::log::checkpoint::Checkpoint;
use events::log::checkpoint_keys::CheckpointKeys;
use events::log::prover::ProofRequest;
use nodes_api::{AskProof, endpoints};
use nodes_client::exit::{CHECK_FAILED, USAGE, coded};
use ops_present::progress::Progress;
use ops_replay::{Erasures, Moment, Span, items_about, open_replay, read_keyring};
use std::path::{Path, PathBuf};

/// Create an inclusion proof for a log entry or item, or a consistency proof since a checkpoint
///
/// A consistency proof shows that entries were only appended. The proof refers to the cluster's newest
/// checkpoint that covers the entry. With --data, if there is no such checkpoint, this command signs one for
/// the log in the given directories with the checkpoint key from the keyring. Use `muster log check` to
/// verify the proof with the public key.
#[derive(Args)]
pub(crate) struct ProveArguments {
    /// Read a node's data directory instead of querying a node; directories of several nodes in one cluster
    /// are read as one history
    #[arg(long, value_name = "DIR", num_args = 1..)]
    data: Vec<PathBuf>,
    /// The cluster's keyring, for --data [default: the keyring in the context]
    #[arg(long, value_name = "FILE", requires = "data")]
    keyring: Option<PathBuf>,
    /// The entry to prove
    #[arg(value_name = "INDEX", required_unless_present = "since", conflicts_with = "since")]
    index: Option<LogIndex>,
    /// Prove only this item of a batch; items are numbered from 0, events first and then heartbeats
    #[arg(long, value_name = "NUMBER", requires = "index")]
    item: Option<u32>,
    /// Prove only the item of a batch that concerns this device (requires --data)
    #[arg(long, value_name = "DEVICE", requires = "index", requires = "data", conflicts_with = "item")]
    device: Option<DeviceId>,
    /// Prove that entries were only appended since this checkpoint
    #[arg(long, value_name = "CHECKPOINT")]
    since: Option<PathBuf>,
    /// Sign a new checkpoint for the log in the given directories, even if the cluster has signed one
    #[arg(long, requires = "data")]
    sign: bool,
    /// Write to this file instead of standard output
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
    /// Show progress even with --json or when the output is not a TTY
    #[arg(long, requires = "data")]
    progress: bool,
}

pub(crate) async fn prove(global: &Global, arguments: ProveArguments) -> Result<()> {
    let since = arguments.since.as_deref().map(read_document).transpose()?;
    let (proof, size) = if arguments.data.is_empty() {
        let asked =
            global.api()?.patient().get(endpoints::PROVE.with(&query(&arguments, since.as_deref())?)).await?;
        (asked.proof, asked.size)
    } else {
        from_files(global, &arguments, since.as_deref())?
    };
    put(global, arguments.out.as_deref(), &proof, size)
}

/// Builds the query for a node. Only the size of the older checkpoint is read here; the node verifies it.
fn query(arguments: &ProveArguments, since: Option<&str>) -> Result<AskProof> {
    Ok(match (arguments.index, arguments.item, since) {
        (index @ Some(_), item, _) => AskProof { index, item, since: None },
        (None, _, Some(since)) => {
            let size: Option<u64> = since.lines().nth(1).and_then(|size| size.parse().ok());
            let size = size.ok_or_else(|| coded(USAGE, "--since: this is not a checkpoint"))?;
            AskProof { index: None, item: None, since: Some(size) }
        }
        (None, _, None) => return Err(coded(USAGE, "specify a log index or --since")),
    })
}

fn from_files(global: &Global, arguments: &ProveArguments, since: Option<&str>) -> Result<(String, u64)> {
    let keyring = read_keyring(&options::keyring_path(global, arguments.keyring.clone())?)?;
    let ask = match (arguments.index, arguments.item, arguments.device, since) {
        (Some(index), Some(item), ..) => ProofRequest::Item(index, item),
        (Some(index), None, Some(device), _) => {
            ProofRequest::Item(index, the_item(global, arguments, &keyring, index, device)?)
        }
        (Some(index), None, None, _) => ProofRequest::Entry(index),
        (None, _, _, Some(since)) => {
            let path = arguments.since.as_deref().unwrap_or(Path::new("--since"));
            ProofRequest::Growth(open_note(path, since, keyring.checkpoint_keys().values())?.size)
        }
        (None, _, _, None) => return Err(coded(USAGE, "specify a log index or --since")),
    };
    let history = FolderHistory::new(global, arguments.progress, &arguments.data, &keyring)?;
    let mut tree = history.tree();
    let sets = keyring.progress(KeyList::Cluster);
    let is_trusted = |(set, _)| set >= sets.oldest && set > sets.stolen_through;
    let covers = |(head, note): &(Checkpoint, String)| {
        !arguments.sign
            && ask.subtrees(head.size).is_ok()
            && CheckpointKeys::of(&keyring).open(note).is_ok_and(is_trusted)
    };
    let (head, note) = match tree.newest_checkpoint().map_err(not_proven)?.filter(covers) {
        Some(signed) => signed,
        None => tree.head().map(|head| (head, head.sign(keyring.checkpoint_key()))).map_err(not_proven)?,
    };
    let proof = tree.prove(ask, head, &note).map_err(not_proven)?;
    let erased =
        |index, payload: &[u8]| Erasures::of(&arguments.data, &keyring, index).erased_events(index, payload);
    tree.refuse_erased(ask, erased).map_err(not_proven)?;
    Ok((proof.write(), head.size))
}

/// The number of the only item that concerns the device.
fn the_item(
    global: &Global,
    arguments: &ProveArguments,
    keyring: &Keyring,
    index: LogIndex,
    device: DeviceId,
) -> Result<u32> {
    let span = Span { since: Moment::Index(index), until: Moment::Index(index) };
    let mut replay = open_replay(&arguments.data, keyring, span)?;
    let mut progress = Progress::new(global.format(), arguments.progress, replay.logs.bytes_total()?);
    while let Some(entry) = replay.read_up_to(span.until)? {
        if entry.entry.at.index < index {
            replay.apply(&entry)?;
            progress.read(replay.bytes_passed(), replay.state().applied());
            continue;
        }
        progress.end();
        let items = items_about(&entry, device, replay.state())?;
        return match items[..] {
            [item] => Ok(item),
            [] => Err(coded(CHECK_FAILED, format!("entry {index} has nothing about {device}"))),
            _ => {
                let numbers: Vec<_> = items.iter().map(ToString::to_string).collect();
                let numbers = numbers.join(", ");
                let why =
                    format!("items {numbers} of entry {index} are about {device}; select one with --item");
                Err(coded(USAGE, why))
            }
        };
    }
    Err(coded(CHECK_FAILED, format!("the log has no entry {index} that is known to be committed")))
}
