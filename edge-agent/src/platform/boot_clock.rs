//! A clock that is shared by all processes, cannot be set, and keeps counting during suspend.

use rustix::time::{ClockId, clock_gettime};
use std::fs::read_to_string;
use std::io;
use std::ops::{Add, Sub};
use std::time::Duration;

const BOOT_ID_FILE: &str = "/proc/sys/kernel/random/boot_id";
pub const UPTIME_FILE: &str = "/proc/uptime";
/// A shorter gap may be a slow flash write, and connections usually survive it.
const STANDBY_MIN: Duration = Duration::from_secs(10);

/// Two readings are comparable only if they have the same `boot_id`.
#[derive(Clone, Debug)]
pub struct BootTime {
    pub boot_id: String,
    pub millis: u64,
}

impl BootTime {
    pub fn now() -> io::Result<Self> {
        // Seconds with two decimals.
        let uptime = read_to_string(UPTIME_FILE)?.replace('.', "");
        let hundredths: Option<u64> = uptime.split(' ').next().and_then(|text| text.parse().ok());
        let millis = hundredths.ok_or(io::ErrorKind::InvalidData)? * 10;
        Ok(BootTime { boot_id: read_to_string(BOOT_ID_FILE)?.trim().to_owned(), millis })
    }
}

/// A reading of `CLOCK_BOOTTIME`, for schedules and expiry times. A time limit for running work uses the standard `Instant`
/// instead, so that standby does not use it up.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Instant(Duration);

impl Instant {
    #[must_use]
    pub fn now() -> Self {
        Instant(clock_gettime(ClockId::Boottime).try_into().unwrap_or_default())
    }

    #[must_use]
    pub fn elapsed(self) -> Duration {
        Instant::now() - self
    }
}

/// For a timer on a machine without standby.
impl From<Instant> for tokio::time::Instant {
    fn from(deadline: Instant) -> Self {
        let left = deadline - Instant::now();
        tokio::time::Instant::now() + left
    }
}

impl Add<Duration> for Instant {
    type Output = Instant;

    fn add(self, duration: Duration) -> Instant {
        Instant(self.0.saturating_add(duration))
    }
}

/// Saturates at zero.
impl Sub for Instant {
    type Output = Duration;

    fn sub(self, earlier: Instant) -> Duration {
        self.0.saturating_sub(earlier.0)
    }
}

pub async fn sleep(duration: Duration) {
    sleep_until(Instant::now() + duration).await;
}

/// If `deadline` passes during standby, this returns within a second after the wake-up.
pub async fn sleep_until(deadline: Instant) {
    while Instant::now() < deadline {
        // Aligned to whole seconds, so that all timers share one wake-up of the process.
        let now = Instant::now();
        let next_second = Instant(Duration::from_secs(now.0.as_secs() + 1));
        tokio::time::sleep(deadline.min(next_second) - now).await;
    }
}

/// Like [`sleep_until`], but never returns without a deadline.
pub async fn sleep_until_some(deadline: Option<Instant>) {
    match deadline {
        Some(deadline) => sleep_until(deadline).await,
        None => std::future::pending().await,
    }
}

/// Detects that the system was suspended, or this process frozen, from a gap between two readings of the clock.
pub struct StandbyDetector {
    last_reading: Instant,
}

impl StandbyDetector {
    #[must_use]
    pub fn start() -> Self {
        StandbyDetector { last_reading: Instant::now() }
    }

    /// The length of the standby since the last call, if there was one.
    pub fn take(&mut self) -> Option<Duration> {
        let before = std::mem::replace(&mut self.last_reading, Instant::now());
        Some(self.last_reading - before).filter(|gap| *gap >= STANDBY_MIN)
    }

    /// Waits until [`StandbyDetector::take`] has a result. The owner must poll this whenever it is idle. Cancel safe.
    pub async fn woken(&mut self) {
        loop {
            let now = Instant::now();
            if now - self.last_reading >= STANDBY_MIN {
                return;
            }
            self.last_reading = now;
            sleep_until(Instant(Duration::from_secs(now.0.as_secs() + 1))).await;
        }
    }
}
