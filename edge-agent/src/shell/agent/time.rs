//! Exchanges times between the machine and the shell's clock.

use super::Agent;
use crate::platform::trusted_clock::TrustedClock;
use events::time::Timestamp;

impl Agent {
    #[must_use]
    pub fn known_time(&self) -> Timestamp {
        self.machine.known_time(self.clock.now())
    }

    #[must_use]
    pub fn clock(&self) -> &TrustedClock {
        &self.clock
    }

    /// Gives the machine the time that connections have learned from the nodes.
    pub(super) fn pass_node_time(&mut self) {
        let timekeeper = self.clock.timekeeper();
        let now = self.clock.now();
        if let Some(time) = timekeeper.node_time(now) {
            self.machine.handle_node_time(time, timekeeper.is_node_time_presumed(), now);
        }
    }

    /// Gives the clock the machine's time, and leaves a server whose certificate has expired by that time.
    pub(super) fn follow_known_time(&mut self) {
        let is_authenticated = self.machine.knows_sealed_time();
        if is_authenticated && self.clock.timekeeper().has_accepted_expired(self.known_time()) {
            tracing::warn!("reconnecting, because a server's certificate has expired by the cluster's time");
            self.bus.reconnect();
        }
        self.clock.update(|timekeeper, now| {
            timekeeper.set_suspect(self.machine.is_time_suspect());
            timekeeper.set_lease_time(self.machine.known_time(now), is_authenticated, now);
        });
    }
}
