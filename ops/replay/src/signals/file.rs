//! One file with the signals and other notes of a part of the log.
//!
//! ```text
//!   magic 8 │ length of head u32 │ head (postcard) │ tag │ a part for each kind of signal, and one for all else
//!   part = AES-256-GCM(snappy(postcard)), with a key of this file alone
//! ```
//!
//! The header stores the position of each signal kind, so that kinds that no rule needs are skipped. A file is
//! treated as missing if it cannot be decrypted, has another feature level, or has implausible sizes.

use aes_gcm::Aes256Gcm;
use aes_gcm::aead::{Aead, Nonce, Payload};
use events::ids::{ClusterId, LogIndex};
use events::log::keys::{SALT_BYTES, SegmentKeys};
use events::time::Timestamp;
use platform::entropy::{Entropy as _, OsEntropy};
use projector::SNAPSHOT_VERSION;
use projector::rule::Note;
use projector::signal::SignalKind;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read as _, Seek as _, SeekFrom};
use std::path::{Path, PathBuf};

/// The digit is the format version of the notes. Change it whenever a version records additional information.
const MAGIC: &[u8; 8] = b"MUSTSIG8";
const PURPOSE: &[u8] = b"muster signals v1";
const TAG_BYTES: usize = 16;
/// The longest accepted header, and the longest uncompressed part.
const HEAD_BYTES_MAX: usize = 16 * 1024;
const PART_BYTES_MAX: usize = 1 << 30;
/// The ID of the part that contains all notes other than signals.
const OTHERS: u8 = u8::MAX;
/// The nonce of the header. A part's nonce is its number.
const HEAD: u8 = u8::MAX - 1;

/// The notes of one entry, with its index and log time.
pub(super) type NotedEntry = (LogIndex, Timestamp, Note);

/// The part of the log that a file covers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct EntryRange {
    pub first: LogIndex,
    pub last: LogIndex,
    /// Log time at the last entry.
    pub until: Timestamp,
    /// Whether the log ended at the last entry.
    pub ends: bool,
}

/// The log file from which the notes were made. They are valid while it is unchanged.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Origin {
    /// The path relative to the data directory.
    pub name: String,
    pub bytes: u64,
    /// A digest of the file's first and last bytes.
    pub mark: [u8; 32],
}

#[derive(Serialize, Deserialize)]
struct FileHeader {
    level: u16,
    covered: EntryRange,
    origin: Origin,
    key: u32,
    salt: [u8; SALT_BYTES],
    parts: Vec<Part>,
}

#[derive(Clone, Copy, Serialize, Deserialize)]
struct Part {
    /// The index of the part's signal kind in [`SignalKind::ALL`], or [`OTHERS`].
    kind: u8,
    sealed_bytes: u64,
}

/// A file with a valid header.
pub(super) struct NotesFile {
    path: PathBuf,
    head: FileHeader,
    cipher: Aes256Gcm,
    /// Where the first part begins.
    begins: u64,
}

/// The log that the notes belong to, and its keys.
pub(super) struct Owner {
    pub cluster: ClusterId,
    pub keys: SegmentKeys,
}

impl Owner {
    fn cipher(&self, key: u32, salt: &[u8; SALT_BYTES]) -> Option<Aes256Gcm> {
        Some(self.keys.find(key)?.derive(salt, &[PURPOSE, self.cluster.as_bytes()]))
    }

