//! The clocks of a node. No other file reads the time.

use events::time::Timestamp;
use std::os::unix::process::CommandExt as _;
use std::process::Command;
use std::sync::LazyLock;
use std::time::{Instant, SystemTime, UNIX_EPOCH};

/// The kernel reports this maximum error for a clock that no time service has confirmed since it was last set.
const UNSYNCHRONIZED_ERROR_MICROS: libc::c_long = 16_000_000;

/// Wall clock and monotonic clock of one node; a simulation passes its own.
pub trait Clock: Send + Sync + 'static {
    /// Wall-clock time.
    fn now(&self) -> Timestamp;
    /// Milliseconds since some fixed moment of this process; never goes back.
    fn monotonic_millis(&self) -> u64;
    /// Whether a time service vouches for the wall clock.
    fn is_synchronized(&self) -> bool;
}

/// The clocks of the operating system.
#[derive(Debug)]
pub struct SystemClock {
    started: Instant,
}

impl SystemClock {
    #[must_use]
    pub fn new() -> Self {
        SystemClock { started: Instant::now() }
    }
}

impl Default for SystemClock {
    fn default() -> Self {
        SystemClock::new()
    }
}

impl Clock for SystemClock {
    fn now(&self) -> Timestamp {
        // A clock before 1970 reads as 1970. The projector uses the larger of this and its last timestamp.
        let since_epoch = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        Timestamp::from_millis(u64::try_from(since_epoch.as_millis()).unwrap_or(u64::MAX))
    }

    fn monotonic_millis(&self) -> u64 {
        u64::try_from(self.started.elapsed().as_millis()).unwrap_or(u64::MAX)
    }

    fn is_synchronized(&self) -> bool {
        static MAY_ASK: LazyLock<bool> = LazyLock::new(may_ask_kernel);
        *MAY_ASK && kernel_is_synchronized()
    }
}

/// The same test as in `timedatectl`. It ignores `STA_UNSYNC`, which a time service may leave set to protect the hardware
/// clock.
#[allow(unsafe_code, reason = "adjtimex(2) has no safe form in the libraries at hand")]
fn kernel_is_synchronized() -> bool {
    // SAFETY: `timex` has only integers, and without `modes` the call only fills it in.
    unsafe {
        let mut status: libc::timex = std::mem::zeroed();
        libc::adjtimex(&raw mut status) >= 0 && status.maxerror < UNSYNCHRONIZED_ERROR_MICROS
    }
}

/// systemd's usual system call filter kills a process that calls adjtimex(2), so a child process tries it first.
#[allow(unsafe_code, reason = "pre_exec has no safe form")]
fn may_ask_kernel() -> bool {
    let mut child = Command::new("/");
    // SAFETY: The child makes two plain system calls, and exits before it would execute anything.
    unsafe {
        child.pre_exec(|| {
            kernel_is_synchronized();
            libc::_exit(0)
        });
    }
    child.status().is_ok_and(|status| status.success())
}
