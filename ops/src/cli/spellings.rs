//! The commands that work, but that help does not list.

use clap::Command;

/// Released commands that keep their own flags or results, each with the command to use instead.
pub(super) const SUPERSEDED: &[(&str, &str)] = &[
    ("license show", "license statement"),
    ("license renew", "license pay"),
    ("license top-up", "license pay --code"),
    ("license suspend", "license hold"),
    ("license pause", "license hold"),
    ("license resume", "license lift"),
    ("license cancel", "license cancellation"),
    ("license transfer", "license assign"),
    ("license change-plan", "license set --plan"),
    ("license add-ons", "license set --add-on"),
    ("license customer", "license set --customer"),
];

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

pub(super) fn successor(path: &str) -> Option<&'static str> {
    SUPERSEDED.iter().find(|(old, _)| *old == path).map(|(_, new)| *new)
}

/// The command that a line starts with, and its path, such as `device list`. The line omits the program.
pub(super) fn command_of<'a>(root: &'a Command, line: &str) -> (&'a Command, String) {
    let mut command = root;
    let path = Vec::from_iter(line.split(' ').map_while(|word| {
        command = command.find_subcommand(word)?;
        Some(command.get_name())
    }));
    (command, path.join(" "))
}
