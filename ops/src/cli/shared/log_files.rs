//! Command-line options that select the log directories to replay, and the code that opens them.

use super::options::Global;
use anyhow::Result;
use clap::Args;
use nodes_client::exit::{USAGE, coded};
use nodes_client::stderr::say;
use ops_present::progress::Progress;
use ops_replay::{Moment, Replay, Span, horizon_of, open_replay, read_keyring};
use std::num::NonZero;
use std::path::PathBuf;

/// The log to read, and how.
#[derive(Args)]
pub(crate) struct Files {
    /// Data directory of a node. Directories of several nodes of one cluster are read as one log and fill each other's
    /// gaps
    #[arg(long, value_name = "DIR", global = true, num_args = 1..)]
    data: Vec<PathBuf>,
    /// Cluster keyring [default: the keyring in the context file]
    #[arg(long, value_name = "FILE", global = true)]
    keyring: Option<PathBuf>,
    /// Skip and count event types that this version does not recognize. The resulting state differs from the cluster's
    #[arg(long, global = true)]
    pub(crate) skip_unknown: bool,
    /// Ignore replay snapshots and replay from the first entry that has not expired
    #[arg(long, global = true)]
    from_first_entry: bool,
    /// Number of cores to use. With two or more, a separate thread reads ahead in each log [default: all]
    #[arg(long, value_name = "N", global = true)]
    threads: Option<NonZero<usize>>,
    /// Show progress even with --json or when the output is not a TTY
    #[arg(long, global = true)]
    progress: bool,
}

impl Files {
    /// One log, with default options.
    pub(crate) fn of(data: Vec<PathBuf>, keyring: Option<PathBuf>) -> Self {
        Files { data, keyring, skip_unknown: false, from_first_entry: false, threads: None, progress: false }
    }

    /// Starts to replay the logs, from the latest replay snapshot that `span` allows.
    pub(crate) fn open(&self, global: &Global, span: Span) -> Result<(Replay, Progress)> {
        self.open_these(global, self.data()?, span)
    }

    pub(crate) fn open_these(
        &self,
        global: &Global,
        data: &[PathBuf],
        span: Span,
    ) -> Result<(Replay, Progress)> {
        let keyring = read_keyring(&self.keyring(global)?)?;
        // Counting skipped events requires a replay from the first entry.
        let is_kept = || horizon_of(data).is_none_or(|it| span.since.is_after(it.index, it.stamp));
        let since = if (self.from_first_entry || self.skip_unknown) && is_kept() {
            Moment::BEGINNING
        } else {
            span.since
        };
        let mut replay =
            open_replay(data, &keyring, Span { since, ..span })?.skipping_unknown(self.skip_unknown);
        let progress = Progress::new(global.format(), self.progress, replay.logs.bytes_total()?);
        if self.threads() > 1 {
            replay = replay.reading_ahead()?;
        }
        Ok((replay, progress))
    }

    pub(crate) fn data(&self) -> Result<&[PathBuf]> {
        match self.data.is_empty() {
            true => Err(coded(USAGE, "specify a node's data directory with --data DIR")),
            false => Ok(&self.data),
        }
    }

    pub(crate) fn keyring(&self, global: &Global) -> Result<PathBuf> {
        super::options::keyring_path(global, self.keyring.clone())
    }

    pub(crate) fn threads(&self) -> usize {
        let all = || std::thread::available_parallelism().unwrap_or(NonZero::<usize>::MIN);
        self.threads.unwrap_or_else(all).get()
    }
}

/// Warns about corrupt directories whose entries were read from other directories. The result is still correct.
pub(crate) fn warn_of_damage(damaged: &[String]) {
    for why in damaged {
        say(&format!("muster: warning: {why}. Used the other directories instead."));
    }
}
