//! Continues an MPEG-TS response of unknown length when it breaks off, as a relayed channel does when its authorizer
//! restarts. Most players would stop there.

use super::body::{self, Body};
use super::download::Download;
use super::problem::Problem;
use bytes::Bytes;
use std::time::Duration;
use tokio::time::{Instant, timeout};

const PACKET_BYTES: usize = 188;
const SYNC_BYTE: u8 = 0x47;
/// Contains the starts of three packets, wherever the first one begins.
const SNIFFED_BYTES: usize = 3 * PACKET_BYTES;
/// Two responses that begin with this many equal bytes are the same file. A live stream repeats only its tables.
const COMPARED_BYTES: usize = 32 * 1024;
const START_TIMEOUT: Duration = Duration::from_secs(20);
/// Relays of 0.4.0 ignore `X-Muster-Resume`, so streams above the limit would replace each other forever.
const RECONNECTS_MAX: usize = 8;
/// A response that lasts this long resets the count.
const STABLE_AFTER: Duration = Duration::from_mins(1);

struct TransportStream {
    download: Download,
    delivered: Delivered,
    /// How many of the next bytes the player has already.
    duplicate_bytes: u64,
    reconnects: usize,
    connected_at: Instant,
}

/// What the player has received of the current response.
#[derive(Default)]
struct Delivered {
    start: Vec<u8>,
    length: u64,
}

impl Delivered {
    fn record(&mut self, chunk: &[u8]) {
        // Any other content needs no copy.
        if self.start.len() < SNIFFED_BYTES || first_packet(&self.start).is_some() {
            self.start.extend_from_slice(&chunk[..chunk.len().min(COMPARED_BYTES - self.start.len())]);
        }
        self.length += chunk.len() as u64;
    }

    /// How many bytes the last packet lacks, or `None` if this is no transport stream.
    fn missing_bytes(&self) -> Option<usize> {
        let partial = (self.length - first_packet(&self.start)? as u64) % PACKET_BYTES as u64;
        Some((PACKET_BYTES - partial as usize) % PACKET_BYTES)
    }
}

fn first_packet(start: &[u8]) -> Option<usize> {
    let start = start.get(..SNIFFED_BYTES)?;
    (0..PACKET_BYTES).find(|at| start[*at..].iter().step_by(PACKET_BYTES).all(|byte| *byte == SYNC_BYTE))
}

/// `start` has been read already. Content other than MPEG-TS passes unchanged, and is not continued.
pub fn into_body(download: Download, start: Bytes) -> Body {
    let mut delivered = Delivered::default();
    delivered.record(&start);
    let stream = TransportStream {
        download,
        delivered,
        duplicate_bytes: 0,
        reconnects: 0,
        connected_at: Instant::now(),
    };
    body::for_player(start, Box::new(stream), |mut stream| async {
        Ok(stream.next().await?.map(|chunk| (chunk, stream)))
    })
}

impl TransportStream {
    async fn next(&mut self) -> Result<Option<Bytes>, Problem> {
        loop {
            let mut chunk = match self.download.next().await {
                Ok(Some(chunk)) => chunk,
                Ok(None) if self.duplicate_bytes == 0 => return Ok(None),
                Ok(None) => return Err(Problem::upstream_failed("the file has changed")),
                Err(problem) => {
                    let missing_bytes = self.delivered.missing_bytes().ok_or_else(|| problem.clone())?;
                    let start = Box::pin(self.reconnect()).await.ok_or(problem)?;
                    if !start.starts_with(&self.delivered.start) {
                        return self.splice(missing_bytes, &start).map(Some);
                    }
                    self.duplicate_bytes = self.delivered.length;
                    start
                }
            };
            let skipped = chunk.split_to(self.duplicate_bytes.min(chunk.len() as u64) as usize);
            self.duplicate_bytes -= skipped.len() as u64;
            if !chunk.is_empty() {
                self.delivered.record(&chunk);
                return Ok(Some(chunk));
            }
        }
    }

    /// Returns enough of a new response to tell whether it repeats the old one.
    async fn reconnect(&mut self) -> Option<Bytes> {
        if self.connected_at.elapsed() >= STABLE_AFTER {
            self.reconnects = 0;
        }
        while self.reconnects < RECONNECTS_MAX {
            self.reconnects += 1;
            self.download.reconnect().await?;
            self.connected_at = Instant::now();
            if let Ok(start) = timeout(START_TIMEOUT, self.read_start()).await.ok()? {
                return Some(start);
            }
        }
        None
    }

    async fn read_start(&mut self) -> Result<Bytes, Problem> {
        let (mut start, old) = (Vec::new(), &self.delivered.start);
        while (start.len() < SNIFFED_BYTES || start.len() < old.len() && old.starts_with(&start))
            && let Some(chunk) = self.download.next().await?
        {
            start.extend_from_slice(&chunk);
        }
        Ok(start.into())
    }

    /// Fills up the packet that was cut, so that the player finds the new response's packets where it expects them.
    fn splice(&mut self, missing_bytes: usize, start: &[u8]) -> Result<Bytes, Problem> {
        let first = first_packet(start).ok_or_else(|| Problem::upstream_failed("the stream has ended"))?;
        (self.delivered, self.duplicate_bytes) = (Delivered::default(), 0);
        self.delivered.record(start);
        Ok([&[0xff; PACKET_BYTES][..missing_bytes], &start[first..]].concat().into())
    }
}
