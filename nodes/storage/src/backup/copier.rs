//! Copies files into an unfinished backup, hard-linking to the previous backup where possible.

use super::files::{self, files_below};
use super::listing::{SourceFile, list_one_moment, open_as_listed};
use super::{ARCHIVE, Backup, BackupError, Digests, ReportProgress};
use crate::config::StorageConfig;
use crate::disk::OsDisk;
use crate::error::StorageError;
use crate::files::remove_if_there;
use crate::retention::{MANIFEST_FILE, Manifest};
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

/// The maximum number of restarts because the node removed a file. Each attempt keeps what earlier ones copied.
const ATTEMPTS_MAX: usize = 20;
/// Each backup re-verifies about this many bytes of the previous one, or 1/[`SHARES_MAX`] of it if that is more.
const VERIFIED_BYTES: u64 = 64 * 1024 * 1024;
const SHARES_MAX: u64 = 256;

/// The backup before this one.
pub(super) struct Previous {
    backup: Backup,
    /// Its files by their digests.
    names: BTreeMap<String, PathBuf>,
    /// The digests of the files that must be read before they are shared.
    unverified: BTreeSet<String>,
}

impl Previous {
    /// `number` is the number of the new backup. Any [`SHARES_MAX`] consecutive backups together verify every file.
    pub fn new(backup: Backup, number: u64, suspects: &BTreeSet<PathBuf>) -> Self {
        let shares = backup.summary.bytes.div_ceil(VERIFIED_BYTES).next_power_of_two().min(SHARES_MAX);
        let is_due = |digest: &str| {
            let first_byte = digest.get(..2).and_then(|hex| u64::from_str_radix(hex, 16).ok());
            first_byte.is_none_or(|byte| byte % shares == number % shares)
        };
        let due = backup.digests.iter().filter(|(name, digest)| suspects.contains(*name) || is_due(digest));
        let unverified = due.map(|(_, digest)| digest.clone()).collect();
        let names = backup.digests.iter().map(|(name, digest)| (digest.clone(), name.clone())).collect();
        Previous { backup, names, unverified }
    }
}

#[derive(Default)]
pub(super) struct Copier {
    pub dir: PathBuf,
    pub previous: Option<Previous>,
    pub digests: Digests,
    /// The files that no earlier backup has checked.
    pub copied: BTreeSet<PathBuf>,
    pub copied_bytes: u64,
    /// The files that were copied because the previous backup's are damaged.
    pub replaced: BTreeSet<PathBuf>,
}

impl Copier {
    /// Copies a consistent set of files.
    pub fn copy_one_moment(
        &mut self,
        config: &StorageConfig,
        progress: ReportProgress<'_>,
    ) -> Result<(), BackupError> {
        'attempts: for _ in 0..ATTEMPTS_MAX {
            let Some(listed) = list_one_moment(config)? else { continue };
            let archived = archived_digests(&listed)?;
            let (mut done, total) = (0, listed.iter().map(|file| file.metadata.len()).sum());
            let (mut digests, mut first_with) = (Digests::new(), BTreeMap::<String, PathBuf>::new());
            for file in &listed {
                let expected = archived.get(&file.name);
                // A segment in the log and its copy in the archive are stored once.
                let twin = expected.and_then(|digest| first_with.get(digest));
                let added = match twin {
                    Some(twin) if files::link(&self.dir.join(twin), &self.dir.join(&file.name))? => {
                        expected.cloned()
                    }
                    Some(_) | None => self.add(file, expected)?,
                };
                let Some(digest) = added else {
                    match file.defines_the_log() || file.only_grows() {
                        true => continue 'attempts,
                        false => continue,
                    }
                };
                if expected.is_some_and(|expected| *expected != digest) {
                    return Err(BackupError::DamagedArchive { file: file.path.clone() });
                }
                first_with.entry(digest.clone()).or_insert_with(|| file.name.clone());
                digests.insert(file.name.clone(), digest);
                done += file.metadata.len();
                progress(done, total);
            }
            self.digests = digests;
            return Ok(self.remove_others().map(drop)?);
        }
        Err(BackupError::KeepsChanging)
    }

    /// Puts a file into the backup, and returns its digest. `None` if it is gone, or no longer the one that was listed.
    fn add(&mut self, file: &SourceFile, expected: Option<&String>) -> Result<Option<String>, StorageError> {
        let to = self.dir.join(&file.name);
        if let Some(digest) = self.share(file, expected, &to)? {
            return Ok(Some(digest));
        }
        let kept = match self.digests.get(&file.name) {
            _ if !file.has_copy_at(&to) => None,
            Some(digest) => Some(digest.clone()),
            // An interrupted run left this file, which may be a link to a damaged file.
            None => files::digest_of(&to)
                .ok()
                .filter(|left| files::digest_of(&file.path).is_ok_and(|it| it == *left))
                .map(|it| it.0),
        };
        let digest = match kept {
            Some(digest) => digest,
            None => {
                let Some((source, metadata)) = open_as_listed(file)? else { return Ok(None) };
                self.copied_bytes += metadata.len();
                files::copy(&source, &metadata, &to)?
            }
        };
        self.copied.insert(file.name.clone());
        self.digests.insert(file.name.clone(), digest.clone());
        Ok(Some(digest))
    }

    /// Links the previous backup's copy, if it has an intact one.
    fn share(
        &mut self,
        file: &SourceFile,
        expected: Option<&String>,
        to: &Path,
    ) -> Result<Option<String>, StorageError> {
        let Some(Previous { backup, names, unverified }) = &self.previous else { return Ok(None) };
        let name = match expected {
            Some(digest) => names.get(digest),
            None => Some(&file.name),
        };
        let Some((name, digest)) = name.and_then(|name| backup.digests.get_key_value(name)) else {
            return Ok(None);
        };
        let copy = backup.dir.join(name);
        let is_unchanged = match expected {
            Some(_) => copy.metadata().is_ok_and(|copy| copy.len() == file.metadata.len()),
            None => file.has_copy_at(&copy),
        };
        // Archived segments never change, so a copy of another length is damaged.
        let must_verify = unverified.contains(digest) || expected.is_some() && !is_unchanged;
        if must_verify && !backup.is_intact(name) {
            self.replaced.insert(file.name.clone());
            return Ok(None);
        }
        Ok(((is_unchanged || expected.is_some()) && files::link(&copy, to)?).then(|| digest.clone()))
    }

    /// Removes what earlier attempts left, and returns the bytes of the rest.
    pub fn remove_others(&self) -> Result<u64, StorageError> {
        let mut bytes = 0;
        for (path, metadata) in files_below(&self.dir)? {
            match path.strip_prefix(&self.dir).is_ok_and(|name| self.digests.contains_key(name)) {
                true => bytes += metadata.len(),
                false => remove_if_there(&OsDisk, &path)?,
            }
        }
        Ok(bytes)
    }
}

/// The digests that the archive's manifests give for its segments.
fn archived_digests(listed: &[SourceFile]) -> Result<Digests, StorageError> {
    let mut digests = Digests::new();
    for file in
        listed.iter().filter(|file| file.name.starts_with(ARCHIVE) && file.name.ends_with(MANIFEST_FILE))
    {
        let manifest = Manifest::read(&OsDisk, file.path.parent().unwrap_or(Path::new("")))?;
        let lines = manifest.iter().flat_map(Manifest::lines);
        digests.extend(lines.map(|line| (file.name.with_file_name(&line.file), line.sha256.clone())));
    }
    Ok(digests)
}
