//! The report of a terminal that cannot save its state, and therefore cannot use a session.
//!
//! It is a hello with the extension `REPORTS_STORAGE_FAILURE`. `epoch` is the time of a ticket in seconds, and `seen` is a MAC.

use super::header::{Header, MessageKind, SuiteSet};
use events::identity::key::PreSharedKey;
use events::ids::{DeviceId, Epoch};
use events::keyring::hmac_sha384_mac;
use events::limits::TICKET_MILLIS_MAX;
use events::time::Timestamp;
use events::vocabulary::challenge::extensions::REPORTS_STORAGE_FAILURE;
use hmac::Mac;

#[must_use]
pub fn new(key: &PreSharedKey, device: DeviceId, ticket_time: Timestamp) -> Header {
    let offered = SuiteSet::ALL.with_extensions(REPORTS_STORAGE_FAILURE);
    let epoch = u32::try_from(ticket_time.as_millis() / 1_000).unwrap_or(u32::MAX);
    let report = Header { epoch: Epoch(epoch), ..Header::offering(MessageKind::Hello, device, offered) };
    let tag = mac(key, &report).finalize().into_bytes();
    Header { seen: u64::from_le_bytes(std::array::from_fn(|at| tag[at])), ..report }
}

/// Whether the report is authentic, and its ticket is still valid.
#[must_use]
pub fn is_valid(key: &PreSharedKey, report: &Header, log_time: Timestamp) -> bool {
    log_time.as_millis().abs_diff(u64::from(report.epoch) * 1_000) <= TICKET_MILLIS_MAX
        && mac(key, report).verify_truncated_left(&report.seen.to_le_bytes()).is_ok()
}

fn mac(key: &PreSharedKey, report: &Header) -> hmac::Hmac<sha2::Sha384> {
    hmac_sha384_mac(key.as_bytes(), &[b"muster v1 storage report", &Header { seen: 0, ..*report }.encode()])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_report_cannot_be_forged_redated_or_replayed_later() {
        let [key, other_key] = [1, 2].map(|byte| PreSharedKey::from_bytes([byte; 48]));
        let [now, later] = [100_000, 161_000].map(Timestamp::from_millis);
        let report = new(&key, DeviceId::from_bytes([4; 16]), now);
        assert!(is_valid(&key, &report, now));
        assert!(!is_valid(&other_key, &report, now));
        assert!(!is_valid(&key, &report, later));
        assert!(!is_valid(&key, &Header { epoch: Epoch(161), ..report }, later));
    }
}
