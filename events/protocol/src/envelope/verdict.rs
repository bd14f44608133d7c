//! The verdict, which is the reply to a heartbeat: down header 22 │ encrypted body 41 │ tag 16.
//!
//! The associated data is the down header and the digest of the request. Of two verdicts, the one with the higher log
//! index wins (protocol.md rule 11).
//!
//! ```text
//! body  status u8 │ legitimacy and challenge factors u8 │ stamp u64 │ interval, ms u32 │ lease u32 │
//!       directive: generation u32, index u64, ordinal u16 │ operation u8 (0: none) │ expires u64
//! ```
//!
//! Bits 4 to 7 of the legitimacy byte are the factors of a challenge. They are set only for agents that support
//! challenges.
//!
//! If there is no directive, its fields may carry an on-screen notice ([`events::case_notice`]). For agents that support
//! it, the notice's text may follow the body, zero-padded to hide its length. For agents with the corresponding
//! extension, a [`ServiceNotice`] follows if the device may not play. The version of a trust bundle that the agent
//! lacks comes last.

use super::EnvelopeError;
use super::cipher::TAG_BYTES;
use super::header::{DownHeader, MessageKind};
use super::heartbeat::RequestDigest;
use super::session::SessionKeys;
use events::case_notice::{CaseNotice, WORDS_BYTES_MAX, is_plain_line};
use events::ids::{Generation, LogIndex};
use events::reader::Reader;
use events::service::ServiceNotice;
use events::time::Timestamp;
use events::vocabulary::shared::{DirectiveId, Factors, Legitimacy, OperationKind, plain_enum};

pub const BODY_BYTES: usize = 41;
/// The offset of the directive's operation in the body.
const OPERATION_AT: usize = 32;
pub const VERDICT_BYTES: usize = DownHeader::BYTES + BODY_BYTES + TAG_BYTES;
const TRAILER_LENGTHS: [usize; 4] =
    [0, ServiceNotice::BYTES, WORDS_BYTES_MAX, WORDS_BYTES_MAX + ServiceNotice::BYTES];

plain_enum! {
    /// The outcome of a heartbeat.
    HeartbeatStatus {
        /// Durable on a majority of nodes.
        Committed = 1 => "committed",
        /// A duplicate of a heartbeat that was already committed and answered.
        Retried = 2 => "retried",
        /// It is authentic, but its epoch was superseded: the device must resume.
        EpochStale = 3 => "epoch-stale",
    }
}

/// A command to a device. The agent executes it only if its id is higher than all that it executed before (protocol.md
/// rule 12).
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Directive {
    pub id: DirectiveId,
    pub kind: OperationKind,
    /// The expiry time; zero means never.
    pub expires: Timestamp,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct VerdictBody {
    /// In the down header: the log index at which the heartbeat was committed.
    pub index: LogIndex,
    pub stamp: Timestamp,
    pub status: HeartbeatStatus,
    pub legitimacy: Legitimacy,
    /// The challenge factors that the terminal must prove now. Repeated until it has done so.
    pub asks: Factors,
    pub interval_millis: u32,
    /// Counter of the license lease. A new value means that a new license token is available.
    pub lease: u32,
    /// The pending command with the highest id.
    pub directive: Option<Directive>,
    /// What the screen shows while automation restricts the terminal or its license. Sent only if there is no directive.
    pub notice: Option<CaseNotice>,
}

/// Optional data after the body. An agent gets only the parts that it has announced support for.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct VerdictTrailer {
    /// The text of the case notice.
    pub words: Option<String>,
    pub service: Option<ServiceNotice>,
    /// The version of the published trust bundle.
    pub bundle_version: Option<u16>,
}

impl VerdictTrailer {
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.words.is_none() && self.service.is_none() && self.bundle_version.is_none()
    }
}

/// A directive with an operation that this version does not know. The agent reports it, but does not execute it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct UnknownDirective {
    pub id: DirectiveId,
    pub operation: u8,
}

impl SessionKeys {
    /// `nonce` must be random, since two nodes may encrypt different replies to the same request.
    #[must_use]
    pub fn seal_verdict(
        &self,
        request: &RequestDigest,
        nonce: [u8; 12],
        body: &VerdictBody,
    ) -> [u8; VERDICT_BYTES] {
        self.seal_encoded(request, nonce, body.index, &encode_body(body))
    }

