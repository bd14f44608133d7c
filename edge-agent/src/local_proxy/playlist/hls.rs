//! Rewrites the URLs of an HLS playlist or an IPTV channel list, line by line. Pure.

use super::format::without_preamble;
use crate::local_proxy::routes::{Links, is_absolute, url_text};
use std::collections::HashMap;

/// A longer line passes unchanged.
const LINE_BYTES_MAX: usize = 64 << 10;
const VARIABLES_MAX: usize = 64;
const DEFINITION_BYTES_MAX: usize = 512;

pub struct Rewriter {
    links: Links,
    /// The part of the current line that is not in the output yet.
    line: Vec<u8>,
    is_line_too_long: bool,
    has_started: bool,
    variables: HashMap<String, String>,
}

impl Rewriter {
    pub fn new(links: Links) -> Self {
        Rewriter {
            links,
            line: Vec::new(),
            is_line_too_long: false,
            has_started: false,
            variables: HashMap::new(),
        }
    }

    /// Returns the output for the next piece of the playlist. `None` marks its end.
    pub fn push(&mut self, piece: Option<&[u8]>) -> Vec<u8> {
        let ends_line = |byte: &u8| matches!(byte, b'\n' | b'\r' | 0);
        let mut output = Vec::new();
        for part in piece.unwrap_or_default().split_inclusive(ends_line) {
            let (text, end) = part.split_at(part.len() - usize::from(part.last().is_some_and(ends_line)));
            self.line.extend(text);
            self.is_line_too_long |= self.line.len() > LINE_BYTES_MAX;
            if self.is_line_too_long {
                output.append(&mut self.line);
            }
            if !end.is_empty() {
                self.finish_line(end, &mut output);
            }
        }
        if piece.is_none() {
            self.finish_line(&[], &mut output);
        }
        output
    }

    fn finish_line(&mut self, end: &[u8], output: &mut Vec<u8>) {
        let line = if self.has_started { &self.line } else { without_preamble(&self.line) };
        self.has_started |= std::mem::take(&mut self.is_line_too_long) || !line.is_empty();
        match line.trim_ascii_start() {
            tag if tag.starts_with(b"#EXT-X-DEFINE:") => {
                let has_room = self.variables.len() < VARIABLES_MAX && tag.len() <= DEFINITION_BYTES_MAX;
                self.variables.extend(definition(tag).filter(|_| has_room));
                output.extend(line);
            }
            tag if tag.starts_with(b"#EXT") => self.push_tag(line, tag.starts_with(b"#EXT-X-"), output),
            tag if tag.starts_with(b"#KODIPROP:") => self.push_kodi_property(line, output),
            [b'#', ..] => output.extend(line),
            _ => self.push_url(line, output),
        }
        if self.has_started {
            output.extend(end);
        }
        self.line.clear();
    }

    /// A quoted string has no escapes, so the value of an attribute ends at the next quote.
    fn push_tag(&self, tag: &[u8], is_standard: bool, output: &mut Vec<u8>) {
        let mut parts = tag.split_inclusive(|byte| *byte == b'"');
        while let Some(before) = parts.next() {
            output.extend(before);
            let Some(before) = before.strip_suffix(b"=\"") else { continue };
            let rest = parts.next().unwrap_or_default();
            let Some(value) = rest.strip_suffix(b"\"") else { return output.extend(rest) };
            let name =
                before.rsplit(|byte| b" \t,:".contains(byte)).next().unwrap_or_default().to_ascii_lowercase();
            match &name[..] {
                _ if is_standard && (name.ends_with(b"uri") || name == b"x-asset-list") => {
                    self.push_url(value, output)
                }
                b"x-tvg-url" | b"url-tvg" | b"tvg-url" => self.push_urls(value, b", ", output),
                // Channel lists have no standard for other names, such as `tvg-logo`. Some give headers for another server.
                _ if (!is_standard || name.ends_with(b"url"))
                    && is_absolute(value)
                    && !contains(&name, b"refer")
                    && !contains(&name, b"origin") =>
                {
                    self.push_url(value, output)
                }
                _ => output.extend(value),
            }
            output.push(b'"');
        }
    }

