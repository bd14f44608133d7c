//! The device's side of activation and re-key. The cluster's side is in `receive.rs`.
//!
//! ```text
//! message  up header 40 │ cluster key u32 │ encapsulated key 97 │ ciphertext n+16 │ signature 96 │ ticket 52 │ mac 32
//!          └────── associated data ──────┘
//!          └────────────────────── transcript ───────────────────────────┘
//!          └────────────────────────── what the mac covers ────────────────────────────────────┘
//! body     code: present u8, 20 │ record 16 │ random 32 │ boot 16 │ boot count u32 │ firmware u32 │
//!          epoch claimed u32 │ count u8 │ count × (kind u8, digest 8), canonical, each kind once
//! ```
//!
//! HPKE in PSK mode encrypts the body and proves possession of the OTP seed. The signature over the transcript proves
//! possession of the device key to any third party. The MAC lets the cluster reject an unknown sender before any P-384
//! operation (protocol.md rules 15 and 17).
//!
//! The ticket is not part of the transcript. A terminal whose ticket expired while it was offline has already erased
//! the code (rule 18), but it can attach a new ticket to the same encrypted message, and the cluster recognizes the
//! activation (rule 17).

use super::EnvelopeError;
use super::header::{Header, MessageKind, SuiteSet};
use super::ticket::Ticket;
use events::identity::key::{DeviceKey, PreSharedKey, Signature};
use events::ids::{BootId, ClusterId, DeviceId, Epoch, RecordDigest};
use events::keyring::hpke::ENCAPSULATED_BYTES;
use events::keyring::{ClusterPublic, HpkeError, hmac_sha384_mac};
use events::license::code::ActivationCode;
use events::limits::COMPONENTS_MAX;
use events::reader::Reader;
use events::secret::{derive, secret_bytes};
use events::vocabulary::provisioning::ComponentDigest;
use events::vocabulary::shared::ComponentKind;
use hpke::aead::AesGcm256;
use hpke::kdf::HkdfSha384;
use hpke::kem::DhP384HkdfSha384;
use hpke::{OpModeS, PskBundle, Serializable, setup_sender_with_rng};
use rand_core::CryptoRng;
use sha2::{Digest, Sha384};
use zeroize::Zeroizing;

pub(super) const KEY_ID_AT: usize = Header::BYTES;
pub(super) const ENCAPSULATED_AT: usize = KEY_ID_AT + 4;
pub(super) const CIPHERTEXT_AT: usize = ENCAPSULATED_AT + ENCAPSULATED_BYTES;
pub(super) const MAC_BYTES: usize = 32;
/// The length of the ticket and MAC, which [`PreparedActivation::with_ticket`] replaces.
pub(super) const RENEWABLE_BYTES: usize = Ticket::BYTES + MAC_BYTES;
pub(super) const CODE_BYTES: usize = events::license::code::CODE_SYMBOLS;
const BODY_FIXED_BYTES: usize = 1 + CODE_BYTES + 16 + 32 + 16 + 4 + 4 + 4 + 1;

/// The length of the shortest activation: no components, plus AEAD tag, signature, ticket and MAC.
pub const ACTIVATION_BYTES_MIN: usize =
    CIPHERTEXT_AT + BODY_FIXED_BYTES + 16 + Signature::BYTES + RENEWABLE_BYTES;

secret_bytes!(
    /// A secret that both sides export from the HPKE context. The agent keeps it until it has the answer.
    ExporterSecret,
    48
);

/// The encrypted body of an activation. Without a code it is a re-key (protocol.md rule 6).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ActivationBody {
    pub code: Option<ActivationCode>,
    pub record: RecordDigest,
    /// Random bytes; see [`ActivationBody::random_over`].
    pub random: [u8; 32],
    pub boot: BootId,
    pub boot_count: u32,
    pub firmware: u32,
    /// The highest epoch that the device knows; zero if it knows none.
    pub epoch_claimed: Epoch,
    pub components: Vec<ComponentDigest>,
}

/// An encrypted activation, and the secret needed to decrypt its reply. The agent persists both before sending, and
/// retries the same bytes while their ticket is valid (protocol.md rule 18).
#[derive(Clone, Debug)]
pub struct PreparedActivation {
    pub message: Vec<u8>,
    pub exporter: ExporterSecret,
}

