//! The commands that work, but that help does not list.

use clap::Command;
use std::ffi::OsString;

/// Released spellings, each with the identical command of today.
pub(super) const ALIASES: &[(&str, &str)] = &[
    ("cluster status", "status"),
    ("top", "status --watch"),
    ("cluster backup", "backup create"),
    ("cluster restore", "backup restore"),
    ("cluster replace", "backup replace"),
    ("cluster take-over", "backup take-over"),
    ("cluster fence", "backup fence"),
    ("cluster adopt-archive", "backup adopt-archive"),
    ("cluster enrol", "token certificate"),
    ("cluster replace-token", "token replace"),
    ("node birth", "node bootstrap"),
    ("keys update", "keys create --update-key"),
    ("code show", "code list"),
    ("code resellers", "code list --resellers"),
    ("retention off", "retention set --off"),
    ("retention cancel", "retention set --cancel"),
    ("retention release", "retention hold --release"),
    ("rollout devices", "rollout status --devices"),
    ("fleet", "dev fleet"),
    ("simulate", "dev simulate"),
    ("access changes", "audit"),
    ("large-change", "bulk-change"),
    ("scenario", "rule"),
    ("update", "rollout"),
];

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
    ("operation held", "approval list"),
    ("operation approve", "approval approve"),
    ("operation release", "approval approve"),
    ("operation reject", "approval reject"),
    ("operation drop", "approval reject"),
    ("bulk-change approve", "approval approve"),
    ("bulk-change reject", "approval reject"),
    ("source auth-callout", "source set --auth-callout"),
    ("source certify", "source set --tls-cert"),
    ("source keepalive", "source set --keepalive"),
    ("source limit", "source set --logins-per-second"),
    ("source websocket", "source set --websocket"),
    ("log cat", "replay export"),
    ("station list", "lot list"),
    ("replay at device", "replay at --device"),
];

/// Commands for maintainers, deployment scripts and rare repairs.
pub(super) const TOOLS: &[&str] = &[
    "backup adopt-archive",
    "backup fence lift",
    "cluster restored",
    "code find",
    "code reference",
    "code restore",
    "dev fleet",
    "device notify",
    "keys public",
    "keys show",
    "license change",
    "license reference",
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

/// Replaces a released spelling in a command line.
#[must_use]
pub fn resolve_alias(mut arguments: Vec<OsString>) -> Vec<OsString> {
    let is_word =
        |at: &usize| !arguments[*at].as_encoded_bytes().starts_with(b"-") && arguments[at - 1] != "--context";
    let mut words = Vec::from_iter((1..arguments.len()).filter(is_word).take(3));
    let help = words.iter().take(2).position(|at| arguments[*at] == "help").map(|at| words.remove(at));
    let is_typed = |old: &str| {
        old.split(' ').enumerate().all(|(n, word)| words.get(n).is_some_and(|at| arguments[*at] == word))
    };
    let Some((old, new)) = ALIASES.iter().find(|(old, _)| is_typed(old)) else { return arguments };
    words.truncate(old.split(' ').count());
    words.extend(help);
    words.sort_unstable();
    words.iter().rev().for_each(|at| drop(arguments.remove(*at)));
    let new = new.split(' ').filter(|word| help.is_none() || !word.starts_with('-'));
    arguments.splice(words[0]..words[0], help.map(|_| "help").into_iter().chain(new).map(OsString::from));
    // The verb may be an alias too, as in `update devices`.
    resolve_alias(arguments)
}
