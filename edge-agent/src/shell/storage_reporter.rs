//! Tells the cluster that the state cannot be saved. It takes a ticket, and needs no session.

use super::bus::{Bus, BusError};
use crate::machine::{BootCheck, RequestId};
use crate::platform::boot_clock::{Instant, sleep_until};
use protocol::envelope::ticket::encode_hello;
use protocol::envelope::{Ticket, storage_report};
use std::time::Duration;

/// Above the machine's request IDs, and below that of bundle requests.
const TICKET_REQUEST: RequestId = 1 << 61;
const REPORT_REQUEST: RequestId = TICKET_REQUEST + 1;
const RETRY_AFTER: Duration = Duration::from_secs(30);
const REPEAT_AFTER: Duration = Duration::from_mins(5);

pub(super) struct StorageReporter {
    due: Instant,
}

impl StorageReporter {
    pub fn new() -> Self {
        StorageReporter { due: Instant::now() }
    }

    /// Takes the next step, and drops all other replies. Cancel safe.
    pub async fn advance(&mut self, bus: &mut Bus, check: &BootCheck) -> Result<(), BusError> {
        let Some((device, key)) = check.pre_shared_key() else { return std::future::pending().await };
        let reply = tokio::select! {
            reply = bus.next_answer() => Some(reply?),
            () = sleep_until(self.due) => None,
        };
        match reply {
            None => {
                bus.send_hello(TICKET_REQUEST, encode_hello(device));
                self.due = Instant::now() + RETRY_AFTER;
            }
            Some((TICKET_REQUEST, Some(bytes))) if let Ok(ticket) = Ticket::parse_answer(&bytes) => {
                bus.send_hello(
                    REPORT_REQUEST,
                    storage_report::new(key, device, ticket.stamp).encode().to_vec(),
                );
            }
            Some((REPORT_REQUEST, Some(_))) => self.due = Instant::now() + REPEAT_AFTER,
            Some(_) => {}
        }
        Ok(())
    }
}
