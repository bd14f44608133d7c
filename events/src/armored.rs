//! Writes and parses the ASCII-armored files that carry keys, certificates, manifests and update offers.
//!
//! ```text
//! muster update offer v1                    document kind
//! firmware 8 for lot_…. Public.             human-readable note
//! -----BEGIN MUSTER UPDATE OFFER-----       base64 in lines (RFC 7468)
//! ```
//!
//! Only the base64 payload matters, and the caller verifies it. The note may therefore be in any encoding.

use crate::text::{decode_pem, is_blank, trim};
use data_encoding::BASE64;
use zeroize::Zeroizing;

/// These make the 64 characters of RFC 7468.
const BYTES_PER_LINE: usize = 48;

/// Why a file is not the expected document. The error never quotes a file of unknown kind, which may hold a secret.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ArmoredError {
    #[error("it is empty")]
    Empty,
    #[error("it is a `{got}`, expected a `{expected}`: check that this is the right file")]
    OtherKind { expected: &'static str, got: String },
    #[error("its first line is not `{expected}`: check that this is the right file, and that it is complete")]
    UnknownKind { expected: &'static str },
    #[error(
        "its BEGIN line is missing, or a program has replaced its hyphens: restore the file from its copy"
    )]
    NoBegin,
    #[error("it is cut off, its END line is missing: restore the file from its copy")]
    NoEnd,
    #[error("its base64 is damaged: restore the file from its copy")]
    Base64,
}

/// Encodes a public payload as a document of the kind `first_line`.
#[must_use]
pub fn encode(first_line: &str, note: &str, label: &str, payload: &[u8]) -> String {
    let lines = String::from_iter(payload.chunks(BYTES_PER_LINE).map(|line| BASE64.encode(line) + "\n"));
    format!("{first_line}\n{note}\n-----BEGIN {label}-----\n{lines}-----END {label}-----\n")
}

/// Decodes the payload between the BEGIN and END lines of `label`, in a document of the kind `first_line`. Tolerates
/// whitespace, empty lines and other line widths, because mail clients and editors change them.
pub fn contents(
    file: &[u8],
    first_line: &'static str,
    label: &str,
) -> Result<Zeroizing<Vec<u8>>, ArmoredError> {
    let text = decode_pem(file);
    let first = text.lines().map(trim).find(|line| !line.is_empty()).ok_or(ArmoredError::Empty)?;
    let is_expected =
        first.strip_prefix(first_line).is_some_and(|rest| !rest.starts_with(char::is_alphanumeric));
    if !is_expected {
        return Err(match first.starts_with("muster ") {
            true => ArmoredError::OtherKind { expected: first_line, got: first.chars().take(64).collect() },
            false => ArmoredError::UnknownKind { expected: first_line },
        });
    }
    let (_, after) = text.split_once(&format!("-----BEGIN {label}-----")).ok_or(ArmoredError::NoBegin)?;
    let (body, _) = after.split_once(&format!("-----END {label}-----")).ok_or(ArmoredError::NoEnd)?;
    let mut base64 = Zeroizing::new(Vec::with_capacity(body.len()));
    base64.extend(body.split(is_blank).flat_map(str::bytes));
    BASE64.decode(&base64).map(Zeroizing::new).map_err(|_| ArmoredError::Base64)
}

#[cfg(test)]
mod tests {
    use super::*;

    const KIND: &str = "muster manifest v1";
    const LABEL: &str = "MUSTER MANIFEST";
    const TEXT: &str = "muster manifest v1\nfor Käthe – soon\n-----BEGIN MUSTER MANIFEST-----\nAQID\n-----END MUSTER MANIFEST-----\n";

    fn read(file: &[u8]) -> Result<Vec<u8>, ArmoredError> {
        contents(file, KIND, LABEL).map(|bytes| bytes.to_vec())
    }

    #[test]
    fn a_document_is_read_as_every_editor_saves_it() {
        let windows = TEXT.replace('\n', "\r\n");
        let marked = format!("\u{feff}{windows}");
        let code_page: Vec<u8> = windows
            .chars()
            .map(|letter| match letter {
                '–' => 0x96,
                other => u8::try_from(other).unwrap(),
            })
            .collect();
        for saved in [
            TEXT.as_bytes().to_vec(),
            marked.clone().into_bytes(),
            marked.encode_utf16().flat_map(u16::to_le_bytes).collect(),
            marked.encode_utf16().flat_map(u16::to_be_bytes).collect(),
            code_page,
        ] {
            assert_eq!(read(&saved), Ok(vec![1, 2, 3]));
        }
    }

    #[test]
    fn unreadable_input_is_rejected_with_its_cause() {
        let without = |part: &str| TEXT.replace(part, "").into_bytes();
        for (file, cause) in [
            (Vec::new(), "empty"),
            (b"\x89PNG\r\n\x1a\n\0\0\0\rIHDR".to_vec(), "first line"),
            (TEXT.replace("--", "–").into_bytes(), "hyphens"),
            (TEXT.replace("manifest v1", "factory key v1").into_bytes(), "a `muster factory key v1`"),
            (TEXT.replace("manifest v1", "manifest v12").into_bytes(), "a `muster manifest v12`"),
            (without("muster manifest v1\n"), "first line"),
            (without("-----BEGIN MUSTER MANIFEST-----\n"), "BEGIN line"),
            (TEXT.as_bytes()[..TEXT.len() - 9].to_vec(), "cut off"),
            (TEXT.replace("AQID", "AQ*D").into_bytes(), "base64"),
        ] {
            let said = read(&file).unwrap_err().to_string();
            assert!(said.contains(cause), "{said}");
        }
    }
}
