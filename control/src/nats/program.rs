//! Starts the server's program.

use std::path::Path;
use std::process::Command;

/// The server's heap is small, and most allocations last only for one message. By default its runtime would collect
/// garbage many times a second. So it collects only at nine times the memory in use ……
const GARBAGE_PERCENT: &str = "800";
/// … and more often above this size, if there are many connections.
const HEAP_LIMIT: &str = "3GiB";

/// The command for the server with its configuration, as in docs/nats.md.
#[must_use]
pub fn server_command(binary: &Path, config: &Path) -> Command {
    let mut command = Command::new(binary);
    command.arg("--config").arg(config).env("GOGC", GARBAGE_PERCENT).env("GOMEMLIMIT", HEAP_LIMIT);
    command
}
