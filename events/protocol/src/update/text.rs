//! Reads a signed offer from a file, in binary form or in the ASCII-armored form that `muster rollout sign` writes.

use events::armored::{self, ArmoredError};

/// The first line of the text form. The binary form begins with its version, 1.
pub const OFFER_TEXT_FIRST_LINE: &str = "muster update offer v1";
/// The label in the BEGIN and END lines.
pub const OFFER_TEXT_LABEL: &str = "MUSTER UPDATE OFFER";

/// The bytes of a signed offer, to be parsed, from a file in either form and any usual encoding.
pub fn offer_in_file(file: &[u8]) -> Result<Vec<u8>, ArmoredError> {
    match file {
        // No text begins with a control character.
        [1..=8, ..] => Ok(file.to_vec()),
        _ => armored::contents(file, OFFER_TEXT_FIRST_LINE, OFFER_TEXT_LABEL).map(|bytes| bytes.to_vec()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use data_encoding::BASE64;
    use proptest::prelude::*;

    fn text(bytes: &[u8], line_end: &str) -> String {
        let base64 = BASE64.encode(bytes);
        let lines: Vec<&str> =
            base64.as_bytes().chunks(64).filter_map(|line| std::str::from_utf8(line).ok()).collect();
        let begin = format!("-----BEGIN {OFFER_TEXT_LABEL}-----");
        let end = format!("-----END {OFFER_TEXT_LABEL}-----");
        let all = [vec![OFFER_TEXT_FIRST_LINE, "for Boîte-4K", &begin], lines, vec![&end, ""]].concat();
        all.join(line_end)
    }

    proptest! {
        #[test]
        fn an_offer_is_parsed_from_text_and_from_bytes(rest: Vec<u8>) {
            let bytes = [vec![1], rest].concat();
            let windows = format!("\u{feff}{}", text(&bytes, "\r\n"));
            let utf16 = windows.encode_utf16().flat_map(u16::to_le_bytes).collect();
            let code_page = text(&bytes, "\r\n").chars().map(|letter| u8::try_from(letter).unwrap()).collect();
            for file in [bytes.clone(), text(&bytes, "\n").into_bytes(), windows.into_bytes(), utf16, code_page] {
                prop_assert_eq!(offer_in_file(&file), Ok(bytes.clone()));
            }
        }

        #[test]
        fn no_text_panics_the_reader(rest: Vec<u8>) {
            let _ = offer_in_file(&[OFFER_TEXT_FIRST_LINE.as_bytes(), &rest].concat());
        }
    }

    #[test]
    fn text_that_is_not_an_offer_is_rejected_with_its_cause_and_not_as_an_unknown_version() {
        let whole = text(&[1, 2, 3], "\n");
        let cut = &whole.as_bytes()[..whole.len() - 10];
        assert_eq!(offer_in_file(cut), Err(ArmoredError::NoEnd));
        assert_eq!(offer_in_file(whole.replace("AQID", "AQ*D").as_bytes()), Err(ArmoredError::Base64));
        assert_eq!(offer_in_file(b""), Err(ArmoredError::Empty));
        let html = offer_in_file(b"<html>404</html>");
        assert_eq!(html, Err(ArmoredError::UnknownKind { expected: OFFER_TEXT_FIRST_LINE }));
    }
}