    /// Writes a file, which appears only when it is complete.
    pub(super) fn write(
        &self,
        path: &Path,
        covered: EntryRange,
        origin: Origin,
        notes: Vec<NotedEntry>,
    ) -> io::Result<()> {
        let mut salt = [0; SALT_BYTES];
        OsEntropy.fill(&mut salt);
        let key = self.keys.newest().id();
        let cipher = self.cipher(key, &salt).ok_or_else(|| io::Error::other("the keyring has no key"))?;
        let mut kinds = BTreeMap::<u8, Vec<NotedEntry>>::new();
        for entry in notes {
            kinds.entry(part_of(&entry.2)).or_default().push(entry);
        }
        let (mut parts, mut sealed) = (Vec::new(), Vec::new());
        for (kind, entries) in kinds {
            let plain = postcard::to_vec(&packed(entries)).map_err(io::Error::other)?;
            let small = snap::raw::Encoder::new().compress_vec(&plain).map_err(io::Error::other)?;
            let part = cipher.encrypt(&nonce(kind), small.as_slice()).map_err(|_| sealing())?;
            parts.push(Part { kind, sealed_bytes: part.len() as u64 });
            sealed.extend(part);
        }
        let head = FileHeader { level: SNAPSHOT_VERSION, covered, origin, key, salt, parts };
        let head = postcard::to_vec(&head).map_err(io::Error::other)?;
        let tag = cipher.encrypt(&nonce(HEAD), Payload { msg: &[], aad: &head }).map_err(|_| sealing())?;
        let length = u32::try_from(head.len()).map_err(io::Error::other)?.to_le_bytes();
        let file = [MAGIC.as_slice(), &length, &head, &tag, &sealed].concat();
        let temporary = path.with_extension("new");
        std::fs::write(&temporary, file)?;
        std::fs::rename(&temporary, path)
    }

    /// Reads only the header.
    pub(super) fn open(&self, path: &Path) -> Option<NotesFile> {
        let mut file = File::open(path).ok()?;
        let mut start = [0; MAGIC.len() + 4];
        file.read_exact(&mut start).ok()?;
        let length = start.strip_prefix(MAGIC)?.try_into().map(u32::from_le_bytes).ok()? as usize;
        let mut said = vec![0; Some(length).filter(|length| *length <= HEAD_BYTES_MAX)? + TAG_BYTES];
        file.read_exact(&mut said).ok()?;
        let tag = said.split_off(length);
        let head: FileHeader = postcard::from_bytes(&said).ok()?;
        let cipher = self.cipher(head.key, &head.salt).filter(|_| head.level == SNAPSHOT_VERSION)?;
        cipher.decrypt(&nonce(HEAD), Payload { msg: &tag, aad: &said }).ok()?;
        let begins = (start.len() + length + TAG_BYTES) as u64;
        Some(NotesFile { path: path.to_owned(), head, cipher, begins })
    }
}

impl NotesFile {
    pub(super) fn covered(&self) -> EntryRange {
        self.head.covered
    }

    pub(super) fn origin(&self) -> &Origin {
        &self.head.origin
    }

    /// The notes in the order of the log. `wanted` gets all notes that are not signals, and returns the kinds of
    /// signals to read.
    pub(super) fn read(
        &self,
        wanted: impl FnOnce(&[NotedEntry]) -> Vec<SignalKind>,
    ) -> Option<Vec<NotedEntry>> {
        let mut file = File::open(&self.path).ok()?;
        let mut notes = match self.head.parts.iter().any(|part| part.kind == OTHERS) {
            true => self.part(&mut file, OTHERS)?,
            false => Vec::new(),
        };
        let wanted = wanted(&notes);
        for Part { kind, .. } in &self.head.parts {
            if SignalKind::ALL.get(usize::from(*kind)).is_some_and(|kind| wanted.contains(kind)) {
                notes.extend(self.part(&mut file, *kind)?);
            }
        }
        notes.sort_by_key(|(index, _, _)| *index);
        Some(notes)
    }

    fn part(&self, file: &mut File, kind: u8) -> Option<Vec<NotedEntry>> {
        let at = self.head.parts.iter().position(|part| part.kind == kind)?;
        let before: u64 = self.head.parts[..at].iter().map(|part| part.sealed_bytes).sum();
        let length = usize::try_from(self.head.parts[at].sealed_bytes).ok()?;
        let mut sealed = vec![0; Some(length).filter(|length| *length <= PART_BYTES_MAX)?];
        file.seek(SeekFrom::Start(self.begins + before)).ok()?;
        file.read_exact(&mut sealed).ok()?;
        let small = self.cipher.decrypt(&nonce(kind), sealed.as_slice()).ok()?;
        snap::raw::decompress_len(&small).ok().filter(|length| *length <= PART_BYTES_MAX)?;
        let plain = snap::raw::Decoder::new().decompress_vec(&small).ok()?;
        unpacked(postcard::from_bytes(&plain).ok()?)
    }
}

