//! Finds out whether two directories would be lost with the same disk.

use super::files::entries_of;
use rustix::fs::{major, minor};
use std::collections::BTreeSet;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

/// Partitions and logical volumes count as the disks that they are on.
pub(super) fn share_a_disk(one: &Path, other: &Path) -> bool {
    !disks_of(one).is_disjoint(&disks_of(other))
}

fn disks_of(dir: &Path) -> BTreeSet<PathBuf> {
    let Ok(device) = dir.metadata().map(|it| it.dev()) else { return BTreeSet::new() };
    disks_below(Path::new(&format!("/sys/dev/block/{}:{}", major(device), minor(device))))
}

/// A file system that sysfs does not list, such as NFS, counts as a disk of its own.
fn disks_below(link: &Path) -> BTreeSet<PathBuf> {
    let mut device = link.canonicalize().unwrap_or_else(|_| link.to_owned());
    if device.join("partition").exists() {
        device.pop();
    }
    match entries_of(&device.join("slaves")).unwrap_or_default().as_slice() {
        [] => BTreeSet::from([device]),
        parts => parts.iter().flat_map(|part| disks_below(part)).collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_logical_volume_on_a_partition_is_on_that_partition_s_disk() {
        let sysfs = tempfile::tempdir().unwrap();
        let at = |name: &str| sysfs.path().canonicalize().unwrap().join(name);
        for dir in ["sda/sda2/partition", "dm-0/slaves"] {
            std::fs::create_dir_all(at(dir)).unwrap();
        }
        std::os::unix::fs::symlink(at("sda/sda2"), at("dm-0/slaves/sda2")).unwrap();
        assert_eq!(disks_below(&at("dm-0")), BTreeSet::from([at("sda")]));
    }
}
