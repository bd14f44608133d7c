//! Keeps space for the agent in a partition that other programs may fill.

use std::fs::{self, OpenOptions};
use std::io::{self, ErrorKind, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;

const NAME: &str = "reserve";
const RESERVED_BYTES: u64 = 128 * 1024;

#[must_use]
pub fn is_full(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded)
}

/// Runs `write`, and repeats it in the reserved space if the partition is full. Then reserves as much as it can again.
pub fn with_reserve<E>(
    state_dir: &Path,
    mut write: impl FnMut() -> Result<(), E>,
    lacks_space: impl Fn(&E) -> bool,
) -> Result<(), E> {
    let path = state_dir.join(NAME);
    match write() {
        Err(error) if lacks_space(&error) && fs::remove_file(&path).is_ok() => write()?,
        written => written?,
    }
    let _full = fill(&path);
    Ok(())
}

/// Random bytes take space on a compressing file system too.
fn fill(path: &Path) -> io::Result<()> {
    let mut file = OpenOptions::new().append(true).create(true).mode(0o600).open(path)?;
    let mut block = [0; 4_096];
    while file.metadata()?.len() < RESERVED_BYTES && getrandom::fill(&mut block).is_ok() {
        file.write_all(&block)?;
    }
    Ok(())
}
