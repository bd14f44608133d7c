//! Recognizes playlists and manifests. Sites often send wrong names and content types, so the first bytes decide. Pure.

use crate::local_proxy::headers::text;
use flate2::bufread::MultiGzDecoder;
use hyper::header::{CONTENT_TYPE, HeaderMap};
use quick_xml::Reader;
use quick_xml::events::Event;
use std::io::Read as _;

const SIGNATURE: &[u8] = b"#EXTM3U";
const BOM: &[u8] = b"\xef\xbb\xbf";
const GZIP_MAGIC: &[u8] = b"\x1f\x8b";
const SNIFFED_BYTES_MAX: usize = 16 * 1024;

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Format {
    Hls,
    Dash,
    Other,
}

pub fn has_extension(path: &str) -> bool {
    path.rsplit_once('.').is_some_and(|(_, extension)| {
        ["m3u8", "m3u", "mpd"].iter().any(|it| extension.eq_ignore_ascii_case(it))
    })
}

pub fn has_content_type(headers: &HeaderMap) -> bool {
    text(headers, CONTENT_TYPE)
        .map(str::to_ascii_lowercase)
        .is_some_and(|kind| kind.contains("mpegurl") || kind.contains("dash+xml"))
}

pub fn is_gzip(start: &[u8]) -> bool {
    start.starts_with(GZIP_MAGIC)
}

pub fn is_binary(bytes: &[u8]) -> bool {
    bytes.iter().any(|byte| (1..b'\t').contains(byte))
}

pub fn without_preamble(text: &[u8]) -> &[u8] {
    text.strip_prefix(BOM).unwrap_or(text).trim_ascii_start()
}

/// The format of a body that begins with `start`, or `None` if that takes more bytes. `is_expected` says that its name or
/// type is that of a playlist.
pub fn sniff(start: &[u8], is_expected: bool, may_be_gzip: bool) -> Option<Format> {
    let start = &start[..start.len().min(SNIFFED_BYTES_MAX)];
    let mut plain = Vec::new();
    let format = if may_be_gzip && (is_gzip(start) || GZIP_MAGIC.starts_with(start)) {
        let _incomplete = MultiGzDecoder::new(start).take(SNIFFED_BYTES_MAX as u64).read_to_end(&mut plain);
        sniff_plain(&plain, is_expected)
    } else {
        sniff_plain(start, is_expected)
    };
    format.or((start.len().max(plain.len()) == SNIFFED_BYTES_MAX).then_some(Format::Other))
}

fn sniff_plain(start: &[u8], is_expected: bool) -> Option<Format> {
    let content = without_preamble(start);
    let has_tag =
        || content.windows(4).position(|it| it == b"#EXT").is_some_and(|at| !is_binary(&content[..at]));
    let is_manifest = if content.starts_with(b"<") { is_manifest(content) } else { Some(false) };
    if is_manifest == Some(true) {
        Some(Format::Dash)
    } else if content.starts_with(SIGNATURE) || is_expected && (content.starts_with(b"http") || has_tag()) {
        Some(Format::Hls)
    } else {
        let is_undecided =
            is_expected || is_manifest.is_none() || BOM.starts_with(start) || SIGNATURE.starts_with(content);
        (!is_undecided || is_binary(content)).then_some(Format::Other)
    }
}

/// Includes patches and remote periods. `None` before the root element.
fn is_manifest(start: &[u8]) -> Option<bool> {
    let text = String::from_utf8_lossy(start);
    let mut reader = Reader::from_str(&text);
    loop {
        match reader.read_event().ok()? {
            Event::Start(root) | Event::Empty(root) => {
                return Some(
                    matches!(root.local_name().into_inner(), "MPD" | "Period")
                        || root.attributes_raw().contains("urn:mpeg:dash:schema:mpd"),
                );
            }
            Event::Eof => return None,
            _ => {}
        }
    }
}
