//! Tests that a bootstrap file initializes an empty log once, with a power cut at any step. An empty log without one
//! counts as wiped, and is refused.

use crate::support::mem_disk::{Faults, Left, MemDisk};
use crate::support::peer::{committed, repair};
use crate::support::{
    CLUSTER, LOG_DIR, NODE, all, append, at, entry, open_with, options, segment, vote, wait,
};
use events::ids::{ClusterId, Generation};
use events::log::keys::KeyEncryptionKey;
use events::log::segment::{HEADER_BYTES, SealedHeader};
use nodes_storage::bootstrap::{BIRTH_FILE, BootstrapFile, EmptyLogPolicy};
use nodes_storage::error::{CorruptionKind, StorageError};
use nodes_storage::log::{DurableLog, LogOptions};
use platform::entropy::OsEntropy;
use std::path::{Path, PathBuf};

const DATA: &str = "/data";

fn birth() -> BootstrapFile {
    BootstrapFile::fresh(CLUSTER, NODE, Generation(1), &OsEntropy)
}

fn birth_path() -> PathBuf {
    Path::new(DATA).join(BIRTH_FILE)
}

/// A disk as `muster cluster init` leaves it for a node.
fn laid_out(birth: &BootstrapFile) -> MemDisk {
    let disk = MemDisk::default();
    birth.write_to(&disk, Path::new(DATA)).unwrap();
    disk.after_power_cut(Left::Nothing)
}

fn born() -> LogOptions {
    LogOptions { beginning: EmptyLogPolicy::BootstrapFile(birth_path()), ..options(Path::new(LOG_DIR)) }
}

fn open(disk: &MemDisk) -> Result<DurableLog, StorageError> {
    open_with(&disk.as_disk(), born())
}

/// A node's first start, as far as the power lasts.
fn first_start(disk: &MemDisk) -> Result<(), StorageError> {
    let log = open(disk)?;
    wait(|done| log.save_vote(vote(3, 1), done))?;
    append(&log, &[entry(3, 0)])
}

const LEFTS: [Left; 6] =
    [Left::Nothing, Left::Everything, Left::Some(1), Left::Some(2), Left::Some(3), Left::Some(4)];

#[test]
fn an_empty_log_without_a_bootstrap_file_is_refused_with_advice() {
    let disk = MemDisk::default();
    let refused = open(&disk).err().unwrap().to_string();
    for expected in ["/data/birth.json", "node 1", "permanently lost", "muster cluster init"] {
        assert!(refused.contains(expected), "{expected} in: {refused}");
    }
    assert!(disk.files().is_empty(), "and nothing was begun");
}

#[test]
fn a_bootstrap_file_starts_only_one_log_and_a_wiped_log_is_refused() {
    let disk = laid_out(&birth());
    first_start(&disk).unwrap();
    assert!(!disk.files().contains(&birth_path()), "the log carries it now");
    assert_eq!(all(&open(&disk).unwrap()), [entry(3, 0)], "a restart needs none");
    for path in disk.files() {
        disk.lose(&path);
    }
    std::assert_matches!(open(&disk).err(), Some(StorageError::NoBootstrapFile { node: 1, .. }));
}

#[test]
fn bootstrap_survives_a_power_cut_at_any_point_and_keeps_acknowledged_writes() {
    let whole = laid_out(&birth());
    first_start(&whole).unwrap();
    let operations = whole.operations();
    assert!(operations > 5);
    let laid_out = laid_out(&birth());
    for first in 0..=operations {
        for left in LEFTS {
            let disk = laid_out.copy_with(Faults { power_fails_at: Some(first), ..Faults::default() });
            let acknowledged = first_start(&disk).is_ok();
            let after_first = disk.after_power_cut(left);
            for second in 0..=operations {
                let disk =
                    after_first.copy_with(Faults { power_fails_at: Some(second), ..Faults::default() });
                drop(open(&disk));
                let disk = disk.after_power_cut(left);
                let log = open(&disk).unwrap_or_else(|error| panic!("{first}, {second}, {left:?}: {error}"));
                assert!(!acknowledged || all(&log) == [entry(3, 0)], "{first}, {second}, {left:?}");
                assert!(!disk.files().contains(&birth_path()), "{first}, {second}, {left:?}");
            }
        }
    }
}

