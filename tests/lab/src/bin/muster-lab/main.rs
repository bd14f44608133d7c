//! `muster-lab`: attacks, generated logs and delayed links, for testing muster itself.

mod link;
mod make_log;
mod redteam;

use clap::{Parser, Subcommand};
use nodes_client::{exit, stderr};
use ops_present::output::Format;
use std::process::ExitCode;

/// Tools for testing muster itself
#[derive(Parser)]
#[command(name = "muster-lab", version)]
struct Cli {
    /// Print the result as JSON
    #[arg(long, global = true)]
    json: bool,
    #[command(subcommand)]
    tool: Tool,
}

#[derive(Subcommand)]
enum Tool {
    /// Test muster's detection with simulated attacks, on a separate local cluster
    #[command(subcommand)]
    Redteam(redteam::RedteamCommand),
    Link(link::LinkArguments),
    MakeLog(make_log::MakeArguments),
}

#[tokio::main]
async fn main() -> ExitCode {
    let Cli { json, tool } = Cli::parse();
    let format = if json { Format::Json } else { Format::Human };
    let done = match tool {
        Tool::Redteam(command) => redteam::run(format, command).await,
        Tool::Link(arguments) => link::run(arguments).await,
        Tool::MakeLog(arguments) => make_log::run(format, arguments),
    };
    let Err(error) = done else { return ExitCode::SUCCESS };
    stderr::say(&format!("muster-lab: {}", exit::in_words(&error)));
    ExitCode::from(u8::try_from(ops_present::exit_code::code_of(&error)).unwrap_or(1))
}
