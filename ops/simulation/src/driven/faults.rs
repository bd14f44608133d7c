//! Faults and attacks that the caller of a driven fleet can cause.

use super::DrivenFleet;
use crate::chance::Chance;
use crate::clock::WallClock;
use crate::cluster::Cluster;
use events::batch::{Batch, BatchId, stamped};
use events::ids::Generation;
use events::time::Timestamp;
use events::vocabulary::{ClusterCreated, Tick};
use nodes::bus::Message;
use platform::clock::Clock as _;
use projector::Projector;

/// The cluster's state at one moment.
pub struct Backup(Projector);

impl Backup {
    /// Lets time pass for this copy alone, without requests or messages.
    #[allow(clippy::expect_used, reason = "the entry is the simulation's own")]
    pub fn advance_to(&mut self, time: Timestamp) -> &Projector {
        let index = self.0.applied() + 1;
        let mut batch = Batch::new(BatchId { node: 0, boot: 0, counter: index });
        batch.push(&Tick {}.into()).expect("a short event");
        let _effects = self
            .0
            .apply(index, &stamped(time, &batch.encode().expect("a short batch")))
            .expect("the next entry");
        &self.0
    }
}

impl DrivenFleet {
    #[must_use]
    pub fn back_up(&self) -> Backup {
        Backup(self.projector().read(Projector::clone))
    }

    /// Replaces the nodes by restored ones with the current keyring. Terminals keep their state.
    pub fn restore(&mut self, Backup(state): &Backup, generation: u32) {
        let keyring = self.cluster.keyring.current();
        let restored = Cluster::new(&keyring, state, &self.clock, Chance::new(self.chance.number()), true);
        let lost = std::mem::replace(&mut self.cluster, restored);
        self.cluster.public = lost.public;
        self.cluster.accepted = lost.accepted;
        self.cluster.recorded = lost.recorded;
        self.cluster.recorded.iter_mut().for_each(|entries| entries.truncate(state.applied() as usize));
        let heartbeat_millis = state.heartbeat_millis();
        self.commit(&[ClusterCreated {
            cluster: keyring.cluster,
            generation: Generation(generation),
            heartbeat_millis,
        }
        .into()]);
    }

    /// All terminals spend this time in standby.
    pub fn sleep(&mut self, seconds: u64) {
        self.members.iter_mut().for_each(|member| member.terminal.suspend(self.clock.monotonic_millis()));
        self.skip_seconds(seconds);
        for terminal in 0..self.members.len() {
            self.members[terminal].terminal.end_standby(self.clock.monotonic_millis(), &mut self.chance);
            self.settle(terminal);
        }
    }

    pub fn set_node_clocks_ahead(&mut self, millis: i64) {
        self.clock.set_ahead(millis);
    }

    pub fn set_terminal_clock_ahead(&mut self, terminal: usize, millis: i64) {
        let shown = self.now().as_millis().saturating_add_signed(millis);
        self.members[terminal].terminal.clock = WallClock::set(shown, self.clock.monotonic_millis());
    }

    /// The agent exits at its first failed write.
    pub fn set_flash_worn_out(&mut self, terminal: usize, is_worn_out: bool) {
        self.members[terminal].terminal.flash.set_worn_out(is_worn_out);
    }

    /// The power fails after this many writes, syncs and messages.
    pub fn cut_power_in(&mut self, terminal: usize, steps: u32) {
        self.members[terminal].terminal.flash.fail_in(steps);
    }

    /// Sends the terminal's last message again, after an attacker has edited it.
    pub fn resend(&mut self, terminal: usize, edit: impl FnOnce(&mut [u8])) {
        if let Some((subject, reply, mut payload)) = self.members[terminal].last_sent.clone() {
            edit(&mut payload);
            self.sent.push(Message::new(subject, reply, payload));
        }
    }
}