#[test]
fn bootstrap_survives_any_single_io_failure_and_keeps_acknowledged_writes() {
    let laid_out = laid_out(&birth());
    let counted = laid_out.copy();
    first_start(&counted).unwrap();
    for faults in counted.single_faults() {
        let disk = laid_out.copy_with(faults);
        let acknowledged = first_start(&disk).is_ok();
        for disk in LEFTS.into_iter().map(|left| disk.after_power_cut(left)).chain([disk.copy()]) {
            let log = open(&disk).unwrap_or_else(|error| panic!("{faults:?}: {error}"));
            assert!(!acknowledged || all(&log) == [entry(3, 0)], "{faults:?}");
            assert!(!disk.files().contains(&birth_path()), "{faults:?}");
        }
    }
}

#[test]
fn starts_that_write_no_record_keep_the_bootstrap_segment() {
    let disk = laid_out(&birth());
    for _ in 0..3 {
        open(&disk).unwrap().close().unwrap();
    }
    let segments = disk.files().into_iter().filter(|path| path.extension().is_some_and(|end| end == "log"));
    assert_eq!(segments.count(), 2, "the first one carries the birth, the last one is this open's");
}

#[test]
fn a_bootstrap_file_is_written_atomically_across_a_power_cut() {
    let (birth, whole) = (birth(), MemDisk::default());
    birth.write_to(&whole, Path::new(DATA)).unwrap();
    for power_fails_at in 0..=whole.operations() {
        let disk = MemDisk::with(Faults { power_fails_at: Some(power_fails_at), ..Faults::default() });
        let laid = birth.write_to(&disk, Path::new(DATA)).is_ok();
        for left in LEFTS {
            let disk = disk.after_power_cut(left);
            match open(&disk) {
                Ok(_) => {}
                Err(StorageError::NoBootstrapFile { .. }) => assert!(!laid, "it was durable: {left:?}"),
                Err(other) => panic!("{power_fails_at}, {left:?}: {other}"),
            }
        }
    }
}

#[test]
fn a_bootstrap_file_of_another_cluster_node_or_incarnation_is_refused_with_a_specific_error() {
    let mine = birth();
    let other = ClusterId::from_bytes([9; 16]);
    let refused = |birth: &BootstrapFile| open(&laid_out(birth)).err();
    std::assert_matches!(
        refused(&BootstrapFile { cluster: other, ..mine.clone() }),
        Some(StorageError::OtherCluster { .. })
    );
    std::assert_matches!(
        refused(&BootstrapFile { node: 2, ..mine.clone() }),
        Some(StorageError::OtherNode { .. })
    );

    let disk = laid_out(&mine);
    first_start(&disk).unwrap();
    birth().write_to(&disk, Path::new(DATA)).unwrap();
    std::assert_matches!(open(&disk).err(), Some(StorageError::OtherBootstrapFile { .. }));

    let disk = MemDisk::default();
    disk.put(&birth_path(), b"{ \"cluster\": 1 }".to_vec());
    let error = open(&disk).err().unwrap().to_string();
    assert!(error.contains("birth.json") && error.contains("malformed"), "{error}");
}

#[test]
fn a_bootstrap_file_is_never_overwritten() {
    let disk = laid_out(&birth());
    let before = disk.bytes(&birth_path());
    birth().write_to(&disk, Path::new(DATA)).unwrap_err();
    assert_eq!(disk.bytes(&birth_path()), before);
}

