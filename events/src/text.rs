//! Tolerant decoding of text that users save, paste or type.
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
    #[error("it is damaged UTF-16 from line {line} on: save the file as UTF-8")]
    DamagedUtf16 { line: usize },
    #[error("it is UTF-32: save the file as UTF-8")]
    Utf32,
    #[error("it contains no text: check that this is the right file")]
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

/// The text of a file: UTF-8, or UTF-16 as Windows programs save it, with or without a byte-order mark. Every line ends in a
/// line feed, however it ended in the file.
///
/// The text may be secret: it is wiped when dropped, and no other copy is left.
pub fn decode(bytes: &[u8]) -> Result<Zeroizing<String>, TextError> {
    match bytes {
        [0xff, 0xfe, 0, 0, ..] | [0, 0, 0xfe, 0xff, ..] => Err(TextError::Utf32),
        [0xff, 0xfe, rest @ ..] => utf16(rest, u16::from_le_bytes),
        [0xfe, 0xff, rest @ ..] => utf16(rest, u16::from_be_bytes),
        [0xef, 0xbb, 0xbf, rest @ ..] => utf8(rest),
        // Every user-written format begins with an ASCII character, so without a BOM its zero byte reveals the byte
        // order.
        [1..=0x7f, 0, rest @ ..] if !rest.starts_with(&[0]) => utf16(bytes, u16::from_le_bytes),
        [0, 1..=0x7f, ..] => utf16(bytes, u16::from_be_bytes),
        _ => utf8(bytes),
    }
}

/// Like [`decode`], but falls back to Windows-1252, the code page of old editors. Use it only for documents that are
/// verified afterward, because text in another code page would be decoded incorrectly.
pub fn decode_guessing(bytes: &[u8]) -> Result<Zeroizing<String>, TextError> {
    match decode(bytes) {
        // A character takes at most three bytes in UTF-8.
        Err(TextError::NotUtf8 { .. }) => {
            Ok(with_line_feeds(bytes.iter().copied().map(of_windows), 3 * bytes.len()))
        }
        read => read,
    }
}

/// Decodes a Windows-1252 byte. The five unused bytes become control characters, as in browsers.
fn of_windows(byte: u8) -> char {
    const CHARACTERS: [char; 32] = [
        '€', '\u{81}', '‚', 'ƒ', '„', '…', '†', '‡', 'ˆ', '‰', 'Š', '‹', 'Œ', '\u{8d}', 'Ž', '\u{8f}',
        '\u{90}', '‘', '’', '“', '”', '•', '–', '—', '˜', '™', 'š', '›', 'œ', '\u{9d}', 'ž', 'Ÿ',
    ];
    match byte {
        0x80..=0x9f => CHARACTERS[usize::from(byte - 0x80)],
        _ => char::from(byte),
    }
}

fn utf8(bytes: &[u8]) -> Result<Zeroizing<String>, TextError> {
    let text = std::str::from_utf8(bytes).map_err(|error| match is_binary(bytes) {
        true => TextError::NoText,
        false => TextError::NotUtf8 { line: line_of(&bytes[..error.valid_up_to()]) },
    })?;
    Ok(with_line_feeds(text.chars(), text.len()))
}

/// Whether non-UTF-8 bytes are binary data, such as an image or an archive. Trailing zeros may be partition padding.
fn is_binary(bytes: &[u8]) -> bool {
    let end = bytes.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1);
    bytes[..end].iter().any(|byte| matches!(byte, 0..=8))
}

fn utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> Result<Zeroizing<String>, TextError> {
    let (pairs, rest) = bytes.as_chunks::<2>();
    // A UTF-16 code unit takes at most three bytes in UTF-8.
    let mut text = Zeroizing::new(String::with_capacity(3 * pairs.len()));
    let damaged = |before: &str| TextError::DamagedUtf16 { line: line_of(before.as_bytes()) };
    for read in char::decode_utf16(pairs.iter().map(|pair| unit(*pair))) {
        match read {
            Ok(letter) => text.push(letter),
            Err(_) => return Err(damaged(&text)),
        }
    }
    if !rest.is_empty() {
        return Err(damaged(&text));
    }
    Ok(with_line_feeds(text.chars(), text.len()))
}

