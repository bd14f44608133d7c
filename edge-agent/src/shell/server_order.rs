//! The order in which NATS servers are tried, and the log of why an attempt failed. The client by itself would begin
//! with the first server again after each refused login, and so never reach another region.

use super::connector::{LastLogin, no_node_decided};
use async_nats::{ReconnectToServer, Server};
use std::sync::Mutex;
use std::time::Duration;

/// After a lost connection the first server is tried, and after each failure the next one.
#[derive(Default)]
pub(super) struct ServerOrder {
    pub sent: LastLogin,
    /// The terminal logs in by the key that the factory burned.
    by_own_key: bool,
    turn: Mutex<Rotation>,
}

#[derive(Default)]
struct Rotation {
    /// The index of the server that was tried last, and its number of failures before that.
    last: Option<(usize, usize)>,
    /// The index of the server that is tried next, out of order.
    wanted: Option<usize>,
}

impl ServerOrder {
    pub fn new(by_own_key: bool) -> Self {
        ServerOrder { by_own_key, ..ServerOrder::default() }
    }

    /// The index of the server that is used or being tried.
    pub fn current(&self) -> usize {
        self.turn.lock().ok().and_then(|turn| turn.last).map_or(0, |(index, _)| index)
    }

    /// The next attempt goes to this server.
    pub fn want(&self, index: usize) {
        if let Ok(mut turn) = self.turn.lock() {
            turn.wanted = Some(index);
        }
    }

    /// The client calls this before each attempt.
    pub fn next(&self, servers: &[Server]) -> Option<ReconnectToServer> {
        let mut turn = self.turn.lock().ok()?;
        let waited = self.sent.take();
        let failed = turn.last.filter(|&(index, failures)| {
            servers.get(index).is_some_and(|server| self.has_failed(server, failures, waited))
        });
        let index = turn.wanted.take().unwrap_or(failed.map_or(0, |(index, _)| (index + 1) % servers.len()));
        let server = servers.get(index)?;
        turn.last = Some((index, server.failed_attempts));
        Some(ReconnectToServer { addr: server.addr.clone(), delay: None })
    }

    /// Whether the last attempt failed. If so, it logs why.
    fn has_failed(&self, server: &Server, failures_before: usize, waited: Option<Duration>) -> bool {
        let error = server.last_error.as_deref().filter(|_| server.failed_attempts > failures_before);
        let is_refused =
            error.is_some_and(|error| error.to_ascii_lowercase().contains("authorization violation"));
        match error {
            None if waited.is_some() => return false,
            // The client does not count this failure.
            None => tracing::info!(%server, "cannot use a NATS server: its name cannot be resolved"),
            Some(_) if is_refused && no_node_decided(waited) => tracing::warn!(
                %server,
                "this NATS server reaches no node that could let this terminal in; the terminal is not at fault"
            ),
            Some(error) if is_refused && self.by_own_key => tracing::warn!(
                %server,
                error,
                "the cluster does not let this terminal in: was its manifest imported, and is it not banned?"
            ),
            Some(error) => tracing::info!(%server, error, "cannot use a NATS server"),
        }
        true
    }
}
