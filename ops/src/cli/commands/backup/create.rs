//! `muster backup create` and `adopt-archive`: commands that work on one node's files, on that node's host.

use super::upload_program;
use crate::cli::shared::answer::fields;
use crate::cli::shared::options::Global;
use anyhow::{Context as _, Result};
use clap::Args;
use events::ids::{ClusterId, LogIndex, NodeId};
use events::keyring::Keyring;
use events::log::keys::SegmentKeys;
use nodes::config::NodeConfig;
use nodes::node::recorded_members;
use nodes::node::rehearsal::effective_config;
use nodes::peers::Roster;
use nodes_api::Readiness;
use nodes_client::exit::{CHECK_FAILED, FAILED, REFUSED, USAGE, coded, usage};
use nodes_client::stderr::say;
use nodes_storage::backup::{
    self, Backup, BackupError, BackupStore, Destinations, HistoryIdentity, KeepPolicy, LastBackup, NewBackup,
    ReportProgress, TakeOptions,
};
use nodes_storage::disk::OsDisk;
use nodes_storage::error::StorageError;
use nodes_storage::history_record::is_rehearsal;
use nodes_storage::retention::ArchiveIdentity;
use nodes_storage::snapshot_repair;
use ops_install::host::node_health;
use ops_present::output::{counted, thousands};
use ops_present::progress::Progress;
use platform::clock::{Clock, SystemClock};
use platform::entropy::OsEntropy;
use serde::Serialize;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::time::{Duration, Instant};
use tokio::runtime::Handle;

/// Back up a running node's data and archive; later runs copy only new data
///
/// Run this command on the node's host. Each run creates a complete backup in a new directory under
/// DIR/node-<n>. Unchanged files are hard links to the previous backup, so you can delete any backup. Each
/// run also verifies some of the shared files and copies damaged ones again. If a run is interrupted, the
/// next run resumes it.
///
/// The backup is encrypted and does not contain the keyring. The command exits with status 5 if the archive
/// is not mounted, or if files are missing or damaged, and with status 4 on a fenced node. See docs/operate/backup.md.
#[derive(Args)]
pub(crate) struct BackupArguments {
    /// Node configuration file (TOML)
    #[arg(long, value_name = "FILE", env = "MUSTER_NODE_CONFIG")]
    config: PathBuf,
    /// Directory that contains all backups
    #[arg(long, value_name = "DIR")]
    to: PathBuf,
    /// Copy every file instead of linking to earlier backups
    #[arg(long)]
    full: bool,
    /// After the backup, delete this node's backups except the newest N and those that --keep-daily retains
    #[arg(long, value_name = "N")]
    keep_last: Option<usize>,
    /// After the backup, keep this node's newest backup of each of the last N days (UTC) that have one. Delete the
    /// others, unless --keep-last retains them
    #[arg(long, value_name = "N")]
    keep_daily: Option<usize>,
    /// Run this program with the directory of the new backup as its argument. The backup counts as successful
    /// only if the program succeeds. While it runs, a local backup is taken after each quarter of --max-age
    #[arg(long, value_name = "PROGRAM", env = "MUSTER_BACKUP_UPLOAD")]
    upload: Option<PathBuf>,
    /// The node raises the health issue BACKUP_OLD if no successful backup follows within this time
    #[arg(long, value_name = "TIME", default_value = "25h", value_parser = events::span::read)]
    max_age: Duration,
}

/// Accept the directory in `retention.archive_directory` as the node's archive, after the original was lost
/// or replaced
///
/// A node writes only to the archive that it recognizes, so that an unmounted disk cannot cause data loss.
/// This command gives up all history that is missing from the directory, and creates the directory if it does
/// not exist. You can run it while the node is running.
#[derive(Args)]
pub(crate) struct AdoptArchiveArguments {
    /// Node configuration file (TOML)
    #[arg(long, value_name = "FILE", env = "MUSTER_NODE_CONFIG")]
    config: PathBuf,
}

