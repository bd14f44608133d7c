//! Names the archived segments that a span of history needs, and that were moved to cold storage or lost.

use super::manifest::{ArchivedSegment, Manifest};
use crate::disk::Disk;
use crate::segment_file::{numbers_of_segments, segment_path};
use events::ids::LogIndex;
use std::fmt;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};

/// The files to bring back. It is shown as "the archive DIR lacks FILE and the 2 segments after it".
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MissingSegments {
    /// Each archive, with a range of consecutive segment numbers.
    runs: Vec<(PathBuf, RangeInclusive<u64>)>,
    /// Their first and their last entry.
    pub from: LogIndex,
    pub through: LogIndex,
}

impl MissingSegments {
    /// The segments with entries of `span` that an archive among `folders` names, and that are in none of the folders.
    #[must_use]
    pub fn find(disk: &dyn Disk, folders: &[PathBuf], span: &RangeInclusive<LogIndex>) -> Option<Self> {
        let present: Vec<_> =
            folders.iter().map(|dir| (dir, numbers_of_segments(disk, dir).unwrap_or_default())).collect();
        let mut missing = None;
        for archive in folders {
            let Ok(Some(manifest)) = Manifest::read(disk, archive) else { continue };
            let is_in = |line: &ArchivedSegment, dir: &PathBuf| {
                let length = || disk.open_read(&dir.join(&line.file)).and_then(|file| file.length());
                dir == archive || length().is_ok_and(|length| length == line.bytes)
            };
            for line in manifest.covering(span) {
                let mut folders = present.iter().filter(|(_, it)| it.binary_search(&line.segment).is_ok());
                if !folders.any(|(dir, _)| is_in(line, dir)) {
                    Self::add(&mut missing, archive, line);
                }
            }
        }
        missing
    }

    /// The oldest segments of an archive, if they are missing.
    #[must_use]
    pub fn at_beginning(disk: &dyn Disk, archive: &Path) -> Option<Self> {
        let manifest = Manifest::read(disk, archive).ok()??;
        let first_present = numbers_of_segments(disk, archive).ok()?.first().copied().unwrap_or(u64::MAX);
        let mut missing = None;
        for line in manifest.covering(&(0..=LogIndex::MAX)).take_while(|it| it.segment < first_present) {
            Self::add(&mut missing, archive, line);
        }
        let first = crate::horizon::read_record(disk, archive).ok().flatten().map_or(0, |it| it.index + 1);
        missing.filter(|missing| missing.from <= first)
    }

    pub fn files(&self) -> impl Iterator<Item = PathBuf> + '_ {
        self.runs.iter().flat_map(|(archive, run)| run.clone().map(|segment| segment_path(archive, segment)))
    }

    fn add(missing: &mut Option<Self>, archive: &Path, line: &ArchivedSegment) {
        let all =
            missing.get_or_insert(MissingSegments { runs: Vec::new(), from: LogIndex::MAX, through: 0 });
        all.from = all.from.min(line.first.unwrap_or(LogIndex::MAX));
        all.through = all.through.max(line.last.unwrap_or(0));
        match all.runs.last_mut() {
            Some((dir, run)) if dir == archive && run.end() + 1 == line.segment => {
                *run = *run.start()..=line.segment;
            }
            _ => all.runs.push((archive.to_owned(), line.segment..=line.segment)),
        }
    }
}

impl fmt::Display for MissingSegments {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (number, (archive, run)) in self.runs.iter().enumerate() {
            let (joint, first) = (if number > 0 { ", and " } else { "" }, *run.start());
            let file = segment_path(Path::new(""), first);
            write!(f, "{joint}the archive {} lacks {}", archive.display(), file.display())?;
            match run.end() - first {
                0 => {}
                1 => f.write_str(" and the segment after it")?,
                more => write!(f, " and the {more} segments after it")?,
            }
        }
        Ok(())
    }
}

impl std::error::Error for MissingSegments {}
