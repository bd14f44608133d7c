//! The command line: a noun, then a verb. This module parses it and dispatches to `commands`. Every command accepts
//! `--json`.

mod commands;
mod help;
mod parsing;
mod shared;
mod spellings;
mod suggestions;
#[cfg(test)]
mod tests;
mod tips;

use anyhow::Result;
use clap::{CommandFactory, Parser, Subcommand};
use commands::backup::BackupCommand;
use commands::{
    access, approval, audit, authorizer, backup, bulk_change, case, cluster, code, console, customer, dev,
    device, find, flag, keys, license, log, lot, manifest, manual, member, node, operation, plan, policy,
    replay, retention, rollout, rule, source, station, status, token, webhook,
};
use nodes_client::exit;
use nodes_client::stderr::say;
use nodes_client::unknown_kinds::AnyRefusal;
use ops_present::output::name_of;
use shared::answer::fields;
use shared::confirmation;
use shared::options::Global;
use std::process::ExitCode;
use std::time::Duration;

/// Protect a paid service from pirated, compromised and simulated terminals
#[derive(Parser)]
#[command(
    name = "muster",
    version,
    max_term_width = help::WIDTH_MAX,
    arg_required_else_help = true,
    after_help = "EXIT CODES\n  \
        0  success\n  \
        1  failure\n  \
        2  invalid arguments or an invalid input file\n  \
        3  no node is reachable, or the cluster cannot process requests now\n  \
        4  the cluster rejected the request\n  \
        5  a check ran and failed\n  \
        6  disk failure, or corruption that a restart cannot repair; inspect the disk before restarting\n  \
        7  the node's log is corrupt; restart the node to repair the log from its peers\n  \
        130  interrupted by Ctrl-C or SIGTERM\n\n\
        START\n  \
        muster dev                  run a local cluster with simulated terminals\n  \
        muster cluster init --help  set up your own cluster"
)]
struct Cli {
    #[command(flatten)]
    global: Global,
    // Must precede `command`, because parsing the subcommand removes its flags from the matches.
    #[command(flatten)]
    confirmation: confirmation::ConfirmationFlags,
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    Status(status::StatusArguments),
    /// Take and restore backups, and replace a lost cluster
    #[command(subcommand)]
    Backup(backup::BackupCommand),
    /// List, approve and reject everything that waits for approval
    #[command(subcommand)]
    Approval(approval::ApprovalCommand),
    Node(node::NodeArguments),
    Authorizer(authorizer::AuthorizerArguments),
    /// Create and maintain a cluster
    #[command(subcommand)]
    Cluster(ClusterVerb),
    /// List, add and remove cluster members
    #[command(subcommand)]
    Member(member::MemberCommand),
    /// Expire old history, and place legal holds
    #[command(subcommand)]
    Retention(retention::RetentionCommand),
    /// Show permissions, and revoke or restore logins
    #[command(subcommand)]
    Access(access::AccessCommand),
    /// Manage API tokens and client certificates
    #[command(subcommand)]
    Token(token::TokenCommand),
    Audit(audit::AuditArguments),
    /// Create and manage cryptographic keys
    #[command(subcommand)]
    Keys(keys::KeysCommand),
    /// Manage lots (production batches of devices)
    #[command(subcommand)]
    Lot(lot::LotCommand),
    /// Run a provisioning station on a factory line; works offline
    #[command(subcommand)]
    Station(station::StationCommand),
    /// Import the units that a station provisioned
    #[command(subcommand)]
    Manifest(manifest::ManifestCommand),
    /// Issue, look up and void activation codes
    #[command(subcommand)]
    Code(code::CodeCommand),
    /// Create and import licenses, and manage their payments, holds and devices
    #[command(subcommand)]
    License(license::LicenseCommand),
    /// List and define the plans that licenses and codes grant
    #[command(subcommand)]
    Plan(plan::PlanCommand),
    /// List, explain, restrict, reinstate and revoke devices
    #[command(subcommand)]
    Device(device::DeviceCommand),
    /// Erase a customer's personal data
    #[command(subcommand)]
    Customer(customer::CustomerCommand),
    Find(find::FindArguments),
    /// Review flags (detected attacks) and their evidence
    #[command(subcommand)]
    Flag(flag::FlagCommand),
    /// Show, check and adopt policies (automated responses to flags)
    #[command(subcommand)]
    Policy(policy::PolicyCommand),
    /// Look up a restriction by the case number on the terminal's screen, and decide the case
    #[command(subcommand)]
    Case(case::CaseCommand),
    /// Track commands sent to terminals, and control the circuit breaker
    #[command(subcommand)]
    Operation(operation::OperationCommand),
    /// Review and undo bulk changes that affect many terminals
    #[command(subcommand)]
    BulkChange(bulk_change::BulkChangeCommand),
    /// Show, back-test and adopt detection rules
    #[command(subcommand)]
    Rule(rule::RuleCommand),
    /// Configure NATS servers, and ban NATS users (sources)
    #[command(subcommand)]
    Source(source::SourceCommand),
    /// Sign software updates and manage their rollouts
    #[command(subcommand)]
    Rollout(rollout::RolloutCommand),
    /// Create webhook signing secrets and test receivers
    #[command(subcommand)]
    Webhook(webhook::WebhookCommand),
    Console(console::ConsoleArguments),
    /// Inspect and verify the log on a node's disk
    #[command(subcommand)]
    Log(log::LogCommand),
    Replay(replay::ReplayArguments),
    Dev(dev::DevArguments),
    Manual(manual::ManualArguments),
}