/// The fields that `backup` and `restore` print about a backup.
#[derive(Serialize)]
pub(super) struct BackupReport {
    backup: PathBuf,
    cluster: ClusterId,
    node: NodeId,
    taken_at: String,
    last_index: LogIndex,
    bytes: u64,
    history: HistoryIdentity,
}

#[derive(Serialize)]
struct NewBackupReport {
    #[serde(flatten)]
    backup: BackupReport,
    copied_bytes: u64,
    /// Files that were damaged in earlier backups.
    replaced: Vec<PathBuf>,
    not_included: Vec<String>,
    pruned: Vec<PathBuf>,
}

/// A backup that is complete on this host, and its locked store.
struct LocalBackup {
    store: BackupStore,
    new: NewBackup,
    pruned: Result<Vec<PathBuf>, StorageError>,
    last: LastBackup,
    data_directory: PathBuf,
    upload_program: Option<PathBuf>,
}

fn back_up_locally(global: &Global, arguments: &BackupArguments, full: bool) -> Result<LocalBackup> {
    let (config, keyring, keys) = load(&arguments.config)?;
    let config = effective_config(config);
    wait_until_active(&config.data_directory)?;
    let is_rehearsal = is_rehearsal(&OsDisk, &config.data_directory);
    if is_rehearsal {
        say("This node is a rehearsal, so its backup is stored separately, and is not uploaded");
    }
    // Earlier versions do not recognize the backup of a rehearsal, and do not search this directory.
    let to = if is_rehearsal { arguments.to.join("rehearsal") } else { arguments.to.clone() };
    let members = &recorded_members(&Roster::open(&config, Arc::new(OsDisk)));
    let store = BackupStore::open(&config.storage(), &to).map_err(with_code)?;
    let now = SystemClock::new().now();
    let last = LastBackup { taken_at: now, max_age_seconds: arguments.max_age.as_secs() };
    let upload_program = arguments.upload.clone().filter(|_| !is_rehearsal);
    if upload_program.is_some()
        && !matches!(LastBackup::read_upload(&OsDisk, &config.data_directory), Ok(Some(_)))
    {
        let _reported_after_the_upload = last.write_upload(&config.data_directory);
    }
    let applied = block_on(applied_index(&config));
    let options = TakeOptions {
        config: &config.storage(),
        keyring: &keyring,
        keys: &keys,
        members,
        applied,
        full,
        now,
    };
    let new = with_progress(global, |progress| match backup::take(&store, &options, progress) {
        Err(BackupError::DamagedSnapshot { file, .. })
            if applied.is_some() && snapshot_repair::replace(&file) =>
        {
            say(&format!("{} was damaged, and the node has replaced it; check that disk", file.display()));
            backup::take(&store, &options, progress)
        }
        taken => taken,
    })?;
    // Prune before the upload, so that an outage of the remote store does not fill the disk.
    let pruned = match (arguments.keep_last, arguments.keep_daily) {
        (None, None) => Ok(Vec::new()),
        (last, daily) => {
            store.prune(KeepPolicy { last: last.unwrap_or(0), daily: daily.unwrap_or(0) }, &new.backup)
        }
    };
    let _reported_after_the_upload = Destinations::record(&config.data_directory, &new.backup, last, false);
    Ok(LocalBackup {
        store,
        new,
        pruned,
        last,
        data_directory: config.data_directory.clone(),
        upload_program,
    })
}

/// The last entry that the node has applied, or `None` if it does not respond or is still starting.
async fn applied_index(config: &NodeConfig) -> Option<LogIndex> {
    let (_is_ready, body) = node_health::ask(config, "ready").await.ok()?;
    serde_json::from_slice::<Readiness>(&body)
        .ok()
        .map(|readiness| readiness.applied)
        .filter(|index| *index > 0)
}

fn block_on<T>(future: impl Future<Output = T>) -> T {
    tokio::task::block_in_place(|| Handle::current().block_on(future))
}

