//! Builds the command that starts nats-server.

use std::path::Path;
use std::process::Command;

/// The server's heap is small, and most allocations last for only one message. By default, its runtime would collect
/// garbage many times per second. With this setting, it collects only when the heap reaches nine times the live size.
const GARBAGE_PERCENT: &str = "800";
/// Above this heap size, which many connections can reach, the server collects garbage more often.
const HEAP_LIMIT: &str = "3GiB";

/// The command for a local server with few connections. Production hosts use `ops/deploy/run-nats-server`.
#[must_use]
pub fn server_command(binary: &Path, config: &Path) -> Command {
    let mut command = Command::new(binary);
    command.arg("--config").arg(config).env("GOGC", GARBAGE_PERCENT).env("GOMEMLIMIT", HEAP_LIMIT);
    command
}
