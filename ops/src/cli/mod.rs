//! The command line: a noun, then a verb, with one file per noun. Every command accepts `--json`.

mod access;
mod adoption;
mod answer;
mod authorizer;
mod back_test;
mod back_test_text;
mod birth;
mod case;
mod case_text;
mod cluster;
mod code;
mod code_input;
mod confirmation;
mod console;
mod dev;
mod device;
mod device_text;
mod enrol;
mod evidence;
mod find;
mod flag;
mod fleet;
mod interrupt;
mod keys;
mod large_change;
mod license;
mod link;
mod lists;
mod log;
mod log_files;
mod lot;
mod manifest;
mod manual;
mod member;
mod moments;
mod naming;
mod node;
mod operation;
mod parsing;
mod policy;
mod progress;
mod redteam;
mod replay;
mod rule_files;
mod scenario;
mod short_ids;
mod simulate;
mod source;
mod station;
mod time_text;
mod token;
mod top;
mod update;
mod value_parsers;
mod webhook;

use answer::fields;
use anyhow::Result;
use clap::{Args, CommandFactory, Parser, Subcommand};
use control::api::Api;
use control::context::Context;
use control::exit;
use control::exit::usage;
use control::output::{Format, name_of, say};
use control::times;
use control::times::now;
use control::unknown_kinds::AnyRefusal;
use events::time::Timestamp;
use provisioning::ceremony::FACTORY_PUBLIC_FILE;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

/// Decides which terminals pass muster: factory, activation, heartbeats, detection and reaction over one log.
#[derive(Parser)]
#[command(
    name = "muster",
    version,
    max_term_width = 110,
    arg_required_else_help = true,
    after_help = "EXIT CODES\n  \
        0  success\n  \
        1  failure\n  \
        2  wrong flags or a wrong file\n  \
        3  no node could be reached, or none can decide now\n  \
        4  the cluster understood and refused\n  \
        5  a check ran and failed\n  \
        6  a node's disk failed, or has damage that a restart cannot repair: look at it before you start the node again\n  \
        7  a node found its log damaged: start it again, it repairs it from its peers\n  \
        130  ended by Ctrl-C or SIGTERM before it was done\n\n\
        START\n  \
        muster dev                  a whole cluster with terminals on this machine\n  \
        muster cluster init --help  a cluster of your own"
)]
struct Cli {
    #[command(flatten)]
    global: Global,
    // Before the command, which takes its flags out.
    #[command(flatten)]
    confirmation: confirmation::ConfirmationFlags,
    #[command(subcommand)]
    command: Command,
}

/// Flags of every command.
#[derive(Args, Clone)]
pub(crate) struct Global {
    /// Answer with one JSON document instead of text for people
    #[arg(long, global = true)]
    json: bool,
    /// The context file of the cluster, which `cluster init` or `dev` wrote [default: .dev/context.json]
    #[arg(long, global = true, value_name = "FILE", env = "MUSTER_CONTEXT")]
    context: Option<PathBuf>,
}

/// Who does it, and why.
#[derive(Args, Clone)]
pub(crate) struct Signature {
    /// Why; the log keeps it
    #[arg(long, value_name = "TEXT")]
    reason: String,
    /// Who does it; the log keeps it
    #[arg(long, value_name = "NAME", env = "USER", default_value = "operator")]
    by: String,
}

impl Global {
    pub(crate) fn format(&self) -> Format {
        if self.json { Format::Json } else { Format::Human }
    }

    pub(crate) fn context(&self) -> Result<Context> {
        Context::load(self.context.as_deref())
    }

    pub(crate) fn api(&self) -> Result<Api> {
        let context = self.context()?;
        context.client.iter().for_each(enrol::warn_before_end);
        Api::of(&context)
    }

    /// A command for the same cluster, as a person can paste it into a shell.
    fn command(&self, words: &[&str]) -> String {
        let context = self.context.as_ref().map(|file| file.to_string_lossy());
        let context = context.iter().flat_map(|file| ["--context", file.as_ref()]);
        format!(
            "muster {}",
            words
                .iter()
                .copied()
                .chain(context)
                .map(control::output::shell_word)
                .collect::<Vec<_>>()
                .join(" ")
        )
    }
}

