//! The access token in memory, shared between the requests and the task that renews it (`renewal.rs`).

use super::problem::Problem;
use crate::access::{AccessToken, Demand, Grant};
use crate::platform::boot_clock;
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};

/// How long the first requests after an idle period wait for a token before they are sent without one.
const WAKE_UP_WAIT: Duration = Duration::from_secs(1);
/// The session is renewed for this long after the last response has ended.
const IDLE_AFTER: Duration = Duration::from_mins(1);
/// A refusal to renew is reused for this long, because the authorizer limits failed attempts.
const REFUSAL_LIFETIME: Duration = Duration::from_secs(2);
/// A refusal without a reason leads to a renewal at most this often.
const REFRESH_INTERVAL: Duration = Duration::from_secs(10);
/// Applies instead while the origin refuses everything, so that a CDN's failure does not overload the authorizers.
const FUTILE_REFRESH_INTERVAL: Duration = Duration::from_mins(1);
const REFRESH_WAIT: Duration = Duration::from_secs(5);
/// A busy edge needs several seconds to load a key.
const KEY_IS_NEW_FOR: Duration = Duration::from_secs(15);
/// The default lifetime of a token.
const PREVIOUS_TOKEN_FOR: Duration = Duration::from_mins(5);
/// A request may need this long to reach the authorizer.
const TRANSIT_SECONDS: u32 = 30;

pub struct ValidToken {
    token: AccessToken,
    /// Until then, a request that starts with the token arrives before it expires.
    fresh_until: boot_clock::Instant,
}

impl From<Grant> for ValidToken {
    fn from(grant: Grant) -> Self {
        let seconds =
            grant.renew_in.min(grant.expires_in).max(grant.expires_in.saturating_sub(TRANSIT_SECONDS));
        let fresh_until = boot_clock::Instant::now() + Duration::from_secs(seconds.into());
        ValidToken { token: grant.access_token, fresh_until }
    }
}

#[derive(Default)]
pub struct Tokens {
    state: Mutex<State>,
    /// Wakes the renewal task.
    pub wanted: Notify,
    /// Wakes the requests after each attempt to renew.
    attempted: Notify,
}

#[derive(Default)]
struct State {
    /// The last token, which may have expired.
    token: Option<AccessToken>,
    fresh_until: Option<boot_clock::Instant>,
    /// Whether a request is waiting for another token.
    is_rejected: bool,
    /// Like `is_rejected`, but the token stays in use if there is no other.
    is_doubted: bool,
    /// Whether the last renewal was refused. The origin may accept the last token again, even after a 403.
    outlives_refusal: bool,
    refreshed_at: Option<boot_clock::Instant>,
    /// When the first token with the current signing key arrived.
    key_changed_at: Option<Instant>,
    /// The last token with the previous signing key.
    previous: Option<AccessToken>,
    /// The origin that caused the last refresh, until it accepts a request.
    refusing_origin: Option<String>,
    /// Why and when the last attempt failed.
    failure: Option<(Problem, boot_clock::Instant)>,
    /// When an idle period ended or an upload found no fresh token, until the first attempt after it.
    woken_at: Option<Instant>,
    is_renewing: bool,
    open_requests: usize,
    last_used: Option<boot_clock::Instant>,
}

/// An open request. The session is renewed while one exists.
pub struct Activity(Arc<Tokens>);

impl Drop for Activity {
    fn drop(&mut self) {
        let mut state = self.0.state.lock();
        state.open_requests -= 1;
        state.last_used = Some(boot_clock::Instant::now());
    }
}

impl Tokens {
    pub fn activity(self: &Arc<Self>) -> Activity {
        let mut state = self.state.lock();
        state.open_requests += 1;
        if !state.is_renewing {
            (state.is_renewing, state.woken_at) = (true, Some(Instant::now()));
            self.wanted.notify_one();
        }
        Activity(self.clone())
    }

    /// The best token that is available promptly.
    pub async fn current(&self) -> Option<AccessToken> {
        let attempted = self.attempted.notified();
        let woken_at = self.state.lock().woken_at;
        if let Some(woken_at) = woken_at {
            let _ = timeout_at(woken_at + WAKE_UP_WAIT, attempted).await;
        }
        self.state.lock().token.clone()
    }

    /// Waits for a token that is not about to expire. If the terminal cannot get one, returns the last one.
    pub async fn fresh(&self, deadline: Instant) -> Option<AccessToken> {
        let started = Instant::now();
        loop {
            let attempted = self.attempted.notified();
            {
                let mut state = self.state.lock();
                // The agent may be renewing its lease, or the authorizer may be restarting.
                let is_patient = state.token.is_some() && started.elapsed() < REFRESH_WAIT;
                let has_failed = state.failure.as_ref().is_some_and(|(problem, at)| {
                    at.elapsed() < REFUSAL_LIFETIME && !(is_patient && problem.is_transient())
                });
                let is_fresh = state.fresh_until.is_some_and(|until| boot_clock::Instant::now() < until);
                if is_fresh || has_failed || Instant::now() >= deadline {
                    return state.token.clone();
                }
                state.woken_at.get_or_insert(started);
            }
            self.wanted.notify_one();
            let _ = timeout_at(deadline, attempted).await;
        }
    }

