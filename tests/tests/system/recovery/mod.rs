//! Disaster recovery with real processes: docs/operate/backup.md and docs/operate/recovery.md.

mod blocked_log;
mod checker;
mod cold_storage;
mod damaged_backup;
mod damaged_files;
mod drill;
mod erasure;
mod expiry;
mod fencing;
mod fencing_keys;
mod histories;
mod in_place;
mod key_retirement;
mod keyring_at_rest;
mod keyring_reload;
mod long_gap;
mod losses;
mod lost_writes;
mod no_backup;
mod off_site;
mod point_in_time;
mod replace;
mod rollback;
pub(crate) mod runbook;
pub(crate) mod site;
mod survivors;
mod test_copy;
mod two_recoveries;
mod undone;
mod unsigned_takeover;
mod upload;

use crate::released::programs::Cluster;
use crate::support::{CommandOutput, muster};
use serde_json::Value;
use std::path::Path;

impl Cluster {
    fn dir(&self) -> &Path {
        self.staged.dir.path()
    }

    fn try_run(&self, line: &str) -> CommandOutput {
        muster(self.dir(), &line.split(' ').chain(["--context", "context.json"]).collect::<Vec<_>>())
    }

    #[track_caller]
    fn json(&self, line: &str) -> Value {
        serde_json::from_str(&self.run(&tests::muster(), &format!("{line} --json"))).unwrap()
    }

    #[track_caller]
    fn assert_refused(&self, line: &str, code: i32, cause: &str) {
        let ran = self.try_run(line);
        assert!(ran.code == code && ran.stderr.contains(cause), "{line}: {} {}", ran.code, ran.stderr);
    }
}

/// Damages one entry in a data directory of the site `cluster`, or in a backup's copy of it.
fn damage_entry(site: &site::Site, data: &Path, index: u64) {
    let keyring = ops_replay::read_keyring(&site.path("cluster/keyring.json")).unwrap();
    let mut logs = ops_replay::open_logs(&[data.to_owned()], &keyring).unwrap();
    let mut entries = std::iter::from_fn(|| logs.next_entry().unwrap());
    let entry = entries.find(|it| it.entry.at.index == index).unwrap();
    flip_bit(&entry.file, 8 * (entry.offset as usize + 40));
}

fn flip_bit(file: &Path, bit: usize) {
    let (mut bytes, modified) = (std::fs::read(file).unwrap(), file.metadata().unwrap().modified().unwrap());
    let at = bit / 8 % bytes.len();
    bytes[at] ^= 1 << (bit % 8);
    std::fs::write(file, bytes).unwrap();
    std::fs::File::open(file).unwrap().set_modified(modified).unwrap();
}