/// The file with the factory's public key: the given one, or that of the context's factory.
fn factory_public(global: &Global, named: Option<PathBuf>) -> Result<PathBuf> {
    let missing = "the context has no factory; give --factory-key with its `factory.pub`";
    let of_context =
        || Ok(global.context()?.factory.ok_or_else(|| usage(missing))?.join(FACTORY_PUBLIC_FILE));
    named.map_or_else(of_context, Ok)
}

/// The factory's directory: the given one, or the one in the context.
fn factory_dir(global: &Global, named: Option<PathBuf>) -> Result<PathBuf> {
    let missing = "the context has no factory; give --factory DIR (`muster keys create` makes one)";
    named.map_or_else(|| global.context()?.factory.ok_or_else(|| usage(missing)), Ok)
}

/// The cluster's keyring: the given one, or the one in the context.
fn keyring_path(global: &Global, named: Option<PathBuf>) -> Result<PathBuf> {
    let missing = "the context has no keyring; give --keyring FILE (the nodes have it)";
    named.map_or_else(|| global.context()?.keyring.ok_or_else(|| usage(missing)), Ok)
}

/// The end from `--until`.
fn until(text: &str, far_off: bool) -> Result<Timestamp> {
    times::end(text, now(), far_off).map_err(|why| usage(format!("--until: {why}")))
}

/// Reads a number in `unit`, or a span with its own unit, as seconds.
fn span(unit: times::Unit) -> impl Fn(&str) -> Result<u64, String> + Clone {
    move |text| fitted(times::span(text, unit))
}

/// Reads a number of seconds, or a span with its own unit.
fn seconds<T: TryFrom<u64>>(text: &str) -> Result<T, String> {
    fitted(times::span(text, times::Unit::Seconds))
}

/// Reads a number of milliseconds, or a span with its own unit.
fn millis<T: TryFrom<u64>>(text: &str) -> Result<T, String> {
    fitted(events::span::count(text, times::Unit::Millis, times::Unit::Millis))
}

fn fitted<T: TryFrom<u64>>(count: Result<u64, events::span::SpanError>) -> Result<T, String> {
    T::try_from(count.map_err(|why| why.to_string())?).map_err(|_| "this time span is too long".to_owned())
}

#[derive(Subcommand)]
enum Command {
    Node(node::NodeArguments),
    Authorizer(authorizer::AuthorizerArguments),
    /// Create the files of a new cluster; show the state of a running one
    #[command(subcommand)]
    Cluster(cluster::ClusterCommand),
    /// The cluster's members: list, add, remove
    #[command(subcommand)]
    Member(member::MemberCommand),
    /// People and programs: who did what, and whose login is revoked
    #[command(subcommand)]
    Access(access::AccessCommand),
    /// The factory's keys
    #[command(subcommand)]
    Keys(keys::KeysCommand),
    /// Production batches of devices
    #[command(subcommand)]
    Lot(lot::LotCommand),
    /// A provisioning station on a factory line; works offline
    #[command(subcommand)]
    Station(station::StationCommand),
    /// Import the units that a station burned
    #[command(subcommand)]
    Manifest(manifest::ManifestCommand),
    /// Activation codes
    #[command(subcommand)]
    Code(code::CodeCommand),
    /// Licenses: show, transfer, renew, suspend, reissue
    #[command(subcommand)]
    License(license::LicenseCommand),
    /// Devices: list, explain, restrict, reinstate, revoke
    #[command(subcommand)]
    Device(device::DeviceCommand),
    Find(find::FindArguments),
    /// Findings of attacks, with their evidence
    #[command(subcommand)]
    Flag(flag::FlagCommand),
    /// Policies, which decide how muster reacts to findings: show, check, adopt
    #[command(subcommand)]
    Policy(policy::PolicyCommand),
    /// Cases of restricted devices: find by the number on the screen, and decide
    #[command(subcommand)]
    Case(case::CaseCommand),
    /// Orders of policies and people, and their results; `muster device` gives orders
    #[command(subcommand)]
    Operation(operation::OperationCommand),
    /// Changes that hit many terminals: list, confirm as the second person, undo
    #[command(subcommand)]
    LargeChange(large_change::LargeChangeCommand),
    /// Detection rules: show, test on history, adopt
    #[command(subcommand)]
    Scenario(scenario::ScenarioCommand),
    /// NATS sources: who may connect, and with which rights
    #[command(subcommand)]
    Source(source::SourceCommand),
    /// Software update: signed offers and their rollouts
    #[command(subcommand)]
    Update(update::UpdateCommand),
    /// Webhooks: create signing secrets, test receivers
    #[command(subcommand)]
    Webhook(webhook::WebhookCommand),
    Top(top::TopArguments),
    Console(console::ConsoleArguments),
    Fleet(fleet::FleetArguments),
    /// The log on a node's disk, read-only
    #[command(subcommand)]
    Log(log::LogCommand),
    Replay(replay::ReplayArguments),
    Dev(dev::DevArguments),
    /// Test muster's detection with simulated attacks, on a separate local cluster
    #[command(subcommand)]
    Redteam(redteam::RedteamCommand),
    Simulate(simulate::SimulateArguments),
    Link(link::LinkArguments),
    Manual(manual::ManualArguments),
}

