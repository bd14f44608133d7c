//! Proofs come from the index of the tree and one segment, and are right whatever happened to the index.

use crate::support::life::small;
use crate::support::mem_disk::MemDisk;
use crate::support::{CLUSTER, LOG_DIR, append, at, keys, open_with};
use events::batch::{Batch, BatchId, stamped};
use events::identity::key::SigningKey;
use events::ids::{ClusterId, Generation};
use events::keyring::Keyring;
use events::log::checkpoint::Checkpoint;
use events::log::keys::{KeyEncryptionKey, SegmentKeys};
use events::log::leaf::entry_leaf_hash;
use events::log::merkle::Frontier;
use events::log::prover::ProofRequest::{self, Entry, Growth, Item};
use events::log::record::EntryBody;
use events::time::Timestamp;
use events::vocabulary::Tick;
use nodes_storage::log::LogOptions;
use nodes_storage::log_reader::{History, LogReader};
use nodes_storage::node_history::NodeHistory;
use nodes_storage::tree_index::{IndexWriter, LogTree, TreeIndex};
use nodes_storage::view::LogEntry;
use platform::entropy::{EntropyRng, OsEntropy};
use platform::shared_keyring::SharedKeyring;
use std::collections::BTreeMap;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// A log, and the tree of each of its sizes.
#[derive(Clone)]
struct Log {
    disk: MemDisk,
    trees: Vec<Frontier>,
    index: TreeIndex,
}

fn key() -> SigningKey {
    SigningKey::from_bytes(&[3; 48]).unwrap()
}

impl Log {
    fn new(entries: u64, options: LogOptions) -> Log {
        let (disk, dirs) = (MemDisk::default(), vec!["/data".into(), "/archive".into()]);
        let index = TreeIndex {
            disk: disk.as_disk(),
            dirs,
            cluster: CLUSTER,
            keys: keys(),
            keyring: SharedKeyring::new(Keyring::generate(&mut EntropyRng(&OsEntropy), CLUSTER)),
        };
        let mut log = Log { disk, trees: vec![Frontier::default()], index };
        log.write(entries, 1, options);
        log
    }

    fn indexed(entries: u64) -> Log {
        let log = Log::new(entries, small());
        log.update();
        log
    }

    /// Entries that differ with `boot`.
    fn write(&mut self, entries: u64, boot: u64, options: LogOptions) {
        let log = open_with(&self.disk.as_disk(), options).unwrap();
        for index in self.size()..self.size() + entries {
            let mut batch = Batch::new(BatchId { node: 1, boot, counter: index });
            batch.push(&Tick {}.into()).unwrap();
            let body = match index % 7 {
                0 => EntryBody::Blank,
                _ => {
                    EntryBody::Batch(stamped(Timestamp::from_millis(index), &batch.encode().unwrap()).into())
                }
            };
            let mut tree = self.trees[index as usize].clone();
            tree.push(entry_leaf_hash(1, &body).unwrap());
            self.trees.push(tree);
            append(&log, &[LogEntry { at: at(1, index), body }]).unwrap();
            log.save_committed(at(1, index)).unwrap();
        }
    }

    fn size(&self) -> u64 {
        self.trees.len() as u64 - 1
    }

    fn copy(&self) -> Log {
        let disk = self.disk.copy();
        Log {
            index: TreeIndex { disk: disk.as_disk(), ..self.index.clone() },
            disk,
            trees: self.trees.clone(),
        }
    }

    fn history(&self) -> NodeHistory {
        NodeHistory::new(self.disk.as_disk(), vec![LOG_DIR.into()], self.index.keys.clone())
    }

    /// What a node does after its start.
    fn update(&self) -> IndexWriter {
        let source = (self.history(), self.size());
        let opened = IndexWriter::open(self.index.clone(), Arc::new(OsEntropy), source, &mut || true);
        let mut writer = opened.unwrap().unwrap();
        writer.extend(&mut self.history(), self.size(), &mut || true).unwrap();
        writer.follow(self.trees.last().unwrap().clone(), Generation(1));
        writer.fill_holes(&mut self.history(), &mut || true).unwrap();
        writer
    }

    fn head(&self, size: u64) -> Checkpoint {
        Checkpoint {
            cluster: CLUSTER,
            generation: Some(Generation(1)),
            size,
            root: self.trees[size as usize].root(),
        }
    }

    /// Whether there is a proof against the whole log. A wrong one panics.
    fn proves(&self, request: ProofRequest) -> bool {
        let head = self.head(self.size());
        let mut tree = LogTree::open(&self.index, self.history(), self.size());
        let Ok(proof) = tree.prove(request, head, &head.sign(&key())) else { return false };
        let older = if let Growth(size) = request { Some(self.head(size)) } else { None };
        proof.check(&key().public(), older.as_ref()).unwrap();
        true
    }

    fn files(&self, dir: &str) -> Vec<PathBuf> {
        self.disk.files().into_iter().filter(|file| file.parent() == Some(Path::new(dir))).collect()
    }