    /// As [`SessionKeys::seal_verdict`], with a trailer.
    #[must_use]
    pub fn seal_verdict_with(
        &self,
        request: &RequestDigest,
        nonce: [u8; 12],
        body: &VerdictBody,
        trailer: &VerdictTrailer,
    ) -> Vec<u8> {
        let header = DownHeader { kind: MessageKind::Verdict, index: body.index, nonce }.encode();
        let mut sealed = encode_body(body).to_vec();
        if let Some(words) = &trailer.words {
            sealed.extend_from_slice(words.as_bytes());
            sealed.resize(BODY_BYTES + WORDS_BYTES_MAX, 0);
        }
        sealed.extend(trailer.service.into_iter().flat_map(ServiceNotice::encode));
        sealed.extend(trailer.bundle_version.into_iter().flat_map(u16::to_le_bytes));
        let tag = self.down_cipher().seal_in_place(&nonce, &[&header, request.as_bytes()], &mut sealed);
        [&header[..], &sealed, &tag].concat()
    }

    /// The trailer of a verdict; empty if the verdict cannot be decrypted. Text that is unsafe to display is omitted.
    #[must_use]
    pub fn verdict_trailer(&self, request: &RequestDigest, message: &[u8]) -> VerdictTrailer {
        let opened = (message.len() > VERDICT_BYTES).then(|| self.open_body(request, message).ok()).flatten();
        let trailer = opened.as_ref().and_then(|(_, plain)| plain.get(BODY_BYTES..)).unwrap_or_default();
        let version = trailer.split_last_chunk().filter(|(rest, _)| TRAILER_LENGTHS.contains(&rest.len()));
        let trailer = version.map_or(trailer, |(rest, _)| rest);
        let (words, service) = trailer.split_at_checked(WORDS_BYTES_MAX).unwrap_or((&[], trailer));
        let words = str::from_utf8(words).ok().map(|words| words.trim_end_matches('\0'));
        VerdictTrailer {
            words: words.filter(|words| is_plain_line(words)).map(ToOwned::to_owned),
            service: service.try_into().ok().and_then(ServiceNotice::decode),
            bundle_version: version.map(|(_, bytes)| u16::from_le_bytes(*bytes)),
        }
    }

    /// Encrypts a verdict with an arbitrary operation number, as a later version might send. For tests of agents.
    #[doc(hidden)]
    #[must_use]
    pub fn seal_later_verdict(
        &self,
        request: &RequestDigest,
        nonce: [u8; 12],
        body: &VerdictBody,
        operation: u8,
    ) -> [u8; VERDICT_BYTES] {
        let mut encoded = encode_body(body);
        encoded[OPERATION_AT] = operation;
        self.seal_encoded(request, nonce, body.index, &encoded)
    }

    fn seal_encoded(
        &self,
        request: &RequestDigest,
        nonce: [u8; 12],
        index: LogIndex,
        body: &[u8; BODY_BYTES],
    ) -> [u8; VERDICT_BYTES] {
        let header = DownHeader { kind: MessageKind::Verdict, index, nonce }.encode();
        let mut message = [0; VERDICT_BYTES];
        let (head, rest) = message.split_at_mut(DownHeader::BYTES);
        let (sealed, tag) = rest.split_at_mut(BODY_BYTES);
        head.copy_from_slice(&header);
        sealed.copy_from_slice(body);
        tag.copy_from_slice(&self.down_cipher().seal_in_place(
            &nonce,
            &[&header, request.as_bytes()],
            sealed,
        ));
        message
    }

    pub fn open_verdict(
        &self,
        request: &RequestDigest,
        message: &[u8],
    ) -> Result<VerdictBody, EnvelopeError> {
        self.read_verdict(request, message).map(|(body, _)| body)
    }

    /// As [`SessionKeys::open_verdict`], and returns a directive that this version does not know.
    pub fn read_verdict(
        &self,
        request: &RequestDigest,
        message: &[u8],
    ) -> Result<(VerdictBody, Option<UnknownDirective>), EnvelopeError> {
        let (index, plain) = self.open_body(request, message)?;
        parse_body(index, plain.get(..BODY_BYTES).ok_or(EnvelopeError::Malformed)?)
    }

    fn open_body(
        &self,
        request: &RequestDigest,
        message: &[u8],
    ) -> Result<(LogIndex, Vec<u8>), EnvelopeError> {
        let header = DownHeader::parse(message, MessageKind::Verdict)?;
        let mut lengths = TRAILER_LENGTHS.into_iter().flat_map(|length| [length, length + size_of::<u16>()]);
        if !lengths.any(|trailer| message.len() == VERDICT_BYTES + trailer) {
            return Err(EnvelopeError::Malformed);
        }
        let (aad, sealed) = message.split_at(DownHeader::BYTES);
        Ok((header.index, self.down_cipher().open(&header.nonce, &[aad, request.as_bytes()], sealed)?))
    }
}

