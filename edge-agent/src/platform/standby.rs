//! Detects that the system was suspended, or this process frozen. A thread of its own watches the clocks, so that slow I/O
//! elsewhere never looks like standby.

use super::boot_clock::Instant;
use parking_lot::Mutex;
use rustix::event::epoll::{self, CreateFlags, EventData, EventFlags};
use rustix::io::Errno;
use rustix::time::{
    Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, Timespec, timerfd_create, timerfd_settime,
};
use std::mem::MaybeUninit;
use std::sync::LazyLock;
use std::time::Duration;
use tokio::sync::Notify;

/// Connections usually survive a shorter standby.
const STANDBY_MIN: Duration = Duration::from_secs(10);
/// No clock stops for a frozen process, which therefore shows only in a missed reading.
const READ_EVERY: Duration = Duration::from_secs(30);

static WOKEN: Notify = Notify::const_new();
static LAST: LazyLock<Mutex<Reading>> = LazyLock::new(|| {
    std::thread::spawn(|| {
        loop {
            if wait_for_resume().is_err() {
                std::thread::sleep(Duration::from_secs(1));
            }
            total_standby();
        }
    });
    Mutex::new(Reading { boot: Instant::now(), awake: std::time::Instant::now(), standby: Duration::ZERO })
});

struct Reading {
    boot: Instant,
    awake: std::time::Instant,
    standby: Duration,
}

fn total_standby() -> Duration {
    let mut last = LAST.lock();
    let (boot, awake) = (Instant::now(), std::time::Instant::now());
    let gap = (boot - last.boot).saturating_sub((awake - last.awake).min(READ_EVERY));
    (last.boot, last.awake) = (boot, awake);
    if gap >= STANDBY_MIN {
        last.standby += gap;
        WOKEN.notify_waiters();
    }
    last.standby
}

/// Waits for at most [`READ_EVERY`]. A resume cancels timers on the wall clock, and continuing a stopped process interrupts `epoll`.
fn wait_for_resume() -> rustix::io::Result<()> {
    let timer = timerfd_create(TimerfdClockId::Realtime, TimerfdFlags::CLOEXEC)?;
    let never = Itimerspec { it_interval: Timespec::default(), it_value: Timespec::default() };
    timerfd_settime(&timer, TimerfdTimerFlags::ABSTIME | TimerfdTimerFlags::CANCEL_ON_SET, &never)?;
    let poll = epoll::create(CreateFlags::CLOEXEC)?;
    epoll::add(&poll, &timer, EventData::new_u64(0), EventFlags::IN)?;
    match epoll::wait(&poll, &mut [MaybeUninit::uninit(); 1], READ_EVERY.try_into().ok().as_ref()) {
        Ok(_) | Err(Errno::INTR) => Ok(()),
        Err(error) => Err(error),
    }
}

pub struct StandbyDetector {
    seen: Duration,
}

impl StandbyDetector {
    #[must_use]
    pub fn start() -> Self {
        StandbyDetector { seen: total_standby() }
    }

    /// The length of the standby since the last call, if there was one.
    pub fn take(&mut self) -> Option<Duration> {
        let before = std::mem::replace(&mut self.seen, total_standby());
        Some(self.seen.saturating_sub(before)).filter(|standby| !standby.is_zero())
    }

    /// Waits until [`StandbyDetector::take`] has a result. Cancel safe.
    pub async fn woken(&self) {
        let woken = WOKEN.notified();
        if total_standby() == self.seen {
            woken.await;
        }
    }
}
