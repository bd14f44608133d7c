//! Renews a session on schedule, on demand, and when the agent receives a new license token.

use super::{AccessError, Current, TokenFile};
use crate::platform::boot_clock::Instant;
use events::service::ServiceReason;
use std::convert::Infallible;
use std::time::Duration;
use tokio::time::sleep;

/// Timers stop during suspend, so the boot clock is checked this often, and the license with it.
const POLL_INTERVAL: Duration = Duration::from_secs(2);
const ATTEMPT_INTERVAL_MIN: Duration = Duration::from_millis(500);
/// Caps the session's backoff during an outage, because the relay closes the streams of an expired session.
const RETRY_INTERVAL_MAX: Duration = Duration::from_secs(10);

/// What is needed ahead of the schedule.
#[derive(Clone, Copy, Default, PartialEq)]
pub(crate) enum Demand {
    #[default]
    None,
    /// Any valid token.
    Token,
    Renewal,
    /// The authorizer has rejected the token.
    Replacement,
}

pub(crate) trait TokenConsumer {
    type Error;

    /// Returns after `pause`, earlier if there is a demand, or later while the session is not needed.
    async fn wait(&mut self, pause: Duration) -> Demand;

    /// An error ends the renewals.
    async fn receive(&mut self, result: Result<Current, AccessError>) -> Result<(), Self::Error>;
}

pub(crate) async fn keep_fresh<C: TokenConsumer>(
    file: &TokenFile,
    mut consumer: C,
) -> Result<Infallible, C::Error> {
    // The attempt reports a file that cannot be used.
    let due_in = || file.due_in().unwrap_or_default();
    let (mut known_license, mut retry_at, mut is_first) = (None, None, true);
    loop {
        let demand = consumer.wait(due_in().min(POLL_INTERVAL)).await;
        // Entering the activation code ends the sessions of the old license token. If the agent has lost its license, the
        // renewal makes it ask the cluster again, in case a hold was lifted while the access token was still valid.
        let license = file
            .exchange()
            .terminal_state()
            .await
            .filter(|state| state.play || state.reason.is_some_and(ServiceReason::concerns_license))
            .map(|state| (state.until, state.ask_code, state.key_set));
        let has_new_license = license.is_some_and(|now| known_license.replace(now) != Some(now)) && !is_first;
        is_first = false;
        if has_new_license || demand == Demand::Renewal || retry_at.is_some_and(|at| at <= Instant::now()) {
            let _ = file.make_due();
        }
        if demand != Demand::None || due_in().is_zero() {
            let result = file.get(demand == Demand::Replacement).await;
            let error = result.as_ref().map_or_else(Some, |current| current.renewal_error.as_ref());
            error.inspect(|error| tracing::warn!("cannot get a new access token: {error}"));
            retry_at =
                error.filter(|error| error.is_transient()).map(|_| Instant::now() + RETRY_INTERVAL_MAX);
            // The session's backoff is stored in the file, so it does not apply to this error.
            let pause = if matches!(error, Some(AccessError::File { .. })) {
                POLL_INTERVAL
            } else {
                ATTEMPT_INTERVAL_MIN
            };
            consumer.receive(result).await?;
            sleep(pause).await;
        }
    }
}
