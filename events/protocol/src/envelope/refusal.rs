//! An unencrypted refusal: version u8 │ kind u8 │ reason u8 │ retry after, milliseconds u32.
//!
//! Anyone can forge one, so it affects only the agent's backoff (protocol.md rule 9).

use super::EnvelopeError;
use super::header::{MessageKind, PROTOCOL_VERSION};
use super::signed_request::keyed_mac;
use events::identity::key::PreSharedKey;
use events::reader::Reader;
use events::vocabulary::rejection::RejectionReason;
use hmac::Mac as _;

const PROOF_LABEL: &[u8] = b"muster v1 refusal proof";
const PROOF_BYTES: usize = 16;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Refusal {
    pub reason: RejectionReason,
    pub retry_after_millis: u32,
}

impl Refusal {
    pub const BYTES: usize = 7;

    #[must_use]
    pub fn encode(&self) -> [u8; Refusal::BYTES] {
        let after = self.retry_after_millis.to_le_bytes();
        let kind = MessageKind::Refusal as u8;
        [PROTOCOL_VERSION, kind, self.reason as u8, after[0], after[1], after[2], after[3]]
    }

    pub fn parse(message: &[u8]) -> Result<Self, EnvelopeError> {
        let mut reader = Reader::new(message);
        if (reader.u8()?, reader.u8()?) != (PROTOCOL_VERSION, MessageKind::Refusal as u8) {
            return Err(EnvelopeError::Malformed);
        }
        let reason = RejectionReason::from_number(reader.u8()?).ok_or(EnvelopeError::Malformed)?;
        let retry_after_millis = reader.u32()?;
        reader.end()?;
        Ok(Refusal { reason, retry_after_millis })
    }
}

/// Appends a proof to the `NOT_AUTHENTIC` refusal of a resume. It shows that the cluster cannot decrypt this exact
/// request, so the agent need not wait to rule out forged refusals.
#[must_use]
pub fn append_proof(refusal: &[u8], pre_shared: &PreSharedKey, request: &[u8]) -> Vec<u8> {
    let tag = keyed_mac(pre_shared, PROOF_LABEL, &[refusal, request]).finalize().into_bytes();
    [refusal, &tag[..PROOF_BYTES]].concat()
}

/// The refusal without its proof, and whether it had a valid one.
#[must_use]
pub fn split_proof<'a>(message: &'a [u8], pre_shared: &PreSharedKey, request: &[u8]) -> (&'a [u8], bool) {
    match message.split_last_chunk::<PROOF_BYTES>().filter(|(refusal, _)| Refusal::parse(refusal).is_ok()) {
        Some((refusal, tag)) => (
            refusal,
            keyed_mac(pre_shared, PROOF_LABEL, &[refusal, request]).verify_truncated_left(tag).is_ok(),
        ),
        None => (message, false),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn a_proof_cannot_be_forged_or_used_for_another_request() {
        let (key, other_key) = (PreSharedKey::from_bytes([1; 48]), PreSharedKey::from_bytes([2; 48]));
        let refusal = Refusal { reason: RejectionReason::NotAuthentic, retry_after_millis: 0 }.encode();
        let proven = append_proof(&refusal, &key, b"resume");
        assert_eq!(split_proof(&proven, &key, b"resume"), (&refusal[..], true));
        assert_eq!(split_proof(&proven, &key, b"another"), (&refusal[..], false));
        assert_eq!(split_proof(&proven, &other_key, b"resume"), (&refusal[..], false));
        assert_eq!(split_proof(&refusal, &key, b"resume"), (&refusal[..], false));
    }

    #[test]
    fn every_reason_round_trips() {
        for &reason in RejectionReason::ALL {
            let refusal = Refusal { reason, retry_after_millis: 1500 };
            assert_eq!(Refusal::parse(&refusal.encode()), Ok(refusal));
        }
    }

    proptest! {
        #[test]
        fn no_bytes_panic_the_parser(bytes: Vec<u8>) {
            let _ = Refusal::parse(&bytes);
        }
    }
}
