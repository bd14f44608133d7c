//! The request of a terminal that cannot validate a server's certificate, because its clock is wrong.
//!
//! ```text
//! request   a hello with the extension `REQUESTS_TIME`, and a random number in `seen`
//! response  version u8 │ kind u8 │ ticket 52 │ time u64 │ mac 16
//! ```
//!
//! Older nodes reply with only the ticket.

use super::header::{Header, MessageKind, SuiteSet};
use events::identity::key::PreSharedKey;
use events::ids::DeviceId;
use events::keyring::hmac_sha384_mac;
use events::time::Timestamp;
use events::vocabulary::challenge::extensions::REQUESTS_TIME;
use hmac::Mac;

const MAC_BYTES: usize = 16;

/// `random` must be new, so that an old response cannot be replayed.
#[must_use]
pub fn encode(device: DeviceId, random: u64) -> Vec<u8> {
    let offered = SuiteSet::ALL.with_extensions(REQUESTS_TIME);
    Header { seen: random, ..Header::offering(MessageKind::Hello, device, offered) }.encode().to_vec()
}

#[must_use]
pub fn respond(key: &PreSharedKey, request: &[u8], ticket_answer: &[u8], time: Timestamp) -> Vec<u8> {
    let time = time.as_millis().to_le_bytes();
    [ticket_answer, &time, &mac(key, request, time).finalize().into_bytes()[..MAC_BYTES]].concat()
}

/// The time in an authentic response to `request`.
#[must_use]
pub fn verify(key: &PreSharedKey, request: &[u8], response: &[u8]) -> Option<Timestamp> {
    let (rest, tag) = response.split_last_chunk::<MAC_BYTES>()?;
    let time = *rest.last_chunk()?;
    mac(key, request, time).verify_truncated_left(tag).ok()?;
    Some(Timestamp::from_millis(u64::from_le_bytes(time)))
}

fn mac(key: &PreSharedKey, request: &[u8], time: [u8; 8]) -> hmac::Hmac<sha2::Sha384> {
    hmac_sha384_mac(key.as_bytes(), &[b"muster v1 time response", request, &time])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_time_cannot_be_forged_changed_or_replayed() {
        let [key, other_key] = [1, 2].map(|byte| PreSharedKey::from_bytes([byte; 48]));
        let [request, later] = [1, 2].map(|random| encode(DeviceId::from_bytes([4; 16]), random));
        let time = Timestamp::from_millis(77);
        let response = respond(&key, &request, &[], time);
        assert_eq!(verify(&key, &request, &response), Some(time));
        assert_eq!([verify(&other_key, &request, &response), verify(&key, &later, &response)], [None; 2]);
        for at in 0..response.len() {
            let mut changed = response.clone();
            changed[at] ^= 1;
            assert_eq!(
                [verify(&key, &request, &changed), verify(&key, &request, &response[..at])],
                [None; 2]
            );
        }
    }
}