/// Delta-encodes the indexes and times.
fn packed(entries: Vec<NotedEntry>) -> Vec<NotedEntry> {
    let (mut index, mut stamp) = (0, Timestamp::ZERO);
    let pack = |(at, now, noted): NotedEntry| {
        let packed = (at - index, Timestamp::from_millis(now.millis_since(stamp)), noted);
        (index, stamp) = (at, now);
        packed
    };
    entries.into_iter().map(pack).collect()
}

fn unpacked(mut entries: Vec<NotedEntry>) -> Option<Vec<NotedEntry>> {
    let (mut index, mut stamp): (LogIndex, _) = (0, Timestamp::ZERO);
    for (at, now, _) in &mut entries {
        index = index.checked_add(*at)?;
        stamp = stamp.plus_millis(now.as_millis());
        (*at, *now) = (index, stamp);
    }
    Some(entries)
}

fn part_of(noted: &Note) -> u8 {
    match noted {
        Note::Signal(signal) => {
            let at = SignalKind::ALL.iter().position(|kind| *kind == signal.kind);
            at.and_then(|at| u8::try_from(at).ok()).unwrap_or(OTHERS)
        }
        _ => OTHERS,
    }
}

fn nonce(part: u8) -> Nonce<Aes256Gcm> {
    let mut nonce = [0; 12];
    nonce[0] = part;
    nonce.into()
}

fn sealing() -> io::Error {
    io::Error::other("a part is too long to encrypt")
}

#[cfg(test)]
mod tests {
    use super::*;
    use events::log::keys::KeyEncryptionKey;
    use projector::signal::Signal;

    fn owner(cluster: u8) -> Owner {
        let keys = SegmentKeys::new(vec![KeyEncryptionKey::new(1, [7; 32])]).unwrap();
        Owner { cluster: ClusterId::from_bytes([cluster; 16]), keys }
    }

    fn signal(kind: SignalKind) -> Note {
        Note::Signal(Box::new(Signal::new(kind)))
    }

    const COVERED: EntryRange =
        EntryRange { first: 2, last: 9, until: Timestamp::from_millis(90), ends: false };

    fn written(dir: &Path) -> (PathBuf, Vec<NotedEntry>) {
        let at = Timestamp::from_millis;
        let notes = vec![
            (2, at(20), signal(SignalKind::Resumed)),
            (4, at(30), signal(SignalKind::Fork)),
            (4, at(30), Note::Restored),
            (9, at(90), signal(SignalKind::Fork)),
        ];
        let origin = Origin { name: "log/segment-1.log".into(), bytes: 7, mark: [3; 32] };
        let path = dir.join("2.signals");
        owner(1).write(&path, COVERED, origin, notes.clone()).unwrap();
        (path, notes)
    }

    #[test]
    fn only_requested_signal_kinds_are_read_and_other_entries_always_are() {
        let dir = tempfile::tempdir().unwrap();
        let (path, notes) = written(dir.path());
        let file = owner(1).open(&path).unwrap();
        assert_eq!((file.covered(), file.origin().bytes), (COVERED, 7));
        let all = |_: &[NotedEntry]| SignalKind::ALL.to_vec();
        let mut in_order = notes.clone();
        in_order.swap(1, 2);
        assert_eq!(file.read(all), Some(in_order.clone()));
        let forks = file.read(|others| {
            assert_eq!(others, &notes[2..3]);
            vec![SignalKind::Fork]
        });
        assert_eq!(forks, Some(in_order[1..].to_vec()));
    }

    #[test]
    fn an_altered_file_or_one_from_another_cluster_counts_as_missing() {
        let dir = tempfile::tempdir().unwrap();
        let (path, _) = written(dir.path());
        assert!(owner(2).open(&path).is_none());
        let good = std::fs::read(&path).unwrap();
        let read = || owner(1).open(&path)?.read(|_| SignalKind::ALL.to_vec());
        assert!(read().is_some());
        for at in 0..good.len() {
            let mut bad = good.clone();
            bad[at] ^= 1;
            std::fs::write(&path, bad).unwrap();
            assert_eq!(read(), None, "a flip at byte {at}");
            std::fs::write(&path, &good[..at]).unwrap();
            assert_eq!(read(), None, "cut at byte {at}");
        }
    }
}