/// Preallocates the result, because a growing string would leave copies of a secret in memory.
fn with_line_feeds(chars: impl Iterator<Item = char>, bytes: usize) -> Zeroizing<String> {
    let mut text = Zeroizing::new(String::with_capacity(bytes));
    let mut after_return = false;
    for read in chars {
        match read {
            '\n' if after_return => {}
            '\r' => text.push('\n'),
            other => text.push(other),
        }
        after_return = read == '\r';
    }
    // A fixed-size partition is zero-padded, and old programs end a text with Ctrl-Z.
    let end = text.trim_end_matches(['\0', '\u{1a}']).len();
    text.truncate(end);
    blank_fence(&mut text);
    text
}

/// Blanks out the code fences around text that was copied from a Markdown page or a chat. Line numbers are preserved.
fn blank_fence(text: &mut String) {
    const FENCE: &str = "```";
    let begin = text.len() - text.trim_start_matches(is_blank).len();
    if !text[begin..].starts_with(FENCE) {
        return;
    }
    let end = text[begin..].find('\n').map_or(text.len(), |at| begin + at);
    text.replace_range(begin..end, &" ".repeat(end - begin));
    let last = text.trim_end_matches(is_blank).len();
    if text[..last].ends_with(FENCE) {
        text.replace_range(last - FENCE.len()..last, "   ");
    }
}

