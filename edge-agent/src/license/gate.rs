//! Access control and rate limiting for the license socket. Pure: the client and the time are arguments.
//!
//! Invariants:
//! - Nothing is stored for a user ID that the config does not list, so the config bounds memory use.
//! - A hung process cannot use up all of its user's connections, and one user cannot use up another's quota.
//! - Per-user token buckets limit the number of signatures and activation codes.

use super::LicenseConfig;
use events::ids::AppName;
use events::license::LicenseRefusal;
use std::collections::BTreeMap;

/// The limit on concurrent connections per process.
const CONNECTIONS_PER_PROCESS_MAX: usize = 4;
const CONNECTIONS_PER_UID_MAX: usize = 12;
/// The burst size for token requests, and for activation codes.
const BURST: u64 = 4;
/// The refill interval for token requests.
const REFILL_MILLIS: u64 = 1_000;
/// The refill interval for activation codes. Each is written to flash, and a wrong one counts against the terminal.
const CODE_REFILL_MILLIS: u64 = 10_000;

/// A client's credentials, as reported by the kernel.
#[derive(Clone, Copy)]
pub struct Peer {
    pub uid: u32,
    pub pid: i32,
}

pub struct Gate {
    config: LicenseConfig,
    users: BTreeMap<u32, UserQuota>,
}

#[derive(Default)]
struct UserQuota {
    /// The process ID of each connection.
    connections: Vec<i32>,
    tokens: Bucket,
    codes: Bucket,
}

#[derive(Default)]
struct Bucket {
    taken: u64,
    /// The time up to which the bucket has been refilled.
    filled: u64,
}

impl Gate {
    pub fn new(config: LicenseConfig) -> Self {
        let listed = config.apps.values().flatten().chain(&config.may_activate);
        let users = listed.map(|uid| (*uid, UserQuota::default())).collect();
        Gate { config, users }
    }

    /// Admits a new connection, which may then request the state. On success, the caller must call `leave` later.
    pub fn enter(&mut self, peer: Peer) -> Result<(), LicenseRefusal> {
        let connections = &mut self.user(peer.uid)?.connections;
        let own = connections.iter().filter(|pid| **pid == peer.pid).count();
        if own >= CONNECTIONS_PER_PROCESS_MAX || connections.len() >= CONNECTIONS_PER_UID_MAX {
            return Err(LicenseRefusal::Unavailable);
        }
        connections.push(peer.pid);
        Ok(())
    }

    pub fn leave(&mut self, peer: Peer) {
        if let Ok(user) = self.user(peer.uid)
            && let Some(at) = user.connections.iter().position(|pid| *pid == peer.pid)
        {
            user.connections.swap_remove(at);
        }
    }

    /// Checks a request by `uid` for the token of `app` at `now`, in monotonic milliseconds. A request for another
    /// user's app counts against the rate limit too.
    pub fn ask(&mut self, uid: u32, app: &AppName, now: u64) -> Result<(), LicenseRefusal> {
        self.user(uid)?.tokens.take(now, REFILL_MILLIS)?;
        let listed = self.config.apps.get(app).is_some_and(|uids| uids.contains(&uid));
        if listed { Ok(()) } else { Err(LicenseRefusal::NotAllowed) }
    }

    pub fn has_app(&self, uid: u32) -> bool {
        self.config.apps.values().any(|uids| uids.contains(&uid))
    }

    pub fn may_activate(&self, uid: u32) -> Result<(), LicenseRefusal> {
        if self.config.may_activate.contains(&uid) { Ok(()) } else { Err(LicenseRefusal::NotAllowed) }
    }

    /// Checks whether `uid` may submit a well-formed activation code now.
    pub fn give_code(&mut self, uid: u32, now: u64) -> Result<(), LicenseRefusal> {
        self.user(uid)?.codes.take(now, CODE_REFILL_MILLIS)
    }

