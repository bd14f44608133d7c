//! The notice that a terminal displays while automation restricts it or its license: case number, reason and end time.
//!
//! The notice is sent in the directive fields of a verdict that has no directive (operation 0). Older agents ignore
//! these fields:
//!
//! ```text
//! generation u32: case number, 0 for none │ index u64: flag kind, in the lowest byte │ ordinal u16: 0 │ expires u64: end time
//! ```
//!
//! A custom reason text follows the verdict's body, for agents that can display it.

use crate::case_number::CaseNumber;
use crate::ids::Generation;
use crate::time::Timestamp;
use crate::vocabulary::shared::{DirectiveId, FlagKind};

/// The maximum length of a rule's custom reason text, in bytes.
pub const WORDS_BYTES_MAX: usize = 240;

/// Whether the text is safe to display: a single line without bidirectional control characters.
#[must_use]
pub fn is_plain_line(words: &str) -> bool {
    let is_special =
        |char: char| char.is_control() || matches!(char, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}');
    !words.trim().is_empty() && words.len() <= WORDS_BYTES_MAX && !words.chars().any(is_special)
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct CaseNotice {
    pub case: CaseNumber,
    /// The flag kind. `None` if this version does not know it, or if the kind's default sentence does not describe the
    /// flag.
    pub kind: Option<FlagKind>,
    /// When the restriction ends automatically; zero means never.
    pub until: Timestamp,
}

impl CaseNotice {
    /// Encodes the notice in a directive's id and expiry fields.
    #[must_use]
    pub fn encode(self) -> (DirectiveId, Timestamp) {
        let index = self.kind.map_or(0, |kind| u64::from(kind as u8));
        (DirectiveId { generation: Generation(self.case.number()), index, ordinal: 0 }, self.until)
    }

    /// Returns `None` if these fields contain no notice.
    #[must_use]
    pub fn decode(id: DirectiveId, until: Timestamp) -> Option<Self> {
        let case = CaseNumber::from_number(id.generation.0)?;
        let kind = FlagKind::from_number(id.index.to_le_bytes()[0]);
        Some(CaseNotice { case, kind, until })
    }

    /// The customer-facing reason, in one sentence that names no other party.
    #[must_use]
    pub fn reason(&self) -> &'static str {
        self.kind.map_or("The operator restricted this terminal.", reason)
    }
}

/// The customer-facing reason for a flag kind, in one sentence that reveals no evidence and names no other party.
#[must_use]
pub const fn reason(kind: FlagKind) -> &'static str {
    match kind {
        FlagKind::Clone => "Another terminal uses the identity of this one.",
        FlagKind::Replay => "Someone recorded and resent this terminal's messages.",
        FlagKind::Forgery => "Someone sent forged messages in this terminal's name.",
        FlagKind::Flood => "Far more messages than normal were sent.",
        FlagKind::Zombie => "This terminal ignores the operator's commands.",
        FlagKind::Simulator => "This terminal appears to be simulated.",
        FlagKind::LotLeak => "The secrets of this production lot have leaked.",
        FlagKind::CodeBruteforce => "Too many wrong activation codes were entered.",
        FlagKind::CodeReuse => "Another customer's activation code was entered.",
        FlagKind::ImpossibleTravel => "This terminal was seen in two distant places at once.",
        FlagKind::Rollback => "This terminal runs older software than before.",
        FlagKind::Tamper => "Parts of this terminal were changed.",
        FlagKind::Silence => "This terminal has been offline for a long time.",
        FlagKind::Downgrade => "This terminal asks for weaker protection than it can use.",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_notice_round_trips_through_the_fields_of_a_directive() {
        for kind in FlagKind::ALL.iter().copied().map(Some).chain([None]) {
            let notice = CaseNotice { case: CaseNumber::of(7), kind, until: Timestamp::from_millis(9) };
            let (id, until) = notice.encode();
            assert_eq!(CaseNotice::decode(id, until), Some(notice));
        }
        assert_eq!(CaseNotice::decode(DirectiveId::default(), Timestamp::ZERO), None, "as older nodes say");
    }
}
