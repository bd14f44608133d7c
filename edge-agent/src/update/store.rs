//! The `Store` trait, which receives a download's bytes, and its default implementation: a file in the update
//! directory.

use super::free_space::{FreeSpace, room_for};
use super::sink::{Sink, run_blocking};
use protocol::update::Offer;
use sha2::{Digest, Sha384};
use std::fs::{self, File};
use std::io::{self, Read};
use std::path::{Path, PathBuf};

/// The files in the folder of updates that belong to one offer. `stream.rs` uses the last two.
const ARTIFACT: &str = "artifact";
pub(super) const DIGESTS: &str = "digests";
pub(super) const PIPE: &str = "pipe";

/// Receives an artifact's bytes in order. Each attempt calls `begin`, `write` and `finish`.
pub(super) trait Store {
    /// The number of bytes stored so far.
    fn have(&self) -> io::Result<u64>;

    fn room_for(&self, _missing: u64) -> io::Result<FreeSpace> {
        Ok(FreeSpace::Enough)
    }

    async fn begin(&mut self, _have: u64) -> io::Result<()> {
        Ok(())
    }

    /// Fails with `InvalidData` if it knows already that these bytes are wrong.
    async fn write(&mut self, bytes: &[u8]) -> io::Result<()>;

    async fn finish(&mut self) -> io::Result<()> {
        Ok(())
    }

    /// Whether the stored bytes are the offered artifact.
    async fn verify(&mut self) -> io::Result<bool>;

    /// Discards the stored bytes.
    async fn remove(&mut self) -> io::Result<()>;
}

/// The whole artifact on flash. It survives a power cut.
pub(super) struct ArtifactFile<'a> {
    offer: &'a Offer,
    folder: &'a Path,
    sink: Option<Sink>,
}

impl<'a> ArtifactFile<'a> {
    pub fn new(offer: &'a Offer, folder: &'a Path) -> Self {
        ArtifactFile { offer, folder, sink: None }
    }
}

impl Store for ArtifactFile<'_> {
    /// A file that is too long is not this artifact.
    fn have(&self) -> io::Result<u64> {
        match fs::metadata(artifact(self.folder)) {
            Ok(found) if found.len() <= self.offer.size => Ok(found.len()),
            Ok(_) => discard(self.folder).map(|()| 0),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(0),
            Err(error) => Err(error),
        }
    }

    fn room_for(&self, missing: u64) -> io::Result<FreeSpace> {
        room_for(self.folder, missing)
    }

    async fn begin(&mut self, have: u64) -> io::Result<()> {
        self.sink = Some(Sink::open(artifact(self.folder), have).await?);
        Ok(())
    }

    async fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.sink.as_mut().ok_or(io::ErrorKind::NotConnected)?.write(bytes).await
    }

    async fn finish(&mut self) -> io::Result<()> {
        self.sink.take().ok_or(io::ErrorKind::NotConnected)?.finish(self.folder).await
    }

    /// This runs outside the agent's loop, because it may take a while.
    async fn verify(&mut self) -> io::Result<bool> {
        let (file, size, digest) = (artifact(self.folder), self.offer.size, self.offer.digest);
        run_blocking(move || holds(&file, size, &digest)).await
    }

    async fn remove(&mut self) -> io::Result<()> {
        let folder = self.folder.to_owned();
        run_blocking(move || discard(&folder)).await
    }
}

/// The path of the artifact.
#[must_use]
pub(super) fn artifact(folder: &Path) -> PathBuf {
    folder.join(ARTIFACT)
}

/// Removes the files of the offer.
pub(super) fn discard(folder: &Path) -> io::Result<()> {
    [ARTIFACT, DIGESTS, PIPE].iter().try_for_each(|name| remove_if_present(&folder.join(name)))?;
    File::open(folder)?.sync_all()
}

pub(super) fn remove_if_present(file: &Path) -> io::Result<()> {
    match fs::remove_file(file) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => removed,
    }
}

/// Whether the file must be downloaded again, because it is missing or belongs to another user. An updater that was
/// killed may have changed the owner, as RAUC does.
pub(super) const fn is_lost(kind: io::ErrorKind) -> bool {
    matches!(kind, io::ErrorKind::NotFound | io::ErrorKind::PermissionDenied)
}

pub(crate) fn holds(file: &Path, size: u64, digest: &[u8; 48]) -> io::Result<bool> {
    let mut file = match File::open(file) {
        Err(error) if is_lost(error.kind()) => return Ok(false),
        opened => opened?,
    };
    if file.metadata()?.len() != size {
        return Ok(false);
    }
    let (mut hash, mut buffer) = (Sha384::new(), vec![0; 64 * 1024]);
    loop {
        match file.read(&mut buffer)? {
            0 => return Ok(hash.finalize().as_slice() == digest),
            read => hash.update(&buffer[..read]),
        }
    }
}
