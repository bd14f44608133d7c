//! Takes a backup beside a running node, which is not asked and not stopped.
//!
//! The copy is what a power cut at one moment would leave. Segments only grow, so their lengths at that moment are enough.
//! The files that say which segments and which snapshot count are replaced now and then. So the folders are listed until
//! these files are the same before and after, and the copy begins again if one is gone when its turn comes.

use super::files::{self, files_below};
use super::{
    Backup, BackupError, BackupSummary, DATA, DIGESTS_FILE, Digests, RESTORED_FILE, RESTORING_FILE,
    ReportProgress, SUMMARY_FILE, UNFINISHED_FOLDER, folder_of_node, newest_in, owner, sources,
};
use crate::config::NodeConfig;
use crate::entropy::OsEntropy;
use crate::storage::disk::{Disk, OsDisk};
use crate::storage::error::{CorruptionKind, StorageError};
use crate::storage::files::remove_if_there;
use crate::storage::gaps::BACKFILL_FOLDER;
use crate::storage::log_reader::LogReader;
use crate::storage::snapshot_file::{SnapshotFiles, SnapshotOptions};
use crate::storage::{LOG_FOLDER, SNAPSHOT_FOLDER, json_file, segment_number_of};
use events::ids::LogIndex;
use events::log::keys::SegmentKeys;
use events::time::Timestamp;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::{File, Metadata};
use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// How often the copy begins again. Each attempt keeps what the earlier ones copied.
const ATTEMPTS_MAX: usize = 20;

/// A backup that was just taken.
pub struct NewBackup {
    pub backup: Backup,
    /// The others are shared with the backup before it.
    pub copied_bytes: u64,
}

/// Takes a backup into a new folder below `to`. No earlier backup is changed.
pub fn take(
    config: &NodeConfig,
    keys: &SegmentKeys,
    to: &Path,
    now: Timestamp,
    progress: ReportProgress<'_>,
) -> Result<NewBackup, BackupError> {
    let parent = folder_of_node(to, config);
    check_places(config, to, &parent)?;
    OsDisk.create_dir(&parent).map_err(StorageError::io("creating", &parent))?;
    let _lock = OsDisk.lock(&parent.join("lock")).map_err(|error| match error.kind() {
        ErrorKind::WouldBlock => BackupError::Busy { dir: parent.clone() },
        _ => StorageError::io("locking", &parent)(error).into(),
    })?;
    let newest = newest_in(&parent)?;
    let previous = match newest.as_ref().map(|(_, dir)| Backup::open(dir, config, keys)) {
        Some(Err(error @ (BackupError::OtherCluster { .. } | BackupError::OtherNode { .. }))) => {
            return Err(error);
        }
        // Nothing is shared with a damaged backup, or with one whose key was retired.
        opened => opened.and_then(Result::ok),
    };
    let dir = parent.join(UNFINISHED_FOLDER);
    let mut copier =
        Copier { dir, previous, digests: Digests::new(), copied: BTreeSet::new(), copied_bytes: 0 };
    let bytes = copier.copy_one_moment(config, progress)?;
    let last_index = copier.check(config, keys).map_err(BackupError::FailedCheck)?;
    let digests_sha256 = copier.write_digests()?;
    let (cluster, node) = (config.cluster, config.node);
    let summary = BackupSummary { cluster, node, taken_at: now, last_index, bytes, digests_sha256 };
    json_file::persist_sealed(&OsDisk, &copier.dir.join(SUMMARY_FILE), &summary, &owner(config, keys))?;

    let time: String =
        now.to_string().chars().take_while(|c| !".Z".contains(*c)).filter(|c| *c != ':').collect();
    let dir = parent.join(format!("{:06}-{time}Z", newest.map_or(1, |(number, _)| number + 1)));
    std::fs::rename(&copier.dir, &dir).map_err(StorageError::io("renaming to", &dir))?;
    files::sync_folders(to, std::slice::from_ref(&dir))?;
    Ok(NewBackup {
        backup: Backup { dir, summary, digests: copier.digests },
        copied_bytes: copier.copied_bytes,
    })
}

fn check_places(config: &NodeConfig, to: &Path, parent: &Path) -> Result<(), BackupError> {
    let data = &config.data_directory;
    let log = files::entries_of(&data.join(LOG_FOLDER))?;
    if data.join(RESTORING_FILE).exists() || !log.iter().any(|file| segment_number_of(file).is_some()) {
        return Err(BackupError::NoLog { dir: data.clone() });
    }
    let parent = std::path::absolute(parent).map_err(StorageError::io("finding", parent))?;
    let existing = parent.ancestors().find_map(|dir| dir.canonicalize().ok()).unwrap_or_default();
    let is_around = |dir: &PathBuf| dir.canonicalize().is_ok_and(|dir| existing.starts_with(dir));
    match sources(config).into_iter().map(|(_, dir)| dir).find(is_around) {
        Some(source_dir) => Err(BackupError::InsideSource { to: to.to_owned(), source_dir }),
        None => Ok(()),
    }
}

