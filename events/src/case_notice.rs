//! What the screen of a terminal shows while automation restricts it or its license: the case's number, the reason, and
//! when it ends.
//!
//! It travels in a verdict that names no directive (operation 0), in the directive's place, which older agents read and ignore:
//!
//! ```text
//! generation u32: the case's number, 0 for none │ index u64: why, in its lowest byte │ ordinal u16: 0 │ expires u64: the end
//! ```
//!
//! A reason in other words than those of its kind follows the verdict's body, for agents that show such words.

use crate::case_number::CaseNumber;
use crate::time::Timestamp;
use crate::vocabulary::shared::{DirectiveId, FlagKind};

/// The most bytes of a reason in a rule's own words.
pub const WORDS_BYTES_MAX: usize = 240;

/// Whether a screen can show this as it is: one line, without characters that change the direction of the text around it.
#[must_use]
pub fn is_plain_line(words: &str) -> bool {
    let is_special =
        |char: char| char.is_control() || matches!(char, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}');
    !words.trim().is_empty() && words.len() <= WORDS_BYTES_MAX && !words.chars().any(is_special)
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct CaseNotice {
    pub case: CaseNumber,
    /// The finding; none if this version does not know it, or if the sentence of its kind does not describe it.
    pub kind: Option<FlagKind>,
    /// When the rights come back by themselves; zero is without end.
    pub until: Timestamp,
}

impl CaseNotice {
    /// Encodes the notice in the fields of a directive's id and end.
    #[must_use]
    pub fn encode(self) -> (DirectiveId, Timestamp) {
        let index = self.kind.map_or(0, |kind| u64::from(kind as u8));
        (DirectiveId { generation: self.case.number(), index, ordinal: 0 }, self.until)
    }

    /// None if these fields hold no notice.
    #[must_use]
    pub fn decode(id: DirectiveId, until: Timestamp) -> Option<Self> {
        let case = CaseNumber::from_number(id.generation)?;
        let kind = FlagKind::from_number(id.index.to_le_bytes()[0]);
        Some(CaseNotice { case, kind, until })
    }

    /// The reason for the customer, in one sentence that names nobody else.
    #[must_use]
    pub fn reason(&self) -> &'static str {
        self.kind.map_or("The operator restricted this terminal.", reason)
    }
}

/// The reason in one sentence for the customer. It names no evidence and nobody else.
#[must_use]
pub const fn reason(kind: FlagKind) -> &'static str {
    match kind {
        FlagKind::Clone => "Another terminal uses the identity of this one.",
        FlagKind::Replay => "Messages of this terminal were sent again by somebody.",
        FlagKind::Forgery => "Somebody sent messages that only look like this terminal's.",
        FlagKind::Flood => "Far more messages came than one terminal sends.",
        FlagKind::Zombie => "This terminal does not do what it is told.",
        FlagKind::Simulator => "This terminal behaves as a program does, not as a device.",
        FlagKind::LotLeak => "Secrets of this production lot are in wrong hands.",
        FlagKind::CodeBruteforce => "Too many wrong activation codes were entered.",
        FlagKind::CodeReuse => "An activation code was used that belongs to somebody else.",
        FlagKind::ImpossibleTravel => "This terminal was seen in two distant places at once.",
        FlagKind::Rollback => "This terminal runs older software than before.",
        FlagKind::Tamper => "Parts of this terminal were changed.",
        FlagKind::Silence => "This terminal was not heard for a long time.",
        FlagKind::Downgrade => "This terminal asks for weaker protection than it can use.",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_notice_survives_its_encoding_in_a_directives_fields() {
        for kind in FlagKind::ALL.iter().copied().map(Some).chain([None]) {
            let notice = CaseNotice { case: CaseNumber::of(7), kind, until: Timestamp::from_millis(9) };
            let (id, until) = notice.encode();
            assert_eq!(CaseNotice::decode(id, until), Some(notice));
        }
        assert_eq!(CaseNotice::decode(DirectiveId::default(), Timestamp::ZERO), None, "as older nodes say");
    }
}
