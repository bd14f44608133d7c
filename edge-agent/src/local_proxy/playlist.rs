//! Recognizes HLS playlists, and rewrites their URLs to lead through the proxy.

use super::headers::text;
use super::problem::Problem;
use super::routes::Links;
use hyper::header::{CONTENT_TYPE, HeaderMap};
use std::sync::Arc;
use tokio::sync::Semaphore;

/// The size limit of a playlist as the site sends it.
const BYTES_MAX: u64 = 4 << 20;
const REWRITTEN_BYTES_MAX: usize = 12 << 20;
const LINE_BYTES_MAX: usize = 64 << 10;
/// The limit for all playlists that are being read or sent.
pub const MEMORY_BYTES: usize = 24 << 20;
const SIGNATURE: &[u8] = b"#EXTM3U";
const BOM: &[u8] = b"\xef\xbb\xbf";
const SNIFFED_BYTES_MAX: usize = 64;

pub fn has_extension(path: &str) -> bool {
    path.rsplit_once('.').is_some_and(|(_, extension)| extension.eq_ignore_ascii_case("m3u8"))
}

pub fn has_content_type(headers: &HeaderMap) -> bool {
    text(headers, CONTENT_TYPE).is_some_and(|kind| kind.to_ascii_lowercase().contains("mpegurl"))
}

/// Whether a body that begins with `start` is a playlist, or `None` if that takes more bytes.
pub fn sniff(start: &[u8]) -> Option<bool> {
    let content = without_preamble(start);
    let is_undecided = BOM.starts_with(start) || SIGNATURE.starts_with(content);
    let is_playlist = content.starts_with(SIGNATURE);
    (is_playlist || !is_undecided || start.len() > SNIFFED_BYTES_MAX).then_some(is_playlist)
}

fn without_preamble(playlist: &[u8]) -> &[u8] {
    playlist.strip_prefix(BOM).unwrap_or(playlist).trim_ascii_start()
}

pub fn invalid(why: &str) -> Problem {
    Problem::bad_gateway("invalid_playlist", format!("the site's playlist {why}"))
}

fn too_large() -> Problem {
    Problem::bad_gateway("playlist_too_large", "the site's playlist exceeds 4 MiB, or 12 MiB with local URLs")
}

pub fn check_size(bytes: u64) -> Result<(), Problem> {
    if bytes > BYTES_MAX { Err(too_large()) } else { Ok(()) }
}

/// Bytes that count against a shared memory budget until they are dropped.
pub struct Buffer {
    bytes: Vec<u8>,
    budget: Arc<Semaphore>,
}

impl Buffer {
    pub fn new(budget: &Arc<Semaphore>) -> Self {
        Buffer { bytes: Vec::new(), budget: budget.clone() }
    }

    pub fn push(&mut self, bytes: &[u8]) -> Result<(), Problem> {
        if self.bytes.len() + bytes.len() > REWRITTEN_BYTES_MAX {
            return Err(too_large());
        }
        let permit = self.budget.try_acquire_many(bytes.len() as u32);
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
        self.budget.add_permits(self.bytes.len());
    }
}

pub fn rewrite(playlist: &Buffer, links: &Links) -> Result<Buffer, Problem> {
    let mut output = Buffer::new(&playlist.budget);
    for line in without_preamble(&playlist.bytes).split_inclusive(|byte| matches!(byte, b'\n' | b'\r')) {
        if line.len() > LINE_BYTES_MAX || line.contains(&0) {
            return Err(invalid("contains a NUL byte, or a line longer than 64 KiB"));
        }
        let content = line.trim_ascii();
        if content.starts_with(b"#EXT-X-") {
            push_tag(&mut output, content, links)?;
        } else if content.starts_with(b"#") {
            output.push(content)?;
        } else {
            push_url(&mut output, content, links)?;
        }
        output.push(&line[line.trim_ascii_end().len()..])?;
    }
    Ok(output)
}

/// A quoted string has no escapes, so every second part between quotes is the value of an attribute.
fn push_tag(output: &mut Buffer, tag: &[u8], links: &Links) -> Result<(), Problem> {
    let mut parts = tag.split_inclusive(|byte| *byte == b'"');
    while let Some(before) = parts.next() {
        output.push(before)?;
        let value = parts.next().unwrap_or_default();
        if before.ends_with(b"URI=\"") || before.ends_with(b"X-ASSET-LIST=\"") {
            let url =
                value.strip_suffix(b"\"").ok_or_else(|| invalid("has a URI without a closing quote"))?;
            push_url(output, url, links)?;
            output.push(b"\"")?;
        } else {
            output.push(value)?;
        }
    }
    Ok(())
}

fn push_url(output: &mut Buffer, url: &[u8], links: &Links) -> Result<(), Problem> {
    let text = str::from_utf8(url).map_err(|_| invalid("has a URL that is not UTF-8"))?;
    output.push(links.rewrite(text).as_ref().map_or(url, String::as_bytes))
}