#[test]
fn a_segment_from_another_incarnation_of_the_same_node_is_corruption() {
    let (one, two) = (laid_out(&birth()), laid_out(&birth()));
    for disk in [&one, &two] {
        first_start(disk).unwrap();
        open(disk).unwrap().close().unwrap();
        append(&open(disk).unwrap(), &[entry(3, 1)]).unwrap();
    }
    let last =
        one.files().into_iter().rfind(|path| path.extension().is_some_and(|end| end == "log")).unwrap();
    assert_ne!(last, segment(1));
    one.put(&last, two.bytes(&last));
    let error = open(&one).err().unwrap().to_string();
    assert!(error.contains("different bootstrap file"), "{error}");
}

/// A node that was never restarted after bootstrap, so one segment holds all acknowledged writes.
fn young(birth: &BootstrapFile) -> MemDisk {
    let disk = laid_out(birth);
    let log = open(&disk).unwrap();
    wait(|done| log.save_vote(vote(3, 1), done)).unwrap();
    for index in 0..6 {
        append(&log, &[entry(3, index)]).unwrap();
        log.save_committed(at(3, index)).unwrap();
    }
    drop(log);
    disk
}

fn mark_of(disk: &MemDisk) -> u64 {
    SealedHeader::parse(&disk.bytes(&segment(1))).unwrap().claims().birth
}

#[test]
fn a_bit_flip_in_the_only_header_is_repairable_because_the_note_file_also_has_the_mark() {
    let birth = birth();
    let whole = young(&birth);
    let peer = committed(&whole);
    assert_eq!((mark_of(&whole), peer.len()), (birth.mark(), 6));
    for flipped in 0..HEADER_BYTES {
        let disk = whole.copy();
        disk.tamper(&segment(1), |bytes| bytes[flipped] ^= 1);
        assert!(matches!(open(&disk), Err(StorageError::Corrupt(_))), "{flipped}");
        repair(&disk, &peer, Some(3));
        let log = open(&disk).unwrap_or_else(|error| panic!("{flipped}: {error}"));
        assert_eq!(all(&log), peer, "{flipped}");
        assert!(log.standing().vote.unwrap().term > 3, "{flipped}: for whom its vote was is sealed");
        assert_eq!(mark_of(&disk), birth.mark(), "{flipped}");
    }
}

#[test]
fn a_note_file_from_an_older_version_has_no_mark_and_is_read_as_before() {
    let birth = birth();
    let disk = young(&birth);
    let text = b"{\n  \"segment\": 1,\n  \"generation\": 1\n}";
    let key = KeyEncryptionKey::new(1, [42; 32]);
    let tag = key.authenticate(&[b"newest.json", CLUSTER.as_bytes(), &NODE.to_le_bytes(), text]);
    let tag: String = tag.iter().map(|byte| format!("{byte:02x}")).collect();
    let proof =
        format!("{{\"sealed\":{{\"cluster\":\"{CLUSTER}\",\"node\":{NODE},\"key\":1,\"tag\":\"{tag}\"}}}}\n");
    disk.put(&note_path(), [&text[..], b"\n", proof.as_bytes()].concat());
    let gone = disk.copy();
    gone.lose(&segment(1));
    assert!(matches!(open(&gone), Err(StorageError::Corrupt(_))), "it is believed");
    assert_eq!(all(&open(&disk).unwrap()).len(), 6);
    let note = String::from_utf8(disk.bytes(&note_path())).unwrap();
    assert!(note.contains(&format!("\"birth\": {}", birth.mark())), "{note}");
}

#[test]
fn a_lone_segment_from_another_incarnation_is_not_accepted() {
    let birth = birth();
    let (mine, other) = (young(&birth), young(&self::birth()));
    let peer = committed(&mine);
    mine.put(&segment(1), other.bytes(&segment(1)));
    let Err(StorageError::Corrupt(damage)) = open(&mine) else { panic!("another life was believed") };
    assert_eq!((damage.path, damage.what), (segment(1), CorruptionKind::OtherBootstrap));
    repair(&mine, &peer, Some(3));
    let log = open(&mine).unwrap();
    assert_eq!(all(&log), peer);
    assert!(log.standing().vote.unwrap().term > 3, "what this life voted is not known");
}

fn note_path() -> PathBuf {
    Path::new(LOG_DIR).join("newest.json")
}