/// Encrypts and signs an activation. The ticket must be fresh (protocol.md rule 1).
pub fn seal_activation(
    mut rng: &mut dyn CryptoRng,
    device: &DeviceKey,
    pre_shared: &PreSharedKey,
    cluster: &ClusterPublic,
    offered: SuiteSet,
    ticket: &Ticket,
    body: &ActivationBody,
) -> Result<PreparedActivation, HpkeError> {
    let id = device.public().device_id();
    let header = Header::offering(MessageKind::Activation, id, offered);
    let mut message = header.encode().to_vec();
    message.extend_from_slice(&cluster.cluster_key.id.to_le_bytes());

    let psk = PskBundle::new(pre_shared.as_bytes(), id.as_bytes()).map_err(|_| HpkeError)?;
    let (encapsulated, mut context) = setup_sender_with_rng::<AesGcm256, HkdfSha384, DhP384HkdfSha384>(
        &OpModeS::Psk(psk),
        &cluster.cluster_key.to_hpke()?,
        &hpke_info(cluster.cluster),
        &mut rng,
    )
    .map_err(|_| HpkeError)?;
    let ciphertext = context.seal(&encode_body(body), &message).map_err(|_| HpkeError)?;
    let mut exporter = Zeroizing::new([0; 48]);
    context.export(EXPORTER_LABEL, &mut exporter[..]).map_err(|_| HpkeError)?;

    message.extend_from_slice(&encapsulated.to_bytes());
    message.extend_from_slice(&ciphertext);
    let signature = device.sign(&signed(&message));
    message.extend_from_slice(signature.as_bytes());
    append_ticket(&mut message, pre_shared, id, ticket);
    Ok(PreparedActivation { message, exporter: ExporterSecret::from_bytes(*exporter) })
}

impl ActivationBody {
    /// Builds the `random` field. Its second half is a digest of the ticket, which proves that the device signed after
    /// the ticket was issued.
    #[must_use]
    pub fn random_over(ticket: &Ticket, random: [u8; 16]) -> [u8; 32] {
        let mut bytes = [0; 32];
        bytes[..16].copy_from_slice(&random);
        bytes[16..].copy_from_slice(&ticket_digest(ticket));
        bytes
    }

    /// Whether the device's signature covers this ticket. False after the ticket was renewed.
    #[must_use]
    pub fn is_signed_over(&self, ticket: &Ticket) -> bool {
        self.random[16..] == ticket_digest(ticket)
    }
}

/// The key set to which an activation, or its transcript, is encrypted.
#[must_use]
pub fn key_set_of(message: &[u8]) -> Option<u32> {
    Reader::new(message.get(KEY_ID_AT..)?).u32().ok()
}

fn ticket_digest(ticket: &Ticket) -> [u8; 16] {
    let digest = Sha384::new_with_prefix(b"muster v1 signed ticket").chain_update(ticket.encode()).finalize();
    std::array::from_fn(|i| digest[i])
}

impl PreparedActivation {
    /// The same encrypted and signed activation with a fresh ticket. `None` if the message is not an activation.
    #[must_use]
    pub fn with_ticket(&self, pre_shared: &PreSharedKey, device: DeviceId, ticket: &Ticket) -> Option<Self> {
        if self.message.len() < ACTIVATION_BYTES_MIN {
            return None;
        }
        let mut message = self.message[..self.message.len() - RENEWABLE_BYTES].to_vec();
        append_ticket(&mut message, pre_shared, device, ticket);
        Some(PreparedActivation { message, exporter: self.exporter.clone() })
    }
}

fn append_ticket(message: &mut Vec<u8>, pre_shared: &PreSharedKey, device: DeviceId, ticket: &Ticket) {
    message.extend_from_slice(&ticket.encode());
    let mac = gate_mac(pre_shared, device, message);
    message.extend_from_slice(&mac);
}

pub(super) const EXPORTER_LABEL: &[u8] = b"muster v1 exporter";

pub(super) fn hpke_info(cluster: ClusterId) -> Vec<u8> {
    [b"muster v1 activation", &cluster.as_bytes()[..]].concat()
}

/// The bytes that the device key signs: a protocol label, then the transcript. Third parties can rebuild them from the
/// log.
#[must_use]
pub fn signed(transcript: &[u8]) -> Vec<u8> {
    [b"muster v1 activation signature\0", transcript].concat()
}

