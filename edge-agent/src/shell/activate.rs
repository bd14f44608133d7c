//! `muster-agent activate`: redeems a code. If an agent is running, the code is passed to it. Otherwise this process
//! boots, activates and exits, and the next `run` resumes from the state on flash.

use super::agent::{Agent, AgentError};
use super::boot;
use super::config::Config;
use super::control::{self, ActivationOutcome, ControlError};
use super::lock::{InstanceLock, LockError};
use super::run::outcome_of;
use crate::machine::{Command, PendingCode};
use crate::platform::flash::is_read_only;
use events::license::ActivationCode;
use std::time::Duration;
use tokio::time::{Instant, sleep};
use zeroize::Zeroizing;

/// The longest expected time between an agent taking its lock and listening on its socket.
const STARTS_WITHIN: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

#[derive(Debug, thiserror::Error)]
pub enum ActivateError {
    #[error("this is not an activation code: {0}")]
    Code(String),
    #[error(
        "no authenticated response within {0} s; run `muster-agent doctor` to find the cause. The encrypted code \
         is stored on flash, and the next `run` continues the activation"
    )]
    NoAnswer(u64),
    #[error(
        "could not reach the cluster within {0} s; run `muster-agent doctor` to find the cause. The code was \
         neither used nor stored, so enter it again"
    )]
    NotSent(u64),
    #[error("the state directory is read-only, so an activation cannot be stored; the code was not used")]
    ReadOnly,
    #[error(transparent)]
    Agent(AgentError),
    #[error(transparent)]
    Control(#[from] ControlError),
}

/// Redeems `code` within `time_limit`.
pub async fn activate(
    config: &Config,
    code: Zeroizing<String>,
    time_limit: Duration,
) -> Result<ActivationOutcome, ActivateError> {
    // The check character finds a typing mistake here, before anything is sent.
    let parsed: ActivationCode =
        code.parse().map_err(|error: events::license::CodeError| ActivateError::Code(error.to_string()))?;
    let code = Zeroizing::new(parsed.to_string());
    if !control::is_listening(&config.state_dir) {
        boot::await_hardware(config, |_| ()).await;
    }
    let until = Instant::now() + STARTS_WITHIN.min(time_limit);
    loop {
        let error = match Agent::boot(config).await {
            Ok(agent) => return redeem_within(agent, parsed, time_limit).await,
            Err(error) => error,
        };
        // A running agent has its lock and its state already, so this command must create no files.
        if !matches!(error, AgentError::Owner(_) | AgentError::Lock(LockError::Held(_))) {
            return Err(ActivateError::Agent(error));
        }
        if control::is_listening(&config.state_dir) {
            return Ok(control::hand_over(&config.state_dir, &code, time_limit).await?);
        }
        if is_read_only(&config.state_dir) {
            return Err(ActivateError::ReadOnly);
        }
        // A starting agent takes its lock shortly before it listens.
        if matches!(error, AgentError::Owner(_)) && !InstanceLock::is_held(&config.state_dir)
            || Instant::now() >= until
        {
            return Err(ActivateError::Agent(error));
        }
        sleep(POLL_INTERVAL).await;
    }
}

async fn redeem_within(
    mut agent: Agent,
    code: ActivationCode,
    time_limit: Duration,
) -> Result<ActivationOutcome, ActivateError> {
    let Ok(outcome) = tokio::time::timeout(time_limit, redeem(&mut agent, code)).await else {
        return Err(match agent.machine().pending_code() {
            Some(PendingCode::OnFlash) => ActivateError::NoAnswer(time_limit.as_secs()),
            Some(PendingCode::InMemory) | None => ActivateError::NotSent(time_limit.as_secs()),
        });
    };
    let outcome = outcome.map_err(ActivateError::Agent)?;
    agent.stop().await.map_err(ActivateError::Agent)?;
    Ok(outcome)
}

async fn redeem(agent: &mut Agent, code: ActivationCode) -> Result<ActivationOutcome, AgentError> {
    // Startup events are unrelated to this activation code.
    drop(agent.start().await?);
    let mut told = agent.command(Command::Activate(code)).await?;
    loop {
        if let Some(outcome) = told.iter().find_map(outcome_of) {
            return Ok(outcome);
        }
        agent.wait().await?;
        agent.require_storage()?;
        told = agent.settle().await?;
    }
}
