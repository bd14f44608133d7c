//! Streaming updates, for terminals with little flash. The artifact is downloaded twice and never stored.
//!
//! ```text
//!  first download  ─▶ Digester: a digest after each block; the last one must match the signed offer
//!  second download ─▶ Feeder: compares each block ─▶ a named pipe ─▶ the vendor's hook
//! ```
//!
//! One download would not be enough: an installer acts on bytes as they arrive, and may have switched the boot slot
//! before the offer's digest can be checked. With two, the hook receives only verified bytes.

use super::store::{DIGESTS, PIPE, Store, remove_if_present};
use protocol::update::Offer;
use rustix::fs::{CWD, Mode, mkfifoat};
use sha2::{Digest, Sha384};
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::io::AsyncWriteExt;
use tokio::net::unix::pipe;
use tokio::time::sleep;

/// One block is in memory at a time.
const BLOCK_BYTES_MIN: u64 = 256 * 1024;
/// A larger artifact has larger blocks, so that the digests take at most 192 KiB.
const BLOCKS_MAX: u64 = 4096;
const DIGEST_BYTES: usize = 48;
/// How often the agent checks whether the hook has opened the pipe.
const OPEN_AGAIN_AFTER: Duration = Duration::from_millis(20);

/// The store for the first download, which computes the block digests.
pub(super) struct Digester<'a> {
    offer: &'a Offer,
    folder: &'a Path,
    hash: Sha384,
    have: u64,
    /// For each block, the digest of all bytes up to its end.
    digests: Vec<u8>,
}

/// The store for the second download, which passes verified blocks to the hook.
pub(super) struct Feeder<'a> {
    offer: &'a Offer,
    digests: Vec<u8>,
    /// The running hash of the bytes passed to the hook.
    hash: Sha384,
    passed: u64,
    block: Vec<u8>,
    path: PathBuf,
    pipe: Option<pipe::Sender>,
}

fn block_bytes(offer: &Offer) -> u64 {
    offer.size.div_ceil(BLOCKS_MAX).max(BLOCK_BYTES_MIN)
}

/// Splits `bytes`, which start at offset `have`, at the end of the current block. The flag is true if they reach it.
fn split_at_block<'b>(offer: &Offer, have: u64, bytes: &'b [u8]) -> (&'b [u8], &'b [u8], bool) {
    let missing = (block_bytes(offer) - have % block_bytes(offer)).min(offer.size - have);
    match usize::try_from(missing).ok().and_then(|missing| bytes.split_at_checked(missing)) {
        Some((inside, rest)) => (inside, rest, true),
        None => (bytes, &[], false),
    }
}

impl<'a> Digester<'a> {
    pub fn new(offer: &'a Offer, folder: &'a Path) -> Self {
        Digester { offer, folder, hash: Sha384::new(), have: 0, digests: Vec::new() }
    }
}

impl Store for Digester<'_> {
    fn have(&self) -> io::Result<u64> {
        Ok(self.have)
    }

    async fn write(&mut self, mut bytes: &[u8]) -> io::Result<()> {
        while !bytes.is_empty() {
            let (inside, rest, is_complete) = split_at_block(self.offer, self.have, bytes);
            self.hash.update(inside);
            (self.have, bytes) = (self.have + inside.len() as u64, rest);
            if is_complete {
                self.digests.extend_from_slice(&self.hash.clone().finalize());
            }
        }
        Ok(())
    }

    /// The digests are stored, because the installation may come after a restart.
    async fn verify(&mut self) -> io::Result<bool> {
        if !self.digests.ends_with(&self.offer.digest) {
            return Ok(false);
        }
        fileio::atomic_file::replace(&self.folder.join(DIGESTS), &self.digests, 0o600).map(|()| true)
    }

    async fn remove(&mut self) -> io::Result<()> {
        *self = Digester::new(self.offer, self.folder);
        Ok(())
    }
}

impl<'a> Feeder<'a> {
    /// Makes a new pipe. None if the folder does not have the digests of this offer.
    pub fn open(offer: &'a Offer, folder: &Path) -> io::Result<Option<Self>> {
        let digests = match std::fs::read(folder.join(DIGESTS)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            read => read?,
        };
        let expected = offer.size.div_ceil(block_bytes(offer)) * DIGEST_BYTES as u64;
        if digests.len() as u64 != expected || !digests.ends_with(&offer.digest) {
            return Ok(None);
        }
        // A hook of an earlier start may still have the old pipe open.
        let path = folder.join(PIPE);
        remove_if_present(&path)?;
        mkfifoat(CWD, &path, Mode::RUSR | Mode::WUSR)?;
        Ok(Some(Feeder {
            offer,
            digests,
            hash: Sha384::new(),
            passed: 0,
            block: Vec::new(),
            path,
            pipe: None,
        }))
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Passes the complete block to the hook, if it matches the first download.
    async fn pass_block(&mut self) -> io::Result<()> {
        let hash = self.hash.clone().chain_update(&self.block);
        let number = (self.passed / block_bytes(self.offer)) as usize;
        if self.digests.chunks(DIGEST_BYTES).nth(number) != Some(hash.clone().finalize().as_slice()) {
            self.block.clear();
            return Err(io::Error::new(
                io::ErrorKind::InvalidData,
                "the file is no longer the signed artifact",
            ));
        }
        let pipe = self.pipe.as_mut().ok_or(io::ErrorKind::NotConnected)?;
        if pipe.write_all(&self.block).await.is_err() {
            // The hook closed the pipe. Its exit code determines the result.
            return std::future::pending().await;
        }
        (self.hash, self.passed) = (hash, self.passed + self.block.len() as u64);
        self.block.clear();
        Ok(())
    }
}

impl Store for Feeder<'_> {
    fn have(&self) -> io::Result<u64> {
        Ok(self.passed + self.block.len() as u64)
    }

    /// Waits until the hook reads.
    async fn begin(&mut self, _have: u64) -> io::Result<()> {
        while self.pipe.is_none() {
            match pipe::OpenOptions::new().open_sender(&self.path) {
                Err(error) if error.raw_os_error() == Some(libc::ENXIO) => sleep(OPEN_AGAIN_AFTER).await,
                opened => self.pipe = Some(opened?),
            }
        }
        Ok(())
    }

    async fn write(&mut self, mut bytes: &[u8]) -> io::Result<()> {
        while !bytes.is_empty() {
            let (inside, rest, is_complete) = split_at_block(self.offer, self.have()?, bytes);
            self.block.extend_from_slice(inside);
            bytes = rest;
            if is_complete {
                self.pass_block().await?;
            }
        }
        Ok(())
    }

    /// The hook sees end-of-file only at this point.
    async fn verify(&mut self) -> io::Result<bool> {
        self.pipe = None;
        Ok(true)
    }

    /// The pipe stays open, because a hook that saw end-of-file could mistake a partial image for a complete one.
    async fn remove(&mut self) -> io::Result<()> {
        Ok(())
    }
}
