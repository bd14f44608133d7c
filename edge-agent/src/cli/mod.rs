//! Implements the subcommands. Results go to stdout, and logs to stderr.

mod access_token;
mod args;
mod exit;
mod hardware_key;
mod license;
mod log;
mod output;
mod proxy;
mod site;
mod status;
mod update;

use crate::doctor::{self, Level};
use crate::shell::activate::{ActivateError, activate};
use crate::shell::agent::AgentError;
use crate::shell::boot;
use crate::shell::config::Config;
use crate::shell::control::{ActivationOutcome, ControlError};
use crate::shell::lock::LockError;
use crate::shell::run::{RunError, run};
use args::{AccessTokenArgs, ActivateArgs, Args, DoctorArgs, Verb};
use clap::{CommandFactory, Parser};
use events::text::is_blank;
use events::vocabulary::rejection::RejectionReason;
use exit::Failure;
use fileio::log_output;
use fileio::text_file::{read_from, read_text};
use output::Output;
use std::io::{BufRead, IsTerminal, Write};
use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;
use zeroize::Zeroizing;

/// The command-line definition, for generating man pages and completions.
#[must_use]
pub fn command() -> clap::Command {
    Args::command()
}

/// Parses the command line, runs the command, and returns the documented exit code.
pub fn main() -> ExitCode {
    let args = Args::parse();
    log::start();
    if matches!(
        &args.verb,
        Verb::Run | Verb::Proxy(_) | Verb::AccessToken(AccessTokenArgs { watch: true, .. })
    ) {
        log::queue_output();
    }
    let code = match dispatch(&args) {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => {
            // `eprintln!` panics if stderr cannot be written, and the exit code would then be the panic's.
            let _ = (&log_output::STDERR).write_all(format!("muster-agent: {failure}\n").as_bytes());
            ExitCode::from(failure.code)
        }
    };
    log_output::flush();
    code
}

fn dispatch(args: &Args) -> Result<(), Failure> {
    let output = Output::new(args.json);
    let config = || Config::load(&args.config).map_err(|error| Failure::new(exit::USAGE, error));
    match &args.verb {
        Verb::Run => block_on(run_until_stopped(&config()?, output)),
        Verb::BootCheck => boot_check(&config()?, output),
        Verb::Activate(wanted) => block_on(redeem(&config()?, wanted, output)),
        Verb::Status(wanted) => status::show(&config()?, wanted, output),
        Verb::Update(wanted) => match (&wanted.offer, &wanted.verify) {
            (None, None) => update::show(&config()?, output),
            (None, Some(file)) => update::verify(&config()?, file, output),
            (Some(file), _) => block_on(update::install(&config()?, file, output)),
        },
        Verb::Doctor(wanted) => block_on(examine(&args.config, wanted, output)),
        Verb::AccessToken(wanted) => access_token::run(wanted, &args.config, output),
        Verb::Proxy(wanted) => proxy::run(wanted, &args.config, output),
        Verb::HardwareKey(wanted) => block_on(hardware_key::run(wanted, &args.config, output)),
        Verb::License(wanted) => license::show(wanted, &args.config, output),
    }
}

/// One thread is enough for one terminal.
fn block_on(work: impl Future<Output = Result<(), Failure>>) -> Result<(), Failure> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.map_err(|error| Failure::new(exit::FAILED, error))?.block_on(work)
}

async fn run_until_stopped(config: &Config, output: Output) -> Result<(), Failure> {
    run(config, |event| output.event(event)).await.map_err(|error| match error {
        RunError::Agent(error) => agent_failure(error),
        other => Failure::new(exit::FAILED, other),
    })
}

fn boot_check(config: &Config, output: Output) -> Result<(), Failure> {
    let check = boot::check(config).map_err(|error| Failure::new(exit::USAGE, error))?;
    let report = check.report();
    output.answer(&report, || report.to_string());
    match check.is_full() {
        true => Ok(()),
        false => Err(Failure::new(exit::RESTRICTED, "boot check: restricted, software update only")),
    }
}