fn encode_body(body: &VerdictBody) -> [u8; BODY_BYTES] {
    let (id, kind, expires) = match body.directive {
        Some(directive) => (directive.id, directive.kind as u8, directive.expires),
        None => {
            let (id, until) = body.notice.map(CaseNotice::encode).unwrap_or_default();
            (id, 0, until)
        }
    };
    let fields: [&[u8]; 9] = [
        &[body.status as u8, body.legitimacy as u8 | body.asks.bits() << 4],
        &body.stamp.as_millis().to_le_bytes(),
        &body.interval_millis.to_le_bytes(),
        &body.lease.to_le_bytes(),
        &id.generation.0.to_le_bytes(),
        &id.index.to_le_bytes(),
        &id.ordinal.to_le_bytes(),
        &[kind],
        &expires.as_millis().to_le_bytes(),
    ];
    let (mut bytes, mut at) = ([0; BODY_BYTES], 0);
    for field in fields {
        bytes[at..at + field.len()].copy_from_slice(field);
        at += field.len();
    }
    bytes
}

fn parse_body(
    index: LogIndex,
    bytes: &[u8],
) -> Result<(VerdictBody, Option<UnknownDirective>), EnvelopeError> {
    let mut reader = Reader::new(bytes);
    let status = HeartbeatStatus::from_number(reader.u8()?).ok_or(EnvelopeError::Malformed)?;
    let standing = reader.u8()?;
    let legitimacy = Legitimacy::from_number(standing & 0x0f).ok_or(EnvelopeError::Malformed)?;
    let asks = Factors::from_bits(standing >> 4);
    let stamp = Timestamp::from_millis(reader.u64()?);
    let interval_millis = reader.u32()?;
    let lease = reader.u32()?;
    let id =
        DirectiveId { generation: Generation(reader.u32()?), index: reader.u64()?, ordinal: reader.u16()? };
    let kind = reader.u8()?;
    let expires = Timestamp::from_millis(reader.u64()?);
    reader.end()?;
    let directive = OperationKind::from_number(kind).map(|kind| Directive { id, kind, expires });
    // A later version may know more operations. The rest of the verdict is valid nevertheless.
    let unknown = (kind != 0 && directive.is_none()).then_some(UnknownDirective { id, operation: kind });
    let notice = if kind == 0 { CaseNotice::decode(id, expires) } else { None };
    let body =
        VerdictBody { index, stamp, status, legitimacy, asks, interval_millis, lease, directive, notice };
    Ok((body, unknown))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::envelope::ResumptionSecret;
    use events::case_number::CaseNumber;
    use events::ids::{DeviceId, Epoch};
    use events::vocabulary::shared::Suite;
    use proptest::prelude::*;

    /// The offset of the directive in the body.
    const DIRECTIVE_AT: usize = 18;

    fn keys() -> SessionKeys {
        ResumptionSecret::from_bytes([1; 48]).session_keys(
            DeviceId::from_bytes([4; 16]),
            Epoch(7),
            Suite::Aes256Gcm,
        )
    }

    fn body() -> VerdictBody {
        VerdictBody {
            index: 55,
            stamp: Timestamp::from_millis(1234),
            status: HeartbeatStatus::Committed,
            legitimacy: Legitimacy::Legitimate,
            asks: Factors::NONE,
            interval_millis: 60_000,
            lease: 2,
            directive: None,
            notice: None,
        }
    }

    #[test]
    fn rule_11_a_verdict_answers_one_request_only() {
        let request = RequestDigest::of(b"request");
        let message = keys().seal_verdict(&request, [8; 12], &body());
        assert_eq!(message.len(), VERDICT_BYTES);
        assert_eq!(keys().open_verdict(&request, &message), Ok(body()));
        let other = RequestDigest::of(b"other request");
        assert_eq!(keys().open_verdict(&other, &message), Err(EnvelopeError::NotAuthentic));
    }

    #[test]
    fn notice_text_cannot_be_read_modified_truncated_or_moved_to_another_request() {
        let request = RequestDigest::of(b"request");
        let sealed = |words: &str| {
            let trailer = VerdictTrailer { words: Some(words.to_owned()), ..Default::default() };
            keys().seal_verdict_with(&request, [8; 12], &body(), &trailer)
        };
        let message = sealed("Bitte rufen Sie uns an: Büro Süd");
        assert_eq!(keys().open_verdict(&request, &message), Ok(body()));
        assert_eq!(
            keys().verdict_trailer(&request, &message).words.unwrap(),
            "Bitte rufen Sie uns an: Büro Süd"
        );
        assert_eq!(message.len(), sealed("x").len());
        assert_eq!(keys().verdict_trailer(&RequestDigest::of(b"other request"), &message).words, None);
        assert!(keys().open_verdict(&request, &message[..VERDICT_BYTES]).is_err());
        let mut changed = message;
        changed[VERDICT_BYTES] ^= 1;
        assert_eq!(keys().verdict_trailer(&request, &changed).words, None);
        assert_eq!(keys().verdict_trailer(&request, &sealed("\u{1b}[2J")).words, None);
    }

    #[test]
    fn a_service_notice_is_read_with_or_without_text_and_cannot_be_truncated() {
        let request = RequestDigest::of(b"request");
        let service = ServiceNotice::decode([9, 3, 1, 0, 0, 0, 0, 0, 0, 0]);
        for words in [None, Some("Call us".to_owned())] {
            let trailer = VerdictTrailer { words, service, bundle_version: None };
            let mut message = keys().seal_verdict_with(&request, [8; 12], &body(), &trailer);
            assert_eq!(keys().open_verdict(&request, &message), Ok(body()));
            assert_eq!(keys().verdict_trailer(&request, &message), trailer);
            let tag = message.len() - TAG_BYTES;
            message.drain(tag - ServiceNotice::BYTES..tag);
            assert_eq!(keys().open_verdict(&request, &message), Err(EnvelopeError::NotAuthentic));
        }
    }

    #[test]
    fn rule_11_the_log_index_of_a_verdict_cannot_be_changed() {
        let request = RequestDigest::of(b"request");
        let message = keys().seal_verdict(&request, [8; 12], &body());
        for bit in 0..message.len() * 8 {
            let mut changed = message;
            changed[bit / 8] ^= 1 << (bit % 8);
            assert!(keys().open_verdict(&request, &changed).is_err(), "bit {bit}");
        }
    }

    #[test]
    fn an_unknown_operation_is_reported_and_the_rest_of_the_verdict_is_valid() {
        let request = RequestDigest::of(b"request");
        let id = DirectiveId { generation: Generation(1), index: 54, ordinal: 0 };
        let expires = Timestamp::ZERO;
        let named = Some(Directive { id, kind: OperationKind::Notify, expires });
        for operation in 1..=u8::MAX {
            let later = VerdictBody { directive: named, ..body() };
            let message = keys().seal_later_verdict(&request, [8; 12], &later, operation);
            let (read, unknown) = keys().read_verdict(&request, &message).unwrap();
            let known = OperationKind::from_number(operation);
            let directive = known.map(|kind| Directive { id, kind, expires });
            assert_eq!(read, VerdictBody { directive, ..body() });
            let expected = known.is_none().then_some(UnknownDirective { id, operation });
            assert_eq!(unknown, expected);
        }
    }

    /// Agents of the first release refuse a verdict with a higher number, and then stop sending.
    #[test]
    fn every_operation_number_is_known_to_deployed_agents() {
        assert!(OperationKind::ALL.iter().all(|kind| *kind as u8 <= 10));
    }

    /// Agents of the first release refuse a legitimacy byte with further bits, and then stop sending.
    #[test]
    fn without_a_challenge_the_legitimacy_byte_is_as_in_the_first_release() {
        for &legitimacy in Legitimacy::ALL {
            for bits in 0..16 {
                let asks = Factors::from_bits(bits);
                let body = VerdictBody { legitimacy, asks, ..body() };
                let encoded = encode_body(&body);
                assert_eq!(parse_body(body.index, &encoded).unwrap().0, body);
                assert_eq!(encoded[1] == legitimacy as u8, asks.is_empty());
            }
        }
    }

    /// Agents of the first release read nothing of a directive whose operation is 0.
    #[test]
    fn a_notice_uses_only_the_bytes_of_an_absent_directive() {
        let notice = CaseNotice { case: CaseNumber::of(7), kind: None, until: Timestamp::from_millis(9) };
        let (with, without) =
            (encode_body(&VerdictBody { notice: Some(notice), ..body() }), encode_body(&body()));
        let mut changed = (0..BODY_BYTES).filter(|&at| with[at] != without[at]).peekable();
        assert!(changed.peek().is_some());
        assert!(changed.all(|at| at >= DIRECTIVE_AT && at != OPERATION_AT));
    }

    proptest! {
        #[test]
        fn every_directive_round_trips_through_encryption(
            generation: u32, index: u64, ordinal: u16, kind in 1u8..=10, expires: u64, at: u64,
        ) {
            let id = DirectiveId { generation: Generation(generation), index, ordinal };
            let kind = OperationKind::from_number(kind).unwrap();
            let directive = Some(Directive { id, kind, expires: Timestamp::from_millis(expires) });
            let body = VerdictBody { directive, index: at, ..body() };
            let request = RequestDigest::of(b"r");
            let message = keys().seal_verdict(&request, [1; 12], &body);
            prop_assert_eq!(keys().open_verdict(&request, &message), Ok(body));
        }

        #[test]
        fn no_bytes_panic_the_opener(bytes: Vec<u8>) {
            let _ = keys().open_verdict(&RequestDigest::of(b""), &bytes);
        }
    }
}
