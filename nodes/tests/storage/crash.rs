//! Injects a power cut or disk failure at every step of a workload. Acknowledged data must survive, and no spurious
//! data may appear. The last tests inject bugs to show that the checks catch them.

use crate::support::life::{
    Deed, LIFE, Model, Planted, allowed, found, held, lefts, live, live_watched, open_planted, sensible,
    small,
};
use crate::support::mem_disk::{Faults, Left, MemDisk, SyncPromise};
use crate::support::{LOG_DIR, append, entry, open_with, options, vote, wait};
use proptest::prelude::*;
use std::path::Path;

/// Runs the workload until `disk` fails, and checks each kind of power cut. Returns the case count and the failures.
fn judge(disk: &MemDisk, life: &[Deed], planted: Planted, seeds: u64) -> (usize, Vec<String>) {
    let (acknowledged, under_way) = live(disk, life, planted);
    let allowed = allowed(&acknowledged, under_way);
    let (mut worlds, mut wrong) = (0, Vec::new());
    for left in lefts(seeds) {
        worlds += 1;
        if let Err(why) = believed_twice(&disk.after_power_cut(left), &allowed, planted) {
            wrong.push(format!("{left:?}, during {under_way:?}: {why}"));
        }
    }
    (worlds, wrong)
}

/// Checks that the recovered state is allowed, and survives a power cut right after recovery.
fn believed_twice(disk: &MemDisk, allowed: &[Model], planted: Planted) -> Result<(), String> {
    let found = open_planted(disk, planted).map(|log| held(&log)).map_err(|error| error.to_string())?;
    if !allowed.contains(&found) {
        return Err(format!("{found:?}"));
    }
    let again = open_planted(&disk.after_power_cut(Left::Nothing), planted).map_err(|e| e.to_string())?;
    if held(&again) == found { Ok(()) } else { Err(format!("{found:?}, and then {:?}", held(&again))) }
}

/// Cuts the power at every operation.
fn cut_everywhere(planted: Planted) -> (usize, Vec<String>) {
    let whole = MemDisk::default();
    live(&whole, LIFE, Planted::Nothing);
    let (mut worlds, mut lost) = (0, Vec::new());
    for power_fails_at in 0..=whole.operations() {
        let disk = MemDisk::with(Faults { power_fails_at: Some(power_fails_at), ..planted.faults() });
        let (more, wrong) = judge(&disk, LIFE, planted, 8);
        worlds += more;
        lost.extend(wrong.into_iter().map(|wrong| format!("at {power_fails_at}, {wrong}")));
    }
    (worlds, lost)
}

#[test]
fn acknowledged_writes_survive_a_power_cut_at_any_point() {
    let (worlds, lost) = cut_everywhere(Planted::Nothing);
    assert!(worlds > 500, "{worlds}");
    assert!(lost.is_empty(), "{}", lost.join("\n"));
}

/// A fault at any point of a workload.
fn fault() -> impl Strategy<Value = fn(usize, usize, usize, usize) -> Faults> {
    prop_oneof![
        Just(
            (|at, _, _, _| Faults { power_fails_at: Some(at), ..Faults::default() })
                as fn(usize, usize, usize, usize) -> Faults
        ),
        Just((|_, at, _, _| Faults { sync_fails_at: Some(at), ..Faults::default() }) as _),
        Just((|_, _, at, part| Faults { write_fails_at: Some((at, part)), ..Faults::default() }) as _),
        Just((|_, _, at, _| Faults { write_fails_at: Some((at, 0)), ..Faults::default() }) as _),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(300))]
    #[test]
    fn acknowledged_writes_survive_any_failure_in_any_run(
        choices in prop::collection::vec((any::<u8>(), any::<u64>()), 1..60),
        fault in fault(),
        when in any::<prop::sample::Index>(),
        part in 0usize..400,
    ) {
        let life = sensible(&choices);
        let whole = MemDisk::default();
        let (_, unfinished) = live(&whole, &life, Planted::Nothing);
        prop_assert!(unfinished.is_none(), "{unfinished:?} fails on a healthy disk");
        let (syncs, writes) = whole.syncs_and_writes();
        let faults =
            fault(when.index(whole.operations()), when.index(syncs), when.index(writes), part);
        let (_, wrong) = judge(&MemDisk::with(faults), &life, Planted::Nothing, 2);
        prop_assert!(wrong.is_empty(), "{faults:?}: {}", wrong.join("\n"));
    }

    #[test]
    fn acknowledged_writes_survive_a_full_disk_at_any_point(
        choices in prop::collection::vec((any::<u8>(), any::<u64>()), 1..60),
        room in 0usize..8000,
    ) {
        let disk = MemDisk::with(Faults { capacity: Some(room), ..Faults::default() });
        let (_, wrong) = judge(&disk, &sensible(&choices), Planted::Nothing, 2);
        prop_assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    }
}

