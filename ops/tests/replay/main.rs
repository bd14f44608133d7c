//! Tests the history commands by running the real binary on logs from the real log writer.

#![allow(clippy::unwrap_used, reason = "a story that meets an error has failed")]

mod archive;
mod author;
mod back_test;
mod bad_input;
mod checkpoint_keys;
mod diff;
mod evidence;
mod explain;
mod export;
mod golden;
mod golden_flags;
mod judged;
mod keys;
mod log_commands;
mod make;
mod moments;
mod progress;
mod rule_cases;
mod starting_points;
mod story;
mod subjects;
mod unknown_kinds;
mod what_if;

use std::path::Path;
use std::process::{Command, Output};

/// The result of running a command.
struct Ran {
    code: i32,
    stdout: String,
    stderr: String,
}

/// A command for the binary, without the environment variables that it would read.
fn command(arguments: &[&str]) -> Command {
    let program = if arguments.first() == Some(&"make-log") { "muster-lab" } else { "muster" };
    let mut command = Command::new(tests_lab::built(program));
    command.args(arguments).env_remove("MUSTER_CONTEXT").env_remove("MUSTER_NODE_CONFIG");
    command
}

fn muster(arguments: &[&str]) -> Ran {
    let Output { status, stdout, stderr } = command(arguments).output().unwrap();
    let text = |bytes| String::from_utf8(bytes).unwrap();
    Ran { code: status.code().unwrap_or(-1), stdout: text(stdout), stderr: text(stderr) }
}

/// Runs a command that must succeed, and returns its JSON output.
#[track_caller]
fn muster_json(arguments: &[&str]) -> serde_json::Value {
    let mut with_json = arguments.to_vec();
    with_json.push("--json");
    let ran = muster(&with_json);
    assert_eq!(ran.code, 0, "{arguments:?}\n{}\n{}", ran.stdout, ran.stderr);
    serde_json::from_str(&ran.stdout).unwrap_or_else(|error| panic!("{arguments:?}: {error}\n{}", ran.stdout))
}

fn path(path: &Path) -> &str {
    path.to_str().unwrap()
}
