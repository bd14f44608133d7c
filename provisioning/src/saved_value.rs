//! Validates component values that a user saved or copied, before provisioning. If the terminal itself reads a
//! different value, its OTP record is useless and cannot be corrected.

use events::vocabulary::shared::ComponentKind;

/// Why the running terminal will probably read another value than the one in the file. The error never repeats the
/// value.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum UnlikelyValue {
    #[error("it is text in a Windows encoding (a byte-order mark or UTF-16)")]
    Marked,
    #[error("it contains several lines")]
    Lines,
    #[error("it is enclosed in quotation marks or brackets")]
    Quoted,
    #[error("it has a label before it, as in `serial: 4f3c`, or a comment after it")]
    Labelled,
    #[error("it ends with a comma, a semicolon or a period, as if copied from a table or a sentence")]
    Separated,
    #[error("it contains a character that is not ASCII, such as a pasted dash")]
    NotAscii,
    #[error("the kernel writes a MAC address in lowercase with colons, as in 02:00:5e:10:00:02")]
    MacSpelling,
    #[error("the kernel writes a CID in lowercase without separators")]
    CidSpelling,
}

/// Labels that programs and stickers print before a value.
const LABELS: [&str; 9] = ["serial", "sn", "s/n", "no", "number", "address", "cid", "uid", "id"];
/// Pairs of characters that users put around a value.
const QUOTE_PAIRS: [(char, char); 6] =
    [('"', '"'), ('\'', '\''), ('`', '`'), ('(', ')'), ('[', ']'), ('<', '>')];

/// Rejects artifacts that users and their tools add to a value. Raw bytes from a chip are accepted unchanged.
pub fn check(kind: ComponentKind, value: &[u8]) -> Result<(), UnlikelyValue> {
    let marks: [&[u8]; 3] = [b"\xef\xbb\xbf", b"\xff\xfe", b"\xfe\xff"];
    if marks.iter().any(|mark| value.starts_with(mark)) || is_wide(value) {
        return Err(UnlikelyValue::Marked);
    }
    let Ok(text) = std::str::from_utf8(value) else {
        return if is_of_a_code_page(value) { Err(UnlikelyValue::NotAscii) } else { Ok(()) };
    };
    let text = text.trim_matches(|letter: char| letter == '\0' || letter.is_ascii_whitespace());
    let is_unseen = |letter: char| letter.is_control() && letter != '\t';
    if text.strip_suffix('\u{1a}').is_some_and(|text| !text.trim_end().contains(is_unseen)) {
        return Err(UnlikelyValue::Marked);
    }
    if text.contains(['\n', '\r']) {
        return Err(UnlikelyValue::Lines);
    }
    if text.contains(is_unseen) {
        return Ok(());
    }
    let stands_in = |(open, close)| text.len() > 1 && text.starts_with(open) && text.ends_with(close);
    let is_misspelt = as_kernel_writes(kind, text).is_some_and(|written| written != text);
    let rules = [
        (!text.is_ascii(), UnlikelyValue::NotAscii),
        (QUOTE_PAIRS.into_iter().any(stands_in), UnlikelyValue::Quoted),
        (is_labelled(kind, text), UnlikelyValue::Labelled),
        (text.ends_with([',', ';', '.']), UnlikelyValue::Separated),
        (kind == ComponentKind::MacAddress && is_misspelt, UnlikelyValue::MacSpelling),
        (kind == ComponentKind::EmmcCid && is_misspelt, UnlikelyValue::CidSpelling),
    ];
    rules.into_iter().find(|(broken, _)| *broken).map_or(Ok(()), |(_, why)| Err(why))
}

