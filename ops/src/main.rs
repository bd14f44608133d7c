//! The `muster` binary.

use std::path::PathBuf;
use std::process::ExitCode;

fn main() -> ExitCode {
    // `muster dev` starts its agents through a link with this name if `muster-agent` is not installed.
    let called_as = PathBuf::from(std::env::args_os().next().unwrap_or_default());
    if called_as.ends_with("muster-agent") { edge_agent::cli::main() } else { ops::cli::run() }
}
