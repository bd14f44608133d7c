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

fn flip_bit(file: &Path, bit: usize) {
    let (mut bytes, modified) = (std::fs::read(file).unwrap(), file.metadata().unwrap().modified().unwrap());
    let at = bit / 8 % bytes.len();
    bytes[at] ^= 1 << (bit % 8);
    std::fs::write(file, bytes).unwrap();
    std::fs::File::open(file).unwrap().set_modified(modified).unwrap();
}
