//! `muster log`: inspects the log on a node's disk. None of these commands modifies it.

pub(super) mod evidence;
mod index;
mod snapshots;
mod stat;
mod tail;
mod verify;

use crate::cli::shared::moments::{moment, until};
use crate::cli::shared::options;
use crate::cli::shared::options::Global;
use anyhow::Result;
use clap::{Args, Subcommand};
use events::batch::{BatchId, access, split_stamp};
use events::ids::{LogIndex, NodeId, Sequence, Slot};
use events::log::record::EntryBody;
use events::time::Timestamp;
use events::vocabulary::Event;
use evidence::{CheckArguments, CheckpointArguments, ProveArguments};
use nodes_client::stderr::say;
use nodes_storage::log_reader::{History, HistoryEntry};
use ops_present::progress::Progress;
use ops_replay::{Erasures, Moment, Span, entries_end, open_near, read_keyring};
use serde::Serialize;
use std::collections::BTreeMap;
use std::path::PathBuf;

#[derive(Subcommand)]
pub(crate) enum LogCommand {
    Verify(verify::VerifyArguments),
    /// Print committed entries, one per line
    Cat(CatArguments),
    /// Print the last committed entries, and new ones with --follow
    ///
    /// This command reads a data directory, even while the node is running. The operator API does not serve
    /// log entries, because they contain data that terminals encrypted for the nodes. However, every node
    /// streams changes (legitimacy, flags, operations, licenses, leader) at GET /v1/events, starting from any
    /// recent log index:
    ///
    ///   curl -N --cacert ca.pem -H @<(echo "Authorization: Bearer $(cat operator.token)") 'https://NODE:7500/v1/events?after=4711'
    #[command(verbatim_doc_comment)]
    Tail(tail::TailArguments),
    /// Show the number and size of the events in a log, by kind
    Stat(LogArguments),
    Index(index::IndexArguments),
    Checkpoint(CheckpointArguments),
    Prove(ProveArguments),
    /// Verify a proof or a checkpoint offline, using only the public checkpoint key
    Check(CheckArguments),
}

#[derive(Args)]
pub(crate) struct LogArguments {
    /// The node's data directory
    #[arg(long, value_name = "DIR")]
    pub(crate) data: PathBuf,
    /// The cluster's keyring [default: the keyring in the context]
    #[arg(long, value_name = "FILE")]
    pub(crate) keyring: Option<PathBuf>,
    /// Show progress even with --json or when the output is not a TTY
    #[arg(long)]
    pub(crate) progress: bool,
}

#[derive(Args)]
pub(crate) struct CatArguments {
    #[command(flatten)]
    log: LogArguments,
    /// Start at this point: a log index (4711), a time (yesterday 14:34) or a relative time (-2h)
    #[arg(long, visible_alias = "since", value_name = "MOMENT", value_parser = moment, allow_hyphen_values = true)]
    from: Option<Moment>,
    /// Stop at this point, inclusive; a date includes the whole day
    #[arg(long, value_name = "MOMENT", value_parser = until, allow_hyphen_values = true)]
    until: Option<Moment>,
}

pub(crate) async fn run(global: &Global, command: LogCommand) -> Result<()> {
    match command {
        LogCommand::Verify(arguments) => verify::run(global, arguments).await,
        LogCommand::Cat(arguments) => cat(global, arguments),
        LogCommand::Tail(arguments) => tail::run(global, arguments).await,
        LogCommand::Stat(arguments) => stat::run(global, arguments),
        LogCommand::Index(arguments) => index::run(global, &arguments),
        LogCommand::Checkpoint(arguments) => evidence::checkpoint(global, arguments).await,
        LogCommand::Prove(arguments) => evidence::prove(global, arguments).await,
        LogCommand::Check(arguments) => evidence::check(global, arguments),
    }
}

/// One committed entry, as `cat` prints it.
#[derive(Serialize)]
struct PrintedEntry {
    index: LogIndex,
    term: u64,
    #[serde(flatten)]
    body: Body,
}

#[derive(Serialize)]
#[serde(tag = "entry", rename_all = "snake_case")]
enum Body {
    Blank,
    Membership,
    Batch {
        stamp: Timestamp,
        batch: ShownBatch,
        events: Vec<Event>,
        /// Events of unknown kinds, which a newer version wrote, by kind.
        #[serde(skip_serializing_if = "BTreeMap::is_empty")]
        unknown: BTreeMap<u16, u64>,
        heartbeats: Vec<Row>,
    },
}

/// The origin of a batch. `boot` is a string, because many JSON parsers would round a random 64-bit number.
#[derive(Serialize)]
struct ShownBatch {
    node: NodeId,
    boot: String,
    counter: u64,
}

impl From<BatchId> for ShownBatch {
    fn from(BatchId { node, boot, counter }: BatchId) -> Self {
        ShownBatch { node, boot: boot.to_string(), counter }
    }
}