/// Takes further local backups while `upload` runs, because a timer does not start a job that is still running. An
/// upload has no time limit, since the first one can take hours.
fn continue_backups_during<T>(global: &Global, arguments: &BackupArguments, upload: impl FnOnce() -> T) -> T {
    let interval = (arguments.max_age / 4).max(Duration::from_secs(1));
    let runtime = Handle::current();
    std::thread::scope(|scope| {
        let (_uploading, ended) = channel::<()>();
        scope.spawn(move || {
            let _entered = runtime.enter();
            while ended.recv_timeout(interval) == Err(RecvTimeoutError::Timeout) {
                let outcome = back_up_locally(global, arguments, false)
                    .and_then(|local| Ok(local.pruned.map(|_| local.new.backup.dir)?));
                say(&match outcome {
                    Ok(dir) => {
                        format!("The upload is still running; took the local backup {}", dir.display())
                    }
                    Err(error) => {
                        format!("The upload is still running, and a local backup failed: {error:#}")
                    }
                });
            }
        });
        upload()
    })
}

pub(super) fn run_backup(global: &Global, arguments: &BackupArguments) -> Result<()> {
    let LocalBackup { store, new, pruned, last, data_directory, upload_program } =
        back_up_locally(global, arguments, arguments.full)?;
    if let Some(program) = &upload_program {
        continue_backups_during(global, arguments, || upload(program, store, &new.backup))?;
    }
    let record_upload = || upload_program.as_ref().map_or(Ok(()), |_| last.write_upload(&data_directory));
    let recorded = Destinations::record(&data_directory, &new.backup, last, upload_program.is_some());
    if let Err(error) = last.write(&data_directory).and_then(|()| record_upload()).and(recorded) {
        say(&format!("The node cannot report the age of this backup: {error}"));
    }
    let report = NewBackupReport {
        backup: BackupReport::of(&new.backup),
        copied_bytes: new.copied_bytes,
        replaced: new.replaced,
        not_included: new.not_included,
        pruned: pruned.context("the backup is complete, but older ones were not deleted")?,
    };
    global.format().print(&report, |report| {
        let mut lines =
            vec![report.backup.to_string(), format!("{} bytes were copied", thousands(report.copied_bytes))];
        let replaced = |file: &PathBuf| {
            format!(
                "{} was damaged in an earlier backup, and was copied again; check that disk",
                file.display()
            )
        };
        lines.extend(report.replaced.iter().map(replaced));
        lines.extend(report.not_included.iter().map(|what| format!("not included: {what}")));
        lines.extend(
            (!report.pruned.is_empty())
                .then(|| format!("deleted {}", counted(report.pruned.len() as u64, "older backup"))),
        );
        lines.join("\n")
    })
}

/// The members of a restored cluster record their new generation up to a few seconds apart.
fn wait_until_active(data: &Path) -> Result<()> {
    let deadline = Instant::now() + Duration::from_secs(3);
    while backup::check_active(data).is_err() && Instant::now() < deadline {
        std::thread::sleep(Duration::from_millis(100));
    }
    backup::check_active(data).map_err(with_code)
}

fn upload(program: &Path, store: BackupStore, backup: &Backup) -> Result<()> {
    let failed = |why: String| {
        coded(
            FAILED,
            format!(
                "the backup {} is complete, but was not uploaded: {}: {why}",
                backup.dir.display(),
                program.display()
            ),
        )
    };
    let _lock = store.begin_upload(backup).map_err(|error| failed(error.to_string()))?;
    match block_on(upload_program::run(program, &backup.dir)) {
        Ok(status) if status.success() => Ok(()),
        Ok(status) => Err(failed(status.to_string())),
        Err(error) => Err(failed(error.to_string())),
    }
}

