//! Answers the terminal's other programs, inside the agent's loop.

use super::agent::Agent;
use crate::license::TerminalState;
use crate::machine::{AgentEvent, SessionOrigin, Standing};
use events::license::LicenseRefusal;
use events::time::Timestamp;

/// What the answers need besides the machine.
#[derive(Default)]
pub(super) struct AppAnswers {
    code_refused: Option<String>,
    /// The last valid token, and its end. A screen asks every second, and a signature is slow on a small processor.
    valid: Option<(String, Timestamp)>,
}

impl AppAnswers {
    pub fn event(&mut self, event: &AgentEvent) {
        match event {
            AgentEvent::ActivationRefused { reason } => self.code_refused = Some(reason.to_string()),
            AgentEvent::Granted { origin: SessionOrigin::Activation, .. } => self.code_refused = None,
            _ => {}
        }
    }

    pub fn state(&mut self, agent: &Agent) -> TerminalState {
        let (machine, now) = (agent.machine(), agent.offer_time().at);
        let (lease, code_pending) = (self.lease(agent, now), machine.pending_code().is_some());
        TerminalState {
            play: lease.is_ok(),
            until: lease.ok(),
            seconds_left: lease.ok().map(|until| until.millis_since(now) / 1_000),
            why_not: lease.err().map(|refused| machine.why_not(refused)),
            ask_code: machine.wants_code(),
            code_pending,
            code_refused: self.code_refused.clone().filter(|_| !code_pending),
            case: machine.shown_case(),
            device: machine.boot_check().device(),
            connected: agent.network().connected,
        }
    }

    /// The end of the lease, if an app would get the token at `now`.
    fn lease(&mut self, agent: &Agent, now: Timestamp) -> Result<Timestamp, LicenseRefusal> {
        let machine = agent.machine();
        let token = machine.stored_token().filter(|_| machine.standing() == Standing::Full);
        if let Some((valid, until)) = &self.valid
            && token == Some(valid)
            && now < *until
        {
            return Ok(*until);
        }
        let lease = agent.lease();
        self.valid = token.map(str::to_owned).zip(lease.ok());
        lease
    }
}
