//! `muster cluster restore`: checks the preconditions, shows what will be kept and lost, and restores a node's data
//! directory.

use super::backup::{BackupReport, load, with_code, with_progress};
use crate::cli::Global;
use anyhow::Result;
use clap::Args;
use control::exit::{REFUSED, coded, usage};
use control::offline::Moment;
use control::output::{joined, say};
use control::times::{TimeRole, now};
use events::ids::{LogIndex, NodeId};
use events::keyring::Keyring;
use events::time::Timestamp;
use nodes::config::NodeConfig;
use nodes::node::{RunningLeader, check_before_restore, configured_membership, members_of, running_leader};
use nodes::peers::Roster;
use nodes::storage::backup::{
    self, Backup, BackupError, LeftOut, RestoreNote, RestoreOutcome, RestorePlan, RestoreTarget,
    generation_at,
};
use serde::Serialize;
use std::collections::BTreeSet;
use std::path::PathBuf;

/// Restore a node from a backup, for disaster or point-in-time recovery, or verify a backup
///
/// With --until, one backup of any node is enough: run the same command for every node of the new cluster,
/// whose members are those listed in the configuration. Without --until, restore each lost node from its own
/// backup; the surviving nodes keep their data. Then start all nodes in any order.
///
/// The command first prints what will be kept and what will be lost. It never overwrites data. See
/// docs/recovery.md.
///
/// Exit status 2: the backup does not match the node, a file that the node needs is missing, or the data
/// directory is not empty.
///
/// Exit status 4: a member is still the leader.
///
/// Exit status 5: the backup is truncated or damaged.
#[derive(Args)]
pub(crate) struct RestoreArguments {
    /// Node configuration file (TOML)
    #[arg(long, value_name = "FILE", env = "MUSTER_NODE_CONFIG")]
    config: PathBuf,
    /// A backup directory. If it contains several backups, the newest is used
    #[arg(long, value_name = "DIR")]
    from: PathBuf,
    /// Point-in-time recovery: `latest`, a time or a log index. Entries newer than the backup are also read
    /// from surviving archives
    #[arg(long, value_name = "WHEN")]
    until: Option<String>,
    /// Another source of newer entries: a data directory, archive or backup of any node; can be repeated
    #[arg(long, value_name = "DIR", requires = "until")]
    also: Vec<PathBuf>,
    /// A member that will not return, so that the node does not wait for it; can be repeated
    #[arg(long, value_name = "N", value_delimiter = ',')]
    without: Vec<NodeId>,
    /// Run all checks and print what would be kept and lost, but change nothing
    #[arg(long)]
    dry_run: bool,
    /// Only read and verify the whole backup; the node can be running
    #[arg(long, conflicts_with_all = ["without", "dry_run", "also"])]
    check: bool,
}

#[derive(Serialize)]
struct RestoreReport {
    #[serde(flatten)]
    backup: BackupReport,
    #[serde(flatten)]
    preview: Option<Preview>,
}

/// What a restore keeps and loses.
#[derive(Serialize)]
struct Preview {
    kept_from_index: LogIndex,
    kept_through_index: LogIndex,
    /// The time of the last entry that is kept.
    recovery_point: Timestamp,
    /// Later entries that still exist.
    left_out: Option<LeftOut>,
    voters: BTreeSet<NodeId>,
    notes: Vec<String>,
}

