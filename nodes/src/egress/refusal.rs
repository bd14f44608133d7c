//! Unencrypted rejections. There is one fixed text per reason, so that a rejection reveals nothing else.

use bytes::Bytes;
use events::vocabulary::rejection::RejectionReason;
use protocol::envelope::Refusal;
use std::sync::LazyLock;

/// The bytes of the refusal for `reason`.
#[must_use]
pub fn refusal(reason: RejectionReason) -> Bytes {
    static REFUSALS: LazyLock<Vec<(RejectionReason, Bytes)>> = LazyLock::new(|| {
        let encode = |reason| Refusal { reason, retry_after_millis: retry_after_millis(reason) }.encode();
        RejectionReason::ALL.iter().map(|&reason| (reason, Bytes::copy_from_slice(&encode(reason)))).collect()
    });
    let known = REFUSALS.iter().find(|(known, _)| *known == reason);
    known.map(|(_, bytes)| bytes.clone()).unwrap_or_default()
}

/// How long a legitimate sender should wait before it retries. The sender adds its own jitter.
const fn retry_after_millis(reason: RejectionReason) -> u32 {
    match reason {
        // The cause is usually an election, which takes about this long.
        RejectionReason::Unavailable => 500,
        // The sender must send another kind of message next, and need not wait for it.
        RejectionReason::TicketRefused
        | RejectionReason::Replayed
        | RejectionReason::EpochStale
        | RejectionReason::ReplySubject => 0,
        RejectionReason::RateExceeded | RejectionReason::NotAuthentic => 2_000,
        // A retry of the same message would be rejected again.
        RejectionReason::Malformed
        | RejectionReason::Oversized
        | RejectionReason::CodeRefused
        | RejectionReason::Downgrade
        | RejectionReason::NotLicensed => 10_000,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_reason_has_one_text_that_names_it() {
        for &reason in RejectionReason::ALL {
            assert_eq!(Refusal::parse(&refusal(reason)).unwrap().reason, reason);
        }
    }
}
