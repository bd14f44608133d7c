//! `muster cluster backup` and `restore`: one node's files, on its machine.

use crate::cli::Global;
use crate::cli::progress::Progress;
use anyhow::Result;
use clap::Args;
use control::exit::{CHECK_FAILED, FAILED, REFUSED, USAGE, coded};
use control::output::thousands;
use events::ids::{ClusterId, LogIndex, NodeId};
use events::log::keys::SegmentKeys;
use nodes::clock::{Clock, SystemClock};
use nodes::config::NodeConfig;
use nodes::node::{RunningLeader, running_leader};
use nodes::storage::backup::{self, Backup, BackupError, ReportProgress, RestoreOutcome};
use nodes::storage::error::StorageError;
use serde::Serialize;
use std::path::{Path, PathBuf};

/// Copy one node's data and archive while it runs; later runs copy only what is new
///
/// Run it on each node's machine. Each run makes a complete backup in a new folder below DIR/node-<n>, and shares unchanged
/// files with the one before by hard links; you may delete any of them. An interrupted run is continued by the next. The
/// backup is encrypted, and the keyring is not in it.
#[derive(Args)]
pub(crate) struct BackupArguments {
    /// The node's configuration (TOML)
    #[arg(long, value_name = "FILE", env = "MUSTER_NODE_CONFIG")]
    config: PathBuf,
    /// The folder of all backups
    #[arg(long, value_name = "DIR")]
    to: PathBuf,
}

/// Put a node's backup into its empty data directory, after a majority of the nodes was lost
///
/// Run it on the machine of each lost node, then start all nodes in any order. They continue the longest log, and start a new
/// generation by themselves. Nothing is overwritten. Exit code 2: the backup is of another cluster or node, or the directory
/// is not empty. 4: a member still leads. 5: the backup is cut off or damaged.
#[derive(Args)]
pub(crate) struct RestoreArguments {
    /// The node's configuration (TOML)
    #[arg(long, value_name = "FILE", env = "MUSTER_NODE_CONFIG")]
    config: PathBuf,
    /// The folder of all backups, for the newest of this node; or the folder of one backup
    #[arg(long, value_name = "DIR")]
    from: PathBuf,
    /// A member that does not come back, so the node does not wait for it; may be given again
    #[arg(long, value_name = "N", value_delimiter = ',')]
    without: Vec<NodeId>,
    /// Only read the whole backup and check it; the node may run
    #[arg(long, conflicts_with = "without")]
    check: bool,
}

#[derive(Serialize)]
struct BackupReport {
    backup: PathBuf,
    cluster: ClusterId,
    node: NodeId,
    taken_at: String,
    last_index: LogIndex,
    bytes: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    copied_bytes: Option<u64>,
}

pub(super) fn run_backup(global: &Global, arguments: &BackupArguments) -> Result<()> {
    let (config, keys) = load(&arguments.config)?;
    let now = SystemClock::new().now();
    let new = with_progress(global, |progress| backup::take(&config, &keys, &arguments.to, now, progress))?;
    let result = format!("{} bytes were copied", thousands(new.copied_bytes));
    print(global, &new.backup, Some(new.copied_bytes), &result)
}

pub(super) async fn run_restore(global: &Global, arguments: RestoreArguments) -> Result<()> {
    let (config, keys) = load(&arguments.config)?;
    let backup = Backup::open(&arguments.from, &config, &keys).map_err(with_code)?;
    if arguments.check {
        with_progress(global, |progress| backup.check(progress))?;
        return print(global, &backup, None, "every file is as it was backed up");
    }
    control::tls::install_provider();
    if let Some(RunningLeader { node, has_majority }) = running_leader(&config, &backup).await? {
        let why = match has_majority {
            true => format!(
                "the cluster works, and node {node} leads it. A node with older data must not join it. Replace this node \
                 instead: `muster cluster extend`, `muster member add`, `muster member remove {}`",
                config.node
            ),
            false => format!(
                "node {node} still leads, without a majority. Stop it, restore, and then start all nodes"
            ),
        };
        return Err(coded(REFUSED, why));
    }
    let now = SystemClock::new().now();
    let outcome = with_progress(global, |progress| {
        backup::restore(&backup, &config, arguments.without, now, progress)
    })?;
    let done = match outcome {
        RestoreOutcome::Restored => "is restored",
        RestoreOutcome::KeptArchive => "is restored, and its archive was kept as it is",
        RestoreOutcome::RestoredBefore => {
            "was restored before; only the members that it waits for have changed"
        }
    };
    let result = format!("node {} {done}. Restore the other lost nodes, then start all nodes", config.node);
    print(global, &backup, None, &result)
}

fn load(path: &Path) -> Result<(NodeConfig, SegmentKeys)> {
    let config = NodeConfig::load(path).map_err(|error| coded(USAGE, error.to_string()))?;
    let keys = nodes::node::load_segment_keys(&config).map_err(|error| coded(USAGE, error.to_string()))?;
    Ok((config, keys))
}

fn with_progress<T>(
    global: &Global,
    work: impl FnOnce(ReportProgress<'_>) -> Result<T, BackupError>,
) -> Result<T> {
    let mut bar: Option<Progress> = None;
    let done = work(&mut |done, total| {
        bar.get_or_insert_with(|| Progress::new(global, false, total)).at(done, String::new);
    });
    bar.iter().for_each(Progress::end);
    done.map_err(with_code)
}

fn with_code(error: BackupError) -> anyhow::Error {
    let code = match &error {
        BackupError::Incomplete { .. } | BackupError::Damaged { .. } | BackupError::FailedCheck(_) => {
            CHECK_FAILED
        }
        BackupError::NoBackup { .. }
        | BackupError::OtherCluster { .. }
        | BackupError::OtherNode { .. }
        | BackupError::NotEmpty { .. }
        | BackupError::NoLog { .. }
        | BackupError::InsideSource { .. }
        | BackupError::Storage(StorageError::Key { .. }) => USAGE,
        BackupError::Busy { .. } | BackupError::KeepsChanging | BackupError::Storage(_) => FAILED,
    };
    coded(code, error.to_string())
}

fn print(global: &Global, backup: &Backup, copied_bytes: Option<u64>, result: &str) -> Result<()> {
    let summary = &backup.summary;
    let report = BackupReport {
        backup: backup.dir.clone(),
        cluster: summary.cluster,
        node: summary.node,
        taken_at: summary.taken_at.to_string(),
        last_index: summary.last_index,
        bytes: summary.bytes,
        copied_bytes,
    };
    global.format().print(&report, |BackupReport { backup, taken_at, last_index, bytes, .. }| {
        let (dir, bytes) = (backup.display(), thousands(*bytes));
        format!("backup {dir}\ntaken at {taken_at}, up to log index {last_index}, {bytes} bytes\n{result}")
    })
}
