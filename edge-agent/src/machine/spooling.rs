//! Spools heartbeats while there is a session, but no epoch that this boot may use.
//!
//! Nothing is spooled within an epoch, so that heartbeat numbers and sequence numbers increase together. When the agent
//! leaves the epoch, it spools the unacknowledged heartbeat. To limit flash wear, the spool is written at most once an
//! hour, on graceful shutdown, and immediately for this boot's first heartbeat with a new kind of evidence.

use super::core::{Core, World};
use super::effects::AgentEvent;
use super::now::Now;
use super::settings::CLOCK_SLACK_MILLIS;
use super::spool::EVIDENCE;
use events::time::Timestamp;
use events::vocabulary::heartbeat::{HeartbeatBody, SpooledBody, condition};
use protocol::update::with_failure;

/// The interval before the first grant.
const INTERVAL_MILLIS: u64 = 60_000;

/// Spooling state that lasts for one boot.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct SpoolTimers {
    /// When the last heartbeat was made, sent or not; in monotonic milliseconds.
    pub made: u64,
    /// When the spool was last written without any other state change.
    written: u64,
    /// No spooled heartbeats are attached until this time, because a heartbeat that carried some was refused or got no
    /// reply.
    rest_until: u64,
    /// The kinds of evidence that this boot has written to flash. Only the first occurrence of each triggers an
    /// immediate write, however often a clock is set back.
    evidence: u8,
}

impl SpoolTimers {
    pub fn start(now: Now) -> Self {
        SpoolTimers { made: now.monotonic_millis, written: now.monotonic_millis, rest_until: 0, evidence: 0 }
    }
}

impl Core {
    /// When the next heartbeat is spooled, unless an epoch is granted first; `None` if nothing is spooled in this
    /// state.
    pub fn spool_due(&self) -> Option<u64> {
        let spools = self.settings.spool_bodies > 0 && self.saved.newest_session().is_some();
        spools.then(|| self.spooling.made.saturating_add(self.spool_interval()))
    }

    fn spool_interval(&self) -> u64 {
        let granted = self.saved.spool.interval_millis;
        let granted = if granted == 0 { INTERVAL_MILLIS } else { granted };
        granted.max(self.settings.spool_interval_min)
    }

    /// Makes the heartbeat that is due and stores it, because it cannot be sent.
    pub fn spool_when_due(&mut self, world: &World<'_>) {
        if self.spool_due().is_none_or(|due| world.now.monotonic_millis < due) {
            return;
        }
        let body = self.make_body(world);
        self.spool(&body, self.time.at_least(world.now));
        let unwritten = world.now.monotonic_millis.saturating_sub(self.spooling.written);
        let is_news = body.condition & EVIDENCE & !self.spooling.evidence != 0;
        if is_news || unwritten >= self.settings.spool_write_interval {
            self.spooling.evidence |= body.condition & EVIDENCE;
            self.write_spool(world.now);
        }
    }

    /// Stores an unanswered heartbeat that was made at `made` or later.
    pub fn spool(&mut self, body: &HeartbeatBody, made: Timestamp) {
        if self.settings.spool_bodies == 0 {
            return;
        }
        // `obeyed` is not spooled, because the next live heartbeat reports the applied directive.
        let HeartbeatBody { number, uptime_seconds, firmware, condition, obeyed: _ } = *body;
        let spooled = SpooledBody {
            boot_count: self.saved.boot_count,
            number,
            uptime_seconds,
            firmware,
            made,
            condition: condition & !condition::SPOOL_DROPPED,
        };
        let complete_before = !self.saved.spool.dropped;
        self.saved.spool.keep(spooled, self.settings.spool_bodies);
        if complete_before && self.saved.spool.dropped {
            self.events.push_back(AgentEvent::SpoolFull { bodies: self.saved.spool.len() });
        }
    }

    /// The spooled heartbeats for the heartbeat that is sealed now, newest first.
    pub fn spooled_to_send(&self, now: Now) -> Vec<SpooledBody> {
        if now.monotonic_millis < self.spooling.rest_until { Vec::new() } else { self.saved.spool.newest() }
    }

    /// Stops attaching spooled heartbeats for a while, because a heartbeat that carried some got no verdict.
    pub fn rest_spool(&mut self, now: Now) {
        self.spooling.rest_until = now.monotonic_millis.saturating_add(self.settings.spool_rest);
    }

    /// Removes heartbeats that a verdict has acknowledged. `told` is the condition that the cluster received.
    pub fn forget_spooled(&mut self, brought: &[SpooledBody], told: u8, now: Now) {
        if told & condition::SPOOL_DROPPED != 0 {
            self.saved.spool.dropped = false;
        }
        if brought.is_empty() {
            return;
        }
        self.saved.spool.forget(brought);
        let left = self.saved.spool.len();
        self.events.push_back(AgentEvent::SpoolAcknowledged { bodies: brought.len(), left });
        // If the power fails before the next write, some of these heartbeats are sent again. The cluster counts them
        // only once.
        let unwritten = now.monotonic_millis.saturating_sub(self.spooling.written);
        if self.saved.spool.is_empty() || unwritten >= self.settings.spool_write_interval {
            self.write_spool(now);
        }
    }

    fn write_spool(&mut self, now: Now) {
        self.spooling.written = now.monotonic_millis;
        self.must_persist();
    }

    /// Makes the next heartbeat of this boot. Its number is never used again.
    pub fn make_body(&mut self, world: &World<'_>) -> HeartbeatBody {
        self.heartbeats = self.heartbeats.wrapping_add(1);
        self.spooling.made = world.now.monotonic_millis;
        let uptime = world.now.monotonic_millis.saturating_sub(self.started_millis) / 1000;
        HeartbeatBody {
            number: self.heartbeats,
            uptime_seconds: u32::try_from(uptime).unwrap_or(u32::MAX),
            firmware: self.settings.firmware,
            condition: self.condition(world.now),
            obeyed: self.saved.obeyed,
        }
    }

    fn condition(&mut self, now: Now) -> u8 {
        let restricted = if self.check.is_full() { 0 } else { condition::RESTRICTED };
        let (wall, at_least) = (now.wall, self.time.at_least(now));
        let behind = wall.plus_millis(CLOCK_SLACK_MILLIS) < at_least;
        if behind && !self.clock_behind {
            self.events.push_back(AgentEvent::ClockBehind { wall, at_least });
        }
        self.clock_behind = behind;
        let behind = if behind { condition::CLOCK_ROLLBACK } else { 0 };
        let dropped = if self.saved.spool.dropped { condition::SPOOL_DROPPED } else { 0 };
        with_failure(restricted | behind | dropped | condition::KNOWS_PLANS, self.update_failure)
    }
}
