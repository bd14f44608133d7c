//! Recognizes HLS playlists, and rewrites their URLs to lead through the proxy.

use super::headers::text;
use super::problem::Problem;
use super::routes::Links;
use hyper::header::{CONTENT_TYPE, HeaderMap};
use std::sync::Arc;
use tokio::sync::Semaphore;

/// Local URLs may make a playlist this many times as large as the size limit.
const GROWTH_MAX: usize = 3;
const LINE_BYTES_MAX: usize = 64 << 10;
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

/// Limits the size of one playlist, and the memory of all that are being read or sent.
pub struct Budget {
    bytes_max: usize,
    memory: Semaphore,
}

impl Budget {
    pub fn new(bytes_max: usize) -> Self {
        Budget { bytes_max, memory: Semaphore::new(2 * GROWTH_MAX * bytes_max) }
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

/// Bytes that count against a shared memory budget until they are dropped.
pub struct Buffer {
    bytes: Vec<u8>,
    budget: Arc<Budget>,
}

impl Buffer {
    pub fn new(budget: &Arc<Budget>) -> Self {
        Buffer { bytes: Vec::new(), budget: budget.clone() }
    }

    pub fn push(&mut self, bytes: &[u8]) -> Result<(), Problem> {
        self.budget.check_size((self.bytes.len() + bytes.len()).div_ceil(GROWTH_MAX) as u64)?;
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

pub fn rewrite(playlist: &Buffer, links: &Links) -> Result<Buffer, Problem> {
    let mut output = Buffer::new(&playlist.budget);
    for line in without_preamble(&playlist.bytes).split_inclusive(|byte| matches!(byte, b'\n' | b'\r')) {
        if line.len() > LINE_BYTES_MAX || line.contains(&0) {
            return Err(invalid("contains a NUL byte, or a line longer than 64 KiB"));
        }
        let content = line.trim_ascii();
        if content.starts_with(b"#EXT") {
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
        let is_url = if tag.starts_with(b"#EXT-X-") {
            before.ends_with(b"URI=\"") || before.ends_with(b"X-ASSET-LIST=\"")
        } else {
            // IPTV channel lists have no standard for attribute names, such as `tvg-logo`.
            value.starts_with(b"http") && value.ends_with(b"\"")
        };
        if is_url {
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
    // Older channel lists are not UTF-8. Percent-encoding gives the site the same bytes.
    let mut text = String::new();
    for chunk in url.utf8_chunks() {
        text.push_str(chunk.valid());
        text.extend(url::form_urlencoded::byte_serialize(chunk.invalid()));
    }
    output.push(links.rewrite(&text).as_ref().map_or(url, String::as_bytes))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::local_proxy::routes::Routes;

    #[test]
    fn the_guide_logos_and_latin_1_urls_of_a_channel_list_lead_through_the_proxy() {
        let routes = Routes::new(&"https://tv".parse().unwrap(), &[], "S").unwrap();
        let links = Links { base: routes.resolve("/S/list.m3u").unwrap(), routes: &routes, host: "h".into() };
        let tags = |root| {
            format!(
                "#EXTM3U url-tvg=\"{root}/guide.xml\"\n#EXTINF:-1 group-title=\"/News\" tvg-logo=\"{root}/1.png\" \
                 catchup-source=\"{root}/1-{{utc}}-${{duration}}.ts\",12\" vinyl\n"
            )
        };
        let mut list = Buffer::new(&Arc::new(Budget::new(1_000)));
        list.push(&[tags("https://tv").as_bytes(), b"/caf\xe9.ts"].concat()).unwrap();
        let rewritten = rewrite(&list, &links).unwrap();
        assert_eq!(String::from_utf8_lossy(&rewritten.bytes), tags("http://h/S") + "http://h/S/caf%E9.ts");
    }
}
