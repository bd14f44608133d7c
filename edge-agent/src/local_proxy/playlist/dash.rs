//! Rewrites the URLs of a DASH manifest, and keeps every other byte. Pure.

use crate::local_proxy::routes::{Links, is_absolute, url_text};
use quick_xml::Reader;
use quick_xml::escape::{escape, unescape};
use quick_xml::events::{BytesStart, Event};
use std::borrow::Cow;
use std::ops::Range;
use url::Url;

/// The text of these elements is relative to the manifest itself.
const URL_ELEMENTS: [&str; 8] =
    ["Location", "PatchLocation", "ContentSteering", "ImportedMPD", "Laurl", "LA_URL", "Certurl", "Authzurl"];
/// These are relative to the `BaseURL` in effect.
const SEGMENT_ATTRIBUTES: [&str; 5] = ["media", "initialization", "index", "bitstreamSwitching", "sourceURL"];
const URL_ATTRIBUTES: [&str; 7] =
    ["href", "url", "uri", "licenseUrl", "serverUrl", "reportingUrl", "proxyServerURL"];
/// Their `value` can list time servers or further manifests.
const DESCRIPTORS: [&str; 3] = ["UTCTiming", "EssentialProperty", "SupplementalProperty"];
/// These bound the work for a hostile manifest.
const BASES_MAX: usize = 8;
const BASE_BYTES_MAX: usize = 4096;

/// Passes the new manifest to `write` in pieces. Everything after a syntax error stays as it is.
pub fn rewrite<E>(
    manifest: &[u8],
    links: &Links,
    mut write: impl FnMut(&[u8]) -> Result<(), E>,
) -> Result<(), E> {
    // The parser needs UTF-8. For another encoding, it gets a copy with the same offsets.
    let ascii = |_| {
        Cow::Owned(
            manifest.iter().map(|byte| if byte.is_ascii() { char::from(*byte) } else { '_' }).collect(),
        )
    };
    let text = str::from_utf8(manifest).map_or_else(ascii, Cow::Borrowed);
    let mut scanner =
        Scanner { manifest, text: &text, links, bases: Vec::new(), depth: 0, edits: Vec::new() };
    let (mut reader, mut written) = (Reader::from_str(&text), 0);
    reader.config_mut().allow_dangling_amp = true;
    while scanner.read_element(&mut reader).is_some() {
        for (range, local) in scanner.edits.drain(..) {
            write(&manifest[written..range.start])?;
            write(escape(local).as_bytes())?;
            written = range.end;
        }
    }
    write(&manifest[written..])
}

struct Scanner<'a> {
    manifest: &'a [u8],
    text: &'a str,
    links: &'a Links,
    /// The first `BaseURL` of each open element that has one, and its depth.
    bases: Vec<(usize, Url)>,
    depth: usize,
    edits: Vec<(Range<usize>, String)>,
}

