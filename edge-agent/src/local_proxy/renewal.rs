//! Renews the session while the proxy is in use: on schedule, when the site rejects the token, and when the agent
//! receives a new license token.

use super::problem::Problem;
use super::tokens::Tokens;
use crate::access::{AccessError, TokenFile};
use crate::license::TerminalState;
use crate::license::client::{Client, ClientError};
use crate::platform::boot_clock::Instant;
use events::license::LicenseRefusal;
use hyper::StatusCode;
use serde_json::json;
use std::convert::Infallible;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// Timers stop during suspend, so the boot clock is checked this often, and the license with it.
const POLL_INTERVAL: Duration = Duration::from_secs(2);
const AGENT_TIMEOUT: Duration = Duration::from_millis(500);
const ATTEMPT_INTERVAL_MIN: Duration = Duration::from_millis(500);
/// Caps the session's backoff during an outage, because the relay closes the streams of an expired session.
const RETRY_INTERVAL_MAX: Duration = Duration::from_secs(10);

pub struct Renewer {
    tokens: Arc<Tokens>,
    file: TokenFile,
    socket: PathBuf,
}

impl Renewer {
    pub fn new(tokens: Arc<Tokens>, file: TokenFile, socket: PathBuf) -> Self {
        Renewer { tokens, file, socket }
    }

    pub async fn run(&self) -> Infallible {
        let (mut known_license, mut retry_at, mut is_first) = (None, None, true);
        loop {
            while !self.tokens.keep_renewing() {
                self.tokens.wanted.notified().await;
            }
            // The file may have a token from before a restart, or from another process that shares the session.
            if let Some(token) = self.file.stored() {
                self.tokens.adopt(token);
            }
            let state = self.terminal_state().await;
            let license =
                state.filter(|state| state.play).map(|state| (state.until, state.ask_code, state.key_set));
            let has_new_license =
                license.is_some_and(|now| known_license.replace(now) != Some(now)) && !is_first;
            is_first = false;
            if has_new_license || retry_at.is_some_and(|at| at <= Instant::now()) {
                // The attempt reports a file that cannot be used.
                let _ = self.file.make_due();
            }
            if self.tokens.is_awaited() || self.due_in().is_zero() {
                let problem = self.attempt().await;
                retry_at = problem.filter(Problem::is_transient).map(|_| Instant::now() + RETRY_INTERVAL_MAX);
                sleep(ATTEMPT_INTERVAL_MIN).await;
            }
            let _ = timeout(self.due_in().min(POLL_INTERVAL), self.tokens.wanted.notified()).await;
        }
    }

    fn due_in(&self) -> Duration {
        self.file.due_in().unwrap_or_default()
    }

    async fn attempt(&self) -> Option<Problem> {
        let (token, error) = match self.file.get(self.tokens.is_rejected()).await {
            Ok(current) => (Some(current.grant.access_token), current.renewal_error),
            Err(error) => (None, Some(error)),
        };
        let Some(error) = error else {
            self.tokens.publish(token, None);
            return None;
        };
        tracing::warn!("cannot get a new access token: {error}");
        let problem = self.explain(&error).await;
        self.tokens.publish(token, Some(problem.clone()));
        // The session's backoff is stored in the file, so it does not apply to this error.
        if matches!(error, AccessError::File { .. }) {
            sleep(POLL_INTERVAL).await;
        }
        Some(problem)
    }

    /// The response for a request that needs a token.
    async fn explain(&self, error: &AccessError) -> Problem {
        match error {
            AccessError::Refused(refusal) => match StatusCode::from_u16(refusal.status) {
                Ok(status) if status.is_client_error() && !error.is_about_nonce() => {
                    Problem::new(status, &refusal.reason, &refusal.message)
                }
                _ => Problem::unavailable(&refusal.reason, &refusal.message),
            },
            AccessError::Agent(ClientError::Refused { refused, explained })
                if !matches!(refused, LicenseRefusal::RateExceeded | LicenseRefusal::Unavailable) =>
            {
                // The state has the more specific reason, under the name that the authorizer uses.
                let state = json!(self.terminal_state().await);
                let reason = state["reason"].as_str().or(state["why_not"].as_str());
                match reason.unwrap_or(&refused.to_string()).to_ascii_lowercase().as_str() {
                    // The cluster has not said that the license has ended, so the agent may be about to renew the lease.
                    "expired" if state["reason"].is_null() => Problem::unavailable("connecting", explained),
                    reason @ "connecting" => Problem::unavailable(reason, explained),
                    reason => Problem::new(StatusCode::FORBIDDEN, reason, explained),
                }
            }
            AccessError::Agent(_) => Problem::unavailable("agent_unavailable", error),
            _ if error.is_about_certificate() => Problem::bad_gateway("invalid_certificate", error),
            AccessError::Http { .. } | AccessError::Timeout(_) => Problem::unavailable("unavailable", error),
            AccessError::BadResponse { .. } | AccessError::File { .. } => {
                Problem::bad_gateway("session_failed", error)
            }
        }
    }

    /// `None` if the agent is down, or too old to report its state.
    async fn terminal_state(&self) -> Option<TerminalState> {
        let socket = self.socket.clone();
        let ask = move || Client { socket: &socket, time_limit: AGENT_TIMEOUT }.state().ok();
        timeout(AGENT_TIMEOUT, tokio::task::spawn_blocking(ask)).await.ok()?.ok()?
    }
}
