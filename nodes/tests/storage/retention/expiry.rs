//! Deletes expired segments on a disk that fails at each operation in turn.

use super::{ARCHIVE_DIR, long_log, retention, whole_history};
use crate::support::life::{lefts, small};
use crate::support::mem_disk::{Faults, MemDisk};
use crate::support::{all, open_with};
use nodes_storage::retention::expire_segments;
use std::path::Path;

#[test]
fn an_interrupted_expiry_loses_nothing_after_the_horizon_and_the_next_one_finishes() {
    for (horizon, is_removed_locally) in [(21, false), (36, false), (36, true)] {
        let expire = |disk: &MemDisk| {
            expire_segments(&*disk.as_disk(), &small(), Some(Path::new(ARCHIVE_DIR)), horizon)
        };
        let kept = |disk: &MemDisk| {
            Vec::from_iter(whole_history(disk).into_iter().filter(|it| it.at.index > horizon))
        };
        let whole = long_log();
        retention(&whole).archive().unwrap();
        if is_removed_locally {
            super::archive_and_retire(&whole).unwrap();
        }
        let (history, held) = (kept(&whole), all(&open_with(&whole.copy().as_disk(), small()).unwrap()));
        let done = whole.copy();
        assert!(expire(&done).unwrap());
        let cuts = (0..=done.operations()).map(|at| Faults { power_fails_at: Some(at), ..Faults::default() });
        let (faults, remaining) = (Vec::from_iter(cuts.chain(done.single_faults())), whole_history(&done));
        assert!(remaining[0].at.index > 0 && faults.len() > 10);
        for faults in faults {
            let disk = whole.copy_with(faults);
            let _ = expire(&disk);
            for left in lefts(2) {
                eprintln!("{horizon} {faults:?} {left:?}");
                let disk = disk.after_power_cut(left);
                assert_eq!(all(&open_with(&disk.as_disk(), small()).unwrap()), held);
                assert_eq!(kept(&disk), history);
                retention(&disk).archive().unwrap();
                assert!(expire(&disk).unwrap());
                assert_eq!(whole_history(&disk), remaining);
            }
        }
    }
}
