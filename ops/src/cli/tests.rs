//! Checks the set of commands: its size, its examples, and the commands that messages suggest.

use super::spellings::{TOOLS, command_of};
use super::{command, help, suggestions, tips};
use clap::Command;
use events::ids::{DeviceId, FlagId, LicenseId, RolloutId};
use std::path::Path;

/// The visible commands that do something without a further subcommand.
fn visible(parent: &Command) -> Vec<&Command> {
    let listed = parent.get_subcommands().filter(|it| !it.is_hide_set());
    listed
        .flat_map(|it| visible(it).into_iter().chain((!it.is_subcommand_required_set()).then_some(it)))
        .collect()
}

#[test]
fn at_most_150_commands_are_visible_and_each_has_an_example() {
    let root = command();
    root.clone().debug_assert();
    let mut commands = visible(&root);
    assert!((100..=150).contains(&commands.len()), "{}", commands.len());
    commands.retain(|it| it.get_after_help().is_none_or(|text| !text.to_string().contains("\n  muster ")));
    assert_eq!(Vec::from_iter(commands.iter().map(|it| it.get_name())), [""; 0]);
}

#[test]
fn every_example_parses() {
    let ids = [
        ("$device", DeviceId::from_bytes(Default::default()).to_string()),
        ("$license", LicenseId::from_bytes(Default::default()).to_string()),
        ("$flag", FlagId::from_bytes(Default::default()).to_string()),
        ("$rollout", RolloutId::from_bytes(Default::default()).to_string()),
        ("$station", "sta_m680fr8".to_owned()),
    ];
    let mut root = command();
    let errors = String::from_iter(help::EXAMPLES.lines().filter_map(|line| {
        let line = ids.iter().fold(line.to_owned(), |line, (name, id)| line.replace(name, id));
        let words = line
            .split('"')
            .enumerate()
            .flat_map(|(at, part)| part.split(if at % 2 == 0 { ' ' } else { '"' }));
        let error = root.try_get_matches_from_mut(words.filter(|word| !word.is_empty())).err()?;
        Some(format!("{line}\n{error}\n"))
    }));
    assert!(errors.is_empty(), "{errors}");
}

#[test]
fn hidden_commands_exist_and_are_on_the_compatibility_page() {
    let root = command();
    let page = std::fs::read_to_string("../docs/reference/compatibility.md").unwrap();
    for path in TOOLS {
        assert!(page.contains(&format!("`{path}`")) && command_of(&root, path).0.is_hide_set(), "{path}");
    }
    for (path, _) in suggestions::SYNONYMS {
        assert_eq!(command_of(&root, path).1, *path);
    }
    for (path, flags, _, other) in tips::MISTAKES {
        let is_listed = |flag: &str| flags.split(' ').any(|it| it.strip_prefix("--") == Some(flag));
        let mut accepted = command_of(&root, path).0.get_arguments().filter_map(|it| it.get_long());
        assert!(
            command_of(&root, path).1 == *path && is_current(&root, other) && !accepted.any(is_listed),
            "{path}"
        );
    }
}

/// Whether the command and its flags exist under these names, and not only as aliases.
fn is_current(root: &Command, line: &str) -> bool {
    let (command, path) = command_of(root, line);
    let Some(rest) = line.strip_prefix(&path) else { return false };
    let has_unknown_verb = command.has_subcommands()
        && command.get_positionals().next().is_none()
        && rest.trim_start().starts_with(char::is_lowercase);
    let owners = [root, command, command_of(root, path.split(' ').next().unwrap()).0];
    let names = owners
        .into_iter()
        .flat_map(Command::get_arguments)
        .filter_map(|it| it.get_long_and_visible_aliases());
    let names = Vec::from_iter(names.flatten().chain(["help"]));
    let mut flags = rest.split([' ', '{']).filter_map(|word| word.strip_prefix("--"));
    !has_unknown_verb && flags.all(|flag| flag.is_empty() || names.contains(&flag))
}

fn suggested_in(path: &Path) -> Vec<String> {
    if let Ok(entries) = path.read_dir() {
        return entries.flat_map(|entry| suggested_in(&entry.unwrap().path())).collect();
    }
    let source = std::fs::read_to_string(path).unwrap_or_default();
    let lines =
        source.lines().take_while(|line| *line != "mod tests {").filter(|line| !line.starts_with("//!"));
    let text = Vec::from_iter(lines.map(|line| line.trim_matches([' ', '/', '\\']))).join(" ");
    let commands = text.split("`muster ").skip(1).filter_map(|rest| rest.split(['`', '"']).next());
    commands.filter(|line| !line.contains(['|', '(']) && !line.starts_with('{')).map(str::to_owned).collect()
}

#[test]
fn messages_suggest_commands_and_flags_by_their_current_names() {
    let root = command();
    let crates = [
        "authorizer",
        "nodes",
        "nodes/api",
        "nodes/client",
        "nodes/storage",
        "ops",
        "ops/console",
        "ops/install",
        "ops/present",
        "ops/replay",
        "projector",
    ];
    let mut lines = crates.map(|name| suggested_in(&Path::new("..").join(name).join("src"))).concat();
    assert!(lines.len() > 300, "{}", lines.len());
    lines.retain(|line| !is_current(&root, line));
    assert!(lines.is_empty(), "{lines:#?}");
}