/// A range of missing entries, printed where they would have appeared.
#[derive(Serialize)]
struct Gap {
    entry: &'static str,
    from: LogIndex,
    through: LogIndex,
}

impl Gap {
    fn of(from: LogIndex, through: LogIndex) -> Self {
        Gap { entry: "gap", from, through }
    }

    fn human(&self) -> String {
        let Gap { from, through, .. } = self;
        format!(
            "          entries {from} to {through} are missing here: a snapshot replaced them, or they are in the archive"
        )
    }
}

/// A routine heartbeat in the log.
#[derive(Serialize)]
struct Row {
    slot: Slot,
    epoch_low: u16,
    sequence: Sequence,
}

impl PrintedEntry {
    fn of(entry: &HistoryEntry, erasures: &Erasures) -> Result<Self> {
        Self::as_stored(&*erasures.shown(entry)?)
    }

    /// It may contain erased text, and must not be printed.
    fn as_stored(entry: &HistoryEntry) -> Result<Self> {
        let body = match &entry.entry.body {
            EntryBody::Blank => Body::Blank,
            EntryBody::Membership(_) => Body::Membership,
            EntryBody::Batch(payload) => {
                let (stamp, bytes) = split_stamp(payload)?;
                let batch = access(bytes)?;
                let rows = batch.heartbeats.rows();
                let (mut events, mut unknown) = (Vec::new(), BTreeMap::new());
                for (event, encoded) in batch.decode_events().zip(batch.events.iter()) {
                    let kind = encoded.kind.to_native();
                    match Event::name_of(kind) {
                        Some(_) => events.push(event?),
                        None => *unknown.entry(kind).or_default() += 1,
                    }
                }
                Body::Batch {
                    stamp,
                    batch: batch.batch_id().into(),
                    events,
                    unknown,
                    heartbeats: rows
                        .map(|row| Row { slot: row.slot, epoch_low: row.epoch_low, sequence: row.sequence })
                        .collect(),
                }
            }
        };
        Ok(PrintedEntry { index: entry.entry.at.index, term: entry.entry.at.term, body })
    }

    /// Events of kinds that this version does not know, by kind.
    fn into_unknown(self) -> BTreeMap<u16, u64> {
        match self.body {
            Body::Batch { unknown, .. } => unknown,
            Body::Blank | Body::Membership => BTreeMap::new(),
        }
    }

    fn human(&self) -> String {
        match &self.body {
            Body::Blank => format!("{:>8}  a leader started term {}", self.index, self.term),
            Body::Membership => format!("{:>8}  membership", self.index),
            Body::Batch { stamp, batch, events, unknown, heartbeats } => {
                let names = events.iter().map(|event| event.name().to_owned());
                let others = unknown.iter().map(|(kind, count)| format!("{count} of unknown kind {kind}"));
                let beats = (!heartbeats.is_empty()).then(|| format!("{} heartbeats", heartbeats.len()));
                let what: Vec<_> = names.chain(others).chain(beats).collect();
                format!(
                    "{:>8}  {stamp}  node {} batch {}: {}",
                    self.index,
                    batch.node,
                    batch.counter,
                    what.join(", ")
                )
            }
        }
    }
}

fn cat(global: &Global, arguments: CatArguments) -> Result<()> {
    let keyring = read_keyring(&options::keyring_path(global, arguments.log.keyring)?)?;
    let (from, until) = (arguments.from.unwrap_or(Moment::BEGINNING), arguments.until.unwrap_or(Moment::END));
    let data = [arguments.log.data];
    let mut erasures = None;
    let mut logs = open_near(&data, &keyring, Span { since: from, until })?;
    let mut progress = Progress::new(global.format(), arguments.log.progress, logs.bytes_total()?);
    let mut stamp = Timestamp::ZERO;
    while let Some(history) = logs.next_history()? {
        let last = entries_end(&history);
        progress.read(logs.bytes_passed(), last);
        let entry = match history {
            History::Entry(entry) => entry,
            History::Gap { from, through } => {
                progress.make_way();
                global.format().print(&Gap::of(from, through), Gap::human)?;
                if let Some(cold) = logs.in_cold_storage(from, through) {
                    say(&format!("muster: warning: {cold}; restore those files from cold storage"));
                }
                continue;
            }
        };
        if !until.includes(&entry, stamp) {
            break;
        }
        stamp = stamp.max(entry.entry.stamp().unwrap_or(stamp));
        if !from.is_after(entry.entry.at.index, stamp) {
            let erasures = erasures.get_or_insert_with(|| Erasures::of(&data, &keyring, last));
            let entry = PrintedEntry::of(&entry, erasures)?;
            progress.make_way();
            global.format().print(&entry, PrintedEntry::human)?;
        }
        // The next entry may be in a missing file.
        if until == Moment::Index(last) {
            break;
        }
    }
    progress.end();
    Ok(())
}
