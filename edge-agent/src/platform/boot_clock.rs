//! A clock that is shared by all processes, cannot be set, and keeps counting during suspend.

use rustix::time::{
    ClockId, Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, Timespec, clock_gettime,
    timerfd_create, timerfd_settime,
};
use std::fs::read_to_string;
use std::io;
use std::ops::{Add, Sub};
use std::time::Duration;

use tokio::net::unix::pipe;

const BOOT_ID_FILE: &str = "/proc/sys/kernel/random/boot_id";
pub const UPTIME_FILE: &str = "/proc/uptime";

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

/// If `deadline` passes during standby, this returns at the wake-up.
pub async fn sleep_until(deadline: Instant) {
    while Instant::now() < deadline {
        // The kernel may lack timerfd, or the process a free file descriptor.
        if wait_for_timer(deadline).await.is_err() {
            tokio::time::sleep((deadline - Instant::now()).min(Duration::from_secs(1))).await;
        }
    }
}

async fn wait_for_timer(deadline: Instant) -> io::Result<()> {
    let timer = timerfd_create(TimerfdClockId::Boottime, TimerfdFlags::CLOEXEC | TimerfdFlags::NONBLOCK)?;
    let it_value = deadline.0.try_into().map_err(io::Error::other)?;
    timerfd_settime(
        &timer,
        TimerfdTimerFlags::ABSTIME,
        &Itimerspec { it_interval: Timespec::default(), it_value },
    )?;
    // A timer becomes readable like a pipe.
    pipe::Receiver::from_owned_fd_unchecked(timer)?.readable().await
}

/// Like [`sleep_until`], but never returns without a deadline.
pub async fn sleep_until_some(deadline: Option<Instant>) {
    match deadline {
        Some(deadline) => sleep_until(deadline).await,
        None => std::future::pending().await,
    }
}
