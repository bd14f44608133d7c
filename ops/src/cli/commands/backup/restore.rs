//! `muster backup restore`: reads the arguments, and chooses the backup.

use super::create::{load, with_code, with_progress};
use super::restore_steps::Restore;
use super::restore_theft;
use super::restore_undone::UndoneArguments;
use crate::cli::shared::options::Global;
use anyhow::Result;
use clap::Args;
use events::ids::{Generation, NodeId};
use nodes::node::expiring_certificates;
use nodes_client::exit::usage;
use nodes_client::stderr::say;
use nodes_storage::backup::{self, BackupCatalog, RestoreTarget, SoundBackup};
use ops_present::moment::Moment;
use ops_present::times::{TimeRole, now};
use std::path::PathBuf;

/// Restore a node from a backup, for disaster or point-in-time recovery, or verify a backup
///
/// With --until, one backup of any node is enough: run the same command for every node of the new cluster,
/// or for every present member if you restore in place. Without --until, restore each lost node from its own
/// backup; the surviving nodes keep their data. Then start all nodes in any order.
///
/// The command first prints what will be kept and what will be lost. It never overwrites data. See
/// docs/operate/recovery.md.
///
/// Exit status 2: the backup does not match the node, its history was replaced or is one of several, a file
/// or key that the node needs is missing, the keyring was stolen, the data directory is not empty,
/// surviving changes would be lost, or --repeat is needed.
///
/// Exit status 4: a member is still the leader.
///
/// Exit status 5: the backup is truncated or damaged, and no sound one or surviving data directory has all of its entries.
#[derive(Args)]
pub(crate) struct RestoreArguments {
    /// Node configuration file (TOML) [default: that of the node that `muster cluster install` installed]
    #[arg(long, value_name = "FILE", env = "MUSTER_NODE_CONFIG")]
    config: Option<PathBuf>,
    /// A backup directory. If it contains several backups, the longest of the current history is used
    #[arg(long, value_name = "DIR")]
    from: PathBuf,
    /// Point-in-time recovery: `latest`, a time or a log index. Entries newer than the backup are also read
    /// from surviving archives, and from old data directories beside the node's own
    #[arg(long, value_name = "WHEN")]
    until: Option<String>,
    /// Another source of newer entries: a data directory, archive or backup of any node; can be repeated
    #[arg(long, value_name = "DIR", requires = "until")]
    pub(super) also: Vec<PathBuf>,
    /// A member that will not return, so that the node does not wait for it; can be repeated
    #[arg(long, value_name = "N", value_delimiter = ',')]
    pub(super) without: Vec<NodeId>,
    /// Restore this history, if the backups contain several or a later restore has replaced it
    #[arg(long, value_name = "N")]
    pub(super) generation: Option<Generation>,
    /// Restore an isolated test copy. It never contacts NATS, the old members or webhook receivers, and its
    /// backups cannot be used for a recovery
    #[arg(long, requires = "until")]
    pub(super) rehearsal: bool,
    /// Restore although the keyring lacks a device key, and list the devices that are locked out
    #[arg(long)]
    pub(super) allow_missing_device_keys: bool,
    /// Restore although this keyring was declared stolen. The cluster then trusts the thief's keys again, and data that
    /// needs the newer keyring is lost
    #[arg(long)]
    pub(super) allow_stolen_keys: bool,
    /// Run all checks and print what would be kept and lost, but change nothing
    #[arg(long)]
    pub(super) dry_run: bool,
    /// Only verify the whole backup, and that the keyring has its keys; the node can be running
    #[arg(long, conflicts_with_all = ["without", "dry_run", "also"])]
    pub(super) check: bool,
    #[command(flatten)]
    pub(super) undone: UndoneArguments,
}

pub(super) async fn run(global: &Global, arguments: RestoreArguments) -> Result<()> {
    let file = arguments.config.clone().or_else(ops_install::host::installed_node_config);
    let (config, keyring, keys) =
        load(&file.ok_or_else(|| usage("no node is installed on this host; pass --config FILE"))?)?;
    let evidence = backup::find_theft(&config.storage(), arguments.also.iter().chain([&arguments.from]));
    let theft = restore_theft::check(&keyring, evidence, arguments.allow_stolen_keys)?;
    let target = arguments.until.as_deref().map_or(Ok(RestoreTarget::BackupFiles), read_target)?;
    let node = (target == RestoreTarget::BackupFiles).then_some(config.node);
    let mut catalog = BackupCatalog::read(&arguments.from, config.cluster, &keys, arguments.rehearsal)
        .map_err(with_code)?;
    if !arguments.allow_stolen_keys {
        catalog.require_current_keyring().map_err(with_code)?;
    }
    catalog.require_backup(node).map_err(with_code)?;
    let mut skipped = catalog.take_skipped();
    if arguments.check
        && let Some(error) = skipped.next()
    {
        return Err(with_code(error));
    }
    let mut notes: Vec<_> = skipped.map(|why| format!("skipped a backup: {why}")).collect();
    notes.extend(
        catalog
            .undecryptable
            .iter()
            .map(|why| format!("skipped a newer backup, whose changes are lost: {why}")),
    );
    let backup = catalog.choose(node, arguments.generation).map_err(|error| {
        notes.iter().for_each(|note| say(note));
        with_code(error)
    })?;
    let SoundBackup { backup, damaged } = with_progress(global, |progress| match arguments.check {
        true => backup.check(progress).map(|()| SoundBackup { backup: backup.clone(), damaged: Vec::new() }),
        false => catalog.sound(backup, node, (&config.storage(), &arguments.also), progress),
    })?;
    notes
        .extend(damaged.iter().map(|it| format!("the backup {} is damaged or incomplete", it.dir.display())));
    let others = catalog.histories().filter(|it| it.history().generation != backup.history().generation);
    notes.extend(others.map(|other| format!("not used: {}", other.describe())));
    notes.extend(expiring_certificates(&config, now()).map(|which| {
        format!(
            "the node needs valid certificates, but {which}. If this host's clock is correct, renew them with \
             `muster cluster certify`"
        )
    }));
    let restore = Restore {
        global,
        arguments: &arguments,
        config,
        keyring,
        target,
        catalog: &catalog,
        backup: &backup,
        damaged,
        notes,
        theft,
    };
    if arguments.check { restore.check() } else { restore.run().await }
}

fn read_target(text: &str) -> Result<RestoreTarget> {
    if text.trim().eq_ignore_ascii_case("latest") {
        return Ok(RestoreTarget::Latest);
    }
    match Moment::parse(text, now(), TimeRole::Until) {
        Ok(Moment::Index(index)) => Ok(RestoreTarget::Index(index)),
        Ok(Moment::Time(time)) => Ok(RestoreTarget::Time(time)),
        Err(error) => Err(usage(format!("--until: {error}; `latest` is also accepted"))),
    }
}
