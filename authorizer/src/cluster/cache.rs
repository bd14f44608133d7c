//! The on-disk cache, which lets an authorizer serve after a restart while the cluster is down.
//!
//! `keys.json` contains the keys. `devices.log` contains pages of the feed, one per line, each preceded by its CRC-32C.
//! It begins with a full listing of devices, and is compacted when it has grown to twice that size. Any prefix of it is
//! a consistent state. A separate thread writes both files, so a slow disk does not delay a revocation.

use crate::decision::{Authorizer, KeySet};
use anyhow::{Context as _, Result, bail};
use events::ids::{ClusterId, Generation};
use events::time::Timestamp;
use fileio::atomic_file::{self, NewFile};
use nodes_api::{AuthorizationPage, AuthorizerKeys};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::fs::{DirBuilder, File, TryLockError};
use std::io::{self, BufRead as _, BufReader, BufWriter, Write};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::thread::JoinHandle;

const KEYS_FILE: &str = "keys.json";
const DEVICES_FILE: &str = "devices.log";
/// The maximum number of pages queued for writing to disk.
const QUEUE_MAX: usize = 256;
/// While nothing changes, a page is written at this interval, to record the state's age. A failed write is retried at
/// the same interval.
const QUIET_MILLIS: u64 = 10_000;
const REWRITE_BYTES_MIN: u64 = 1 << 20;

#[derive(Serialize, Deserialize)]
struct Record {
    cluster: ClusterId,
    received: Timestamp,
    page: AuthorizationPage,
}

pub struct Cache {
    cluster: ClusterId,
    /// The last page that was loaded, without its devices.
    last: AuthorizationPage,
    shared: Arc<Shared>,
    /// None once the cache is dropped.
    writer: Option<(SyncSender<Record>, JoinHandle<()>)>,
}

#[derive(Default)]
struct Shared {
    /// Keys that are not on disk yet.
    keys: Mutex<Option<AuthorizerKeys>>,
    /// A page was not written, so the file must be rewritten before another one is appended.
    has_gap: AtomicBool,
    failures: Arc<AtomicU64>,
}

impl Cache {
    /// Locks the directory, and loads its contents into the authorizer. Damaged files are replaced from the cluster.
    pub fn open(dir: &Path, cluster: ClusterId, authorizer: Arc<Authorizer>) -> Result<Self> {
        let advice = || format!("cannot use {} for the cache; set `state_dir` or --state-dir", dir.display());
        DirBuilder::new().recursive(true).mode(0o700).create(dir).with_context(advice)?;
        let lock = File::create(dir.join("lock")).with_context(advice)?;
        match lock.try_lock() {
            Ok(()) => {}
            Err(TryLockError::WouldBlock) => {
                bail!("another authorizer uses {}; each needs its own `state_dir`", dir.display())
            }
            Err(TryLockError::Error(error)) => return Err(error).with_context(advice),
        }
        let last = load(dir, cluster, &authorizer).unwrap_or_else(|error| {
            tracing::warn!("ignoring the cache in {}: {error:#}", dir.display());
            AuthorizationPage::default()
        });
        let (shared, (sender, records)) = (Arc::<Shared>::default(), sync_channel(QUEUE_MAX));
        let writer = Writer {
            dir: dir.to_owned(),
            authorizer,
            shared: shared.clone(),
            log: None,
            written: Timestamp::ZERO,
            replaced: 0,
        };
        let thread = std::thread::Builder::new().name("cache".to_owned()).spawn(move || {
            writer.run(&records);
            drop(lock);
        })?;
        Ok(Cache { cluster, last, shared, writer: Some((sender, thread)) })
    }

    /// The feed cursor of the loaded state.
    #[must_use]
    pub fn cursor(&self) -> Option<String> {
        Some(self.last.cursor.clone()).filter(|cursor| !cursor.is_empty())
    }

    #[must_use]
    pub fn replaced_generations(&self) -> BTreeSet<Generation> {
        self.last.replaced_generations.clone()
    }

    /// Counts failed writes.
    #[must_use]
    pub fn failures(&self) -> Arc<AtomicU64> {
        self.shared.failures.clone()
    }

    /// Queues the keys to be written with the next page.
    pub fn store_keys(&self, keys: AuthorizerKeys) {
        *self.shared.keys.lock() = Some(keys);
    }

    /// The page must have been applied to the authorizer.
    pub fn store_page(&self, page: AuthorizationPage, received: Timestamp) {
        let record = Record { cluster: self.cluster, received, page };
        if self.writer.as_ref().is_some_and(|(sender, _)| sender.try_send(record).is_err()) {
            self.shared.has_gap.store(true, Ordering::SeqCst);
        }
    }
}

/// Waits for the writes that are queued.
impl Drop for Cache {
    fn drop(&mut self) {
        if let Some((sender, thread)) = self.writer.take() {
            drop(sender);
            let _ = thread.join();
        }
    }
}

