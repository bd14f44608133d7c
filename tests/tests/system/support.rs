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

/// Free ports for nats-server, peers and API. The server of `cluster init --nats-host` also listens 3000 above its port.
pub fn ports_of_a_small_cluster() -> [u16; 3] {
    let is_free = |port| std::net::TcpListener::bind(("127.0.0.1", port)).is_ok();
    let mut tries = std::iter::repeat_with(|| testbed::ports::free(3).unwrap());
    let ports = tries.find(|ports| ports[0].port() < 29_000 && is_free(ports[0].port() + 3_000)).unwrap();
    [0, 1, 2].map(|at| ports[at].port())
}