    /// Waits for a token other than `rejected`, or returns the reason why there is none.
    pub async fn replace(&self, rejected: Option<&AccessToken>, deadline: Instant) -> Result<(), Problem> {
        loop {
            let attempted = self.attempted.notified();
            let last_problem = {
                let mut state = self.state.lock();
                match &state.failure {
                    _ if state.token.as_ref() != rejected => return Ok(()),
                    Some((problem, at)) if !problem.is_transient() && at.elapsed() < REFUSAL_LIFETIME => {
                        return Err(problem.clone());
                    }
                    _ => state.is_rejected = true,
                }
                state.failure.clone().map(|(problem, _)| problem)
            };
            self.wanted.notify_one();
            if timeout_at(deadline, attempted).await.is_err() {
                return Err(last_problem.unwrap_or_else(|| {
                    Problem::unavailable("unavailable", "the authorizer does not answer")
                }));
            }
        }
    }

    /// Tries briefly to get a token other than `refused`, which may not be the cause. Returns whether there is one.
    pub async fn refresh(&self, refused: Option<&AccessToken>, origin: &str) -> bool {
        let (attempted, deadline) = (self.attempted.notified(), Instant::now() + REFRESH_WAIT);
        {
            let mut state = self.state.lock();
            let interval = if state.refusing_origin.as_deref() == Some(origin) {
                FUTILE_REFRESH_INTERVAL
            } else {
                REFRESH_INTERVAL
            };
            if state.token.as_ref() != refused {
                return true;
            }
            if state.refreshed_at.is_none_or(|at| at.elapsed() >= interval) {
                (state.is_doubted, state.refreshed_at, state.refusing_origin) =
                    (true, Some(boot_clock::Instant::now()), Some(origin.to_owned()));
                self.wanted.notify_one();
            }
            if !(state.is_doubted || refused.is_none())
                || state.refreshed_at.is_none_or(|at| at.elapsed() >= REFRESH_WAIT)
            {
                return false;
            }
        }
        if refused.is_none() {
            // The agent may still be starting.
            return self.replace(None, deadline).await.is_ok();
        }
        let _ = timeout_at(deadline, attempted).await;
        self.state.lock().token.as_ref() != refused
    }

    /// The token from before a recent change of the signing key.
    pub fn previous(&self) -> Option<AccessToken> {
        let state = self.state.lock();
        (state.key_changed_at?.elapsed() < PREVIOUS_TOKEN_FOR).then(|| state.previous.clone())?
    }

    /// Whether the signing key of the tokens is new to this process.
    pub fn has_new_key(&self) -> bool {
        self.state.lock().key_changed_at.is_some_and(|at| at.elapsed() < KEY_IS_NEW_FOR)
    }

    pub fn record_success(&self, origin: &str) {
        let mut state = self.state.lock();
        state.refusing_origin.take_if(|it| it == origin);
        // The reason for the refusal has probably ended. A renewal makes the agent find out, and update the screen.
        if state.outlives_refusal && state.refreshed_at.is_none_or(|at| at.elapsed() >= REFRESH_INTERVAL) {
            (state.is_doubted, state.refreshed_at) = (true, Some(boot_clock::Instant::now()));
            self.wanted.notify_one();
        }
    }

    /// Whether the session should be kept alive. After `false`, the next request notifies `wanted`.
    pub fn keep_renewing(&self) -> bool {
        let mut state = self.state.lock();
        state.is_renewing =
            state.open_requests > 0 || state.last_used.is_some_and(|at| at.elapsed() < IDLE_AFTER);
        state.is_renewing
    }

    /// What the waiting requests need.
    pub fn demand(&self) -> Demand {
        match *self.state.lock() {
            State { is_rejected: true, token: Some(_), .. } => Demand::Replacement,
            State { is_doubted: true, .. } => Demand::Renewal,
            State { is_rejected: true, .. } | State { woken_at: Some(_), .. } => Demand::Token,
            _ => Demand::None,
        }
    }

    /// Uses a token that this process did not request.
    pub fn adopt(&self, valid: ValidToken) {
        if self.state.lock().token.as_ref() != Some(&valid.token) {
            self.publish(Some(valid), None);
        }
    }

    /// Records the result of an attempt. A failed renewal can leave a token that is still valid.
    pub fn publish(&self, valid: Option<ValidToken>, problem: Option<Problem>) {
        let mut state = self.state.lock();
        state.fresh_until = valid.as_ref().map(|valid| valid.fresh_until);
        let token = valid.map(|valid| valid.token);
        // The header of a JWT names its key.
        let [old, new] = [&state.token, &token].map(|it| it.as_ref()?.as_str().split('.').next());
        if new.is_some() && old != new {
            (state.key_changed_at, state.previous) = (Some(Instant::now()), state.token.take());
        }
        state.token = token.or(state.token.take());
        state.outlives_refusal =
            state.token.is_some() && problem.as_ref().is_some_and(|it| !it.is_transient());
        // A refusal that no request has waited for is not reused, so a request that follows a payment asks again.
        let is_relevant = |problem: &Problem| problem.is_transient() || state.open_requests > 0;
        state.failure = problem.filter(is_relevant).map(|problem| (problem, boot_clock::Instant::now()));
        (state.is_rejected, state.is_doubted, state.woken_at) = (false, false, None);
        self.attempted.notify_waiters();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_success_after_a_refusal_asks_for_a_renewal() {
        let token = AccessToken::try_from("a.b.c".to_owned()).unwrap();
        let valid = || ValidToken { token: token.clone(), fresh_until: boot_clock::Instant::now() };
        // The session drops its token after a 403, but keeps it if the agent has refused.
        for kept in [None, Some(valid())] {
            let tokens = Tokens::default();
            tokens.adopt(valid());
            tokens.record_success("origin");
            assert!(tokens.demand() == Demand::None);
            tokens.publish(kept, Some(Problem::new(hyper::StatusCode::FORBIDDEN, "suspended", "on hold")));
            tokens.record_success("origin");
            assert!(tokens.demand() == Demand::Renewal);
        }
    }
}
