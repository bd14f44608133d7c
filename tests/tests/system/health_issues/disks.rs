//! Disks that are full, and disks that hang. Each node gets a file system of its own, which needs root.

use super::observer::Observer;
use nodes_api::health_issues::{DISK_HANGS, LOG_STANDS_STILL, NO_ROOM};
use nodes_storage::disk::{Disk, OsDisk};
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

/// A folder with its files on a loop device, until this is dropped.
struct OwnDisk(PathBuf);

fn shell(script: &str, dir: &Path) -> Command {
    let mut command = Command::new("sh");
    command.args(["-ec", script]).arg(dir);
    command
}

impl OwnDisk {
    fn under(dir: PathBuf) -> Option<Self> {
        let script =
            r#"truncate -s 700M "$0.img"; mkfs.ext4 -q -m 0 -d "$0" "$0.img"; mount -o loop "$0.img" "$0""#;
        shell(script, &dir).status().unwrap().success().then(|| OwnDisk(dir))
    }

    fn fill(&self) {
        let bytes = OsDisk.free_bytes(&self.0).unwrap() - (100 << 20);
        assert!(shell(&format!("fallocate -l {bytes} \"$0/ballast\""), &self.0).status().unwrap().success());
    }

    fn empty(&self) {
        std::fs::remove_file(self.0.join("ballast")).unwrap();
    }

    /// Writes hang until the result is dropped, or this process is killed: no signal ends a process that waits for a frozen disk.
    fn freeze(&self) -> Frozen {
        let mut freeze = shell(r#"fsfreeze -f "$0"; echo; read -r _ || fsfreeze -u "$0""#, &self.0);
        std::os::unix::process::CommandExt::process_group(&mut freeze, 0);
        let mut frozen = Frozen(freeze.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap());
        assert_eq!(BufReader::new(frozen.0.stdout.take().unwrap()).read_line(&mut String::new()).unwrap(), 1);
        frozen
    }
}

impl Drop for OwnDisk {
    fn drop(&mut self) {
        let _ = Command::new("umount").arg("--lazy").arg(&self.0).status();
    }
}

struct Frozen(Child);

impl Drop for Frozen {
    fn drop(&mut self) {
        // This closes its input.
        let _ = self.0.wait();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn full_and_hanging_disks_are_reported_everywhere() {
    let mut staged = tests::staged(6).await;
    let cluster = &mut staged.stage.cluster;
    let mut disks = Vec::new();
    for node in 1..=3 {
        cluster.stop(node).await.unwrap();
        let Some(disk) = OwnDisk::under(cluster.data_directory(node).unwrap()) else {
            return testkit::skip("no right to mount a file system, so no disk was filled or frozen");
        };
        disks.push(disk);
    }
    cluster.launch().await.unwrap();
    let mut observer = Observer::of(cluster).await;

    disks[0].fill();
    observer.sees(&NO_ROOM, &[1], 0).await;
    disks[1..].iter().for_each(OwnDisk::fill);
    observer.sees(&NO_ROOM, &[1, 2, 3], 5).await;
    disks.iter().for_each(OwnDisk::empty);
    observer.sees_all_clear().await;

    let leader = cluster.wait_until_ready().await.unwrap();
    let followers: Vec<_> = (1..=3).filter(|node| *node != leader).collect();
    let frozen: Vec<_> = followers.iter().map(|node| disks[*node as usize - 1].freeze()).collect();
    let status = observer.sees(&DISK_HANGS, &followers, 3).await;
    assert!(status.contains("muster: DISK_HANGS"), "the cause comes first: {status}");
    assert!(!status.contains(&format!("DISK_HANGS: node-{leader}")), "{status}");
    observer.sees(&LOG_STANDS_STILL, &followers, 3).await;
    drop(frozen);
    observer.sees_all_clear().await;
}
