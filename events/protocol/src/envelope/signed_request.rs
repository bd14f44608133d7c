//! An activation or a resume signed by a hardware key, and the refusal of a request that lacks that signature.
//!
//! ```text
//! signed request   version u8 │ kind u8 │ request │ public key 65 │ signature 64 │ mac 16
//! signed           "muster v1 hardware key request\0" │ request
//! key refusal      version u8 │ kind u8 │ cause u8 │ mac 16                the mac also covers the refused message
//! ```
//!
//! The inner request is unchanged, and its ticket makes the signature fresh. Both MACs use keys derived from the
//! pre-shared key. An attacker can therefore neither wrap a request with their own key, nor convince a terminal that
//! its chip has failed.

use super::header::{Header, MessageKind, PROTOCOL_VERSION};
use super::ticket::Ticket;
use events::identity::hardware_key::{HardwareKey, HardwareSignature};
use events::identity::key::PreSharedKey;
use events::keyring::hmac_sha384_mac;
use events::secret::derive;
use events::vocabulary::challenge::extensions::HAS_HARDWARE_KEY;
use events::vocabulary::hardware_key::KeyFailure;
use hmac::Mac as _;
use zeroize::Zeroizing;

const PREFIX: [u8; 2] = [PROTOCOL_VERSION, MessageKind::SignedRequest as u8];
const MAC_BYTES: usize = 16;
const REQUEST_MAC: &[u8] = b"muster v1 signed request mac";
const REFUSAL_MAC: &[u8] = b"muster v1 key refusal mac";
/// The last byte of the reply to a hello if the cluster supports signed requests.
const ACCEPTED: u8 = MessageKind::SignedRequest as u8;

/// A well-formed signed request that has not been authenticated.
#[derive(Clone, Copy, Debug)]
pub struct SignedRequest<'a> {
    message: &'a [u8],
    pub request: &'a [u8],
    pub key: HardwareKey,
    pub signature: HardwareSignature,
}

/// The bytes that the hardware key signs.
#[must_use]
pub fn statement(request: &[u8]) -> Vec<u8> {
    [b"muster v1 hardware key request\0", request].concat()
}

impl<'a> SignedRequest<'a> {
    #[must_use]
    pub fn encode(
        pre_shared: &PreSharedKey,
        request: &[u8],
        key: HardwareKey,
        signature: &HardwareSignature,
    ) -> Vec<u8> {
        let mut message = [&PREFIX, request, &key.to_bytes(), signature.as_bytes()].concat();
        let tag = keyed_mac(pre_shared, REQUEST_MAC, &[&message]).finalize().into_bytes();
        message.extend_from_slice(&tag[..MAC_BYTES]);
        message
    }

    #[must_use]
    pub fn parse(message: &'a [u8]) -> Option<Self> {
        let (rest, _mac) = message.strip_prefix(&PREFIX)?.split_last_chunk::<MAC_BYTES>()?;
        let (rest, signature) = rest.split_last_chunk()?;
        let (request, key) = rest.split_last_chunk::<{ HardwareKey::BYTES }>()?;
        let (key, signature) = (HardwareKey::from_bytes(key)?, HardwareSignature::from_bytes(*signature));
        Some(SignedRequest { message, request, key, signature })
    }

    /// Whether the sender has the device's pre-shared key. It says nothing about the signature.
    #[must_use]
    pub fn has_valid_mac(&self, pre_shared: &PreSharedKey) -> bool {
        let (covered, tag) = self.message.split_at(self.message.len() - MAC_BYTES);
        keyed_mac(pre_shared, REQUEST_MAC, &[covered]).verify_truncated_left(tag).is_ok()
    }
}

/// `refused` is the whole message as it arrived, signed or not.
#[must_use]
pub fn encode_key_refusal(pre_shared: &PreSharedKey, refused: &[u8], cause: KeyFailure) -> Vec<u8> {
    let head = [PROTOCOL_VERSION, MessageKind::KeyRefusal as u8, cause as u8];
    let tag = keyed_mac(pre_shared, REFUSAL_MAC, &[&head, refused]).finalize().into_bytes();
    [&head, &tag[..MAC_BYTES]].concat()
}

