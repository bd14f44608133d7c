//! Message headers: 40 bytes on every message from a device (up), and 22 bytes on every encrypted reply (down).
//!
//! ```text
//! up    version u8 │ kind u8 │ suite u8 │ flags u8 │ device 16 │ epoch u32 │ sequence u32 │ acked u32 │ seen u64
//! down  version u8 │ kind u8 │ log index u64 │ nonce 12
//! ```

use super::EnvelopeError;
use events::ids::{DeviceId, Epoch, LogIndex, Sequence};
use events::reader::Reader;
use events::vocabulary::challenge::abilities::HAS_EXTENSIONS;
use events::vocabulary::shared::{Suite, plain_enum};

pub const PROTOCOL_VERSION: u8 = 1;

plain_enum! {
    /// The type of a message.
    MessageKind {
        Hello = 1 => "hello",
        Ticket = 2 => "ticket",
        Activation = 3 => "activation",
        ActivationAnswer = 4 => "activation-answer",
        Resume = 5 => "resume",
        ResumeAnswer = 6 => "resume-answer",
        Heartbeat = 7 => "heartbeat",
        Verdict = 8 => "verdict",
        Tamper = 9 => "tamper",
        Refusal = 10 => "refusal",
        Update = 11 => "update",
        UpdateAnswer = 12 => "update-answer",
        UpdatePlan = 13 => "update-plan",
        UpdateReport = 14 => "update-report",
        UpdateReported = 15 => "update-reported",
        SignedRequest = 16 => "signed-request",
        KeyRefusal = 17 => "key-refusal",
        TrustBundle = 18 => "trust-bundle",
    }
}

/// The cipher suites that a device offers: bit `n` offers suite number `n`. Bits 4 to 7 are the agent's capabilities
/// (`abilities`), which older nodes ignore. If bit 7 is set, the header's sequence field carries 32 more capability
/// bits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
#[serde(transparent)]
pub struct SuiteSet(u8, #[serde(skip)] u32, #[serde(skip)] Pins);

/// What an agent trusts. Zero means that it does not say.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Pins {
    pub key_set: u16,
    pub bundle_version: u16,
}

impl SuiteSet {
    pub const ALL: SuiteSet =
        SuiteSet::from_bits(1 << Suite::Aes256Gcm as u8 | 1 << Suite::ChaCha20Poly1305 as u8);

    #[must_use]
    pub const fn from_bits(bits: u8) -> Self {
        SuiteSet(bits, 0, Pins { key_set: 0, bundle_version: 0 })
    }

    #[must_use]
    pub const fn bits(self) -> u8 {
        self.0
    }

    #[must_use]
    pub fn of(suites: &[Suite]) -> Self {
        SuiteSet::from_bits(suites.iter().fold(0, |bits, &suite| bits | 1 << suite as u8))
    }

    /// The same suites with these abilities of the agent: see `vocabulary::challenge::abilities`.
    #[must_use]
    pub const fn with_abilities(self, abilities: u8) -> Self {
        SuiteSet(self.0 & 0x0f | abilities << 4, 0, self.2)
    }

    /// Returns the same suites with these extended agent capabilities; see `vocabulary::challenge::extensions`.
    #[must_use]
    pub const fn with_extensions(self, extensions: u32) -> Self {
        SuiteSet(self.0 | HAS_EXTENSIONS << 4, extensions, self.2)
    }

    #[must_use]
    pub const fn with_pins(self, pins: Pins) -> Self {
        SuiteSet(self.0, self.1, pins)
    }

    #[must_use]
    pub const fn pins(self) -> Pins {
        self.2
    }

    #[must_use]
    pub const fn extensions(self) -> u32 {
        self.1
    }

    #[must_use]
    pub const fn abilities(self) -> u8 {
        self.0 >> 4
    }

    /// The abilities and the first four extensions, as stored in the log.
    #[must_use]
    pub const fn logged_abilities(self) -> u8 {
        self.abilities() | (self.1 as u8) << 4
    }

    #[must_use]
    pub const fn contains(self, suite: Suite) -> bool {
        self.0 & (1 << suite as u8) != 0
    }