/// HMAC-SHA384 under a key derived from the pre-shared key, truncated to 32 bytes.
fn gate_mac(pre_shared: &PreSharedKey, device: DeviceId, message: &[u8]) -> [u8; MAC_BYTES] {
    use hmac::Mac;
    let mac = gate(pre_shared, device, message).finalize().into_bytes();
    std::array::from_fn(|i| mac[i])
}

pub(super) fn gate(pre_shared: &PreSharedKey, device: DeviceId, message: &[u8]) -> hmac::Hmac<sha2::Sha384> {
    let mut key = Zeroizing::new([0; 48]);
    derive(device.as_bytes(), pre_shared.as_bytes(), &[b"muster v1 activation gate"], &mut key[..]);
    hmac_sha384_mac(&key[..], &[message])
}

fn encode_body(body: &ActivationBody) -> Zeroizing<Vec<u8>> {
    let mut bytes = Zeroizing::new(Vec::with_capacity(BODY_FIXED_BYTES + 9 * body.components.len()));
    match &body.code {
        Some(code) => {
            bytes.push(1);
            bytes.extend_from_slice(&code.to_bytes()[..]);
        }
        None => bytes.extend_from_slice(&[0; 1 + CODE_BYTES]),
    }
    bytes.extend_from_slice(body.record.as_bytes());
    bytes.extend_from_slice(&body.random);
    bytes.extend_from_slice(body.boot.as_bytes());
    bytes.extend_from_slice(&body.boot_count.to_le_bytes());
    bytes.extend_from_slice(&body.firmware.to_le_bytes());
    bytes.extend_from_slice(&body.epoch_claimed.0.to_le_bytes());
    bytes.push(body.components.len().min(COMPONENTS_MAX) as u8);
    for component in body.components.iter().take(COMPONENTS_MAX) {
        bytes.push(component.kind as u8);
        bytes.extend_from_slice(&component.digest);
    }
    bytes
}

pub(super) fn parse_body(bytes: &[u8]) -> Result<ActivationBody, EnvelopeError> {
    let mut reader = Reader::new(bytes);
    let present = reader.u8()?;
    let code = Zeroizing::new(reader.array::<CODE_BYTES>()?);
    let code = match present {
        0 if *code == [0; CODE_BYTES] => None,
        1 => Some(ActivationCode::from_bytes(&code[..]).map_err(|_| EnvelopeError::Malformed)?),
        _ => return Err(EnvelopeError::Malformed),
    };
    let record = RecordDigest::from_bytes(reader.array()?);
    let random = reader.array()?;
    let boot = BootId::from_bytes(reader.array()?);
    let (boot_count, firmware, epoch_claimed) = (reader.u32()?, reader.u32()?, reader.u32()?);
    let count = usize::from(reader.u8()?);
    if count > COMPONENTS_MAX {
        return Err(EnvelopeError::Malformed);
    }
    let mut components: Vec<ComponentDigest> = Vec::with_capacity(count);
    let mut last = 0;
    for _ in 0..count {
        let (number, digest) = (reader.u8()?, reader.array()?);
        if number <= last {
            return Err(EnvelopeError::Malformed);
        }
        last = number;
        // A newer agent may name a component that this version does not know. No lot in this log is bound to it.
        components.extend(ComponentKind::from_number(number).map(|kind| ComponentDigest { kind, digest }));
    }
    reader.end()?;
    Ok(ActivationBody {
        code,
        record,
        random,
        boot,
        boot_count,
        firmware,
        epoch_claimed: Epoch(epoch_claimed),
        components,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unknown_component_from_a_newer_agent_is_skipped_and_the_others_are_kept() {
        let kinds = |numbers: &[u8]| {
            let mut bytes = vec![0; BODY_FIXED_BYTES - 1];
            bytes.push(numbers.len() as u8);
            bytes.extend(numbers.iter().flat_map(|number| [*number; 9]));
            parse_body(&bytes).map(|body| body.components.iter().map(|digest| digest.kind).collect())
        };
        assert_eq!(kinds(&[1, 3, 200]), Ok(vec![ComponentKind::SocSerial, ComponentKind::MacAddress]));
        for malformed in [[0, 1], [200, 1], [200, 200]] {
            assert_eq!(kinds(&malformed), Err(EnvelopeError::Malformed));
        }
    }
}
