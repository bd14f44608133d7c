//! The status request of a terminal that has no session. The terminal learns whether support has transferred a license
//! to it, and why it may not play, without the P-384 operations of a re-key.
//!
//! ```text
//! request   a hello with the extension `REQUESTS_STATUS`, and a random number in `seen`
//! answer    version u8 │ kind u8 │ ticket 52 │ nonce 12 │ encrypted body 15 │ tag 16     associated data: the request
//! body      may re-key u8 │ heartbeat interval, ms u32 │ service notice 10
//! ```
//!
//! The key is derived from the device's pre-shared key. Older nodes reply with only the ticket.

use super::cipher::{Cipher, TAG_BYTES};
use super::header::{Header, MessageKind, SuiteSet};
use super::ticket::Ticket;
use events::identity::key::PreSharedKey;
use events::ids::DeviceId;
use events::reader::Reader;
use events::secret::derive;
use events::service::ServiceNotice;
use events::vocabulary::challenge::extensions::REQUESTS_STATUS;
use events::vocabulary::shared::Suite;
use zeroize::Zeroizing;

const NONCE_BYTES: usize = 12;
const SEALED_BYTES: usize = 5 + ServiceNotice::BYTES + TAG_BYTES;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DeviceStatus {
    /// The device has a license, so a re-key would get a session.
    pub may_rekey: bool,
    pub interval_millis: u32,
    pub service: Option<ServiceNotice>,
}

impl DeviceStatus {
    /// `random` must be new, so that an old answer cannot be replayed.
    #[must_use]
    pub fn request(device: DeviceId, offered: SuiteSet, random: u64) -> Vec<u8> {
        let offered = offered.with_extensions(REQUESTS_STATUS);
        Header { seen: random, ..Header::offering(MessageKind::Hello, device, offered) }.encode().to_vec()
    }

    #[must_use]
    pub const fn is_requested(hello: &Header) -> bool {
        hello.offered().extensions() & REQUESTS_STATUS != 0
    }

    /// The answer to `request`. `nonce` must be random.
    #[must_use]
    pub fn append_to(
        &self,
        ticket_answer: &[u8],
        key: &PreSharedKey,
        request: &[u8],
        nonce: [u8; NONCE_BYTES],
    ) -> Vec<u8> {
        let service = self.service.map(ServiceNotice::encode).unwrap_or_default();
        let (may_rekey, interval) = ([u8::from(self.may_rekey)], self.interval_millis.to_le_bytes());
        let mut message = [ticket_answer, &nonce, &may_rekey, &interval, &service].concat();
        cipher(key).seal(&nonce, &[request], &mut message, ticket_answer.len() + NONCE_BYTES);
        message
    }

    /// None unless `message` is an authentic answer to `request`.
    #[must_use]
    pub fn open(key: &PreSharedKey, request: &[u8], message: &[u8]) -> Option<(Ticket, DeviceStatus)> {
        let (rest, sealed) = message.split_last_chunk::<SEALED_BYTES>()?;
        let (ticket, nonce) = rest.split_last_chunk()?;
        let body = cipher(key).open(nonce, &[request], sealed).ok()?;
        let mut reader = Reader::new(&body);
        let status = DeviceStatus {
            may_rekey: reader.u8().ok()? != 0,
            interval_millis: reader.u32().ok()?,
            service: ServiceNotice::decode(reader.array().ok()?),
        };
        Some((Ticket::parse_answer(ticket).ok()?, status))
    }
}

fn cipher(pre_shared: &PreSharedKey) -> Cipher {
    let mut key = Zeroizing::new([0; 32]);
    derive(&[], pre_shared.as_bytes(), &[b"muster v1 status answer"], &mut key[..]);
    Cipher::new(Suite::Aes256Gcm, &key)
}

#[cfg(test)]
mod tests {
    use super::*;
    use events::ids::Generation;
    use events::keyring::TicketKey;
    use events::service::{CustomerAction, ServiceReason};
    use events::time::Timestamp;

    #[test]
    fn a_status_cannot_be_read_forged_changed_or_replayed() {
        let (key, other_key) = (PreSharedKey::from_bytes([1; 48]), PreSharedKey::from_bytes([2; 48]));
        let request = |random| DeviceStatus::request(DeviceId::from_bytes([4; 16]), SuiteSet::ALL, random);
        let ticket =
            Ticket::issue(&TicketKey::from_bytes([3; 32]), Generation(1), [7; 16], 41, Timestamp::ZERO);
        let (reason, action, until) =
            (ServiceReason::Stolen, CustomerAction::ContactSupport, Timestamp::ZERO);
        let service = Some(ServiceNotice { reason, action, until });
        let status = DeviceStatus { may_rekey: true, interval_millis: 60_000, service };
        let answer =
            |status: DeviceStatus| status.append_to(&ticket.encode_answer(), &key, &request(1), [9; 12]);
        let message = answer(status);

        assert_eq!(DeviceStatus::open(&key, &request(1), &message), Some((ticket, status)));
        assert_eq!(message.len(), answer(DeviceStatus::default()).len(), "the length tells nothing");
        assert_eq!(DeviceStatus::open(&other_key, &request(1), &message), None);
        assert_eq!(DeviceStatus::open(&key, &request(2), &message), None);
        assert_eq!(DeviceStatus::open(&key, &request(1), &ticket.encode_answer()), None);
        for at in ticket.encode_answer().len()..message.len() {
            let mut changed = message.clone();
            changed[at] ^= 1;
            assert_eq!(DeviceStatus::open(&key, &request(1), &changed), None, "byte {at}");
        }
    }
}