/// Names each formatting anomaly of a value; empty if [`check`] accepts it. Stations store these names.
pub(crate) fn spelling(kind: ComponentKind, value: &[u8]) -> Vec<&'static str> {
    let Err(why) = check(kind, value) else { return Vec::new() };
    let name = match why {
        UnlikelyValue::Marked => "marked",
        UnlikelyValue::Lines => "lines",
        UnlikelyValue::Quoted => "quoted",
        UnlikelyValue::Labelled => "labelled",
        UnlikelyValue::Separated => "end-mark",
        UnlikelyValue::NotAscii => "not-ascii",
        UnlikelyValue::MacSpelling | UnlikelyValue::CidSpelling => {
            let has = |byte: u8| value.trim_ascii().contains(&byte);
            let is_mac = why == UnlikelyValue::MacSpelling;
            let signs = [
                (value.iter().any(u8::is_ascii_uppercase), "capitals"),
                (has(b':') != is_mac, if is_mac { "no-colons" } else { "colons" }),
                (has(b'-'), "hyphens"),
                (has(b'.'), "dots"),
                (has(b' '), "blanks"),
                (has(b'x'), "0x"),
            ];
            let names: Vec<_> = signs.into_iter().filter(|(is, _)| *is).map(|(_, name)| name).collect();
            return if names.is_empty() { vec!["other-groups"] } else { names };
        }
    };
    vec![name]
}

/// Whether the kernel writes this component as a hexadecimal number.
pub(crate) fn is_hexadecimal(kind: ComponentKind) -> bool {
    matches!(kind, ComponentKind::MacAddress | ComponentKind::EmmcCid)
}

/// Whether the value is ASCII text encoded with two bytes per character.
fn is_wide(value: &[u8]) -> bool {
    let (units, rest) = value.as_chunks::<2>();
    let is_text = |byte: u8| byte.is_ascii_graphic() || byte.is_ascii_whitespace();
    let all = |high: usize| units.iter().all(|unit| unit[high] == 0 && is_text(unit[1 - high]));
    units.len() > 1 && rest.is_empty() && (all(0) || all(1))
}

/// Whether the value was copied from a word processor and saved in a Windows code page, where dashes, quotes and
/// non-breaking spaces take one byte. Raw bytes from a chip rarely contain that many digits and letters.
fn is_of_a_code_page(value: &[u8]) -> bool {
    let is_plain = |byte: &u8| byte.is_ascii_alphanumeric() || b" -:.\r\n".contains(byte);
    value.len() >= 8 && value.iter().all(|byte| is_plain(byte) || matches!(byte, 0x91..=0x97 | 0xa0))
}

/// Whether the value has a label or a comment: it starts with a common label, starts with a non-hexadecimal word
/// followed by a colon or an equals sign, or ends with a comment.
fn is_labelled(kind: ComponentKind, text: &str) -> bool {
    let (first, rest) = text.split_once(char::is_whitespace).unwrap_or(("", text));
    if LABELS.contains(&first.trim_end_matches('.').to_lowercase().as_str())
        || rest.trim_start().starts_with('#')
    {
        return true;
    }
    let is_mac = |word: &str| word.len() == 17 && digits_of(word).is_some();
    if kind == ComponentKind::MacAddress && !is_mac(text) && text.split_whitespace().any(is_mac) {
        return true;
    }
    let Some((label, rest)) = text.split_once([':', '=']) else { return false };
    let is_word = label.starts_with(|c: char| c.is_ascii_alphabetic())
        && label.contains(|c: char| c.is_ascii_alphabetic() && !c.is_ascii_hexdigit());
    // `sha256:…` may be a terminal's notation for a digest.
    let may_be_part = matches!(kind, ComponentKind::TpmEndorsement | ComponentKind::VendorDefined);
    is_word && !rest.is_empty() && (!may_be_part || rest.starts_with(' '))
}

/// The 12 hexadecimal digits of a MAC address in any notation.
fn digits_of(mac: &str) -> Option<String> {
    let digits: String = mac.chars().filter(|c| !matches!(c, ':' | '-' | '.' | ' ')).collect();
    (digits.len() == 12 && digits.bytes().all(|byte| byte.is_ascii_hexdigit())).then_some(digits)
}