    /// The server's choice: the first of `allowed`, in its order of preference, that is offered.
    pub fn choose(self, allowed: &[Suite]) -> Result<Suite, EnvelopeError> {
        allowed.iter().copied().find(|&suite| self.contains(suite)).ok_or(EnvelopeError::Downgrade)
    }
}

/// The unencrypted part of a device's message, bound to the encrypted part as associated data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Header {
    pub kind: MessageKind,
    /// Heartbeat: the session's suite. Hello, activation and resume: the suites offered. Else zero.
    pub suite: u8,
    pub device: DeviceId,
    /// Heartbeat: the session's epoch. Resume: the epoch resumed from. Hello: the generation of the newest session. Else zero.
    pub epoch: Epoch,
    pub sequence: Sequence,
    /// Heartbeat: every sequence up to this one was answered. Hello, activation and resume: the [`Pins`].
    pub acked: Sequence,
    /// Log index of the last verdict that verified.
    pub seen: LogIndex,
}

impl Header {
    pub const BYTES: usize = 40;

    #[must_use]
    pub const fn new(kind: MessageKind, device: DeviceId) -> Self {
        Header {
            kind,
            suite: 0,
            device,
            epoch: Epoch::NONE,
            sequence: Sequence::NONE,
            acked: Sequence::NONE,
            seen: 0,
        }
    }

    /// The header of a hello, an activation or a resume that announces these suites and capabilities.
    #[must_use]
    pub const fn offering(kind: MessageKind, device: DeviceId, offered: SuiteSet) -> Self {
        let acked = offered.pins().key_set as u32 | (offered.pins().bundle_version as u32) << 16;
        Header {
            suite: offered.bits(),
            sequence: Sequence(offered.extensions()),
            acked: Sequence(acked),
            ..Header::new(kind, device)
        }
    }

    /// The suites and capabilities that a hello, an activation or a resume announces.
    #[must_use]
    pub const fn offered(&self) -> SuiteSet {
        let offered = SuiteSet::from_bits(self.suite);
        if offered.abilities() & HAS_EXTENSIONS == 0 {
            offered
        } else {
            let pins = Pins { key_set: self.acked.0 as u16, bundle_version: (self.acked.0 >> 16) as u16 };
            offered.with_extensions(self.sequence.0).with_pins(pins)
        }
    }

    #[must_use]
    pub fn encode(&self) -> [u8; Header::BYTES] {
        let mut bytes = [0; Header::BYTES];
        bytes[0] = PROTOCOL_VERSION;
        bytes[1] = self.kind as u8;
        bytes[2] = self.suite;
        bytes[4..20].copy_from_slice(self.device.as_bytes());
        bytes[20..24].copy_from_slice(&self.epoch.0.to_le_bytes());
        bytes[24..28].copy_from_slice(&self.sequence.0.to_le_bytes());
        bytes[28..32].copy_from_slice(&self.acked.0.to_le_bytes());
        bytes[32..40].copy_from_slice(&self.seen.to_le_bytes());
        bytes
    }

    /// Reads the header of `message`, which must be of `kind`; flags must be zero in this version.
    pub fn parse(message: &[u8], kind: MessageKind) -> Result<Self, EnvelopeError> {
        let mut reader = Reader::new(message);
        let fixed = (reader.u8()?, reader.u8()?);
        let suite = reader.u8()?;
        if fixed != (PROTOCOL_VERSION, kind as u8) || reader.u8()? != 0 {
            return Err(EnvelopeError::Malformed);
        }
        Ok(Header {
            kind,
            suite,
            device: DeviceId::from_bytes(reader.array()?),
            epoch: Epoch(reader.u32()?),
            sequence: Sequence(reader.u32()?),
            acked: Sequence(reader.u32()?),
            seen: reader.u64()?,
        })
    }
}

/// The header of an encrypted reply. The nonce is random, since two nodes may answer one request differently.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DownHeader {
    pub kind: MessageKind,
    /// The log index that the reply refers to. Of two replies, the one with the higher index wins.
    pub index: LogIndex,
    pub nonce: [u8; 12],
}

impl DownHeader {
    pub const BYTES: usize = 22;