/// A file of the node, as it was when it was listed.
struct SourceFile {
    path: PathBuf,
    /// Its path within the backup.
    name: PathBuf,
    metadata: Metadata,
}

impl SourceFile {
    fn has_extension(&self, extension: &str) -> bool {
        self.name.extension() == Some(extension.as_ref())
    }

    fn is_in(&self, folder: &str) -> bool {
        self.name.parent() == Some(&Path::new(DATA).join(folder))
    }

    /// Whether it says which segments count, or is the snapshot that the log continues.
    fn defines_the_log(&self) -> bool {
        let is_beside_segments = self.is_in(LOG_FOLDER) || self.is_in(BACKFILL_FOLDER);
        (is_beside_segments && self.has_extension("json")) || self.is_in(SNAPSHOT_FOLDER)
    }

    fn only_grows(&self) -> bool {
        segment_number_of(&self.name).is_some() || self.has_extension("jsonl")
    }

    /// Small files may be replaced twice within one tick of the clock, so they are always copied.
    fn has_copy_at(&self, copy: &Path) -> bool {
        let is_equal =
            |copy: Metadata| copy.len() == self.metadata.len() && version(&copy) == version(&self.metadata);
        !self.has_extension("json") && copy.metadata().is_ok_and(is_equal)
    }
}

fn version(metadata: &Metadata) -> (i64, i64) {
    (metadata.mtime(), metadata.mtime_nsec())
}

/// The files of one folder that a restored node needs: no temporary ones, and the newest snapshot only.
fn list(name: &str, dir: &Path) -> Result<Vec<SourceFile>, StorageError> {
    let source = |(path, metadata): (PathBuf, Metadata)| {
        Some(SourceFile { name: Path::new(name).join(path.strip_prefix(dir).ok()?), path, metadata })
    };
    let mut found: Vec<SourceFile> = files_below(dir)?.into_iter().filter_map(source).collect();
    let snapshots = found.iter().filter(|file| file.is_in(SNAPSHOT_FOLDER) && file.has_extension("snap"));
    let newest = snapshots.map(|file| file.name.clone()).max();
    found.retain(|file| match file.is_in(SNAPSHOT_FOLDER) {
        true => Some(&file.name) == newest.as_ref(),
        false => !file.has_extension("tmp") && !file.name.ends_with(RESTORED_FILE),
    });
    Ok(found)
}

/// The files at one moment, those that are replaced soonest first. `None` if the node replaced one meanwhile.
fn list_one_moment(config: &NodeConfig) -> Result<Option<Vec<SourceFile>>, StorageError> {
    let defining = |files: &[SourceFile]| -> BTreeMap<PathBuf, (u64, (i64, i64))> {
        let files = files.iter().filter(|file| file.defines_the_log());
        files.map(|file| (file.name.clone(), (file.metadata.ino(), version(&file.metadata)))).collect()
    };
    let before = list(DATA, &config.data_directory)?;
    let mut found = Vec::new();
    for (name, dir) in sources(config) {
        found.extend(list(name, &dir)?);
    }
    let after = list(DATA, &config.data_directory)?;
    found.sort_by_cached_key(|file| {
        (
            !file.has_extension("json"),
            !file.defines_the_log(),
            !file.name.starts_with(DATA),
            file.name.clone(),
        )
    });
    Ok((defining(&before) == defining(&after) && defining(&found) == defining(&after)).then_some(found))
}

/// Fills the folder of an unfinished backup.
struct Copier {
    dir: PathBuf,
    previous: Option<Backup>,
    digests: Digests,
    /// The files that no earlier backup has checked.
    copied: BTreeSet<PathBuf>,
    copied_bytes: u64,
}