pub(super) fn run_adopt_archive(global: &Global, arguments: &AdoptArchiveArguments) -> Result<()> {
    let (config, _, keys) = load(&arguments.config)?;
    let identity = ArchiveIdentity::of(&config.storage(), Arc::new(OsDisk));
    let identity =
        identity.ok_or_else(|| usage(format!("{} has no `[retention]`", arguments.config.display())))?;
    let lost = identity.replace(&config.storage(), &keys, &OsEntropy)?;
    let (node, archive, lacks_history) = (config.node, &identity.archive, lost.own > 0 || lost.fetched > 0);
    let loss = match lacks_history {
        true => {
            ". It is missing older history, which this node's new backups will also be missing. Keep its \
             earlier backups, and back up another node"
        }
        false => "",
    };
    global.answer(
        fields! { node, archive, lacks_history },
        &format!("{} is now the archive of node {node}{loss}", archive.display()),
    )
}

pub(super) fn load(path: &Path) -> Result<(NodeConfig, Keyring, SegmentKeys)> {
    let config = NodeConfig::load(path).map_err(usage)?;
    let (keyring, keys) = nodes::node::load_keys(&config).map_err(usage)?;
    Ok((config, keyring, keys))
}

pub(super) fn with_progress<T>(
    global: &Global,
    work: impl FnOnce(ReportProgress<'_>) -> Result<T, BackupError>,
) -> Result<T> {
    let mut bar: Option<Progress> = None;
    let done = work(&mut |done, total| {
        bar.get_or_insert_with(|| Progress::new(global.format(), false, total)).at(done, String::new);
    });
    bar.iter().for_each(Progress::end);
    done.map_err(with_code)
}

pub(super) fn with_code(error: BackupError) -> anyhow::Error {
    let code = match &error {
        BackupError::Incomplete { .. }
        | BackupError::DamagedList { .. }
        | BackupError::Damaged { .. }
        | BackupError::LosesEntries { .. }
        | BackupError::DamagedArchive { .. }
        | BackupError::DamagedSnapshot { .. }
        | BackupError::FailedCheck(_)
        | BackupError::Unreadable { .. }
        | BackupError::Storage(
            StorageError::UnknownArchive { .. } | StorageError::IncompleteArchive { .. },
        ) => CHECK_FAILED,
        BackupError::Fenced { .. } | BackupError::RestoreWaits => REFUSED,
        BackupError::NoBackup { .. }
        | BackupError::SeveralHistories { .. }
        | BackupError::ReplacedHistory { .. }
        | BackupError::NoSuchGeneration { .. }
        | BackupError::DivergedLogs { .. }
        | BackupError::RivalSources { .. }
        | BackupError::Rehearsal { .. }
        | BackupError::NoBackupOfNode { .. }
        | BackupError::OtherCluster { .. }
        | BackupError::OtherNode { .. }
        | BackupError::NotEmpty { .. }
        | BackupError::NoLog { .. }
        | BackupError::InsideSource { .. }
        | BackupError::NoHistory { .. }
        | BackupError::OldKeyring(_)
        | BackupError::BeyondEnd { .. }
        | BackupError::BeforeBeginning
        | BackupError::Expired(_)
        | BackupError::NoSnapshot { .. }
        | BackupError::Storage(StorageError::Key { .. }) => USAGE,
        BackupError::Busy { .. }
        | BackupError::UploadRunning
        | BackupError::ForeignFiles { .. }
        | BackupError::KeepsChanging
        | BackupError::Storage(_) => FAILED,
    };
    coded(code, error.to_string())
}

impl BackupReport {
    pub(super) fn of(backup: &Backup) -> Self {
        let summary = &backup.summary;
        BackupReport {
            backup: backup.dir.clone(),
            cluster: summary.cluster,
            node: summary.node,
            taken_at: summary.taken_at.to_string(),
            last_index: summary.last_index,
            bytes: summary.bytes,
            history: backup.history().clone(),
        }
    }
}

impl std::fmt::Display for BackupReport {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let BackupReport { backup, taken_at, last_index, bytes, history, .. } = self;
        write!(
            f,
            "backup {}\ntaken at {taken_at}, generation {}, up to log index {last_index}, {} bytes",
            backup.display(),
            history.generation,
            thousands(*bytes)
        )
    }
}
