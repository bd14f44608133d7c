//! `muster log tail`: prints the last entries, and optionally follows the log.

use super::{Gap, LogArguments, PrintedEntry};
use crate::cli::shared::options;
use crate::cli::shared::options::Global;
use anyhow::Result;
use clap::Args;
use events::ids::LogIndex;
use nodes_client::stderr::say;
use nodes_storage::log_reader::{History, LogReader};
use ops_present::progress::Progress;
use ops_replay::{BytesRead, Erasures, entries_end, horizon_of, open_log, read_keyring, refusal};
use std::collections::VecDeque;
use std::time::Duration;

/// The polling interval for `--follow`.
const LOOK_AGAIN: Duration = Duration::from_millis(200);

#[derive(Args)]
pub(crate) struct TailArguments {
    #[command(flatten)]
    log: LogArguments,
    /// Number of entries
    #[arg(short = 'n', long, value_name = "N", default_value_t = 10)]
    lines: usize,
    /// Keep printing new entries from a running node until Ctrl-C
    #[arg(short, long)]
    follow: bool,
}

pub(super) async fn run(global: &Global, arguments: TailArguments) -> Result<()> {
    let keyring = read_keyring(&options::keyring_path(global, arguments.log.keyring)?)?;
    let mut reader = open_log(&arguments.log.data, &keyring)?;
    // Locate the last entries from the newest segment, to avoid reading a long log from the start.
    if let Some(end) = reader.last_committed() {
        reader = reader.starting_near((end + 1).saturating_sub(arguments.lines as u64));
    }
    let mut last = VecDeque::with_capacity(arguments.lines.min(1024));
    let (mut progress, mut passed) =
        (Progress::new(global.format(), arguments.log.progress, reader.bytes_total()?), BytesRead::default());
    read(&mut reader, |history| {
        passed.note(&history);
        progress.read(passed.bytes(), entries_end(&history));
        last.push_back(history);
        if last.len() > arguments.lines {
            last.pop_front();
        }
        Ok(())
    })?;
    progress.end();
    let data = [arguments.log.data];
    if let Some(horizon) = horizon_of(&data) {
        last.retain(|history| entries_end(history) > horizon.index);
        if last.len() < arguments.lines {
            say(&format!("muster: {}", horizon.expired()));
        }
    }
    let erasures = Erasures::of(&data, &keyring, last.front().map_or(LogIndex::MAX, entries_end));
    last.into_iter().try_for_each(|history| print(global, history, &erasures))?;
    if !arguments.follow {
        return Ok(());
    }
    loop {
        tokio::time::sleep(LOOK_AGAIN).await;
        reader.read_further()?;
        read(&mut reader, |history| print(global, history, &erasures))?;
    }
}

fn read(reader: &mut LogReader, mut take: impl FnMut(History) -> Result<()>) -> Result<()> {
    let mut readable: Option<LogIndex> = None;
    for history in reader.by_ref() {
        let history = history.map_err(|error| refusal(error, readable))?;
        readable = Some(entries_end(&history));
        take(history)?;
    }
    Ok(())
}

fn print(global: &Global, history: History, erasures: &Erasures) -> Result<()> {
    match history {
        History::Entry(entry) => {
            global.format().print(&PrintedEntry::of(&entry, erasures)?, PrintedEntry::human)
        }
        History::Gap { from, through } => {
            let gap = Gap::of(from, through);
            global.format().print(&gap, Gap::human)
        }
    }
}