pub(super) async fn run(global: &Global, arguments: RestoreArguments) -> Result<()> {
    let (config, keyring, keys) = load(&arguments.config)?;
    let target = arguments.until.as_deref().map_or(Ok(RestoreTarget::BackupFiles), read_target)?;
    let is_rebuild = target != RestoreTarget::BackupFiles;
    let (mut backups, skipped) = match is_rebuild {
        true => Backup::open_newest_of_each(&arguments.from, config.cluster, &keys),
        false => Backup::open(&arguments.from, &config, &keys).map(|backup| (vec![backup], Vec::new())),
    }
    .map_err(with_code)?;
    let backup = backups.remove(0);
    let print = |preview: Option<Preview>, text: &str| {
        let report = RestoreReport { backup: BackupReport::of(&backup), preview };
        global.format().print(&report, |report| format!("{}\n{text}", report.backup))
    };
    if arguments.check {
        skipped.into_iter().next().map_or(Ok(()), |error| Err(with_code(error)))?;
        with_progress(global, |progress| backup.check(progress))?;
        return print(None, "every file matches what was backed up");
    }
    control::tls::install_provider();
    check_before_restore(&config)
        .map_err(|error| usage(format!("nothing was restored, because the node could not start: {error}")))?;
    let roster = members_of(&backup, &config);
    let waiting = RestoreNote::waiting_in(&config.data_directory).filter(|_| !arguments.without.is_empty());
    let has_new_members = waiting.as_ref().map_or(is_rebuild, |note| note.rebuilt_in_term.is_some());
    let voters = if has_new_members {
        config.members.iter().map(|member| member.id).collect()
    } else {
        roster.voters()
    };
    check_majority(&voters, &arguments.without, has_new_members)?;
    let obstacle = match refuse_running_cluster(&config, &roster).await {
        Ok(()) if waiting.is_none() => Backup::check_destination(&config).map_err(with_code),
        checked => checked,
    };
    let obstacle = match obstacle {
        Err(error) if !arguments.dry_run => return Err(error),
        checked => checked.err(),
    };
    let mut note = RestoreNote {
        generation: generation_at(now()),
        without: arguments.without,
        ..RestoreNote::default()
    };
    if let Some(waiting) = waiting.filter(|_| !arguments.dry_run) {
        backup::update_note(&config, &RestoreNote { without: note.without, ..waiting }).map_err(with_code)?;
        let text = format!(
            "node {} was already restored; only the list of members that it waits for has changed. Start it",
            config.node
        );
        return print(None, &text);
    }

    with_progress(global, |progress| backup.check(progress))?;
    let also = [arguments.also, backups.into_iter().map(|other| other.dir).collect()].concat();
    let plan =
        with_progress(global, |progress| RestorePlan::new(&backup, &config, (target, &also), progress))?;
    if is_rebuild {
        refuse_removed_ids(&voters, &roster, &plan)?;
        note.former_members =
            roster.members().iter().map(|it| it.id).filter(|id| !voters.contains(id)).collect();
    }
    let preview = Preview::of(&plan, target, voters, (&keyring, &skipped));
    if arguments.dry_run {
        let obstacle =
            obstacle.map(|why| format!("\nA real restore would be refused now: {why}")).unwrap_or_default();
        let text = format!("{preview}\nNothing was changed{obstacle}");
        return print(Some(preview), &text);
    }
    say(&preview.to_string());
    let membership = configured_membership(&config)?;
    let outcome = with_progress(global, |progress| match is_rebuild {
        true => backup::rebuild(&plan, &config, (membership, note), progress),
        false => backup::restore(&backup, &config, &note, progress),
    })?;
    let archive = match outcome {
        RestoreOutcome::NoArchive => String::new(),
        RestoreOutcome::KeptArchive => ", and its archive was left unchanged".to_owned(),
        RestoreOutcome::MovedArchive(to) => format!(", and its old archive is now {}", to.display()),
    };
    let next = match is_rebuild {
        true if preview.voters.len() == 1 => "Start it",
        true => "Restore every other member in the same way, then start all nodes",
        false => "Restore the other lost nodes, then start all nodes",
    };
    print(Some(preview), &format!("node {} is restored{archive}. {next}", config.node))
}

fn read_target(text: &str) -> Result<RestoreTarget> {
    if text.trim().eq_ignore_ascii_case("latest") {
        return Ok(RestoreTarget::Latest);
    }
    match Moment::parse(text, now(), TimeRole::Until) {
        Ok(Moment::Index(index)) => Ok(RestoreTarget::Index(index)),
        Ok(Moment::Time(time)) => Ok(RestoreTarget::Time(time)),
        Err(error) => Err(usage(format!("--until is not `latest`, so {error}"))),
    }
}

fn check_majority(voters: &BTreeSet<NodeId>, without: &[NodeId], has_new_members: bool) -> Result<()> {
    let left = voters.iter().filter(|voter| !without.contains(voter)).count();
    if 2 * left > voters.len() {
        return Ok(());
    }
    let advice = if has_new_members { "" } else { ", and restore each of them with `--until latest`" };
    Err(usage(format!(
        "without these members, {left} of {} voters remain, which is too few to elect a leader. Create \
         the nodes of a new cluster with `muster cluster replace`{advice} (docs/recovery.md)",
        voters.len()
    )))
}

