//! `muster backup take-over` and `muster backup fence`: decide between two histories, and list what the loser alone has.

use crate::cli::shared::log_files::Files;
use crate::cli::shared::options::Global;
use anyhow::Result;
use clap::{Args, Subcommand};
use events::ids::{Generation, LogIndex};
use nodes_api::{TakeOver, endpoints};
use nodes_client::exit::usage;
use nodes_storage::disk::OsDisk;
use nodes_storage::history_record::HistoryRecord;
use ops_present::output::{Column, counted, joined, table};
use ops_replay::unshared::{UnsharedWrite, last_shared_entry, writes_after};
use ops_replay::{Moment, Span, read_keyring};
use serde::Serialize;
use std::path::PathBuf;

#[derive(Subcommand)]
pub(crate) enum FenceCommand {
    /// List the writes that only a replaced node has, so that you can repeat them (offline)
    ///
    /// The command reads the node's files, and the node can be running. It omits routine events such as
    /// heartbeats, and writes that were declined. With --json, it prints all fields of each event.
    Writes(WritesArguments),
    /// Return a fenced cluster to service, and void the statement that fenced it
    ///
    /// The cluster starts a new generation, which permanently replaces the history that fenced it. The
    /// command needs a majority of the fenced nodes, and exits with status 4 while the other cluster is serving.
    Lift(TakeOverArguments),
}

#[derive(Args)]
pub(crate) struct TakeOverArguments {
    /// Also replace this generation, which is stopped and unknown to this cluster
    #[arg(long, value_name = "GENERATION")]
    pub(super) replace: Option<Generation>,
}

#[derive(Args)]
pub(crate) struct WritesArguments {
    #[command(flatten)]
    files: Files,
    /// A data directory of the current cluster, and its archive if it has one. Required if the node was never
    /// fenced, for example because it was not started again
    #[arg(long, value_name = "DIR", num_args = 1..)]
    against: Vec<PathBuf>,
}

#[derive(Serialize)]
struct WritesReport {
    /// The last entry that the current history also has.
    shared_through_index: LogIndex,
    last_index: LogIndex,
    writes: Vec<UnsharedWrite>,
}

pub(super) async fn run(global: &Global, command: FenceCommand) -> Result<()> {
    match command {
        FenceCommand::Writes(arguments) => list_writes(global, &arguments),
        FenceCommand::Lift(TakeOverArguments { replace }) => {
            take_over(global, TakeOver { force: false, replace }).await
        }
    }
}

pub(super) async fn take_over(global: &Global, request: TakeOver) -> Result<()> {
    let done = global.api()?.post_once(endpoints::TAKE_OVER, &request).await?;
    global.print(&done, |done| {
        let result = match done.duplicate {
            true => "this cluster is already the current one; nothing was changed".to_owned(),
            false => format!("this cluster has taken over at log index {}. Take a backup now", done.index),
        };
        done.warning.iter().fold(result, |result, warning| format!("{result}\nwarning: {warning}"))
    })
}

fn list_writes(global: &Global, WritesArguments { files, against }: &WritesArguments) -> Result<()> {
    let keyring = read_keyring(&files.keyring(global)?)?;
    let shared = match against.is_empty() {
        true => branch_point(files.data()?)?,
        false => last_shared_entry(files.data()?, against, &keyring)?,
    };
    let (mut replay, _) =
        files.open(global, Span { since: Moment::Index(shared + 1), until: Moment::END })?;
    let writes = writes_after(&mut replay, shared, files.data()?, &keyring)?;
    let report = WritesReport { shared_through_index: shared, last_index: replay.state().applied(), writes };
    global.print(&report, |WritesReport { last_index, writes, .. }| {
        let columns: &[Column<UnsharedWrite>] = &[
            ("index", |write| write.index.to_string()),
            ("time", |write| write.at.to_string()),
            ("devices", |write| match write.devices.len() {
                0..=2 => joined(&write.devices, ", "),
                count => counted(count as u64, "device"),
            }),
            ("write", |write| match write.known_committed {
                true => write.summary.clone(),
                false => format!("{} (may not have been acknowledged)", write.summary),
            }),
        ];
        let count = counted(writes.len() as u64, "write");
        let summary =
            format!("{count} after the last shared entry ({shared}); this log ends at {last_index}");
        if writes.is_empty() { summary } else { format!("{}\n{summary}", table(writes, columns).trim_end()) }
    })
}

/// The branch point, according to the statement that fenced the node.
fn branch_point(data: &[PathBuf]) -> Result<LogIndex> {
    for dir in data {
        let record = HistoryRecord::read(&OsDisk, dir)?;
        let own = record.lineage_of(record.generation);
        let shared =
            record.replacing(record.generation).and_then(|it| own.last_shared_with(&it.takeover.lineage));
        if let Some(index) = shared.filter(|index| *index > 0) {
            return Ok(index);
        }
    }
    Err(usage(
        "--data contains no takeover statement that says where the current history branched off; pass a data \
         directory of the current cluster as --against",
    ))
}