/// Returns the last page, without its devices.
fn load(dir: &Path, cluster: ClusterId, authorizer: &Authorizer) -> Result<AuthorizationPage> {
    let keys = match std::fs::read(dir.join(KEYS_FILE)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(AuthorizationPage::default()),
        read => read?,
    };
    // The parser's message could quote a secret.
    let keys: AuthorizerKeys = serde_json::from_slice(&keys).ok().context("keys.json is corrupt")?;
    anyhow::ensure!(keys.cluster == cluster, "it belongs to cluster {}", keys.cluster);
    authorizer.set_keys(KeySet::new(&keys)?);
    let (mut reader, mut line, mut last) =
        (BufReader::new(File::open(dir.join(DEVICES_FILE))?), Vec::new(), AuthorizationPage::default());
    while reader.read_until(b'\n', &mut line)? > 0 {
        let Some(Record { page, received, .. }) = decode(&line).filter(|record| record.cluster == cluster)
        else {
            tracing::warn!(
                "{DEVICES_FILE} has a corrupt line; the cluster will resend the state that follows it"
            );
            break;
        };
        authorizer.apply(&page, received);
        last = AuthorizationPage { devices: Vec::new(), ..page };
        line.clear();
    }
    Ok(last)
}

fn decode(line: &[u8]) -> Option<Record> {
    let (checksum, json) = line.strip_suffix(b"\n")?.split_at_checked(9)?;
    (checksum == format!("{:08x} ", crc32c::crc32c(json)).as_bytes())
        .then(|| serde_json::from_slice(json).ok())?
}

/// Returns the length of the line.
fn encode(record: &Record, to: &mut impl Write) -> io::Result<u64> {
    let json = serde_json::to_vec(record)?;
    let line = [format!("{:08x} ", crc32c::crc32c(&json)).as_bytes(), &json, b"\n"].concat();
    to.write_all(&line).map(|()| line.len() as u64)
}

struct Writer {
    dir: PathBuf,
    authorizer: Arc<Authorizer>,
    shared: Arc<Shared>,
    /// None if the file must be rewritten first, as after each start.
    log: Option<Log>,
    /// The receive time of the last page for which a write was attempted.
    written: Timestamp,
    /// The number of replaced generations in that page.
    replaced: usize,
}

struct Log {
    file: File,
    /// Bytes that may be appended before the next rewrite.
    room: u64,
    /// Whether the last page in the file completes the state.
    is_complete: bool,
}

impl Writer {
    fn run(mut self, records: &Receiver<Record>) {
        let mut has_failed = false;
        while let Ok(record) = records.recv() {
            if self.shared.has_gap.swap(false, Ordering::SeqCst) {
                // The missing page is newer than those that are queued.
                records.try_iter().for_each(drop);
                self.log = None;
                continue;
            }
            let is_due = record.received.as_millis().abs_diff(self.written.as_millis()) >= QUIET_MILLIS;
            if has_failed && !is_due {
                continue;
            }
            let stored = self.store(record, is_due);
            if let Err(error) = &stored {
                self.log = None;
                self.shared.failures.fetch_add(1, Ordering::Relaxed);
                if !has_failed {
                    tracing::error!("cannot write the cache in {}: {error}", self.dir.display());
                }
            }
            has_failed = stored.is_err();
        }
    }

    fn store(&mut self, record: Record, is_due: bool) -> io::Result<()> {
        let previous = std::mem::replace(&mut self.written, record.received);
        let keys = self.shared.keys.lock().take();
        if let Some(keys) = keys
            && let Err(error) =
                atomic_file::replace(&self.dir.join(KEYS_FILE), &serde_json::to_vec(&keys)?, 0o600)
        {
            self.shared.keys.lock().get_or_insert(keys);
            return Err(error);
        }
        let replaced = record.page.replaced_generations.len();
        let has_takeover = std::mem::replace(&mut self.replaced, replaced) != replaced;
        let (has_changes, is_complete) = (
            has_takeover || !record.page.devices.is_empty() || record.page.reset,
            record.page.as_of.is_some(),
        );
        match &mut self.log {
            Some(log) if log.is_complete && is_complete && !has_changes && !is_due => self.written = previous,
            Some(log) if log.room > 0 || !is_complete => {
                log.room = log.room.saturating_sub(encode(&record, &mut log.file)?);
                log.is_complete = is_complete;
                if has_changes {
                    log.file.sync_data()?;
                }
            }
            Some(_) | None if is_complete => self.log = Some(self.rewrite(record)?),
            Some(_) | None => {}
        }
        Ok(())
    }

    /// The authorizer's state may be newer than the record. That is harmless, since the pages after it are applied again.
    fn rewrite(&self, last: Record) -> io::Result<Log> {
        let (path, Record { cluster, received, page }) = (self.dir.join(DEVICES_FILE), last);
        let new = NewFile::beside(&path, 0o600)?;
        let (mut out, mut bytes) = (BufWriter::new(new.file()), 0);
        let mut write =
            |page| encode(&Record { cluster, received, page }, &mut out).map(|length| bytes += length);
        self.authorizer.export(&mut write)?;
        write(AuthorizationPage { reset: false, plans: Vec::new(), devices: Vec::new(), ..page })?;
        out.into_inner()?.sync_all()?;
        new.replace()?;
        Ok(Log {
            file: File::options().append(true).open(path)?,
            room: bytes.max(REWRITE_BYTES_MIN),
            is_complete: true,
        })
    }
}
