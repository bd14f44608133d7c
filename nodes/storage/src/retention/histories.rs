//! Separates the histories that a restore creates. An archive contains only the history of its log. When the log is
//! restored from a backup, the archive's earlier contents become a separate archive.
//!
//! ```text
//!   node-1/                    segments 1 2 3           4' 5' …   the log's history
//!   node-1/before-restore-1/   segments 1 2 3 4 5 6 7             the history that the restore ended
//! ```
//!
//! Shared segments are hard links, or copies if the file system has no hard links. A directory is complete once it has
//! its manifest, and only then is anything removed from the archive. The next attempt can therefore finish an
//! interrupted one.

use super::Retention;
use super::compare::Survey;
use super::headers::Headers;
use super::manifest::{ArchivedSegment, MANIFEST_FILE, Manifest, PREPARED_FILE, digest_of};
use crate::error::{CorruptionKind, StorageError};
use crate::files::{names_in, remove_if_there};
use crate::gaps::BACKFILL_FOLDER;
use crate::log_reader::{History, LogReader};
use crate::segment_file::{segment_number_of, segment_path};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The name of the directory of an earlier history, before its number.
pub(super) const EARLIER_PREFIX: &str = "before-restore-";
/// Directories of earlier histories are searched at least up to this number, since operators may remove some.
const EARLIER_SOUGHT: u32 = 32;

impl Retention {
    /// Aligns the archive with the log's history, and surveys it again if anything changed.
    pub(super) fn keep_apart(&self, survey: Survey) -> Result<Survey, StorageError> {
        let (mut others, source) = (survey.others(), self.source_of_retired(&survey)?);
        if let Some((_, earlier)) = &source {
            let retired = survey.numbers.range(..=survey.headers.retired);
            others
                .extend(retired.filter(|segment| earlier.find(**segment) != survey.manifest.find(**segment)));
        } else if others.is_empty() {
            return Ok(survey);
        }
        if source.is_none() && self.are_rewritten(&others) {
            self.take_out(&survey, &others, |path| self.rename_aside(path))?;
        } else if !others.is_empty() {
            self.move_to_earlier(&survey, &others)?;
        }
        if let Some((folder, earlier)) = source {
            self.bring_back(&folder, &earlier, survey.headers.retired)?;
        }
        self.survey(survey.headers)
    }

    /// The folders of the histories that restores ended, the oldest first.
    pub fn earlier_histories(&self) -> Result<Vec<PathBuf>, StorageError> {
        Ok(self.earlier_folders()?.0)
    }

    /// The complete folders, and the one for the next history.
    fn earlier_folders(&self) -> Result<(Vec<PathBuf>, PathBuf), StorageError> {
        let folder = |number: u32| self.archive.join(format!("{EARLIER_PREFIX}{number}"));
        let (mut complete, mut next, mut number) = (Vec::new(), 1, 1);
        while number <= EARLIER_SOUGHT.max(next) {
            let names = names_in(&*self.disk, &folder(number))?;
            let has = |file: &str| names.iter().any(|name| name == file);
            if has(MANIFEST_FILE) {
                complete.push(folder(number));
            }
            if !names.is_empty() {
                next = if has(PREPARED_FILE) && !has(MANIFEST_FILE) { number } else { number + 1 };
            }
            number += 1;
        }
        Ok((complete, folder(next)))
    }

    /// Finds the earlier history that contains the segments that the log removed, if the archive does not. This happens
    /// when the log was restored from a backup of that history.
    fn source_of_retired(&self, survey: &Survey) -> Result<Option<(PathBuf, Manifest)>, StorageError> {
        let retired = survey.headers.retired;
        let expired = super::ExpiredSegments::read(&*self.disk, &self.log).through;
        let Some(first) = survey.headers.find(retired + 1).filter(|_| retired > expired) else {
            return Ok(None);
        };
        let fits =
            |manifest: &Manifest| manifest.find(retired).is_some_and(|line| line.is_followed_by(first));
        if fits(&survey.manifest) {
            return Ok(None);
        }
        for folder in self.earlier_histories()?.into_iter().rev() {
            if let Some(manifest) = Manifest::read(&*self.disk, &folder)?.filter(fits) {
                return Ok(Some((folder, manifest)));
            }
        }
        Ok(None)
    }

    /// Whether the log contains every entry in these copies. If so, a repair rewrote them, and there is only one
    /// history.
    fn are_rewritten(&self, others: &BTreeSet<u64>) -> bool {
        let exists = |path: &Path| self.disk.open_read(path).is_ok();
        let copies = || others.iter().map(|segment| segment_path(&self.archive, *segment));
        let mut present = others.iter().filter(|segment| exists(&segment_path(&self.archive, **segment)));
        if copies().any(|copy| !exists(&copy) && !exists(&copy.with_extension("log.replaced"))) {
            return false;
        }
        let (Some(&first), Some(&last)) = (present.next(), others.last()) else { return true };
        let open =
            |dir: &PathBuf| LogReader::open(Arc::clone(&self.disk), dir.clone(), self.owner.keys.clone());
        let (Ok(archived), Ok(log)) = (open(&self.archive), open(&self.log)) else { return false };
        let from = others.first().copied().unwrap_or(first);
        let mut own = log.beginning_with(from).map_while(Result::ok).filter_map(|history| match history {
            History::Entry(held) => Some(held.entry),
            History::Gap { .. } => None,
        });
        for history in archived.beginning_with(first) {
            match history {
                Ok(History::Entry(held)) if segment_number_of(&held.file) > Some(last) => break,
                Ok(History::Entry(held)) => {
                    if own.find(|entry| entry.at.index >= held.entry.at.index).as_ref() != Some(&held.entry) {
                        return false;
                    }
                }
                Ok(History::Gap { .. }) => {}
                Err(_) => return false,
            }
        }
        true
    }