pub use node::HEALTH_WITHIN;

/// The longest time that the end of the program waits for unfinished tasks, such as a node that still reads its log.
const ABANDONED_WITHIN: Duration = Duration::from_secs(2);

/// All commands with their flags.
#[must_use]
pub fn command() -> clap::Command {
    Cli::command()
}

/// Parses the command line, runs the command, and turns an error into a message and an exit code.
pub fn run() -> ExitCode {
    let Cli { global, confirmation, command } = parsing::parse(std::env::args_os());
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
    for part in control::unknown_kinds::left_out().values() {
        say(&format!("muster: {part}. What has this kind was left out; upgrade this program"));
    }
    let Err(error) = done else { return ExitCode::SUCCESS };
    let code = exit::code_of(&error);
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
        Command::Node(arguments) => node::run(&global, arguments).await,
        Command::Authorizer(arguments) => authorizer::run(&global, arguments).await,
        Command::Cluster(command) => cluster::run(&global, command).await,
        Command::Member(command) => member::run(&global, command).await,
        Command::Access(command) => access::run(&global, command).await,
        Command::Keys(command) => keys::run(&global, command).await,
        Command::Lot(command) => lot::run(&global, command).await,
        Command::Station(command) => station::run(&global, command).await,
        Command::Manifest(command) => manifest::run(&global, command).await,
        Command::Code(command) => code::run(&global, command).await,
        Command::License(command) => license::run(&global, command).await,
        Command::Device(command) => device::run(&global, command).await,
        Command::Find(arguments) => find::run(&global, arguments).await,
        Command::Flag(command) => flag::run(&global, command).await,
        Command::Policy(command) => policy::run(&global, command).await,
        Command::Case(command) => case::run(&global, command).await,
        Command::Operation(command) => operation::run(&global, command).await,
        Command::LargeChange(command) => large_change::run(&global, command).await,
        Command::Source(command) => source::run(&global, command).await,
        Command::Scenario(command) => scenario::run(&global, command).await,
        Command::Update(command) => update::run(&global, command).await,
        Command::Webhook(command) => webhook::run(&global, command).await,
        Command::Console(arguments) => console::run(&global, arguments).await,
        Command::Top(arguments) => top::run(&global, arguments).await,
        Command::Fleet(arguments) => fleet::run(&global, arguments).await,
        Command::Log(command) => log::run(&global, command).await,
        Command::Replay(arguments) => replay::run(&global, arguments),
        Command::Dev(arguments) => dev::run(&global, arguments).await,
        Command::Redteam(command) => redteam::run(&global, command).await,
        Command::Simulate(arguments) => simulate::run(&global, &arguments).await,
        Command::Link(arguments) => link::run(&global, arguments).await,
        Command::Manual(arguments) => manual::run(&global, &arguments, self::command()),
    }
}