/// The one-based line number at the end of `before`.
fn line_of(before: &[u8]) -> usize {
    let ends = before.iter().enumerate().filter(|(at, byte)| match byte {
        b'\n' => true,
        b'\r' => before.get(at + 1) != Some(&b'\n'),
        _ => false,
    });
    ends.count() + 1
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

/// Replaces typographic spaces, quotation marks and (outside quoted strings) dashes with their ASCII forms. Word
/// processors and web pages insert them. This is a fallback for a configuration that fails to parse.
#[must_use]
pub fn with_plain_signs(text: &str) -> Zeroizing<String> {
    let mut plain = Zeroizing::new(String::with_capacity(text.len()));
    let (mut quoted_by, mut is_escaped) = (None, false);
    plain.extend(text.chars().map(|letter| {
        let letter = match letter {
            '\n' | '\t' => letter,
            '\u{201c}'..='\u{201f}' => '"',
            '\u{2018}'..='\u{201b}' => '\'',
            _ if is_blank(letter) => ' ',
            _ if quoted_by.is_none() && is_dash(letter) => '-',
            _ => letter,
        };
        match letter {
            '\n' => quoted_by = None,
            '"' | '\'' if quoted_by == Some(letter) && !is_escaped => quoted_by = None,
            '"' | '\'' if quoted_by.is_none() => quoted_by = Some(letter),
            _ => {}
        }
        is_escaped = letter == '\\' && quoted_by == Some('"') && !is_escaped;
        letter
    }));
    plain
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

/// Repairs PEM text so that PEM parsers accept it: replaces typographic dashes with hyphens, and removes whitespace
/// within the base64 and around lines. Text outside the PEM sections is unchanged.
#[must_use]
pub fn pem(text: &str) -> Zeroizing<String> {
    const DASHES: &str = "-----";
    let mut plain =
        Zeroizing::new(String::with_capacity(text.len() + 2 * DASHES.len() * text.lines().count() + 1));
    let mut is_within = false;
    for line in text.lines() {
        let name = trim(trim(line).trim_matches(is_dash));
        let is_border =
            name.len() < trim(line).len() && (name.starts_with("BEGIN ") || name.starts_with("END "));
        if is_border {
            is_within = name.starts_with("BEGIN ");
            plain.extend([DASHES, name, DASHES]);
        } else if is_within {
            plain.extend(line.chars().filter(|letter| !is_blank(*letter)));
        } else {
            plain.push_str(line);
        }
        plain.push('\n');
    }
    plain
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
    fn a_markdown_fence_around_pasted_text_is_stripped() {
        let read = |text: &str| decode(text.as_bytes()).unwrap().to_string();
        assert_eq!(read("```toml\na = 1\r\n```\n"), "       \na = 1\n   \n");
        assert_eq!(read("\n``` \na"), "\n    \na");
        assert_eq!(read("a\n```"), "a\n```");
        assert_eq!(read("```"), "   ");
    }

    #[test]
    fn partition_padding_after_the_text_is_ignored() {
        assert_eq!(decode(b"{\"a\":1}\n\x1a\0\0\0").unwrap().as_str(), "{\"a\":1}\n");
    }

    #[test]
    fn utf16_without_a_bom_is_detected_by_its_first_character() {
        for bytes in [u16::to_le_bytes, u16::to_be_bytes] {
            assert_eq!(decode(&utf16_of("code,reason\r\nä", bytes)).unwrap().as_str(), "code,reason\nä");
        }
    }

    #[test]
    fn a_malformed_text_is_refused_with_its_line_number() {
        let said = |bytes: &[u8]| decode(bytes).unwrap_err().to_string();
        assert!(
            said(b"one\r\ntwo\rthree\nM\xfcnchen").starts_with("line 4 is not UTF-8: save the file as UTF-8")
        );
        assert!(said(b"\xff\xfea\0\n\0b").contains("from line 2 on"));
        assert!(said(b"\xff\xfe\0\0a\0\0\0").contains("UTF-32"));
        assert!(said(b"\x89PNG\r\n\x1a\n\0\0\0\r").contains("no text"));
        assert!(said(b"M\xfcnchen\0\0\0").starts_with("line 1"));
    }

    #[test]
    fn a_document_in_a_legacy_encoding_is_read_if_it_is_verified_afterwards() {
        let read = |bytes: &[u8]| decode_guessing(bytes).unwrap().to_string();
        assert_eq!(read(b"\x97 M\xfcnchen \x80\r\n"), "— München €\n");
        assert_eq!(read("— München €\r\n".as_bytes()), "— München €\n");
        assert!(decode_guessing(b"\x89PNG\r\n\x1a\n\0\0\0\r").is_err());
    }

    #[test]
    fn a_document_keeps_its_lines_and_copy_and_paste_artifacts_are_removed() {
        assert_eq!(tidy("\n \none \n\n  two\n\n\u{a0}\n"), "one\n\n  two\n");
        assert_eq!(tidy("one"), "one\n");
        assert_eq!(tidy(" \n"), "");
    }

    #[test]
    fn typographic_characters_are_replaced_by_plain_ones() {
        let pasted = "name\u{a0}= \u{201c}a b\u{201d}\u{200b}\n\tkey = \u{2018}c\u{2019}";
        assert_eq!(with_plain_signs(pasted).as_str(), "name = \"a b\" \n\tkey = 'c'");
        let pasted =
            "[scenario.a\u{2011}b]\nsays = \u{201c}it \\\"is\\\" 3\u{2013}4\u{201d}\nleast = \u{2212}1";
        let read = "[scenario.a-b]\nsays = \"it \\\"is\\\" 3\u{2013}4\"\nleast = -1";
        assert_eq!(with_plain_signs(pasted).as_str(), read);
    }

    #[test]
    fn pem_text_changed_by_a_word_processor_is_normalized() {
        let saved = "A key \u{2013} public\n \u{2014}\u{2013}\u{2014} BEGIN PUBLIC KEY \u{2014}-\u{a0}\n MH\u{a0}Yw\u{200b}EA \n\n-----END PUBLIC KEY-----";
        let read = "A key \u{2013} public\n-----BEGIN PUBLIC KEY-----\nMHYwEA\n\n-----END PUBLIC KEY-----\n";
        assert_eq!(pem(saved).as_str(), read);
        assert_eq!(pem(read).as_str(), read);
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