async fn redeem(config: &Config, wanted: &ActivateArgs, output: Output) -> Result<(), Failure> {
    let (code, license) = (read_code(wanted)?, status::stored_license(config));
    let outcome =
        activate(config, code, Duration::from_secs(wanted.timeout)).await.map_err(|error| match error {
            ActivateError::Code(_) => Failure::new(exit::USAGE, error),
            ActivateError::NoAnswer(_)
            | ActivateError::NotSent(_)
            | ActivateError::Control(ControlError::NoAnswer | ControlError::Dropped) => {
                Failure::new(exit::UNREACHABLE, error)
            }
            ActivateError::Agent(error) => agent_failure(error),
            ActivateError::Control(_) | ActivateError::ReadOnly => Failure::new(exit::FAILED, error),
        })?;
    output.answer(&outcome, || match &outcome {
        ActivationOutcome::Granted { epoch } => match license {
            Some(license) if status::stored_license(config) == Some(license) => format!(
                "activated, epoch {epoch}\nthis terminal keeps the license {license}; if the code was a top-up, its time was added"
            ),
            _ if status::stored_license(config).is_none() => format!(
                "activated, epoch {epoch}\nthe code was accepted, but this terminal has no license token; run `muster-agent status` for the reason"
            ),
            _ => format!("activated, epoch {epoch}"),
        },
        ActivationOutcome::Refused { reason } => format!("refused: {reason}"),
    });
    match outcome {
        ActivationOutcome::Granted { .. } => Ok(()),
        ActivationOutcome::Refused { reason } if reason == RejectionReason::CodeRefused.as_str() => {
            // The cluster returns the same error for every cause, to prevent code enumeration.
            let why = "the code is unknown, void or already used (a top-up code can be used only once), or it is \
                       not a top-up code and this terminal already has a license. While the license is on hold, \
                       a code stays unused: pay the open invoice, or contact support";
            Err(Failure::new(exit::REFUSED, format!("{reason}: {why}")))
        }
        ActivationOutcome::Refused { reason } => Err(Failure::new(exit::REFUSED, reason)),
    }
}

async fn examine(config_file: &Path, wanted: &DoctorArgs, output: Output) -> Result<(), Failure> {
    let report = doctor::examine(config_file, wanted.newest_cluster.as_deref()).await;
    output.answer(&report, || report.to_string());
    match report.count(Level::Problem) {
        0 => Ok(()),
        _ => Err(Failure::new(exit::PROBLEM, "doctor found a problem; follow the advice above")),
    }
}

/// Every process on the terminal can read a code on the command line, but not one from standard input or a file.
fn read_code(wanted: &ActivateArgs) -> Result<Zeroizing<String>, Failure> {
    if let Some(code) = wanted.typed() {
        return Ok(code);
    }
    let (read, place) = match &wanted.code_file {
        Some(file) => (read_text(file), format!("`{}`", file.display())),
        None => (read_input(), "standard input".to_owned()),
    };
    match read {
        Ok(code) if code.chars().all(is_blank) => {
            Err(Failure::new(exit::USAGE, format!("there is no activation code in {place}")))
        }
        Ok(code) => Ok(code),
        Err(error) => {
            let why = format!("cannot read the activation code from {place}: {error}");
            Err(Failure::new(exit::USAGE, why))
        }
    }
}

/// Reads all of standard input, or one line if it is interactive.
fn read_input() -> std::io::Result<Zeroizing<String>> {
    let mut input = std::io::stdin().lock();
    if !input.is_terminal() {
        return read_from(input);
    }
    let _ = write!(std::io::stderr(), "activation code: ");
    let mut line = Zeroizing::new(String::with_capacity(4_096));
    input.read_line(&mut line)?;
    Ok(line)
}

fn agent_failure(error: AgentError) -> Failure {
    let code = match &error {
        AgentError::Boot(_) => exit::USAGE,
        AgentError::Owner(_) => exit::REFUSED,
        AgentError::Lock(LockError::Held(_)) => exit::LOCKED,
        AgentError::Lock(_)
        | AgentError::StateFile(_)
        | AgentError::Bus(_)
        | AgentError::SaveUnfinished
        | AgentError::StateDir { .. } => exit::FAILED,
    };
    Failure::new(code, error)
}