    /// The license server is one of several fields, or a string in JSON.
    fn push_kodi_property(&self, line: &[u8], output: &mut Vec<u8>) {
        let (name, value) = line.split_at(line.iter().position(|byte| *byte == b'=').map_or(0, |at| at + 1));
        output.extend(name);
        if contains(name, b"license") || contains(name, b"drm") {
            self.push_urls(value, b"|\"", output)
        } else {
            output.extend(value)
        }
    }

    fn push_urls(&self, list: &[u8], separators: &[u8], output: &mut Vec<u8>) {
        for part in list.split_inclusive(|byte| separators.contains(byte)) {
            let (item, separator) =
                part.split_at(part.iter().position(|byte| separators.contains(byte)).unwrap_or(part.len()));
            if is_absolute(item) {
                self.push_url(item, output)
            } else {
                output.extend(item)
            }
            output.extend(separator);
        }
    }

    fn push_url(&self, url: &[u8], output: &mut Vec<u8>) {
        let text = url_text(url.trim_ascii());
        let local =
            self.links.rewrite(&text).or_else(|| self.links.rewrite(&self.expand_first_variable(&text)?));
        output.extend(local.as_ref().map_or(url, String::as_bytes));
    }

    /// A variable may contain the host. Its definition stays, because it may also appear in the URL of another server.
    fn expand_first_variable(&self, url: &str) -> Option<String> {
        let (before, rest) = url.split_once("{$")?;
        let (name, after) = rest.split_once('}')?;
        Some([before, self.variables.get(name)?, after].concat())
    }
}

fn definition(tag: &[u8]) -> Option<(String, String)> {
    let quoted_after =
        |start| Some(str::from_utf8(tag).ok()?.split_once(start)?.1.split_once('"')?.0.to_owned());
    quoted_after("NAME=\"").zip(quoted_after("VALUE=\""))
}

fn contains(text: &[u8], word: &[u8]) -> bool {
    text.windows(word.len()).any(|it| it == word)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::local_proxy::routes::tests::links;

    const LIST: &str = r#"Warning: text before the header
#EXTM3U x-tvg-url="ROOT/a.xml, https://other.example/b,ROOT/c?d=1,2"
#EXT-X-DEFINE:NAME="cdn",VALUE="https://cdn.example"
#EXTINF:-1 group-title="/News" tvg-logo="ROOT/1.png" catchup-source="ROOT/1-{utc}-${duration}.ts",12" vinyl
#EXTINF:-1 http-referrer="https://cdn.example/" tvg-logo="https://other.example/w=1,https://cdn.example/a",b
#KODIPROP:inputstream.adaptive.license_key=ROOT/key|Referer=https://cdn.example/|R{SSM}|
#KODIPROP:inputstream.adaptive.drm={"com.widevine.alpha":{"license":{"server_url":"ROOT/key"}}}
#EXT-X-KEY:IV=0",URI="ROOT/key"
#EXT-X-DATERANGE:CLASS="https://cdn.example/",X-AD-URL="ROOT/beacon"
#EXTVLCOPT:http-referrer=https://cdn.example/
  #EXT-X-MAP:URI="/unclosed
https://other.example/?from={$cdn}
"#;

    #[test]
    fn only_links_change_wherever_the_pieces_end() {
        let list = |root| LIST.replace("ROOT", root) + &"/long".repeat(20_000) + "\r\n";
        let input = [list("https://cdn.example").as_bytes(), b"{$cdn}/1.ts\0/app/caf\xe9.ts"].concat();
        for size in [1, 7, input.len()] {
            let mut rewriter = Rewriter::new(links("/S/list.m3u"));
            let output =
                input.chunks(size).map(Some).chain([None]).flat_map(|piece| rewriter.push(piece)).collect();
            assert_eq!(
                String::from_utf8(output).unwrap(),
                list("http://h/S-1") + "http://h/S-1/1.ts\0http://h/S/caf%E9.ts"
            );
        }
    }
}