    /// The same log with only the segments from the first to the last of these entries, and the newest ones.
    fn only(&self, entries: Range<u64>) -> Log {
        let reader = LogReader::open_past_damage(self.disk.as_disk(), LOG_DIR.into(), keys()).unwrap();
        let held = reader.filter_map(|history| match history.unwrap() {
            History::Entry(held) => Some((held.entry.at.index, held.file.to_path_buf())),
            History::Gap { .. } => None,
        });
        let held: BTreeMap<_, _> = held.collect();
        let (needed, newest) = (held.range(entries).map(|(_, file)| file), &held[&(self.size() - 12)]);
        let needed = needed.clone().min().zip(needed.max());
        let is_cold = |file: &PathBuf| {
            file.extension().is_some_and(|it| it == "log")
                && file < newest
                && needed.is_none_or(|(first, last)| file < first || file > last)
        };
        let copy = self.copy();
        self.files(LOG_DIR).into_iter().filter(is_cold).for_each(|file| copy.disk.lose(&file));
        copy
    }

    /// Takes the files in these folders of another log.
    fn put(&self, from: &Log, dirs: &[&str]) {
        dirs.iter()
            .flat_map(|dir| from.files(dir))
            .for_each(|file| self.disk.put(&file, from.disk.bytes(&file)));
    }
}

const BOTH: [&str; 2] = ["/data/tree", "/archive/tree"];

#[test]
fn inclusion_and_consistency_proofs_need_only_their_own_segment_and_the_newest_ones() {
    let log = Log::indexed(45);
    for index in 0..log.size() {
        let cold = log.only(index..index + 1);
        assert!(cold.proves(Entry(index)) && cold.proves(Growth(index + 1)), "{index}");
    }
    assert!(log.only(8..9).proves(Item(8, 0)) && log.proves(Growth(0)));
    assert!(!log.only(20..21).proves(Entry(1)), "its own segment is needed");
}

#[test]
fn a_missing_or_damaged_index_file_gives_no_wrong_proof_and_is_rebuilt() {
    let log = Log::indexed(1500);
    let files = log.files("/data/tree");
    assert!(files.len() > 1, "{files:?}");
    for file in &files {
        let copy = Path::new("/archive/tree").join(file.file_name().unwrap());
        let damaged = log.copy();
        damaged.disk.tamper(file, |bytes| bytes[200] ^= 1);
        let cold = damaged.only(700..701);
        assert!(cold.proves(Entry(700)), "the archive has a copy");
        cold.update();
        cold.disk.lose(&copy);
        assert!(cold.proves(Entry(700)), "the copy replaced it");
        damaged.disk.lose(&copy);
        assert!(damaged.proves(Entry(700)), "from the entries");
        assert_eq!(damaged.update().first_hole(), None);
        assert!(damaged.only(700..701).proves(Entry(700)));
    }
}

#[test]
fn after_a_restore_the_index_is_truncated_to_the_shared_history() {
    let mut restored = Log::new(30, small());
    let mut ended = restored.copy();
    ended.write(40, 2, small());
    ended.update();
    for more in [0, 20, 40] {
        restored.write(more, 3, small());
        restored.put(&ended, &BOTH);
        let cold = restored.only(15..restored.size());
        assert!(cold.proves(Entry(25)) && cold.proves(Entry(cold.size() - 1)), "{more}");
        assert!(!cold.update().is_contradictory(), "{more}");
        assert!(cold.only(25..26).proves(Entry(25)), "{more}");
    }
}

#[test]
fn an_index_that_cannot_be_compared_with_the_log_is_found_wrong_by_the_applied_tree() {
    let mut log = Log::new(10, small());
    let mut other = log.copy();
    other.write(30, 2, small());
    other.update();
    log.write(30, 3, small());
    log.put(&other, &BOTH);
    log.write(30, 3, small());
    let indexed = LogTree::open(&other.index, other.history(), 40).stored_frontier().size();
    let cold = log.only(indexed..70);
    assert!(!cold.proves(Entry(69)));
    assert!(cold.update().is_contradictory());
}

#[test]
fn another_clusters_index_is_not_used_and_one_under_an_older_key_is() {
    let log = Log::indexed(40);
    let mut stranger = log.only(5..6);
    stranger.index.cluster = ClusterId::from_bytes([8; 16]);
    assert_eq!(LogTree::open(&stranger.index, stranger.history(), 40).stored_frontier().size(), 0);

    let mut rotated = log.copy();
    let newest = KeyEncryptionKey::new(2, [2; 32]);
    rotated.index.keys = SegmentKeys::new(vec![newest, keys().newest().clone()]).unwrap();
    assert!(rotated.only(5..6).proves(Entry(5)));
    rotated.write(20, 1, small());
    rotated.update();
    let with_old_key = TreeIndex { keys: keys(), ..rotated.index.clone() };
    assert_eq!(LogTree::open(&with_old_key, rotated.history(), 60).stored_frontier().size(), 0);
}

#[test]
fn with_segments_in_cold_storage_new_entries_are_provable_and_old_ones_once_files_were_restored() {
    let mut whole = Log::new(40, small());
    let mut log = whole.only(0..0);
    let mut writer = log.update();
    assert_eq!(writer.first_hole(), Some((0, 39)));
    whole.write(30, 1, small());
    log.put(&whole.only(39..70), &[LOG_DIR]);
    log.trees.clone_from(&whole.trees);
    writer.extend(&mut log.history(), 70, &mut || true).unwrap();
    assert!(log.proves(Entry(40)) && log.proves(Growth(41)) && !log.proves(Entry(3)));

    whole.put(&log, &BOTH);
    let writer = whole.update();
    assert!(writer.first_hole().is_none() && !writer.is_contradictory());
    assert!(whole.only(3..4).proves(Entry(3)));
}
