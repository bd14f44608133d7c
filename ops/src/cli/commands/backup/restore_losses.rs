//! Refuses a restore that would drop surviving changes, unless the operator chose a point before them.

use anyhow::Result;
use nodes_client::exit::{CHECK_FAILED, coded, usage};
use nodes_storage::backup::{LeftOut, RestorePlan, RestoreTarget};
use ops_present::output::{joined, shell_word};

pub(super) fn refuse_avoidable_loss(
    plan: &RestorePlan<'_>,
    target: RestoreTarget,
    members: usize,
) -> Result<()> {
    let instead = format!("To give them up instead, pass `--until {}`", plan.named_through);
    let survivors = joined(plan.survivors.iter().map(|dir| dir.display()), " and ");
    if target == RestoreTarget::BackupFiles {
        // Entries in an archive can also be in the log of a member that keeps its data.
        let is_lost = |later: &&LeftOut| !later.changes.is_empty() && (members == 1 || !survivors.is_empty());
        return match plan.left_out.as_ref().filter(is_lost) {
            Some(later) => Err(usage(format!(
                "nothing was restored, because changes after the backup have survived ({}). To keep them, restore \
                 every node with `--until latest`. To give them up instead, pass `--until {}`",
                counts(later),
                plan.last_index()
            ))),
            None => Ok(()),
        };
    }
    if members > 1 && !plan.only_in_survivors.changes.is_empty() {
        let also: String = plan.survivors.iter().map(|dir| format!(" --also {}", shell_word(dir))).collect();
        return Err(usage(format!(
            "nothing was restored, because {survivors} has changes after the backup ({}), and all members must \
             restore them. Run this on every node, with that node's --config, and with its own old data directory \
             or a copy of this one:\n  {}{also}\n{instead}",
            counts(&plan.only_in_survivors),
            joined(std::env::args_os().map(shell_word), " "),
        )));
    }
    if target != RestoreTarget::Latest {
        return Ok(());
    }
    refuse_expired_gap(plan)?;
    refuse_changes_after_damage(plan)
}

fn refuse_changes_after_damage(plan: &RestorePlan<'_>) -> Result<()> {
    let Some((tail, dir)) = plan.tail.as_ref().and_then(|tail| Some((tail, tail.with_committed_entries()?)))
    else {
        return Ok(());
    };
    let mut intact = LeftOut::default();
    tail.entries().for_each(|entry| intact.add(&entry, entry.stamp().unwrap_or_default()));
    if intact.changes.is_empty() {
        return Ok(());
    }
    let last = plan.last_index();
    Err(coded(
        CHECK_FAILED,
        format!(
            "nothing was restored, because {} is damaged after entry {last}, and the changes that follow cannot be \
             kept ({}). Add another copy of the log with --also. To give them up instead, pass `--until {last}`",
            dir.display(),
            counts(&intact)
        ),
    ))
}

fn refuse_expired_gap(plan: &RestorePlan<'_>) -> Result<()> {
    let has_expired_gap = |(dir, _): &&(std::path::PathBuf, _)| {
        let horizon =
            [dir.clone(), dir.join("data")].into_iter().find_map(|it| ops_replay::horizon_of(&[it]));
        horizon.is_some_and(|horizon| horizon.index >= plan.last_index())
    };
    match plan.unconnected.iter().find(has_expired_gap) {
        Some((dir, last)) => Err(usage(format!(
            "nothing was restored, because {} has newer entries, up to {last}, and those between the backup and them \
             have expired. To keep them, run `muster backup create` with a node.toml that names this data directory, \
             and restore from the new backup. To give them up instead, pass `--until {}`",
            dir.display(),
            plan.last_index()
        ))),
        None => Ok(()),
    }
}

fn counts(entries: &LeftOut) -> String {
    joined(entries.changes.iter().map(|(name, count)| format!("{count} {name}")), ", ")
}
