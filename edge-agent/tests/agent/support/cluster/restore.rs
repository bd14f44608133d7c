//! Tickets, and restores from a backup.

use super::ModelCluster;
use events::ids::Generation;
use events::vocabulary::rejection::RejectionReason;
use protocol::envelope::ticket::parse_hello;
use protocol::envelope::{EnvelopeError, RestoreNotice, Ticket};

impl ModelCluster {
    /// Restores a backup that has no session.
    pub fn restore(&mut self) {
        self.generation = Generation(u32::try_from(self.stamp.as_millis() / 1_000).unwrap());
        for device in self.devices.values_mut() {
            device.forget_sessions();
            device.rekeyed_at = None;
        }
    }

    pub fn restore_notice(&self) -> RestoreNotice {
        RestoreNotice::sign(self.keyring.checkpoint_key(), self.keyring.cluster, self.generation)
    }

    pub(super) fn hello(&mut self, bytes: &[u8]) -> Result<Vec<u8>, RejectionReason> {
        let header = parse_hello(bytes).map_err(EnvelopeError::reason)?;
        if let Some(bundle) = self.trust.respond(header.offered()) {
            return Ok(bundle);
        }
        let random = self.random();
        let ticket =
            Ticket::issue(self.keyring.ticket_key(), self.generation, random, self.index, self.stamp);
        let own = RestoreNotice::is_wanted(&header, self.generation).then(|| self.restore_notice());
        let answer = ticket.encode_answer();
        Ok(self.injected_notice.or(own).map(|notice| notice.append_to(&answer)).unwrap_or(answer))
    }
}
