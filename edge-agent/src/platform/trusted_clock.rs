//! The shell's clock. It reads the system's clocks for one [`Timekeeper`], which the main loop, TLS clients and the
//! update worker share.

use super::boot_clock::Instant;
use super::clock::Clock;
use super::timekeeper::{CertificateTime, Timekeeper};
use crate::machine::{Now, StateSummary};
use events::time::Timestamp;
use rustls::pki_types::UnixTime;
use rustls::time_provider::TimeProvider;
use std::path::Path;
use std::time::{Duration, UNIX_EPOCH};
use tokio::sync::watch;

/// A shared handle. Until it is set, it shows the wall clock.
#[derive(Clone, Debug)]
pub struct TrustedClock {
    system: Clock,
    timekeeper: watch::Sender<Timekeeper>,
}

impl Default for TrustedClock {
    fn default() -> Self {
        TrustedClock { system: Clock::start(), timekeeper: watch::Sender::default() }
    }
}

impl TrustedClock {
    #[must_use]
    pub fn knowing(time: Timestamp) -> Self {
        let clock = TrustedClock::default();
        clock.set(time, false);
        clock
    }

    /// The clock of a boot that has had no reply yet.
    #[must_use]
    pub fn of_boot(image: [&Path; 2], state: Option<&StateSummary>) -> Self {
        let written = image
            .into_iter()
            .filter_map(|file| file.metadata().ok()?.modified().ok()?.duration_since(UNIX_EPOCH).ok());
        let image_written = Timestamp::from_millis(written.max().unwrap_or_default().as_millis() as u64);
        let system = Clock::start();
        let timekeeper = Timekeeper::at_boot(state, image_written, system.now());
        TrustedClock { system, timekeeper: watch::Sender::new(timekeeper) }
    }

    /// The system's clocks, as the machine takes them.
    #[must_use]
    pub fn now(&self) -> Now {
        self.system.now()
    }

    /// The instant at which [`Now::monotonic_millis`] will be `millis`.
    #[must_use]
    pub fn instant_at(&self, millis: u64) -> Instant {
        self.system.instant_at(millis)
    }

    /// The time at which leases and update offers are checked.
    #[must_use]
    pub fn for_lease(&self) -> Timestamp {
        self.timekeeper().for_lease(self.now())
    }

    /// The times at which a server's certificate is checked.
    #[must_use]
    pub fn for_certificate(&self) -> CertificateTime {
        self.timekeeper().for_certificate(self.now())
    }

    /// The lease time, if a sealed reply has confirmed it in this boot.
    #[must_use]
    pub fn authenticated(&self) -> Option<Timestamp> {
        let timekeeper = self.timekeeper();
        timekeeper.is_authenticated().then(|| timekeeper.for_lease(self.now()))
    }

    /// Sets the lease time.
    pub fn set(&self, time: Timestamp, is_authenticated: bool) {
        self.update(|timekeeper, now| timekeeper.set_lease_time(time, is_authenticated, now));
    }

    #[must_use]
    pub fn jumps(&self) -> ClockJumps {
        ClockJumps(self.timekeeper.subscribe())
    }

    /// A copy, so that no caller holds the lock.
    pub(crate) fn timekeeper(&self) -> Timekeeper {
        *self.timekeeper.borrow()
    }

    /// Applies `change`, and wakes every [`ClockJumps`] if the lease time has jumped.
    pub(crate) fn update(&self, change: impl FnOnce(&mut Timekeeper, Now)) {
        let now = self.now();
        self.timekeeper.send_if_modified(|timekeeper| {
            let earlier = *timekeeper;
            change(timekeeper, now);
            timekeeper.has_jumped_since(&earlier, now)
        });
    }
}

impl TimeProvider for TrustedClock {
    fn current_time(&self) -> Option<UnixTime> {
        Some(unix_time(self.for_certificate().primary))
    }
}

pub(super) fn unix_time(time: Timestamp) -> UnixTime {
    UnixTime::since_unix_epoch(Duration::from_millis(time.as_millis()))
}

pub struct ClockJumps(watch::Receiver<Timekeeper>);

impl ClockJumps {
    /// Waits until the time has jumped or was authenticated, or the clock is dropped. Cancel safe.
    pub async fn next(&mut self) {
        let _dropped = self.0.changed().await;
    }
}
