//! Answers requests for the license token. A player's request waits briefly while the agent asks the cluster for a license,
//! so that the first attempt to play after a payment succeeds.

use super::agent::Agent;
use crate::license::socket::{Recipient, TokenRequest};
use crate::platform::boot_clock::Instant;
use std::time::Duration;

/// Shorter than the time for which the socket waits for the agent's loop.
const HOLD_MAX: Duration = Duration::from_millis(1_500);

/// The socket's rate limit bounds the number of held requests.
#[derive(Default)]
pub(super) struct TokenRequests {
    /// With their deadlines, oldest first.
    held: Vec<(Instant, TokenRequest)>,
}

impl TokenRequests {
    /// Only a request for a session is held: its client waits for the network anyway, while an app may have a short timeout.
    pub fn request(&mut self, agent: &mut Agent, request: TokenRequest) {
        if agent.handle_license_wanted() && matches!(request.recipient, Recipient::Authorizer) {
            self.held.push((Instant::now() + HOLD_MAX, request));
        } else {
            answer(agent, request);
        }
    }

    pub fn deadline(&self) -> Option<Instant> {
        self.held.first().map(|(deadline, _)| *deadline)
    }

    /// Answers the requests that need not or must not wait any longer.
    pub fn answer_held(&mut self, agent: &Agent) {
        let is_over = |deadline| deadline <= Instant::now() || !agent.is_awaiting_cluster();
        for (_, request) in self.held.extract_if(.., |(deadline, _)| is_over(*deadline)) {
            answer(agent, request);
        }
    }
}

fn answer(agent: &Agent, TokenRequest { app, nonce, recipient, answer }: TokenRequest) {
    let _gone = answer.send(match recipient {
        Recipient::App => agent.hand_out_license(&app, nonce),
        Recipient::Authorizer => agent.hand_out_for_session(&app, nonce),
    });
}
