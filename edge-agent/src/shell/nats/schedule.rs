//! Decides which server is tried next, and after which delay. Pure.

use super::connector::{KEEPALIVE_SHORT, PathHints};
use super::error::ConnectError;
use crate::machine::{SHORT_SPREAD_MILLIS, login_delay, refusal_delay};
use std::time::Duration;

/// A connection that closes sooner than this after the login counts as a failed attempt.
const LIFETIME_MIN: Duration = Duration::from_secs(5);
/// A connection that is lost sooner than this may have hit an idle timeout.
const IDLE_TIMEOUT_MAX: Duration = Duration::from_mins(4);
/// While the terminal's own network comes up, it tries all servers this many times, a second apart.
const OFFLINE_ROUNDS: usize = 60;
const OFFLINE_PAUSE_MILLIS: u64 = 1_000;

/// Why a connection ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Disconnect {
    Closed,
    /// The server did not answer a ping.
    Dead,
    LoginExpired,
    Standby,
    /// The link is metered, and nothing will be sent for a long time.
    Idle,
}

#[derive(Clone, Copy, Default, PartialEq)]
enum Delay {
    #[default]
    Spread,
    /// The cause affects only this terminal, so the login need not be staggered.
    Immediate,
    Offline,
    Refused,
}

#[derive(Default)]
pub(super) struct Schedule {
    servers: usize,
    /// The server that is in use, or is tried next.
    pub current: usize,
    pub hints: PathHints,
    last_working: usize,
    delay: Delay,
    failures: usize,
    offline_failures: usize,
    refusals: u32,
    short_connections: u32,
}

impl Schedule {
    pub fn new(servers: usize) -> Self {
        Schedule { servers, ..Schedule::default() }
    }

    pub fn delay(&self, spread_millis: u32, random: u64) -> Duration {
        let usual = login_delay(self.failures + 1, spread_millis, self.servers, random);
        Duration::from_millis(match self.delay {
            Delay::Spread => usual,
            Delay::Offline if self.current == self.last_working => OFFLINE_PAUSE_MILLIS,
            Delay::Immediate | Delay::Offline => 0,
            Delay::Refused => usual.max(refusal_delay(self.refusals, random)),
        })
    }

    /// Whether the next delay is only the terminal's turn in the login spread.
    pub fn is_first_attempt(&self) -> bool {
        self.failures == 0 && self.delay == Delay::Spread
    }

    pub fn failed(&mut self, error: &ConnectError, spread_millis: u32) {
        // In a large fleet, quick retries would bunch the logins together after an outage of name resolution.
        let may_poll = u64::from(spread_millis) <= SHORT_SPREAD_MILLIS
            && self.offline_failures < OFFLINE_ROUNDS * self.servers;
        match error {
            ConnectError::Dial(error) if error.is_offline() && may_poll => {
                self.offline_failures += 1;
                return self.advance(Delay::Offline);
            }
            ConnectError::Refused | ConnectError::Tls(_) | ConnectError::CertificateDates(_) => {
                self.refusals = self.refusals.saturating_add(1);
                self.advance(Delay::Refused);
            }
            // This server may accept the terminal soon, whatever the others do.
            ConnectError::NoNode => {
                self.refusals = 0;
                self.advance(Delay::Spread);
            }
            _ => self.advance(Delay::Spread),
        }
        self.failures += 1;
    }

    fn advance(&mut self, delay: Delay) {
        (self.current, self.delay) = ((self.current + 1) % self.servers, delay);
        self.hints.first_address += usize::from(self.current == 0);
    }

    pub fn disconnected(&mut self, cause: Disconnect, lifetime: Duration) {
        if cause == Disconnect::Closed && lifetime < LIFETIME_MIN {
            return self.failed(&ConnectError::Silent, 0);
        }
        (self.last_working, self.refusals) = (self.current, 0);
        self.restart();
        match cause {
            Disconnect::Closed | Disconnect::Dead
                if (KEEPALIVE_SHORT..IDLE_TIMEOUT_MAX).contains(&lifetime) =>
            {
                self.short_connections += 1;
            }
            Disconnect::Closed | Disconnect::Dead => self.short_connections = 0,
            Disconnect::LoginExpired | Disconnect::Idle => {
                (self.delay, self.short_connections) = (Delay::Immediate, 0)
            }
            Disconnect::Standby => {}
        }
        self.hints.needs_keepalive = self.short_connections >= 2;
        if cause == Disconnect::Closed {
            self.current = 0;
        }
    }

    /// Ends the backoff, and starts with the server that worked last.
    pub fn restart(&mut self) {
        (self.current, self.delay) = (self.last_working, Delay::Spread);
        (self.failures, self.offline_failures) = (0, 0);
    }

    /// Ends the backoff for a person at the terminal, and forgets earlier refusals.
    pub fn hurry(&mut self) {
        (self.delay, self.failures, self.offline_failures, self.refusals) = (Delay::Spread, 0, 0, 0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::net::DialError;

    const DAY: Duration = Duration::from_hours(24);

    fn attempts_within(period: Duration, schedule: &mut Schedule, error: &ConnectError) -> u64 {
        let (mut elapsed, mut attempts) = (Duration::ZERO, 0_u64);
        while elapsed < period {
            attempts += 1;
            schedule.failed(error, 0);
            elapsed += schedule.delay(0, attempts.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 20);
        }
        attempts
    }

    #[test]
    fn only_a_long_run_of_refusals_slows_logins_down_and_a_person_ends_it() {
        let of_new = |period, error| attempts_within(period, &mut Schedule::new(2), &error);
        let minutes = Duration::from_mins(7);
        assert_eq!(of_new(minutes, ConnectError::Refused), of_new(minutes, ConnectError::NoNode));
        assert!(of_new(DAY, ConnectError::NoNode) > 5_000);
        for error in [ConnectError::Refused, ConnectError::Tls(String::new())] {
            let mut schedule = Schedule::new(2);
            // docs/terminals/networks.md multiplies this by the bytes of one attempt.
            assert!((150..=200).contains(&attempts_within(DAY, &mut schedule, &error)));
            schedule.hurry();
            assert!(attempts_within(minutes, &mut schedule, &error) > 20);
        }
    }

    #[test]
    fn a_dead_connection_and_standby_keep_the_login_spread_and_the_working_server() {
        for cause in [Disconnect::Dead, Disconnect::Standby] {
            let mut schedule = Schedule::new(2);
            schedule.failed(&ConnectError::Silent, 0);
            schedule.disconnected(cause, DAY);
            assert_eq!((schedule.current, schedule.delay(600_000, 500_000).as_secs()), (1, 500));
        }
    }

    #[test]
    fn a_terminal_without_a_network_retries_every_second_for_a_minute() {
        let offline = DialError::Direct(std::io::ErrorKind::NetworkUnreachable.into()).into();
        let (mut schedule, minute) = (Schedule::new(3), Duration::from_mins(1));
        assert_eq!(attempts_within(minute, &mut schedule, &offline), 180);
        assert!(attempts_within(minute, &mut schedule, &offline) < 20);
        let mut in_large_fleet = Schedule::new(1);
        (0..4).for_each(|_| in_large_fleet.failed(&offline, 600_000));
        assert_eq!(in_large_fleet.delay(600_000, 1), 10 * minute);
    }
}