    fn user(&mut self, uid: u32) -> Result<&mut UserQuota, LicenseRefusal> {
        self.users.get_mut(&uid).ok_or(LicenseRefusal::NotAllowed)
    }
}

impl Bucket {
    fn take(&mut self, now: u64, refill_millis: u64) -> Result<(), LicenseRefusal> {
        let refills = now.saturating_sub(self.filled) / refill_millis;
        self.filled += refills * refill_millis;
        self.taken = self.taken.saturating_sub(refills);
        if self.taken >= BURST {
            return Err(LicenseRefusal::RateExceeded);
        }
        self.taken += 1;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn gate() -> Gate {
        let apps = [(app("player"), vec![1000, 1001]), (app("radio"), vec![1002])].into();
        Gate::new(LicenseConfig { apps, may_activate: vec![1003], ..LicenseConfig::default() })
    }

    fn peer(uid: u32, pid: i32) -> Peer {
        Peer { uid, pid }
    }

    fn app(name: &str) -> AppName {
        name.parse().unwrap()
    }

    #[test]
    fn an_app_is_identified_only_by_its_kernel_peer_credentials() {
        let mut gate = gate();
        assert_eq!(gate.enter(peer(0, 1)), Err(LicenseRefusal::NotAllowed), "not even root");
        assert_eq!(gate.enter(peer(1000, 1)), Ok(()));
        assert_eq!(gate.ask(1000, &app("player"), 0), Ok(()));
        assert_eq!(gate.ask(1000, &app("radio"), 0), Err(LicenseRefusal::NotAllowed));
        assert_eq!(gate.ask(1000, &app("nobody"), 0), Err(LicenseRefusal::NotAllowed));
    }

    #[test]
    fn a_flooding_app_is_rate_limited_and_other_apps_are_not() {
        let mut gate = gate();
        for _ in 0..BURST {
            assert_eq!(gate.ask(1000, &app("player"), 0), Ok(()));
        }
        assert_eq!(gate.ask(1000, &app("player"), REFILL_MILLIS - 1), Err(LicenseRefusal::RateExceeded));
        assert_eq!(gate.ask(1001, &app("player"), 0), Ok(()));
        assert_eq!(gate.ask(1000, &app("player"), REFILL_MILLIS), Ok(()));
        assert_eq!(gate.ask(1000, &app("player"), REFILL_MILLIS), Err(LicenseRefusal::RateExceeded));
    }

    #[test]
    fn a_long_pause_refills_the_token_bucket_only_to_its_capacity() {
        let mut gate = gate();
        let granted = (0..100).filter(|_| gate.ask(1000, &app("player"), 86_400_000).is_ok()).count();
        assert_eq!(granted as u64, BURST);
    }

    #[test]
    fn connections_are_limited_per_process_and_per_user_and_released() {
        let mut gate = gate();
        let mut entered = |uid, pid| (0..100).filter(|_| gate.enter(peer(uid, pid)).is_ok()).count();
        assert_eq!([1, 2, 3, 4].map(|pid| entered(1000, pid)), [4, 4, 4, 0]);
        assert_eq!(entered(1001, 5), 4);
        assert_eq!(gate.enter(peer(1000, 4)), Err(LicenseRefusal::Unavailable));
        gate.leave(peer(1000, 1));
        assert_eq!(gate.enter(peer(1000, 4)), Ok(()));
    }

    #[test]
    fn token_and_activation_permissions_are_separate_and_code_attempts_are_rate_limited() {
        let mut gate = gate();
        assert_eq!(gate.may_activate(1000), Err(LicenseRefusal::NotAllowed));
        assert_eq!((gate.enter(peer(1003, 1)), gate.may_activate(1003)), (Ok(()), Ok(())));
        assert_eq!(gate.ask(1003, &app("player"), 0), Err(LicenseRefusal::NotAllowed));
        let in_a_minute = (0..60_000).filter(|now| gate.give_code(1003, *now).is_ok()).count();
        assert_eq!(in_a_minute, 9);
    }
}
