//! What the agent knows about the nodes' clocks. A response to a time request comes without a license token, so this time
//! never ends a lease. Unlike the known time, it does not follow a jump of log time.

use super::boot_clock::Instant;
use events::time::Timestamp;
use std::time::Duration;

/// A time that advances with the boot clock.
#[derive(Clone, Copy, Debug)]
pub(super) struct Reading(Timestamp, Instant);

impl Reading {
    pub fn new(time: Timestamp) -> Self {
        Reading(time, Instant::now())
    }

    pub fn now(self) -> Timestamp {
        self.0.plus_millis(self.age().as_millis() as u64)
    }

    pub fn age(self) -> Duration {
        self.1.elapsed()
    }
}

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct NodeTime {
    response: Option<Reading>,
    /// Certificates are validated against the response alone.
    is_enforced: bool,
    /// Applies while there is no response.
    fallback: Option<Reading>,
}

impl NodeTime {
    pub fn now(self) -> Option<Timestamp> {
        self.response.or(self.fallback).map(Reading::now)
    }

    pub fn is_presumed(self) -> bool {
        self.response.is_none() && self.fallback.is_some()
    }

    pub(super) fn enforced(self) -> Option<Reading> {
        self.response.filter(|_| self.is_enforced)
    }

    /// The age of the response, while it is enforced.
    pub fn enforced_for(self) -> Option<Duration> {
        self.enforced().map(Reading::age)
    }

    /// Keeps the first such time, because a later one may include a jump of log time.
    pub fn presume(&mut self, time: Timestamp) {
        self.fallback.get_or_insert(Reading::new(time));
    }

    pub fn set_response(&mut self, time: Timestamp) {
        self.response = Some(Reading::new(time));
    }

    pub fn enforce(&mut self) {
        self.is_enforced = true;
    }

    pub fn stop_enforcing(&mut self) {
        self.is_enforced = false;
    }

    /// Drops an enforced response, which may have come from a node with a wrong clock.
    pub fn discard_enforced(&mut self) {
        if std::mem::take(&mut self.is_enforced) {
            self.response = None;
        }
    }
}