    #[must_use]
    pub fn encode(&self) -> [u8; DownHeader::BYTES] {
        let mut bytes = [0; DownHeader::BYTES];
        bytes[0] = PROTOCOL_VERSION;
        bytes[1] = self.kind as u8;
        bytes[2..10].copy_from_slice(&self.index.to_le_bytes());
        bytes[10..22].copy_from_slice(&self.nonce);
        bytes
    }

    pub fn parse(message: &[u8], kind: MessageKind) -> Result<Self, EnvelopeError> {
        let mut reader = Reader::new(message);
        if (reader.u8()?, reader.u8()?) != (PROTOCOL_VERSION, kind as u8) {
            return Err(EnvelopeError::Malformed);
        }
        Ok(DownHeader { kind, index: reader.u64()?, nonce: reader.array()? })
    }
}

/// Returns the kind of a message in either direction. Fails if this version does not know the kind.
pub fn message_kind(message: &[u8]) -> Result<MessageKind, EnvelopeError> {
    match message {
        [PROTOCOL_VERSION, kind, ..] => MessageKind::from_number(*kind).ok_or(EnvelopeError::Malformed),
        _ => Err(EnvelopeError::Malformed),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn every_header_round_trips(
            suite: u8, device: [u8; 16], epoch: u32, sequence: u32, acked: u32, seen: u64,
        ) {
            let device = DeviceId::from_bytes(device);
            let header = Header { kind: MessageKind::Heartbeat, suite, device, epoch: Epoch(epoch), sequence: Sequence(sequence), acked: Sequence(acked), seen };
            prop_assert_eq!(Header::parse(&header.encode(), MessageKind::Heartbeat), Ok(header));
        }

        #[test]
        fn no_bytes_panic_the_parsers(bytes: Vec<u8>) {
            for &kind in MessageKind::ALL {
                let _ = Header::parse(&bytes, kind);
                let _ = DownHeader::parse(&bytes, kind);
            }
            let _ = message_kind(&bytes);
        }
    }

    #[test]
    fn another_version_kind_or_flag_is_malformed() {
        let header = Header::new(MessageKind::Hello, DeviceId::from_bytes([1; 16]));
        for (at, value) in [(0, 2), (1, 7), (3, 1)] {
            let mut bytes = header.encode();
            bytes[at] = value;
            assert_eq!(Header::parse(&bytes, MessageKind::Hello), Err(EnvelopeError::Malformed));
        }
    }

    #[test]
    fn the_server_chooses_the_suite_and_refuses_a_downgrade() {
        let both = [Suite::Aes256Gcm, Suite::ChaCha20Poly1305];
        assert_eq!(SuiteSet::ALL.choose(&both), Ok(Suite::Aes256Gcm));
        let chacha = SuiteSet::of(&[Suite::ChaCha20Poly1305]);
        assert_eq!(chacha.choose(&both), Ok(Suite::ChaCha20Poly1305));
        assert_eq!(chacha.choose(&[Suite::Aes256Gcm]), Err(EnvelopeError::Downgrade));
        assert_eq!(SuiteSet::from_bits(0).choose(&both), Err(EnvelopeError::Downgrade));
    }

    #[test]
    fn agent_capabilities_are_not_mistaken_for_cipher_suites() {
        let both = [Suite::Aes256Gcm, Suite::ChaCha20Poly1305];
        let able = chacha().with_abilities(0x0f);
        assert_eq!((able.choose(&both), able.abilities()), (Ok(Suite::ChaCha20Poly1305), 0x0f));
        assert_eq!(SuiteSet::from_bits(0).with_abilities(0x0f).choose(&both), Err(EnvelopeError::Downgrade));
        assert_eq!(able.with_abilities(0), chacha());
    }

    #[test]
    fn extensions_are_carried_in_the_header_and_apply_only_if_their_bit_is_set() {
        let device = DeviceId::from_bytes([1; 16]);
        let extended = chacha().with_abilities(1).with_extensions(0x8000_0001);
        let header = Header::offering(MessageKind::Resume, device, extended);
        assert_eq!((header.suite, header.sequence.0, header.offered()), (0x94, 0x8000_0001, extended));
        assert_eq!(Header { suite: 0x14, ..header }.offered().extensions(), 0);
    }

    fn chacha() -> SuiteSet {
        SuiteSet::of(&[Suite::ChaCha20Poly1305])
    }
}