/// Each operation of one life fails in turn, alone, and the process that comes after it finds the same kernel with
/// the same cache: pages that a failed sync left clean are read, but no sync writes them any more.
#[test]
fn cached_data_recovered_after_any_single_io_failure_survives_a_power_cut() {
    let whole = MemDisk::default();
    live(&whole, LIFE, Planted::Nothing);
    for faults in whole.single_faults() {
        let disk = MemDisk::with(faults);
        let (acknowledged, under_way) = live(&disk, LIFE, Planted::Nothing);
        let same_kernel = disk.copy();
        believed_twice(&same_kernel, &allowed(&acknowledged, under_way), Planted::Nothing)
            .and_then(|()| {
                let after = found(&same_kernel.after_power_cut(Left::Nothing));
                let before = found(&same_kernel);
                if after == before { Ok(()) } else { Err(format!("{before:?}, and then {after:?}")) }
            })
            .unwrap_or_else(|why| panic!("{faults:?}, during {under_way:?}: {why}"));
    }
}

#[test]
fn data_recovered_by_an_open_survives_a_later_power_cut() {
    // The process before died with everything in the kernel's cache and nothing on the disk but names.
    let before = MemDisk::with(Faults { sync: SyncPromise::Broken, ..Faults::default() });
    let log = open_with(&before.as_disk(), options(Path::new(LOG_DIR))).unwrap();
    wait(|done| log.save_vote(vote(4, 1), done)).unwrap();
    append(&log, &[entry(4, 0), entry(4, 1)]).unwrap();
    let killed = before.copy();
    let believed = found(&killed);
    assert_eq!(believed.entries.len(), 2);
    assert_eq!(found(&killed.after_power_cut(Left::Nothing)), believed);
}

#[test]
fn an_open_interrupted_by_a_power_cut_can_be_repeated() {
    let mut watched = Vec::new();
    live_watched(&MemDisk::default(), LIFE, Planted::Nothing, &mut watched);
    // Use an unclosed log: after a clean close, a torn tail counts as damage.
    let torn = watched.pop().unwrap().1.after_power_cut(Left::Everything);
    let last = torn.files().into_iter().rfind(|path| path.extension().is_some()).unwrap();
    torn.tamper(&last, |bytes| bytes.truncate(bytes.len() - 5));
    let counted = torn.copy();
    let expected = found(&counted);
    for power_fails_at in 0..=counted.operations() {
        let faulty = torn.copy_with(Faults { power_fails_at: Some(power_fails_at), ..Faults::default() });
        let _ = open_with(&faulty.as_disk(), small());
        for left in [Left::Nothing, Left::Everything, Left::Some(3), Left::Some(4)] {
            assert_eq!(found(&faulty.after_power_cut(left)), expected, "at {power_fails_at}, {left:?}");
        }
    }
}

#[test]
fn a_skipped_fsync_is_caught() {
    assert!(!cut_everywhere(Planted::NoFsync).1.is_empty());
}

#[test]
fn a_callback_before_the_fsync_is_caught() {
    assert!(!cut_everywhere(Planted::CallbackBeforeFsync).1.is_empty());
}

#[test]
fn a_vote_that_is_written_after_the_entries_that_follow_it_is_caught() {
    let lost = cut_everywhere(Planted::VoteAfterAppend).1;
    assert!(lost.iter().any(|lost| lost.contains("vote: Some(VoteRecord { term: 1")), "{lost:?}");
}
