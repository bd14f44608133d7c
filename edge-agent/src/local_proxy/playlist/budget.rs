//! Limits the size of one playlist, and the memory of all that are being read or sent.

use crate::local_proxy::problem::Problem;
use std::sync::Arc;
use tokio::sync::Semaphore;

/// Fits into the memory limit of the systemd unit.
const MEMORY_BYTES_MAX: usize = 96 << 20;

pub struct Budget {
    pub bytes_max: usize,
    memory: Semaphore,
}

impl Budget {
    pub fn new(bytes_max: usize) -> Self {
        Budget { bytes_max, memory: Semaphore::new((6 * bytes_max).min(MEMORY_BYTES_MAX)) }
    }

    pub fn check_size(&self, bytes: u64) -> Result<(), Problem> {
        if bytes <= self.bytes_max as u64 {
            return Ok(());
        }
        let message =
            format!("the site's playlist is too large for --max-playlist-mib {}", self.bytes_max >> 20);
        Err(Problem::bad_gateway("playlist_too_large", message))
    }
}

/// Bytes that count against the budget until they are dropped.
pub struct Buffer {
    bytes: Vec<u8>,
    budget: Arc<Budget>,
}

impl Buffer {
    pub fn new(budget: &Arc<Budget>) -> Self {
        Buffer { bytes: Vec::new(), budget: budget.clone() }
    }

    pub fn push(&mut self, bytes: &[u8]) -> Result<(), Problem> {
        let permit = self.budget.memory.try_acquire_many(bytes.len() as u32);
        permit
            .map_err(|_| Problem::unavailable("busy", "the proxy holds too many large playlists"))?
            .forget();
        self.bytes.extend_from_slice(bytes);
        Ok(())
    }
}

impl AsRef<[u8]> for Buffer {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Drop for Buffer {
    fn drop(&mut self) {
        self.budget.memory.add_permits(self.bytes.len());
    }
}