impl Scanner<'_> {
    fn read_element(&mut self, reader: &mut Reader<&[u8]>) -> Option<()> {
        match reader.read_event().ok()? {
            Event::Empty(tag) => self.read_attributes(&tag),
            Event::Start(tag) => {
                self.read_attributes(&tag);
                let name = tag.local_name().into_inner();
                // Only a callback event contains a URL.
                let is_callback = name == "Event" && is_absolute(reader.get_ref());
                if name == "BaseURL" {
                    self.read_base(&reader.read_text(tag.name()).ok()?.into_inner());
                } else if is_callback || URL_ELEMENTS.iter().any(|it| it.eq_ignore_ascii_case(name)) {
                    self.read_url(&reader.read_text(tag.name()).ok()?.into_inner(), 0);
                } else {
                    self.depth += 1;
                }
            }
            Event::End(_) => {
                self.bases.pop_if(|(depth, _)| *depth == self.depth);
                self.depth = self.depth.saturating_sub(1);
            }
            Event::Eof => return None,
            _ => {}
        }
        Some(())
    }

    fn read_attributes(&mut self, tag: &BytesStart<'_>) {
        for attribute in tag.attributes().with_checks(false).flatten() {
            let name = attribute.key.local_name().into_inner();
            if SEGMENT_ATTRIBUTES.contains(&name) {
                self.read_url(&attribute.value, self.bases.len());
            } else if URL_ATTRIBUTES.contains(&name) {
                self.read_url(&attribute.value, 0);
            } else if name == "value" && DESCRIPTORS.contains(&tag.local_name().into_inner()) {
                for word in attribute.value.split_ascii_whitespace() {
                    self.read_url(word, 0);
                }
            }
        }
    }

    /// Further `BaseURL`s of the same element are alternatives to the first.
    fn read_base(&mut self, part: &str) {
        let outer = self.bases.iter().filter(|(depth, _)| *depth < self.depth).count();
        let url = self.read_url(part, outer).and_then(|reference| self.base(outer).join(&reference).ok());
        if outer == self.bases.len() && outer < BASES_MAX {
            self.bases
                .extend(url.filter(|url| url.as_str().len() <= BASE_BYTES_MAX).map(|url| (self.depth, url)));
        }
    }

    fn base(&self, levels: usize) -> &Url {
        self.bases[..levels].last().map_or(&self.links.base, |(_, url)| url)
    }

    /// `part` is a slice of the text, and is relative to the first `levels` bases. Returns its value.
    fn read_url(&mut self, part: &str, levels: usize) -> Option<String> {
        let part = part.trim_ascii();
        let start = part.as_ptr().addr().checked_sub(self.text.as_ptr().addr())?;
        let range = start..start + part.len();
        let raw = url_text(self.manifest.get(range.clone())?);
        let reference = match raw.strip_prefix("<![CDATA[").and_then(|it| it.strip_suffix("]]>")) {
            Some(data) => data.trim_ascii().into(),
            None if raw.contains('<') => return None,
            None => unescape(&raw).unwrap_or(Cow::Borrowed(&raw)),
        };
        self.edits.extend(self.links.rewrite_at(self.base(levels), &reference).map(|local| (range, local)));
        Some(reference.into_owned())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::local_proxy::routes::tests::links;

    /// `{a|b}` stands for `a` before the rewrite, and `b` after it.
    const MANIFEST: &str = r#"<MPD xmlns:a="https://cdn.example/ns"><!-- <BaseURL>/a</BaseURL> -->
<BaseURL> {https://cdn.example|http://h/S-1}/v/ </BaseURL><BaseURL>{/app|http://h/S}/v/</BaseURL>
<Location>{<![CDATA[/app/a?b&c]]>|http://h/S/a?b&amp;c}</Location>
<Period><BaseURL>https://ads.example/</BaseURL><SegmentTemplate media="/1.m4s"/></Period>
<Period><SegmentTemplate media='{|http://h/S-1}/$Number%05d$.m4s?a&amp;b' initialization="../init.mp4"/></Period>
<Event>{https://cdn.example|http://h/S-1}/beacon</Event><Event>/DAlAAAA</Event>
<UTCTiming value="https://time.example {https://cdn.example|http://h/S-1}/time"/><Title>https://cdn.example/</Title><broken"#;

    #[test]
    fn only_links_change_and_each_is_resolved_against_its_base() {
        let version = |skipped| {
            MANIFEST
                .split(['{', '|', '}'])
                .enumerate()
                .filter(|(at, _)| at % 3 != skipped)
                .map(|(_, it)| it)
                .collect::<String>()
        };
        for start in [&b""[..], b"\xef\xbb\xbf", b"<!-- caf\xe9 -->"] {
            let mut output = Vec::new();
            rewrite(&[start, version(2).as_bytes()].concat(), &links("/S/a.mpd"), |piece| {
                std::io::Write::write_all(&mut output, piece)
            })
            .unwrap();
            assert_eq!(str::from_utf8(output.strip_prefix(start).unwrap()).unwrap(), version(1));
        }
    }
}