/// None unless `message` is an authentic refusal of `sent`.
#[must_use]
pub fn open_key_refusal(pre_shared: &PreSharedKey, sent: &[u8], message: &[u8]) -> Option<KeyFailure> {
    let (head, tag) = message.split_first_chunk::<3>().filter(|(_, tag)| tag.len() == MAC_BYTES)?;
    keyed_mac(pre_shared, REFUSAL_MAC, &[head, sent]).verify_truncated_left(tag).ok()?;
    KeyFailure::from_number(head[2])
}

/// Whether this hello asks if the cluster supports signed requests. Older nodes would count them as malformed.
#[must_use]
pub const fn is_support_requested(hello: &Header) -> bool {
    hello.offered().extensions() & HAS_HARDWARE_KEY != 0
}

/// Appends the announcement of support to the reply to such a hello.
#[must_use]
pub fn announce_support(ticket_answer: &[u8]) -> Vec<u8> {
    [ticket_answer, &[ACCEPTED]].concat()
}

/// Strips the announcement from the reply to a hello. Returns the rest, and whether the announcement was present.
#[must_use]
pub fn split_announcement(answer: &[u8]) -> (&[u8], bool) {
    // A reply without the announcement always has an even length.
    const _: () = assert!(Ticket::BYTES.is_multiple_of(2));
    match answer.split_last() {
        Some((&ACCEPTED, rest)) if rest.len().is_multiple_of(2) => (rest, true),
        _ => (answer, false),
    }
}

pub(super) fn keyed_mac(
    pre_shared: &PreSharedKey,
    label: &[u8],
    parts: &[&[u8]],
) -> hmac::Hmac<sha2::Sha384> {
    let mut key = Zeroizing::new([0; 48]);
    derive(&[], pre_shared.as_bytes(), &[label], &mut key[..]);
    hmac_sha384_mac(&key[..], parts)
}

#[cfg(test)]
mod tests {
    use super::*;
    use events::identity::hardware_key::{SoftwareKey, digest_of};

    #[test]
    fn no_byte_of_a_signed_request_can_be_changed() {
        let (pre_shared, key) = (PreSharedKey::from_bytes([1; 48]), SoftwareKey::from_seed(b"chip"));
        let signature = key.sign(&digest_of(&statement(b"a resume")));
        let message = SignedRequest::encode(&pre_shared, b"a resume", key.public(), &signature);
        let read = SignedRequest::parse(&message).unwrap();
        assert_eq!((read.request, read.key, read.signature), (&b"a resume"[..], key.public(), signature));
        assert!(read.has_valid_mac(&pre_shared) && !read.has_valid_mac(&PreSharedKey::from_bytes([2; 48])));
        for at in 0..message.len() {
            let mut changed = message.clone();
            changed[at] ^= 1;
            assert!(
                SignedRequest::parse(&changed).is_none_or(|read| !read.has_valid_mac(&pre_shared)),
                "{at}"
            );
            assert!(SignedRequest::parse(&message[..at]).is_none_or(|read| !read.has_valid_mac(&pre_shared)));
        }
    }

    #[test]
    fn a_key_refusal_cannot_be_forged_changed_or_used_for_another_request() {
        let pre_shared = PreSharedKey::from_bytes([1; 48]);
        let refusal = encode_key_refusal(&pre_shared, b"request", KeyFailure::OtherKey);
        assert_eq!(open_key_refusal(&pre_shared, b"request", &refusal), Some(KeyFailure::OtherKey));
        assert_eq!(open_key_refusal(&pre_shared, b"another", &refusal), None);
        assert_eq!(open_key_refusal(&PreSharedKey::from_bytes([2; 48]), b"request", &refusal), None);
        for at in 0..refusal.len() {
            let mut changed = refusal.clone();
            changed[at] ^= 1;
            assert_eq!(open_key_refusal(&pre_shared, b"request", &changed), None);
            assert_eq!(open_key_refusal(&pre_shared, b"request", &refusal[..at]), None);
        }
    }

    #[test]
    fn a_ticket_that_ends_with_the_announcement_bytes_is_not_truncated() {
        let answer = [ACCEPTED; 2 + Ticket::BYTES];
        assert_eq!(split_announcement(&answer), (&answer[..], false));
        assert_eq!(split_announcement(&announce_support(&answer)), (&answer[..], true));
    }
}
