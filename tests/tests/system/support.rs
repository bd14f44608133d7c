//! Helpers that run the `muster` CLI.

use std::path::Path;
use std::process::{Command, Output};

/// The result of a command.
pub struct CommandOutput {
    pub code: i32,
    pub stdout: String,
    pub stderr: String,
}

/// Runs `muster` with these arguments in `dir`, without the caller's environment variables that it would read.
pub fn muster(dir: &Path, arguments: &[&str]) -> CommandOutput {
    let mut command = Command::new(tests::muster());
    command.args(arguments).current_dir(dir).env_remove("MUSTER_CONTEXT").env_remove("MUSTER_NODE_CONFIG");
    ran(command.output().unwrap())
}

/// As [`muster`], and it must succeed; returns its JSON.
pub fn muster_json(dir: &Path, arguments: &[&str]) -> serde_json::Value {
    let mut with_json = arguments.to_vec();
    with_json.push("--json");
    let ran = muster(dir, &with_json);
    assert_eq!(ran.code, 0, "{arguments:?}\n{}\n{}", ran.stdout, ran.stderr);
    serde_json::from_str(&ran.stdout).unwrap_or_else(|error| panic!("{arguments:?}: {error}\n{}", ran.stdout))
}

pub fn ran(output: Output) -> CommandOutput {
    CommandOutput {
        code: output.status.code().unwrap_or(-1),
        stdout: String::from_utf8(output.stdout).unwrap(),
        stderr: String::from_utf8(output.stderr).unwrap(),
    }
}

/// Free ports for nats-server, peers and API. The server of `cluster init --nats-host` also listens 2000 and 3000 above
/// its port.
pub fn ports_of_a_small_cluster() -> [u16; 3] {
    [&[2_000, 3_000][..], &[], &[]].map(free_port)
}

/// A free port. The ports at these distances above it are reserved too.
pub fn free_port(offsets: &[u16]) -> u16 {
    ops_demo::ports::free_with_offsets(1, offsets).unwrap()[0].port()
}
