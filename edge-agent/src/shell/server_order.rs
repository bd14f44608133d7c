//! Decides when and in which order NATS servers are tried, and logs why an attempt failed. By default, the client would
//! restart from the first server after each rejected login, and so never reach another region.

use super::connector::{LastLogin, no_node_decided};
use crate::machine::login_delay;
use crate::platform::entropy::Entropy;
use async_nats::{ReconnectToServer, Server};
use rand_core::Rng as _;
use std::sync::Mutex;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout_at};

/// A connection that closes sooner than this after the login counts as rejected. The client treats any message from the
/// server as success, even a ping that precedes the rejection.
const LASTS_MIN: Duration = Duration::from_secs(5);

/// After a lost connection the first server is tried, and after each failure the next one.
#[derive(Default)]
pub(super) struct ServerOrder {
    pub sent: LastLogin,
    /// The terminal logs in with its factory-provisioned key.
    by_own_key: bool,
    turn: Mutex<Rotation>,
    pace: watch::Sender<ReconnectSpread>,
}

#[derive(Default)]
struct Rotation {
    /// The index of the server that was tried last, and its number of failures before that.
    last: Option<(usize, usize)>,
    /// The index of a server to try next, overriding the normal order.
    wanted: Option<usize>,
    /// Attempts since the last connection.
    attempts: usize,
    /// The end of the login delay that the cluster's spread requires.
    waits_until: Option<Instant>,
}

#[derive(Clone, Copy, Default)]
struct ReconnectSpread {
    spread_millis: u32,
    /// The disconnect affects only this terminal, so the reconnect need not be staggered.
    is_alone: bool,
}

impl ReconnectSpread {
    fn spread(self) -> u32 {
        if self.is_alone { 0 } else { self.spread_millis }
    }
}

impl ServerOrder {
    pub fn new(by_own_key: bool, spread_millis: u32) -> Self {
        let pace = watch::Sender::new(ReconnectSpread { spread_millis, is_alone: false });
        ServerOrder { by_own_key, pace, ..ServerOrder::default() }
    }

    /// The index of the server that is used or being tried.
    pub fn current(&self) -> usize {
        self.turn.lock().ok().and_then(|turn| turn.last).map_or(0, |(index, _)| index)
    }

    /// The next attempt goes to this server, at once.
    pub fn want(&self, index: usize) {
        if let Ok(mut turn) = self.turn.lock() {
            turn.wanted = Some(index);
        }
        self.skip_wait();
    }

    /// The next attempt does not wait for this terminal's turn.
    pub fn skip_wait(&self) {
        self.pace.send_modify(|pace| pace.is_alone = true);
    }

    pub fn spread_millis(&self) -> u32 {
        self.pace.borrow().spread_millis
    }

    /// Sets the login spread. 0 also cancels a wait in progress.
    pub fn set_spread(&self, spread_millis: u32) {
        self.pace.send_modify(|pace| pace.spread_millis = spread_millis);
    }

    /// The time until this terminal's turn, while it waits for it.
    pub fn waits(&self) -> Option<Duration> {
        self.turn.lock().ok()?.waits_until?.checked_duration_since(Instant::now())
    }

    /// The client calls this before each attempt. It returns when the attempt is due.
    pub async fn next(&self, servers: &[Server]) -> Option<ReconnectToServer> {
        let (server, attempt) = self.choose(servers)?;
        let delay = |attempt, spread| {
            Duration::from_millis(login_delay(attempt, spread, servers.len(), Entropy.next_u64()))
        };
        let mut pace = self.pace.subscribe();
        let spread = pace.borrow().spread();
        let wait = delay(attempt, spread);
        if spread == 0 {
            sleep(wait).await;
        } else {
            let until = Instant::now() + wait;
            if attempt == 1 && wait.as_secs() > 0 {
                tracing::info!(seconds = wait.as_secs(), "waiting for this terminal's turn to log in");
                self.turn.lock().ok()?.waits_until = Some(until);
            }
            let is_ended = timeout_at(until, pace.wait_for(|pace| pace.spread() == 0)).await.is_ok();
            self.turn.lock().ok()?.waits_until = None;
            if is_ended {
                sleep(delay(1, 0)).await;
            }
        }
        self.pace.send_modify(|pace| pace.is_alone = false);
        Some(ReconnectToServer { addr: server.addr.clone(), delay: Some(Duration::ZERO) })
    }

    /// The next server, and the number of the attempt.
    fn choose<'a>(&self, servers: &'a [Server]) -> Option<(&'a Server, usize)> {
        let mut turn = self.turn.lock().ok()?;
        let (waited, wanted) = (self.sent.take(), turn.wanted.take());
        let failed = turn.last.filter(|&(index, failures)| {
            wanted.is_none()
                && servers.get(index).is_some_and(|server| self.has_failed(server, failures, waited))
        });
        let index = wanted.unwrap_or(failed.map_or(0, |(index, _)| (index + 1) % servers.len()));
        let server = servers.get(index)?;
        turn.last = Some((index, server.failed_attempts));
        turn.attempts = if failed.is_some() { turn.attempts.saturating_add(1) } else { 1 };
        Some((server, turn.attempts))
    }

    /// Whether the last attempt failed. If so, it logs why.
    fn has_failed(&self, server: &Server, failures_before: usize, waited: Option<Duration>) -> bool {
        let error = server.last_error.as_deref().filter(|_| server.failed_attempts > failures_before);
        let is_refused =
            error.is_some_and(|error| error.to_ascii_lowercase().contains("authorization violation"));
        match error {
            None if waited.is_some_and(|waited| waited >= LASTS_MIN) => return false,
            None if waited.is_some() => tracing::info!(%server, "a NATS server closed a new connection"),
            // The client does not count this failure.
            None => tracing::info!(%server, "cannot use a NATS server: its name cannot be resolved"),
            Some(_) if is_refused && no_node_decided(waited) => tracing::warn!(
                %server,
                "this NATS server cannot reach a node to authenticate this terminal; this is not a problem with the terminal"
            ),
            Some(error) if is_refused && self.by_own_key => tracing::warn!(
                %server,
                error,
                "the cluster rejected this terminal's login; check that its manifest was imported and that it is not banned"
            ),
            Some(error) => tracing::info!(%server, error, "cannot use a NATS server"),
        }
        true
    }
}
