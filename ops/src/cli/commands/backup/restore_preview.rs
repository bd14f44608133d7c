//! Describes what a restore keeps and loses.

use events::ids::{LogIndex, NodeId};
use events::keyring::Keyring;
use events::span::in_words;
use events::time::Timestamp;
use nodes::node::MissingKeys;
use nodes_storage::backup::{LeftOut, RestorePlan, RestoreTarget, UndoneChange};
use ops_present::output::{counted, joined};
use ops_present::times::now;
use serde::Serialize;
use std::collections::BTreeSet;
use std::path::PathBuf;

/// A running cluster writes an entry every second.
const GAP_MILLIS: u64 = 5_000;
/// A backup that seems older than this, or to be from the future, may reveal a wrong clock.
const USUAL_AGE_MILLIS: u64 = 86_400_000;

/// What a restore keeps and loses.
#[derive(Serialize)]
pub(super) struct Preview {
    kept_from_index: LogIndex,
    kept_through_index: LogIndex,
    /// The time of the last entry that is kept.
    recovery_point: Timestamp,
    /// Later entries that still exist.
    left_out: Option<LeftOut>,
    pub voters: BTreeSet<NodeId>,
    pub undone: Vec<UndoneChange>,
    /// Why that list may lack changes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub incomplete: Option<String>,
    /// The IDs of those that are logged again.
    pub repeated: Vec<String>,
    notes: Vec<String>,
}

impl Preview {
    pub fn of(
        plan: &RestorePlan<'_>,
        target: RestoreTarget,
        voters: BTreeSet<NodeId>,
        (keyring, mut notes): (&Keyring, Vec<String>),
    ) -> Self {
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
        notes.extend(plan.damaged_directories.iter().map(|dir| {
            format!(
                "{} is damaged, so acknowledged writes after the recovery point may be lost",
                dir.display()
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
            RestoreTarget::Time(time) if time.millis_since(plan.recovery_point) > GAP_MILLIS => notes.push(format!(
                "this history has no entries between the recovery point and {time}. If a restore replaced that period, \
                 choose the earlier history with --generation"
            )),
            _ => {}
        }
        notes.extend(clock_warning(plan.backup.history().last_entry_at, now()));
        notes.extend(plan.horizon.as_ref().map(|horizon| {
            format!("{}. Further expiry waits for `muster retention hold --release restore`; repeat any later erasures first", horizon.expired())
        }));
        if plan.first_index() > plan.horizon.as_ref().map_or(0, |horizon| horizon.index + 1) {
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
            undone: Vec::new(),
            incomplete: None,
            repeated: Vec::new(),
        }
    }
}

impl std::fmt::Display for Preview {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Preview {
            kept_from_index,
            kept_through_index,
            recovery_point,
            left_out,
            voters,
            notes,
            undone,
            incomplete,
            repeated,
        } = self;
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
        if !undone.is_empty() {
            write!(f, "\nundone:  {}", super::restore_undone::describe(undone, repeated))?;
        }
        incomplete.iter().try_for_each(|why| write!(f, "\nunread:  {why}"))?;
        write!(f, "\nmembers: node IDs {}", joined(voters, ", "))?;
        notes.iter().try_for_each(|note| write!(f, "\nnote:    {note}"))
    }
}

fn clock_warning(last_entry: Timestamp, now: Timestamp) -> Option<String> {
    let (millis, side, effect) = match (now.millis_since(last_entry), last_entry.millis_since(now)) {
        (age, _) if age > USUAL_AGE_MILLIS => (
            age,
            "after",
            "a clock that is ahead expires licenses and API tokens, and only another restore undoes that",
        ),
        (_, ahead) if ahead > GAP_MILLIS => (
            ahead,
            "before",
            "a clock that is behind slows log time, and hides the recovery point from the cluster",
        ),
        _ => return None,
    };
    Some(format!(
        "this host's clock shows {now}, which is {} {side} the backup's last entry. If it is wrong, correct it before \
         you start the node: {effect}",
        in_words(millis / 1_000)
    ))
}

/// Explains the effect of each missing key, and lists the devices that are locked out.
pub(super) fn key_warnings(missing: &MissingKeys) -> Vec<String> {
    let session = missing.session.iter().map(|(key, terminals)| {
        format!("the keyring lacks session key {key}, so {} must re-key", counted(*terminals, "terminal"))
    });
    let devices = missing.devices.iter().map(|device| format!("\n{device}"));
    let device = missing_device_keys(missing).map(|what| format!("{what}:{}", devices.collect::<String>()));
    session.chain(device).collect()
}

pub(super) fn missing_device_keys(missing: &MissingKeys) -> Option<String> {
    let (keys, devices) = (joined(missing.device.keys(), " and "), missing.devices.len() as u64);
    let lots = missing.device.values().sum::<u64>() - devices;
    (!missing.device.is_empty()).then(|| {
        format!(
            "the keyring lacks device key {keys}, so {} cannot activate or re-key, and {} cannot report tampering",
            counted(devices, "device"),
            counted(lots, "lot")
        )
    })
}