pub use ops_install::host::node_health::HEALTH_WITHIN;

/// `cluster` also offers `status` and two verbs of `backup`, which both build on it.
#[derive(Subcommand)]
enum ClusterVerb {
    #[command(flatten)]
    Own(Box<cluster::ClusterCommand>),
    Status(status::StatusArguments),
    Backup(Box<backup::create::BackupArguments>),
    Restore(Box<backup::restore::RestoreArguments>),
}

/// How long the process waits at exit for unfinished tasks, such as a node that is still reading its log.
const ABANDONED_WITHIN: Duration = Duration::from_secs(2);

/// All commands with their flags.
#[must_use]
pub fn command() -> clap::Command {
    help::with_groups(help::with_examples(Cli::command()))
}

/// Parses the command line, runs the command, and turns an error into a message and an exit code.
pub fn run() -> ExitCode {
    ops_present::output::fit_tables_to_terminal();
    let code = run_command();
    fileio::log_output::flush();
    code
}

fn run_command() -> ExitCode {
    let Cli { global, confirmation, command } = parsing::parse(self::command, std::env::args_os());
    let done = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()
        .map_err(anyhow::Error::from)
        .and_then(|runtime| {
            let done =
                runtime.block_on(confirmation.run(&global, Box::pin(dispatch(global.clone(), command))));
            runtime.shutdown_timeout(ABANDONED_WITHIN);
            done
        });
    for part in nodes_client::unknown_kinds::left_out().values() {
        say(&format!("muster: {part}. Items of this kind are not shown; upgrade muster to see them"));
    }
    let Err(error) = done else { return ExitCode::SUCCESS };
    let code = ops_present::exit_code::code_of(&error);
    if !global.json {
        say(&format!("muster: {}", exit::in_words(&error)));
    } else if !exit::is_answered(&error) {
        let refusal = exit::refusal_of(&error).map(|known| name_of(&known));
        let refusal = refusal.or_else(|| Some(error.downcast_ref::<AnyRefusal>()?.code.clone()));
        let _ = global
            .answer(fields! { ok: false, error: exit::in_words(&error), exit_code: code, code: refusal }, "");
    }
    ExitCode::from(u8::try_from(code).unwrap_or(1))
}

async fn dispatch(global: Global, command: Command) -> Result<()> {
    match command {
        Command::Status(arguments) | Command::Cluster(ClusterVerb::Status(arguments)) => {
            status::run(&global, arguments).await
        }
        Command::Backup(command) => backup::run(&global, command).await,
        Command::Approval(command) => approval::run(&global, command).await,
        Command::Node(arguments) => node::run(&global, arguments).await,
        Command::Authorizer(arguments) => authorizer::run(&global, arguments).await,
        Command::Cluster(ClusterVerb::Own(command)) => cluster::run(&global, *command).await,
        Command::Cluster(ClusterVerb::Backup(arguments)) => {
            backup::run(&global, BackupCommand::Create(*arguments)).await
        }
        Command::Cluster(ClusterVerb::Restore(arguments)) => {
            backup::run(&global, BackupCommand::Restore(*arguments)).await
        }
        Command::Member(command) => member::run(&global, command).await,
        Command::Retention(command) => retention::run(&global, command).await,
        Command::Customer(command) => customer::run(&global, command).await,
        Command::Access(command) => access::run(&global, command).await,
        Command::Token(command) => token::run(&global, command).await,
        Command::Audit(arguments) => audit::run(&global, arguments).await,
        Command::Keys(command) => keys::run(&global, command).await,
        Command::Lot(command) => lot::run(&global, command).await,
        Command::Station(command) => station::run(&global, command).await,
        Command::Manifest(command) => manifest::run(&global, command).await,
        Command::Code(command) => code::run(&global, command).await,
        Command::Plan(command) => plan::run(&global, command).await,
        Command::License(command) => license::run(&global, command).await,
        Command::Device(command) => device::run(&global, command).await,
        Command::Find(arguments) => find::run(&global, arguments).await,
        Command::Flag(command) => flag::run(&global, command).await,
        Command::Policy(command) => policy::run(&global, command).await,
        Command::Case(command) => case::run(&global, command).await,
        Command::Operation(command) => operation::run(&global, command).await,
        Command::BulkChange(command) => bulk_change::run(&global, command).await,
        Command::Source(command) => source::run(&global, command).await,
        Command::Rule(command) => rule::run(&global, command).await,
        Command::Rollout(command) => rollout::run(&global, command).await,
        Command::Webhook(command) => webhook::run(&global, command).await,
        Command::Console(arguments) => console::run(&global, arguments).await,
        Command::Log(command) => log::run(&global, command).await,
        Command::Replay(arguments) => replay::run(&global, arguments),
        Command::Dev(arguments) => dev::run(&global, arguments).await,
        Command::Manual(arguments) => manual::run(&global, &arguments, self::command()),
    }
}