    /// Moves these segments into a separate folder, together with all earlier segments.
    fn move_to_earlier(&self, survey: &Survey, others: &BTreeSet<u64>) -> Result<(), StorageError> {
        let (complete, next) = self.earlier_folders()?;
        let folder = match complete.last() {
            Some(newest) if self.is_kept_in(newest, survey, others)? => newest,
            Some(_) | None => {
                self.fill(&next, survey, others.last().copied().unwrap_or(0))?;
                if let Some(fetched) = &self.fetched {
                    fetched.move_beside(&next.join(BACKFILL_FOLDER))?;
                }
                Manifest::install(&*self.disk, &next)?;
                &next
            }
        };
        self.take_out(survey, others, |path| remove_if_there(&*self.disk, path))?;
        tracing::warn!(
            folder = %folder.display(),
            from_segment = others.first(),
            "the archive contained a different history than this log, as happens after a restore from a \
             backup; that history is kept in a separate directory, which `muster replay --data` can read. \
             If the cluster was restored, run `muster cluster restored`"
        );
        Ok(())
    }

    /// Does the same for the archive of fetched entries, without which an earlier history would have gaps.
    fn move_beside(&self, folder: &Path) -> Result<(), StorageError> {
        if names_in(&*self.disk, &self.archive)?.is_empty() || Manifest::read(&*self.disk, folder)?.is_some()
        {
            return Ok(());
        }
        let headers = match names_in(&*self.disk, &self.log)?.is_empty() {
            true => Headers::default(),
            false => Headers::read(&*self.disk, &self.log, &self.owner)?,
        };
        let survey = self.survey(headers)?;
        self.fill(folder, &survey, u64::MAX)?;
        Manifest::install(&*self.disk, folder)?;
        self.take_out(&survey, &survey.others(), |path| remove_if_there(&*self.disk, path))
    }

    /// Whether an interrupted attempt has put these segments there already.
    fn is_kept_in(
        &self,
        folder: &Path,
        survey: &Survey,
        others: &BTreeSet<u64>,
    ) -> Result<bool, StorageError> {
        let disk = &*self.disk;
        let Some(kept) = Manifest::read(disk, folder)? else { return Ok(false) };
        for &segment in others {
            let line = survey.manifest.find(segment).filter(|line| kept.find(segment) == Some(*line));
            let Some(line) = line else { return Ok(false) };
            let copy = segment_path(&self.archive, segment);
            if self.exists(&copy)?
                && !(kept.has_copy(disk, line, false)?
                    && digest_of(disk, &copy)? == digest_of(disk, &segment_path(folder, segment))?)
            {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Fills `folder` with the archive's segments up to `through`, and prepares its manifest.
    fn fill(&self, folder: &Path, survey: &Survey, through: u64) -> Result<(), StorageError> {
        let segments = || survey.numbers.range(..=through).copied();
        Manifest::prepare(&*self.disk, folder, segments().filter_map(|it| survey.manifest.find(it)))?;
        segments().try_for_each(|segment| self.share(&self.archive, folder, segment))
    }

    /// Removes segments from the archive: first their files, then their manifest lines.
    fn take_out(
        &self,
        survey: &Survey,
        segments: &BTreeSet<u64>,
        take_file: impl Fn(&Path) -> Result<(), StorageError>,
    ) -> Result<(), StorageError> {
        segments.iter().try_for_each(|segment| take_file(&segment_path(&self.archive, *segment)))?;
        let left = survey.numbers.difference(segments).filter_map(|segment| survey.manifest.find(*segment));
        Manifest::prepare(&*self.disk, &self.archive, left)?;
        Manifest::install(&*self.disk, &self.archive)
    }

    /// Copies the segments of an earlier history, up to `through`, back into the archive. The last segment is added
    /// last.
    fn bring_back(&self, folder: &Path, earlier: &Manifest, through: u64) -> Result<(), StorageError> {
        let mut manifest = Manifest::open(&*self.disk, &self.archive, &self.owner)?;
        let lacks =
            |line: &&ArchivedSegment| line.segment <= through && manifest.find(line.segment).is_none();
        let lacking: Vec<_> = earlier.lines().iter().filter(lacks).cloned().collect();
        for line in lacking {
            self.share(folder, &self.archive, line.segment)?;
            manifest.add(&*self.disk, line)?;
        }
        tracing::warn!(folder = %folder.display(), "this log continues an earlier history, which is back in the archive");
        Ok(())
    }

    /// Puts a segment into another folder too, durably, unless it was moved to colder storage.
    fn share(&self, from: &Path, to: &Path, segment: u64) -> Result<(), StorageError> {
        let (disk, original, shared) = (&*self.disk, segment_path(from, segment), segment_path(to, segment));
        if !self.exists(&original)? {
            return Ok(());
        }
        remove_if_there(disk, &shared)?;
        if disk.link(&original, &shared).is_err() {
            self.copy_checked(&original, &shared, |copy| {
                match digest_of(disk, copy)? == digest_of(disk, &original)? {
                    true => Ok(()),
                    false => Err(StorageError::corrupt(copy, 0, CorruptionKind::NotTheCopy)),
                }
            })?;
        }
        disk.sync_dir(to).map_err(StorageError::io("syncing", to))
    }
}
