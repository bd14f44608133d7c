//! The commands that work, but that help does not list.

use clap::Command;

/// Commands for maintainers, deployment scripts and rare repairs.
pub(super) const TOOLS: &[&str] = &[
    "backup adopt-archive",
    "backup fence lift",
    "cluster backup",
    "cluster restore",
    "cluster restored",
    "cluster status",
    "code find",
    "code reference",
    "code restore",
    "dev fleet",
    "device notify",
    "keys public",
    "keys show",
    "license cancel",
    "license change",
    "license reference",
    "log cat",
    "log index",
    "log stat",
    "log tail",
    "lot register",
    "manual",
    "node bootstrap",
    "node health",
    "node openapi",
    "node token",
    "replay settings",
    "rule check",
    "source add",
    "source init",
    "source list",
    "source remove",
    "station give-up",
    "station register",
    "token replace",
];

/// The command that a line starts with, and its path, such as `device list`. The line omits the program.
pub(super) fn command_of<'a>(root: &'a Command, line: &str) -> (&'a Command, String) {
    let mut command = root;
    let path = Vec::from_iter(line.split(' ').map_while(|word| {
        command = command.find_subcommand(word)?;
        Some(command.get_name())
    }));
    (command, path.join(" "))
}