/// Converts a MAC address or a CID from any notation to the kernel's. Returns `None` for any other value.
pub(crate) fn as_kernel_writes(kind: ComponentKind, text: &str) -> Option<String> {
    match kind {
        ComponentKind::MacAddress => {
            let digits = digits_of(text)?;
            let pairs: Vec<_> = digits.as_bytes().chunks(2).map(String::from_utf8_lossy).collect();
            Some(pairs.join(":").to_lowercase())
        }
        ComponentKind::EmmcCid => {
            let digits = text.strip_prefix("0x").unwrap_or(text).replace([':', '-', ' '], "").to_lowercase();
            (digits.len() == 32 && digits.bytes().all(|byte| byte.is_ascii_hexdigit())).then_some(digits)
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ComponentKind::{EmmcCid, MacAddress, SocSerial, TpmEndorsement, VendorDefined};

    #[test]
    fn a_value_in_kernel_or_chip_format_is_accepted() {
        let wide_numbers = [0, 0x12, 0, 0x34];
        for (kind, value) in [
            (SocSerial, &b"4f3c2b1a00998878\n"[..]),
            (SocSerial, b"soc 1\0"),
            (SocSerial, b"ab:cd:01"),
            (SocSerial, b"\x8f\x01\xff\x00"),
            (SocSerial, &wide_numbers),
            (MacAddress, b"02:00:5e:10:00:02\n"),
            (MacAddress, b"mac of 0001"),
            (EmmcCid, b"150100424a4e4234520a1b2c3d4e5f60"),
            (TpmEndorsement, b"sha256:4f3c"),
            (VendorDefined, b"slot=2"),
        ] {
            assert_eq!(check(kind, value), Ok(()), "{}", String::from_utf8_lossy(value));
        }
    }

    #[test]
    fn a_value_with_added_marks_quotes_or_labels_is_rejected_with_the_cause() {
        let utf16: Vec<u8> = "4f3c\r\n".encode_utf16().flat_map(u16::to_le_bytes).collect();
        for (kind, value, why) in [
            (SocSerial, &b"\xef\xbb\xbf4f3c\r\n"[..], UnlikelyValue::Marked),
            (SocSerial, &utf16, UnlikelyValue::Marked),
            (SocSerial, b"4f3c\n4f3d\n", UnlikelyValue::Lines),
            (SocSerial, b"\"4f3c\"", UnlikelyValue::Quoted),
            (SocSerial, b"serial: 4f3c", UnlikelyValue::Labelled),
            (SocSerial, b"S/N:4f3c", UnlikelyValue::Labelled),
            (SocSerial, b"Serial\t\t: 4f3c2b1a", UnlikelyValue::Labelled),
            (SocSerial, b"Serial Number 4f3c", UnlikelyValue::Labelled),
            (SocSerial, b"No. 4f3c", UnlikelyValue::Labelled),
            (SocSerial, b"4f3c  # unit 7", UnlikelyValue::Labelled),
            (MacAddress, b"    link/ether 02:00:5e:10:00:02 brd ff:ff:ff:ff:ff:ff", UnlikelyValue::Labelled),
            (SocSerial, b"`4f3c`", UnlikelyValue::Quoted),
            (SocSerial, b"4f3c2b1a\r\n\x1a", UnlikelyValue::Marked),
            (SocSerial, b"4f3c2b1a.", UnlikelyValue::Separated),
            (SocSerial, b"4f3c2b1a;\r\n", UnlikelyValue::Separated),
            (SocSerial, b"4f3c2b1a\x968878", UnlikelyValue::NotAscii),
            (SocSerial, "4f3c\u{2013}8878".as_bytes(), UnlikelyValue::NotAscii),
            (MacAddress, b"02-00-5E-10-00-02", UnlikelyValue::MacSpelling),
            (MacAddress, b"02:00:5E:10:00:02", UnlikelyValue::MacSpelling),
            (MacAddress, b"0200.5e10.0002", UnlikelyValue::MacSpelling),
            (MacAddress, b"02005e100002", UnlikelyValue::MacSpelling),
            (EmmcCid, b"150100424A4E4234520A1B2C3D4E5F60", UnlikelyValue::CidSpelling),
            (EmmcCid, b"0x150100424a4e4234520a1b2c3d4e5f60", UnlikelyValue::CidSpelling),
            (EmmcCid, b"1501 0042 4a4e 4234 520a 1b2c 3d4e 5f60", UnlikelyValue::CidSpelling),
        ] {
            assert_eq!(check(kind, value), Err(why), "{}", String::from_utf8_lossy(value));
        }
    }
}