impl Copier {
    /// Returns the bytes of all files.
    fn copy_one_moment(
        &mut self,
        config: &NodeConfig,
        progress: ReportProgress<'_>,
    ) -> Result<u64, BackupError> {
        'attempts: for _ in 0..ATTEMPTS_MAX {
            let Some(listed) = list_one_moment(config)? else { continue };
            let (mut done, total) = (0, listed.iter().map(|file| file.metadata.len()).sum());
            let (mut digests, mut first_with) = (Digests::new(), BTreeMap::<String, PathBuf>::new());
            for file in &listed {
                let Some(digest) = self.add(file)? else {
                    match file.defines_the_log() || file.only_grows() {
                        true => continue 'attempts,
                        false => continue,
                    }
                };
                // A segment in the log and its copy in the archive are stored once.
                let first = first_with.entry(digest.clone()).or_insert_with(|| file.name.clone());
                if *first != file.name && self.copied.contains(&file.name) {
                    files::link(&self.dir.join(first), &self.dir.join(&file.name))?;
                }
                digests.insert(file.name.clone(), digest);
                done += file.metadata.len();
                progress(done, total);
            }
            self.digests = digests;
            return Ok(self.remove_others()?);
        }
        Err(BackupError::KeepsChanging)
    }

    /// Puts a file into the backup, and returns its digest. `None` if it is gone, or no longer the one that was listed.
    fn add(&mut self, file: &SourceFile) -> Result<Option<String>, StorageError> {
        let to = self.dir.join(&file.name);
        if let Some(previous) = &self.previous
            && let Some(digest) = previous.digests.get(&file.name)
            && file.has_copy_at(&previous.dir.join(&file.name))
            && files::link(&previous.dir.join(&file.name), &to)?
        {
            return Ok(Some(digest.clone()));
        }
        let digest = match (file.has_copy_at(&to), self.digests.get(&file.name)) {
            (true, Some(digest)) => digest.clone(),
            (true, None) => files::digest_of(&to)?.0,
            (false, _) => {
                let Some((source, metadata)) = open_as_listed(file)? else { return Ok(None) };
                self.copied_bytes += metadata.len();
                files::copy(&source, &metadata, &to)?
            }
        };
        self.copied.insert(file.name.clone());
        self.digests.insert(file.name.clone(), digest.clone());
        Ok(Some(digest))
    }

    /// Removes what earlier attempts left, and returns the bytes of the rest.
    fn remove_others(&self) -> Result<u64, StorageError> {
        let mut bytes = 0;
        for (path, metadata) in files_below(&self.dir)? {
            match path.strip_prefix(&self.dir).is_ok_and(|name| self.digests.contains_key(name)) {
                true => bytes += metadata.len(),
                false => remove_if_there(&OsDisk, &path)?,
            }
        }
        Ok(bytes)
    }

    /// Decrypts the snapshot and the segments that are new in the copy, and returns its last committed entry.
    fn check(&self, config: &NodeConfig, keys: &SegmentKeys) -> Result<LogIndex, StorageError> {
        let (log, snapshots) = (Path::new(DATA).join(LOG_FOLDER), Path::new(DATA).join(SNAPSHOT_FOLDER));
        let names = || self.digests.keys();
        if let Some(name) = names().find(|name| name.starts_with(&snapshots) && self.copied.contains(*name)) {
            let (dir, cluster, node) = (self.dir.join(&snapshots), config.cluster, config.node);
            let options = SnapshotOptions { dir, cluster, node, keys: keys.clone(), reserve_bytes: 0 };
            if SnapshotFiles::open(Arc::new(OsDisk), Arc::new(OsEntropy), options)?.check_all(|| true)? > 0 {
                return Err(StorageError::corrupt(&self.dir.join(name), 0, CorruptionKind::SnapshotPart));
            }
        }
        let segments =
            || names().filter(|name| name.parent() == Some(&log) && segment_number_of(name).is_some());
        let first = segments().find(|name| self.copied.contains(*name)).or(segments().next_back());
        let reader = LogReader::open(Arc::new(OsDisk), self.dir.join(&log), keys.clone())?;
        let first = first.and_then(|name| segment_number_of(name)).unwrap_or(1);
        let mut reader = reader.of_cluster(config.cluster).checking_end().beginning_with(first);
        reader.by_ref().try_for_each(|history| history.map(drop))?;
        let report = reader.report().standing;
        Ok(report.committed.max(report.floor).map_or(0, |position| position.index))
    }

    /// Makes all names durable, and returns the digest of the list.
    fn write_digests(&self) -> Result<String, StorageError> {
        let lines = self.digests.iter().map(|(name, digest)| format!("{digest}  {}\n", name.display()));
        let path = self.dir.join(DIGESTS_FILE);
        let file = OsDisk.create_new(&path).map_err(StorageError::io("creating", &path))?;
        file.write_at(0, lines.collect::<String>().as_bytes()).map_err(StorageError::write(&path, 0))?;
        file.sync_data().map_err(StorageError::io("syncing", &path))?;
        let names: Vec<PathBuf> = self.digests.keys().map(|name| self.dir.join(name)).collect();
        files::sync_folders(&self.dir, &names)?;
        Ok(files::digest_of(&path)?.0)
    }
}

/// Opens a file. Of one that only grows, the bytes at the listed moment count. Files that the log does not depend on are
/// taken as they are now.
fn open_as_listed(file: &SourceFile) -> Result<Option<(File, Metadata)>, StorageError> {
    let (source, now) = match File::open(&file.path).and_then(|source| Ok((source.metadata()?, source))) {
        Ok((now, source)) => (source, now),
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(StorageError::io("opening", &file.path)(error)),
    };
    let listed = &file.metadata;
    let is_as_listed = match (file.only_grows(), file.defines_the_log()) {
        (true, _) => now.len() >= listed.len(),
        (false, true) => version(&now) == version(listed),
        (false, false) => return Ok(Some((source, now))),
    };
    Ok((is_as_listed && now.ino() == listed.ino()).then(|| (source, listed.clone())))
}
