//! Reads a playlist in small pieces, and decompresses it.

use super::format::is_gzip;
use crate::local_proxy::download::Download;
use crate::local_proxy::problem::Problem;
use bytes::Bytes;
use flate2::write::MultiGzDecoder;
use std::io::{self, Write as _};
use std::time::Duration;
use tokio::time::timeout;

pub const STALL_TIMEOUT: Duration = Duration::from_mins(1);
/// Decompresses to at most a megabyte.
const COMPRESSED_PIECE_BYTES: usize = 1024;

pub struct Source {
    unread: Bytes,
    decoder: Option<Box<MultiGzDecoder<Vec<u8>>>>,
    received: u64,
    decoded: u64,
}

impl Source {
    pub fn new(start: Bytes) -> Self {
        let decoder = is_gzip(&start).then(|| Box::new(MultiGzDecoder::new(Vec::new())));
        Source { received: start.len() as u64, decoded: 0, unread: start, decoder }
    }

    pub fn is_compressed(&self) -> bool {
        self.decoder.is_some()
    }

    pub fn bytes_read(&self) -> u64 {
        self.received.max(self.decoded)
    }

    pub async fn next(&mut self, download: &mut Download) -> Result<Option<Bytes>, Problem> {
        // A large list must not hold up the video.
        tokio::task::yield_now().await;
        if self.unread.is_empty() {
            let chunk =
                timeout(STALL_TIMEOUT, download.next()).await.map_err(|_| Problem::upstream_timeout())??;
            let Some(chunk) = chunk else {
                self.decoder.as_mut().map(|it| it.try_finish()).transpose().map_err(damaged)?;
                return Ok(None);
            };
            self.received += chunk.len() as u64;
            self.unread = chunk;
        }
        let Some(decoder) = &mut self.decoder else { return Ok(Some(std::mem::take(&mut self.unread))) };
        let piece = self.unread.split_to(self.unread.len().min(COMPRESSED_PIECE_BYTES));
        decoder.write_all(&piece).and_then(|()| decoder.flush()).map_err(damaged)?;
        self.decoded += decoder.get_ref().len() as u64;
        Ok(Some(std::mem::take(decoder.get_mut()).into()))
    }
}

fn damaged(error: io::Error) -> Problem {
    Problem::bad_gateway("invalid_playlist", format!("cannot decompress the site's playlist: {error}"))
}