async fn refuse_running_cluster(config: &NodeConfig, roster: &Roster) -> Result<()> {
    let Some(RunningLeader { node, has_majority }) = running_leader(config, roster).await? else {
        return Ok(());
    };
    let why = match has_majority {
        true => format!(
            "the cluster is running, and node {node} is its leader. To restore the whole cluster, stop \
             all nodes first. To replace one lost node, use `muster cluster extend`, `muster member add` \
             and `muster member remove`"
        ),
        false => {
            format!("node {node} is still the leader. Stop it, restore, and then start all nodes")
        }
    };
    Err(coded(REFUSED, why))
}

fn refuse_removed_ids(voters: &BTreeSet<NodeId>, roster: &Roster, plan: &RestorePlan<'_>) -> Result<()> {
    match voters.iter().find(|voter| roster.was_removed(**voter) || plan.removed_members.contains(voter)) {
        Some(node) => Err(usage(format!(
            "`[[members]]` lists node {node}, which was removed from the cluster, and IDs are never \
             reused. Remove it from the list on every node, or create new nodes with `muster cluster \
             replace`"
        ))),
        None => Ok(()),
    }
}

impl Preview {
    fn of(
        plan: &RestorePlan<'_>,
        target: RestoreTarget,
        voters: BTreeSet<NodeId>,
        (keyring, skipped): (&Keyring, &[BackupError]),
    ) -> Self {
        let mut notes: Vec<_> = skipped.iter().map(|why| format!("skipped a backup: {why}")).collect();
        let found = |(path, last): &(PathBuf, LogIndex)| {
            format!("{} provides the entries after the backup, up to entry {last}", path.display())
        };
        notes.extend(plan.continued_by.iter().map(found));
        notes.extend(plan.unconnected.iter().map(|(path, last)| {
            format!(
                "{} has entries up to {last} that cannot be used: entries before them are missing or damaged, or they belong to \
                 the history of another restore",
                path.display()
            )
        }));
        notes.extend(plan.backup.keys_missing_from(keyring).iter().map(|(purpose, key)| {
            format!(
                "the keyring is older than the backup: it lacks {purpose} key {key}, so terminals will be \
             refused. Use the newest copy of the keyring"
            )
        }));
        match target {
            RestoreTarget::BackupFiles if plan.left_out.is_some() => notes.push(
                "to keep the entries that are left out, restore every node with `--until latest`; otherwise they survive only if \
                 another member has them in its log"
                    .to_owned(),
            ),
            RestoreTarget::Time(time) if plan.left_out.is_none() && time > plan.recovery_point => {
                notes.push(format!("the available log ends before {time}"));
            }
            _ => {}
        }
        if plan.first_index() > 0 {
            notes.push(format!(
                "the backup lacks entries before {}. The state is complete, but the new cluster cannot replay or prove them",
                plan.first_index()
            ));
        }
        if plan.replays_log() && plan.last_index() > 100_000 {
            notes.push(
                "the backup has no snapshot from before that entry, so the first start replays the whole log"
                    .to_owned(),
            );
        }
        Preview {
            kept_from_index: plan.first_index(),
            kept_through_index: plan.last_index(),
            recovery_point: plan.recovery_point,
            left_out: plan.left_out.clone(),
            voters,
            notes,
        }
    }
}

impl std::fmt::Display for Preview {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Preview { kept_from_index, kept_through_index, recovery_point, left_out, voters, notes } = self;
        writeln!(
            f,
            "kept:    entries {kept_from_index} to {kept_through_index}; the recovery point is {recovery_point}"
        )?;
        write!(f, "lost:    every change after the recovery point")?;
        if let Some(LeftOut { last_index, until, changes }) = left_out {
            write!(
                f,
                ". Entries {} to {last_index} (until {until}) still exist, and are left out",
                kept_through_index + 1
            )?;
            changes.iter().try_for_each(|(name, count)| write!(f, "\n{count:>16} {name}"))?;
        }
        write!(f, "\nmembers: node IDs {}", joined(voters, ", "))?;
        notes.iter().try_for_each(|note| write!(f, "\nnote:    {note}"))
    }
}
