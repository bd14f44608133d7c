//! Warnings and prompts.

use std::io::Write as _;

/// Prints one line to stderr. If that fails, for example on a full disk, the command continues. `eprintln!` would
/// panic, and so change the exit code.
pub fn say(text: &str) {
    let _ = (&fileio::log_output::STDERR).write_all(format!("{text}\n").as_bytes());
}
