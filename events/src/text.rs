//! Decoding of text that users save, paste or type.
//!
//! ```text
//!   a file or pipe  ──▶ read_whole ──▶ its bytes, up to a size limit
//!   bytes of a file ──▶ decode ──▶ UTF-8 without a byte-order mark, with LF line endings
//!   a value in it   ──▶ trim   ──▶ without surrounding whitespace or invisible characters
//! ```
//!
//! All user-written files are read through this module, so that files from Windows, spreadsheets or mail clients are
//! accepted too. Errors give the line number as an editor shows it.

use std::io::{self, ErrorKind, Read};
use zeroize::Zeroizing;

/// An error from decoding a file as text, with advice on how to fix it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum TextError {
    #[error("line {line} is not UTF-8: save the file as UTF-8 (a spreadsheet calls it \"CSV UTF-8\")")]
    NotUtf8 { line: usize },
    #[error(
        "it contains no text, or UTF-16 without a byte-order mark: check that this is the right file, and save it as UTF-8"
    )]
    NoText,
}

/// Reads all bytes of a file, a pipe or a device. Fails with [`ErrorKind::FileTooLarge`] if there are more than `most`
/// (a whole number of MiB), and does so immediately if `size`, as reported by the file system, is larger.
///
/// The bytes may be secret: they are wiped when dropped, and no other copy is left.
pub fn read_whole(reader: &mut dyn Read, size: u64, most: usize) -> io::Result<Zeroizing<Vec<u8>>> {
    let too_large = || {
        let why = format!(
            "it is larger than {} MiB, the limit for such a file: check that this is the right file",
            most >> 20
        );
        io::Error::new(ErrorKind::FileTooLarge, why)
    };
    let size = usize::try_from(size).ok().filter(|size| *size <= most).ok_or_else(too_large)?;
    let (mut bytes, mut filled) = (Zeroizing::new(vec![0; size.max(4_096) + 1]), 0);
    while filled <= most {
        if filled == bytes.len() {
            let mut larger = Zeroizing::new(vec![0; (16 * filled).min(most + 1)]);
            larger[..filled].copy_from_slice(&bytes);
            bytes = larger;
        }
        match reader.read(&mut bytes[filled..]) {
            Ok(0) => {
                bytes.truncate(filled);
                return Ok(bytes);
            }
            Ok(read) => filled += read,
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    Err(too_large())
}

/// The text of a file: UTF-8, or UTF-16 with a byte-order mark. Every line ends in a line feed, however it ended in the
/// file.
///
/// The text may be secret: it is wiped when dropped, and no other copy is left.
pub fn decode(bytes: &[u8]) -> Result<Zeroizing<String>, TextError> {
    let (text, is_malformed) = decode_lossy(bytes);
    if text.contains('\0') {
        return Err(TextError::NoText);
    }
    match text.lines().position(|line| line.contains(char::REPLACEMENT_CHARACTER)) {
        Some(index) if is_malformed => Err(TextError::NotUtf8 { line: index + 1 }),
        _ => Ok(text),
    }
}

/// Like [`decode`], for PEM, whose comments may be in any encoding.
#[must_use]
pub fn decode_pem(bytes: &[u8]) -> Zeroizing<String> {
    decode_lossy(bytes).0
}

/// Also returns whether malformed bytes were replaced.
fn decode_lossy(bytes: &[u8]) -> (Zeroizing<String>, bool) {
    let (decoded, _, is_malformed) = encoding_rs::UTF_8.decode(bytes);
    let decoded = Zeroizing::new(decoded.into_owned());
    // A growing string would leave copies of a secret in memory.
    let mut text = Zeroizing::new(String::with_capacity(decoded.len()));
    // A file that fills a partition is padded with zeros.
    for line in decoded.trim_end_matches('\0').split_inclusive("\r\n") {
        let line = line.strip_suffix('\n').filter(|line| line.ends_with('\r')).unwrap_or(line);
        text.extend(line.chars().map(|letter| if letter == '\r' { '\n' } else { letter }));
    }
    (text, is_malformed)
}

/// Removes the trailing whitespace on lines, and the leading and trailing empty lines, that editors, mail clients and
/// copying add.
#[must_use]
pub fn tidy(text: &str) -> String {
    let lines: Vec<_> = text.lines().map(|line| line.trim_end_matches(is_blank)).collect();
    let is_full = |line: &&str| !line.is_empty();
    let first = lines.iter().position(is_full).unwrap_or(lines.len());
    let end = lines.iter().rposition(is_full).map_or(first, |last| last + 1);
    lines[first..end].iter().flat_map(|line| [*line, "\n"]).collect()
}

/// Replaces the typographic spaces and dashes in a cell or an argument with their ASCII forms.
#[must_use]
pub fn with_plain_signs(text: &str) -> String {
    text.replace(is_blank, " ").replace(is_dash, "-")
}

/// Trims whitespace and invisible characters.
#[must_use]
pub fn trim(text: &str) -> &str {
    text.trim_matches(is_blank)
}

/// Trims whitespace and quotation marks, for an id that was copied from a table or a web page.
#[must_use]
pub fn bare(text: &str) -> &str {
    text.trim_matches(|letter| is_blank(letter) || is_quote(letter))
}

/// Whether this is a space of any width, a line ending, or a zero-width character.
#[must_use]
pub fn is_blank(letter: char) -> bool {
    let is_unseen = matches!(letter,
        '\0' | '\u{1a}' | '\u{ad}' | '\u{200b}'..='\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2060}'..='\u{2064}'
        | '\u{2066}'..='\u{2069}' | '\u{feff}');
    letter.is_whitespace() || is_unseen
}

/// A quotation mark, plain or typographic.
#[must_use]
pub fn is_quote(letter: char) -> bool {
    matches!(letter, '"' | '\'' | '`' | '\u{ab}' | '\u{bb}' | '\u{2018}'..='\u{201f}')
}

/// Whether this is a hyphen, a minus sign or a dash. Programs often substitute one for another.
#[must_use]
pub fn is_dash(letter: char) -> bool {
    matches!(letter, '-' | '\u{2010}'..='\u{2015}' | '\u{2212}' | '\u{fe58}' | '\u{fe63}' | '\u{ff0d}')
}

/// Names what word processors, chats and other formats leave in a line of TOML, because the parser's message would mislead.
#[must_use]
pub fn toml_mistake(line: &str) -> Option<String> {
    let syntax = line.split(['#', '"', '\'']).next()?;
    let is_typographic =
        |sign: &char| !sign.is_ascii() && (is_quote(*sign) || is_dash(*sign) || is_blank(*sign));
    if let Some(sign) = syntax.chars().find(is_typographic) {
        let number = u32::from(sign);
        return Some(format!(
            "U+{number:04X} is a typographic quotation mark, dash or space; type a plain one"
        ));
    }
    if syntax.trim_start().starts_with("```") {
        return Some("this is a Markdown code fence; remove it".to_owned());
    }
    (line.trim_end().ends_with(';') && !line.contains('#'))
        .then(|| "lines in this file must not end with `;`".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn utf16_of(text: &str, bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(bytes).collect()
    }

    proptest! {
        #[test]
        fn a_text_is_the_same_in_every_encoding(lines in prop::collection::vec("[a-z{\"][a-zé€😀 ,\"]{0,9}", 1..5)) {
            let text = lines.join("\n");
            let windows = text.replace('\n', "\r\n");
            let marked = format!("\u{feff}{windows}");
            let saved = [
                text.clone().into_bytes(),
                windows.clone().into_bytes(),
                text.replace('\n', "\r").into_bytes(),
                marked.clone().into_bytes(),
                utf16_of(&marked, u16::to_le_bytes),
                utf16_of(&marked, u16::to_be_bytes),
            ];
            for bytes in saved {
                let read = decode(&bytes).unwrap();
                prop_assert_eq!(read.as_str(), text.as_str());
            }
        }

        #[test]
        fn no_bytes_panic_the_reader(bytes: Vec<u8>) {
            let _ = decode(&bytes);
        }
    }

    #[test]
    fn a_pipe_is_read_up_to_the_limit_and_a_file_that_is_too_large_is_not_read_at_all() {
        const MOST: usize = 1 << 20;
        let bytes: Vec<u8> = (0..=u8::MAX).cycle().take(MOST).collect();
        for size in [0, 10, MOST as u64] {
            assert!(*read_whole(&mut &bytes[..], size, MOST).unwrap() == bytes);
        }
        let endless = read_whole(&mut io::repeat(0), 0, MOST).unwrap_err();
        assert!(endless.to_string().contains("larger than 1 MiB"), "{endless}");
        let mut unread = &bytes[..];
        let refused = read_whole(&mut unread, MOST as u64 + 1, MOST).unwrap_err();
        assert_eq!((refused.kind(), unread.len()), (ErrorKind::FileTooLarge, MOST));
    }

    #[test]
    fn partition_padding_after_the_text_is_ignored() {
        assert_eq!(decode(b"{\"a\":1}\n\0\0\0").unwrap().as_str(), "{\"a\":1}\n");
    }

    #[test]
    fn a_malformed_text_is_refused_with_its_cause() {
        for (bytes, error) in [
            (&b"one\r\ntwo\rthree\nM\xfcnchen"[..], TextError::NotUtf8 { line: 4 }),
            (b"\xff\xfea\0\n\0b", TextError::NotUtf8 { line: 2 }),
            (b"M\xfcnchen\0\0\0", TextError::NotUtf8 { line: 1 }),
            (b"\xff\xfe\0\0a\0\0\0", TextError::NoText),
            (b"\x89PNG\r\n\x1a\n\0\0\0\r", TextError::NoText),
            (&utf16_of("code,reason", u16::to_le_bytes), TextError::NoText),
            (&utf16_of("code,reason", u16::to_be_bytes), TextError::NoText),
        ] {
            assert_eq!(decode(bytes), Err(error));
        }
    }

    #[test]
    fn a_document_keeps_its_lines_and_copy_and_paste_artifacts_are_removed() {
        assert_eq!(tidy("\n \none \n\n  two\n\n\u{a0}\n"), "one\n\n  two\n");
        assert_eq!(tidy("one"), "one\n");
        assert_eq!(tidy(" \n"), "");
    }

    #[test]
    fn an_id_is_read_without_the_quotation_marks_of_any_country() {
        for quoted in ["dev_1", " \"dev_1\"", "\u{201e}dev_1\u{201c}", "\u{ab}\u{a0}dev_1\u{a0}\u{bb}"] {
            assert_eq!(bare(quoted), "dev_1");
        }
    }

    #[test]
    fn whitespace_and_invisible_characters_are_trimmed_only_at_the_ends() {
        assert_eq!(trim("\u{feff} \u{a0}dev_1\u{200b}\r\n"), "dev_1");
        assert_eq!(trim(" a b "), "a b");
        assert!("‐‑‒–—―−-".chars().all(is_dash) && !is_dash('_'));
    }
}
