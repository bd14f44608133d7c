//! Case numbers, which a customer reads from the screen and quotes to support.
//!
//! The first 90,000 cases have six digits, such as `100-072`. The last digit is a Damm check digit, which detects any
//! single wrong digit and any swap of adjacent digits.

use std::str::FromStr;

/// The first case's number without its check digit. The offset keeps numbers the same length for a long time.
const FIRST: u32 = 10_000;
/// Cases that can be numbered.
const CASES_MAX: u32 = u32::MAX / 10 - FIRST;

/// The Damm table: a quasigroup of order 10 in which x·x = 0.
const DAMM: [[u8; 10]; 10] = [
    [0, 3, 1, 7, 5, 9, 8, 6, 4, 2],
    [7, 0, 9, 2, 1, 5, 4, 8, 6, 3],
    [4, 2, 0, 6, 8, 7, 1, 3, 5, 9],
    [1, 7, 5, 0, 9, 8, 3, 4, 2, 6],
    [6, 1, 2, 3, 0, 4, 5, 9, 7, 8],
    [3, 6, 7, 4, 2, 0, 9, 5, 8, 1],
    [5, 8, 6, 9, 7, 2, 0, 1, 3, 4],
    [8, 9, 4, 5, 3, 6, 2, 0, 1, 7],
    [9, 4, 3, 8, 6, 1, 7, 2, 0, 5],
    [2, 5, 8, 1, 4, 3, 6, 7, 9, 0],
];

/// The number of a case. Its check digit is always valid.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct CaseNumber(u32);

/// An error from parsing a case number.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CaseNumberError {
    #[error("expected a case number such as 100-072, got `{0}`")]
    Form(String),
    #[error("`{0}` has a wrong digit: its check digit does not match")]
    CheckDigit(String),
}

impl CaseNumber {
    /// The number of the case with the zero-based index `at`.
    #[must_use]
    pub fn of(at: u32) -> Self {
        let serial = FIRST + at.min(CASES_MAX);
        CaseNumber(serial * 10 + u32::from(check_digit(serial)))
    }

    /// Reads a number from a message; none if its check digit is wrong.
    #[must_use]
    pub fn from_number(number: u32) -> Option<Self> {
        let serial = number / 10;
        let holds = serial >= FIRST && u32::from(check_digit(serial)) == number % 10;
        holds.then_some(CaseNumber(number))
    }

    #[must_use]
    pub const fn number(self) -> u32 {
        self.0
    }

    /// The case's zero-based index, in the order in which cases were opened.
    #[must_use]
    pub const fn at(self) -> u32 {
        self.0 / 10 - FIRST
    }
}

fn check_digit(mut serial: u32) -> u8 {
    let mut digits = [0_u8; 10];
    for digit in digits.iter_mut().rev() {
        *digit = (serial % 10) as u8;
        serial /= 10;
    }
    digits.iter().fold(0, |interim, &digit| DAMM[usize::from(interim)][usize::from(digit)])
}

impl std::fmt::Display for CaseNumber {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let (millions, thousands, ones) = (self.0 / 1_000_000, self.0 / 1000 % 1000, self.0 % 1000);
        if millions > 0 {
            write!(f, "{millions}-{thousands:03}-{ones:03}")
        } else {
            write!(f, "{thousands}-{ones:03}")
        }
    }
}

impl std::fmt::Debug for CaseNumber {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        std::fmt::Display::fmt(self, f)
    }
}

/// Accepts any dashes, whitespace or periods between the digits.
impl FromStr for CaseNumber {
    type Err = CaseNumberError;

    fn from_str(text: &str) -> Result<Self, CaseNumberError> {
        let shown = || text.chars().take(32).collect::<String>();
        let mut number = 0_u32;
        let mut digits = 0;
        for symbol in text.chars() {
            match symbol.to_digit(10) {
                Some(digit) => {
                    let next = number.checked_mul(10).and_then(|number| number.checked_add(digit));
                    number = next.ok_or_else(|| CaseNumberError::Form(shown()))?;
                    digits += 1;
                }
                None if symbol.is_alphanumeric() => return Err(CaseNumberError::Form(shown())),
                None => {}
            }
        }
        if digits < 6 {
            return Err(CaseNumberError::Form(shown()));
        }
        CaseNumber::from_number(number).ok_or_else(|| CaseNumberError::CheckDigit(shown()))
    }
}

impl serde::Serialize for CaseNumber {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if serializer.is_human_readable() {
            serializer.collect_str(self)
        } else {
            serializer.serialize_u32(self.0)
        }
    }
}

impl<'de> serde::Deserialize<'de> for CaseNumber {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        use serde::de::Error;
        if deserializer.is_human_readable() {
            String::deserialize(deserializer)?.parse().map_err(D::Error::custom)
        } else {
            let number = u32::deserialize(deserializer)?;
            CaseNumber::from_number(number).ok_or_else(|| D::Error::custom("invalid case number"))
        }
    }
}

#[cfg(feature = "schema")]
impl utoipa::PartialSchema for CaseNumber {
    fn schema() -> utoipa::openapi::RefOr<utoipa::openapi::schema::Schema> {
        crate::schema::text("^[0-9]{1,4}(-[0-9]{3}){1,2}$".to_owned())
    }
}

#[cfg(feature = "schema")]
impl utoipa::ToSchema for CaseNumber {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_case_number_has_six_digits_and_identifies_its_case() {
        for at in [0, 1, 7, 89_999] {
            let number = CaseNumber::of(at);
            assert_eq!((number.at(), number.to_string().len()), (at, 7), "{number}");
            assert_eq!(number.to_string().parse(), Ok(number));
        }
        assert_eq!(CaseNumber::of(90_000).to_string().len(), 9);
        assert_eq!(CaseNumber::of(u32::MAX).at(), CASES_MAX, "no number runs over");
    }

    #[test]
    fn a_mistyped_number_matches_no_case() {
        for at in (0..3000).chain([89_999, 90_000, 4_711_000]) {
            let right = CaseNumber::of(at).number().to_string();
            for place in 0..right.len() {
                for digit in b'0'..=b'9' {
                    let mut wrong = right.clone().into_bytes();
                    wrong[place] = digit;
                    let wrong = String::from_utf8(wrong).unwrap();
                    assert_eq!(wrong.parse::<CaseNumber>().is_ok(), wrong == right, "{wrong} for {right}");
                }
                let mut swapped = right.clone().into_bytes();
                if place > 0 {
                    swapped.swap(place - 1, place);
                }
                let swapped = String::from_utf8(swapped).unwrap();
                assert_eq!(swapped.parse::<CaseNumber>().is_ok(), swapped == right, "{swapped} for {right}");
            }
        }
    }

    #[test]
    fn a_number_is_read_in_any_common_spelling() {
        let number = CaseNumber::of(7);
        let plain = number.number().to_string();
        let (head, tail) = plain.split_at(3);
        for written in [
            plain.clone(),
            format!(" {head} {tail}\r\n"),
            format!("{head}\u{2013}{tail}"),
            format!("{head}.{tail}"),
            format!("#{plain}"),
        ] {
            assert_eq!(written.parse(), Ok(number), "{written:?}");
        }
        for none in ["", "-", "7", "case 7", "dev_0123", "99999999999999"] {
            std::assert_matches!(none.parse::<CaseNumber>(), Err(CaseNumberError::Form(_)), "{none:?}");
        }
        assert!(CaseNumberError::Form(String::new()).to_string().contains(&number.to_string()), "it exists");
    }
}
