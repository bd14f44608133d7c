//! `muster-agent run`: boots, and runs until SIGTERM or SIGINT.

use super::agent::{Agent, AgentError};
use super::announcer::Announcer;
use super::apps::AppAnswers;
use super::boot;
use super::config::Config;
use super::control::{self, ActivationOutcome, CodeRequest, ControlError, ControlSocket, LoopRequest};
use super::lock::LockError;
use super::supervisor::Supervisor;
use super::token_requests::TokenRequests;
use crate::license::socket::{LicenseRequest, LicenseSocket};
use crate::machine::{AgentEvent, Command, SessionOrigin};
use crate::platform::boot_clock::{Instant, sleep, sleep_until_some};
use crate::update::{JournalError, UpdateEffect, Updater};
use events::license::{ActivationCode, LicenseRefusal};
use fileio::atomic_file::folder_of;
use std::fs;
use std::io::ErrorKind;
use std::os::unix::fs::PermissionsExt;
use std::time::Duration;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::oneshot;

#[derive(Debug, thiserror::Error)]
pub enum RunError {
    #[error(transparent)]
    Agent(#[from] AgentError),
    #[error(transparent)]
    Control(#[from] ControlError),

    #[error("cannot listen for signals: {0}")]
    Signals(std::io::Error),
}

/// The signals that trigger a graceful shutdown.
struct StopSignals {
    terminate: Signal,
    interrupt: Signal,
}

impl StopSignals {
    /// Safe to cancel.
    async fn wanted(&mut self) {
        tokio::select! {
            _ = self.terminate.recv() => {}
            _ = self.interrupt.recv() => {}
        }
    }
}

/// Why the agent stopped.
enum StopReason {
    Signal,
    /// Hardware that the boot check could not read can be read now. The agent must start again, because only a start runs
    /// the boot check.
    Recovered,
}

/// The startup time allowed in addition to waiting for hardware.
const START: Duration = Duration::from_mins(1);
const LOCK_AGAIN_AFTER: Duration = Duration::from_millis(200);
const UPDATES_AGAIN_AFTER: Duration = Duration::from_mins(1);
const LISTEN_AGAIN_AFTER: Duration = Duration::from_secs(2);

/// Runs until SIGTERM or SIGINT, and passes every event to `report`.
pub async fn run(config: &Config, mut report: impl FnMut(&AgentEvent)) -> Result<(), RunError> {
    let terminate = signal(SignalKind::terminate()).map_err(RunError::Signals)?;
    let interrupt = signal(SignalKind::interrupt()).map_err(RunError::Signals)?;
    // Ignore SIGHUP, which log rotation tools send. The handler stays installed after the listener is dropped.
    drop(signal(SignalKind::hangup()).map_err(RunError::Signals)?);
    let mut ending = StopSignals { terminate, interrupt };
    if let Err(why) = crate::update::time_zone() {
        tracing::warn!(why, "the time zone is unknown; update installation windows are interpreted in UTC");
    }
    let mut supervisor = Supervisor::from_environment();
    tokio::select! {
        () = boot::await_hardware(config, |timeout| supervisor.extend_start(timeout + START)) => {}
        () = ending.wanted() => return Ok(()),
    }
    while let StopReason::Recovered = live(config, &mut ending, &mut supervisor, &mut report).await? {
        tracing::info!("previously unreadable hardware is now readable; restarting the agent");
    }
    Ok(())
}

/// Boots and runs until the agent must stop or start again.
async fn live(
    config: &Config,
    ending: &mut StopSignals,
    supervisor: &mut Supervisor,
    report: &mut impl FnMut(&AgentEvent),
) -> Result<StopReason, RunError> {
    let mut agent = tokio::select! {
        agent = boot_when_free(config, supervisor) => agent?,
        () = ending.wanted() => return Ok(StopReason::Signal),
    };
    let mut told = agent.start().await?;
    let listening = (!agent.is_storage_frozen()).then(|| ControlSocket::listen(&config.state_dir));
    let mut control = match listening {
        // Unless its path is too long, the flash is the cause.
        Some(Err(ControlError::Io { source, .. })) if source.kind() != ErrorKind::InvalidInput => None,
        listening => listening.transpose()?,
    };
    make_folders(config);
    let mut licenses = listen_for_apps(config, &agent);
    let mut listen_again = tokio::time::interval(LISTEN_AGAIN_AFTER);
    let mut announcer = Announcer::open(config);
    let hardware = boot::wait_for_hardware(config, agent.boot_check().clone());
    tokio::pin!(hardware);
    let (mut waiting, mut apps) = (None, AppAnswers::default());
    let mut tokens = TokenRequests::default();
    let (mut updates, mut reopen_updates) = open_updates(config, &agent)?;
    announcer.standing(agent.standing());
    supervisor.ready();
    let over = loop {
        for event in told.drain(..) {
            report(&event);
            answer_waiting(&event, &mut waiting);
            apps.event(&event, agent.machine().license_ends());
            announcer.event(&event, &updates);
            updates.event(&event);
        }
        for answer in agent.take_update_answers() {
            updates.answered(answer);
        }

        tokens.answer_held(&agent);
        agent.tell_update_failure(updates.failure());
        // A hook may restart the terminal, so its cause must be durable.
        if !agent.is_saving() {
            announcer.standing(agent.standing());
            announcer.screen(agent.machine());
        }
        if control.is_none() && !agent.is_storage_frozen() && !agent.machine().has_storage_failed() {
            control = ControlSocket::listen(&config.state_dir).ok();
        }
        let lacks_socket = licenses.is_none() && config.license.is_used();
        tokio::select! {
            woken = agent.wait() => woken?,
            wanted = updates.next(), if reopen_updates.is_none() => match wanted {
                Ok(UpdateEffect::Ask(request)) => agent.ask_update(request),
                Ok(UpdateEffect::Report(report)) => agent.report_update(&report),
                Ok(UpdateEffect::Described(id, offer)) => announcer.offer(id, offer.as_deref()),
                Ok(UpdateEffect::Tell(event)) => told.push(AgentEvent::Update(event)),
                Err(error) => (updates, reopen_updates) = pause_updates(&error),
            },
            () = sleep_until_some(reopen_updates) => (updates, reopen_updates) = open_updates(config, &agent)?,
            () = sleep_until_some(tokens.deadline()) => {}
            () = supervisor.due() => supervisor.alive(),
            _ = listen_again.tick(), if lacks_socket => licenses = listen_for_apps(config, &agent),
            Some(asked) = next_question(&mut licenses) => {
                agent.detect_standby();
                match asked {
                    LicenseRequest::Token(request) => tokens.request(&mut agent, request),
                    LicenseRequest::KeyFailed => agent.handle_key_failure(),
                    LicenseRequest::State(answer) => {
                        let _gone = answer.send(Ok(apps.state(&agent)));
                    }
                    // The client was told that the agent is busy, so its code must have no effect.
                    LicenseRequest::Activate(_, answer) if answer.is_closed() => {}
                    LicenseRequest::Activate(_, answer) if agent.machine().has_storage_failed() => {
                        let _gone = answer.send(Err(LicenseRefusal::Unavailable));
                    }
                    LicenseRequest::Activate(_, answer) if !agent.machine().may_redeem() => {
                        let _gone = answer.send(Err(LicenseRefusal::Restricted));
                    }
                    LicenseRequest::Activate(code, answer) => {
                        waiting = None;
                        told = agent.command(Command::Activate(code)).await?;
                        let _gone = answer.send(Ok(apps.state(&agent)));
                    }
                }
            }
            Some(handed) = next_request(&mut control) => match handed {
                LoopRequest::Alive(answer) => {
                    let _gone = answer.send(());
                }
                LoopRequest::Network(answer) => {
                    let _gone = answer.send(agent.network());
                }
                LoopRequest::Code(code) => {
                    if let Some(command) = accept(code, &mut waiting) {
                        told = agent.command(command).await?;
                    }
                }
            },
            () = &mut hardware => break StopReason::Recovered,
            () = ending.wanted() => break StopReason::Signal,
        }
        told.extend(agent.settle().await?);
    };
    if let StopReason::Signal = over {
        supervisor.stopping();
    }
    agent.stop().await?;
    Ok(over)
}

/// Waits for a command such as `activate` to release the lock, but not for another running agent.
async fn boot_when_free(config: &Config, supervisor: &Supervisor) -> Result<Agent, AgentError> {
    loop {
        match Agent::boot(config).await {
            Err(error @ AgentError::Lock(LockError::Held(_)))
                if !control::is_listening(&config.state_dir) =>
            {
                tracing::info!(%error, "waiting for the lock");
                supervisor.extend_start(START);
                sleep(LOCK_AGAIN_AFTER).await;
            }
            booted => return booted,
        }
    }
}

/// Creates the directories for `standing_file` and the socket, such as `/run/muster`, unless a service manager has. If
/// one is still missing, the code that uses it reports the error.
fn make_folders(config: &Config) {
    let socket = config.license.is_used().then_some(&config.license.socket);
    for folder in config.standing_file.iter().chain(socket).map(|file| folder_of(file)) {
        let _ = fs::create_dir(folder)
            .and_then(|()| fs::set_permissions(folder, fs::Permissions::from_mode(0o755)));
    }
}

/// If the socket cannot be created, the terminal still sends heartbeats, applies commands and installs updates.
fn listen_for_apps(config: &Config, agent: &Agent) -> Option<LicenseSocket> {
    let listening = LicenseSocket::listen(&config.license, agent.key_device(), config.proxy_setting());
    listening
        .inspect_err(|error| tracing::error!(%error, "cannot serve requests from apps; retrying"))
        .ok()?
}

/// If the journal is unusable, also returns when to try again.
fn open_updates(config: &Config, agent: &Agent) -> Result<(Updater, Option<Instant>), RunError> {
    if agent.is_storage_frozen() {
        return Ok((Updater::idle(), Some(Instant::now() + LISTEN_AGAIN_AFTER)));
    }
    let identity = agent.update_identity(config)?;
    Ok(match Updater::open(&config.update, identity, &config.state_dir, agent.clock().clone()) {
        Ok(updates) => (updates, None),
        Err(error) => pause_updates(&error),
    })
}

fn pause_updates(error: &JournalError) -> (Updater, Option<Instant>) {
    tracing::error!(%error, "software updates are paused for a minute");
    (Updater::idle(), Some(Instant::now() + UPDATES_AGAIN_AFTER))
}

async fn next_question(licenses: &mut Option<LicenseSocket>) -> Option<LicenseRequest> {
    licenses.as_mut()?.next().await
}

async fn next_request(control: &mut Option<ControlSocket>) -> Option<LoopRequest> {
    control.as_mut()?.next().await
}

type PendingOutcome = Option<oneshot::Sender<ActivationOutcome>>;

/// Rejects an invalid code immediately. A new client replaces one that is still waiting.
fn accept(handed: CodeRequest, waiting: &mut PendingOutcome) -> Option<Command> {
    match handed.code.parse::<ActivationCode>() {
        Ok(code) => {
            *waiting = Some(handed.outcome);
            Some(Command::Activate(code))
        }
        Err(error) => {
            let _gone = handed.outcome.send(ActivationOutcome::Refused { reason: error.to_string() });
            None
        }
    }
}

fn answer_waiting(event: &AgentEvent, waiting: &mut PendingOutcome) {
    if let Some(outcome) = outcome_of(event)
        && let Some(caller) = waiting.take()
    {
        let _gone = caller.send(outcome);
    }
}

/// The result of an activation, if `event` has one.
pub(super) fn outcome_of(event: &AgentEvent) -> Option<ActivationOutcome> {
    match event {
        AgentEvent::Granted { epoch, origin: SessionOrigin::Activation, .. } => {
            Some(ActivationOutcome::Granted { epoch: *epoch })
        }
        AgentEvent::ActivationRefused { reason } => {
            Some(ActivationOutcome::Refused { reason: reason.to_string() })
        }
        AgentEvent::HardwareKeyRefused { cause } => Some(ActivationOutcome::Refused {
            reason: format!(
                "HARDWARE_KEY: the device is bound, and the request had {}; see `muster-agent doctor`. The code stays unused, \
                 and a running agent keeps trying it",
                cause.describe()
            ),
        }),
        AgentEvent::CommandRefused { why } => Some(ActivationOutcome::Refused { reason: (*why).to_owned() }),
        _ => None,
    }
}
