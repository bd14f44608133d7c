//! Handles license socket requests inside the agent's loop.

use super::agent::Agent;
use crate::license::TerminalState;
use crate::machine::{AgentEvent, SessionOrigin, Standing, WhyNot};
use events::license::{Claims, LicenseRefusal};
use events::service::CustomerAction;
use events::time::Timestamp;
use std::time::{Duration, Instant};

/// A longer wait means that the terminal has used up its re-keys, which support can lift.
const REKEY_WITHIN: Duration = Duration::from_secs(10);

/// State needed for the responses, in addition to the machine.
#[derive(Default)]
pub(super) struct AppAnswers {
    code_refused: Option<String>,
    /// The end of the license when the code was refused. It moves if support applies the code, or assigns a license.
    end_at_refusal: Option<Timestamp>,
    /// Caches the last valid token and its claims. A screen polls every second, and verifying a signature is slow on a
    /// small processor.
    valid: Option<(String, Claims)>,
    /// Since when the terminal has waited for a session, online, but without a stored state.
    waiting_since: Option<Instant>,
}

impl AppAnswers {
    pub fn event(&mut self, event: &AgentEvent, license_ends: Option<Timestamp>) {
        match event {
            AgentEvent::ActivationRefused { reason } => {
                self.code_refused = Some(reason.to_string());
                self.end_at_refusal = license_ends;
            }
            AgentEvent::LicenseRenewed if license_ends != self.end_at_refusal => self.code_refused = None,
            AgentEvent::Granted { origin: SessionOrigin::Activation, .. } => self.code_refused = None,
            _ => {}
        }
    }

    pub fn state(&mut self, agent: &Agent) -> TerminalState {
        let (machine, now) = (agent.machine(), agent.known_time());
        let mut state = TerminalState::of(machine, self.license(agent, now), now);
        let network = agent.network();
        if !(network.connected && network.storage_failed && state.why_not == Some(WhyNot::Connecting)) {
            self.waiting_since = None;
        } else if self.waiting_since.get_or_insert_with(Instant::now).elapsed() > REKEY_WITHIN {
            (state.why_not, state.action) = (Some(WhyNot::Storage), Some(CustomerAction::ContactSupport));
        }
        let code_pending = agent.awaits_code_result();
        let code_refused = self.code_refused.clone().filter(|_| !code_pending);
        TerminalState {
            code_pending,
            ask_code: state.ask_code && !code_pending,
            code_refused,
            storage_failed: network.storage_failed,
            connected: network.connected,
            hardware_key_retrying: agent.is_retrying_key(),
            ..state
        }
    }

    /// The claims of the token, if an app would get it at `now`.
    fn license(&mut self, agent: &Agent, now: Timestamp) -> Result<Claims, LicenseRefusal> {
        let machine = agent.machine();
        let token = machine.stored_token().filter(|_| machine.standing() == Standing::Full);
        if let Some((valid, claims)) = &self.valid
            && token == Some(valid)
            && now < claims.expires
        {
            return Ok(claims.clone());
        }
        let license = agent.license();
        self.valid = token.map(str::to_owned).zip(license.clone().ok());
        license
    }
}
