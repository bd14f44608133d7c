//! Notifies the service manager (`sd_notify(3)`) that the agent is ready, alive or stopping.
//!
//! The agent's main loop sends the watchdog messages, so the service manager restarts an agent whose loop hangs.

use crate::platform::boot_clock::{Instant, sleep_until_some};
use std::env;
use std::ffi::OsString;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::time::Duration;

/// Without a service manager it does nothing.
pub struct Supervisor {
    socket: Option<UnixDatagram>,
    /// Half of the watchdog timeout, as `sd_watchdog_enabled(3)` advises.
    period: Option<Duration>,
    last_due: Instant,
}

impl Supervisor {
    /// Reads the environment variables that the service manager set.
    #[must_use]
    pub fn from_environment() -> Self {
        let socket = env::var_os("NOTIFY_SOCKET").and_then(|name| connect(&name));
        let number = |name| env::var(name).ok().and_then(|text| text.parse::<u64>().ok());
        let for_us = number("WATCHDOG_PID").is_none_or(|pid| pid == u64::from(std::process::id()));
        let watchdog = number("WATCHDOG_USEC").filter(|_| for_us && socket.is_some());
        Supervisor {
            socket,
            period: watchdog.map(|micros| Duration::from_micros((micros / 2).max(1_000))),
            last_due: Instant::now(),
        }
    }

    pub fn ready(&self) {
        self.say("READY=1");
    }

    /// Extends the startup timeout by `by`.
    pub fn extend_start(&self, by: Duration) {
        self.say(&format!("EXTEND_TIMEOUT_USEC={}", by.as_micros()));
    }

    pub fn stopping(&self) {
        self.say("STOPPING=1");
    }

    /// One line for `systemctl status`.
    pub fn status(&self, status: &str) {
        self.say(&format!("STATUS={status}"));
    }

    /// Returns when a watchdog message is due; never without a watchdog. Safe to cancel.
    pub async fn due(&mut self) {
        sleep_until_some(self.period.map(|period| self.last_due + period)).await;
        self.last_due = Instant::now();
    }

    pub fn alive(&self) {
        self.say("WATCHDOG=1");
    }

    /// Ignores errors, so that the agent keeps running if the service manager is not listening.
    fn say(&self, what: &str) {
        if let Some(socket) = &self.socket
            && let Err(error) = socket.send(what.as_bytes())
        {
            tracing::debug!(%error, what, "cannot notify the service manager");
        }
    }
}

/// A name that begins with `@` is an abstract socket address.
fn connect(name: &OsString) -> Option<UnixDatagram> {
    let address = match name.as_bytes().split_first()? {
        (b'@', name) => SocketAddr::from_abstract_name(name),
        _ => SocketAddr::from_pathname(name),
    };
    let socket = UnixDatagram::unbound().ok()?;
    socket.connect_addr(&address.ok()?).ok()?;
    // The agent's loop must not wait for the service manager.
    socket.set_nonblocking(true).ok()?;
    Some(socket)
}
