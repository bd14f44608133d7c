//! Checks the state directory: its contents, its owner, and its file system (protocol.md rule 8: images and A/B slots
//! must not contain agent state).

use super::finding::FindingCode::{
    ActivationLost, ActivationPending, AgentNotRunning, AgentRunning, NotActivated, RestrictedByCluster,
    StateCopied, StateDamaged, StateFull, StateInImage, StateInSlot, StateLost, StateNone, StateOtherDevice,
    StateRead, StateReadOnly, StateUnreadable, StateVolatile,
};
use super::finding::{FindingCode, Report};
use super::mounts::{Mount, is_slot_name};
use crate::machine::StateSummary;
use crate::platform::flash::{FolderFlash, is_read_only};
use crate::platform::state_file;
use crate::shell::config::Config;
use crate::shell::control;
use crate::shell::folder_origin::{self, FolderOrigin};
use events::ids::DeviceId;
use rustix::fs::{StatVfs, StatVfsMountFlags, statvfs};
use std::fs;
use std::io::ErrorKind;
use std::path::Path;

/// The agent replaces its files atomically, so it briefly needs space for extra copies.
const WRITTEN_BYTES: u64 = 32 * 1024;
const WRITTEN_FILES: u64 = 2;

pub fn examine(config: &Config, device: Option<DeviceId>, report: &mut Report) -> Option<StateSummary> {
    let folder = &config.state_dir;
    match control::is_running(folder) {
        true => report.add(AgentRunning, format!("on `{}`", folder.display())),
        false => report.add(AgentNotRunning, format!("on `{}`", folder.display())),
    }
    place(folder, report);
    let state = read(folder, report)?;
    if let Some(device) = device.filter(|device| *device != state.device) {
        report.add(
            StateOtherDevice,
            format!("the state belongs to {}, but this terminal is {device}", state.device),
        );
    } else {
        tell(&state, report);
    }
    Some(state)
}

fn read(folder: &Path, report: &mut Report) -> Option<StateSummary> {
    let found = match FolderFlash::existing(folder).map(|flash| state_file::read_only(&flash)) {
        Err(error) if error.kind() == ErrorKind::NotFound => {
            report.add(
                StateNone,
                format!("`{}` does not exist: the agent has never run on this terminal", folder.display()),
            );
            return None;
        }
        Err(error) => {
            report.add(StateUnreadable, format!("`{}`: {error}", folder.display()));
            return None;
        }
        Ok(Err(error)) => {
            report.add(StateUnreadable, error);
            return None;
        }
        Ok(Ok(found)) => found,
    };
    let damaged = found.damaged.join(", ");
    match &found.payload {
        Some(_) if damaged.is_empty() => {}
        Some(_) => report.add(StateDamaged, damaged),
        None if damaged.is_empty() => report.add(StateNone, "no boot has been recorded yet"),
        None => report.add(StateLost, damaged),
    }
    match StateSummary::parse(found.payload.as_ref()?) {
        Ok(state) => Some(state),
        Err(error) => {
            report.add(StateLost, error);
            None
        }
    }
}

fn tell(state: &StateSummary, report: &mut Report) {
    let epoch = state.epoch.map_or_else(|| "no epoch".to_owned(), |epoch| format!("epoch {epoch}"));
    report.add(StateRead, format!("{}, boots: {}, {epoch}", state.device, state.boot_count));
    if state.activation_lost {
        report.add(
            ActivationLost,
            "the cluster was restored from a backup that is older than this terminal's activation",
        );
    } else if state.activation_pending {
        report.add(ActivationPending, "the encrypted request is stored on flash");
    } else if state.rekey_pending {
        report.add(
            ActivationPending,
            "the key set has changed, and the agent has not re-keyed yet; this needs no code",
        );
    } else if state.epoch.is_none() {
        report.add(NotActivated, "there is no session");
    }
    if state.restricted {
        report.add(RestrictedByCluster, format!("legitimacy {}", state.legitimacy));
    }
}

/// Checks the file system of the folder, and whether its files were created there.
fn place(folder: &Path, report: &mut Report) {
    let has_failed =
        control::network(folder).is_some_and(|agent| agent.storage_failed) || is_read_only(folder);
    if let Some(code) =
        statvfs(folder).ok().and_then(|disk| unwritable(&disk)).or(has_failed.then_some(StateReadOnly))
    {
        report.add(code, format!("`{}`", folder.display()));
    }
    let Ok(folder) = fs::canonicalize(folder) else { return };
    let mountinfo = fs::read_to_string("/proc/self/mountinfo").unwrap_or_default();
    let mount = Mount::of(&folder, &mountinfo);
    if let Some(mount) = &mount {
        let about = format!(
            "`{}` is on {} ({}), mounted at `{}`",
            folder.display(),
            mount.source,
            mount.kind,
            mount.point.display()
        );
        if mount.is_volatile() {
            report.add(StateVolatile, &about);
        } else if let Some(label) =
            partition_label(Path::new(&mount.source)).filter(|label| is_slot_name(label))
        {
            report.add(StateInSlot, format!("{about}, partition `{label}`"));
        } else if mount.is_image() {
            report.add(StateInImage, &about);
        }
    }
    let lasting = mount.is_none_or(|mount| mount.has_lasting_inodes());
    if let FolderOrigin::Moved { born, here } = folder_origin::look(&folder)
        && lasting
    {
        report.add(StateCopied, format!("`home` was written as inode {born} but is now inode {here}"));
    }
}

/// Why the agent cannot write to `disk`. Some file systems do not report their size.
fn unwritable(disk: &StatVfs) -> Option<FindingCode> {
    let lacks = |total: u64, free: u64, needed: u64| total > 0 && free < needed;
    if disk.f_flag.contains(StatVfsMountFlags::RDONLY) {
        Some(StateReadOnly)
    } else if lacks(disk.f_blocks, disk.f_bavail.saturating_mul(disk.f_frsize), WRITTEN_BYTES)
        || lacks(disk.f_files, disk.f_favail, WRITTEN_FILES)
    {
        Some(StateFull)
    } else {
        None
    }
}

/// The name that the partition table gives to a block device.
fn partition_label(source: &Path) -> Option<String> {
    let device = fs::canonicalize(source).ok()?;
    let labels = fs::read_dir("/dev/disk/by-partlabel").ok()?;
    let label =
        labels.flatten().find(|label| fs::canonicalize(label.path()).is_ok_and(|path| path == device))?;
    Some(label.file_name().to_string_lossy().into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_or_read_only_file_system_is_reported_and_one_without_a_size_is_not() {
        let mut disk = statvfs("/").unwrap();
        disk.f_flag = StatVfsMountFlags::empty();
        (disk.f_frsize, disk.f_blocks, disk.f_bavail) = (4_096, 1_000, 100);
        (disk.f_files, disk.f_favail) = (0, 0);
        assert_eq!(unwritable(&disk), None);
        assert_eq!(unwritable(&StatVfs { f_bavail: 1, ..disk }), Some(StateFull));
        assert_eq!(unwritable(&StatVfs { f_files: 500, ..disk }), Some(StateFull), "no more files");
        assert_eq!(unwritable(&StatVfs { f_blocks: 0, f_bavail: 0, ..disk }), None);
        assert_eq!(unwritable(&StatVfs { f_flag: StatVfsMountFlags::RDONLY, ..disk }), Some(StateReadOnly));
    }
}
