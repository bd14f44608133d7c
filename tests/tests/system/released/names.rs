//! Commands, flags, fields of configurations, metrics and types of webhooks keep their names.

use super::{assert_kept, lines_of, releases_with, text_of};
use clap::{Arg, Command};
use serde::Deserialize;

#[derive(Deserialize)]
struct ReleasedCommand {
    command: Vec<String>,
    /// The number of required operands.
    operands: usize,
    flags: Vec<ReleasedFlag>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct ReleasedFlag {
    flag: String,
    short: Option<String>,
    aliases: Vec<String>,
    takes_value: bool,
    values: Vec<String>,
    env: Option<String>,
    required: bool,
}

fn names_of(flag: &Arg) -> Vec<String> {
    let long = flag.get_long().into_iter().chain(flag.get_all_aliases().unwrap_or_default());
    long.map(|name| format!("--{name}")).chain(flag.get_short().map(|short| format!("-{short}"))).collect()
}

fn differences(released: &ReleasedCommand, programs: &[Command]) -> Vec<String> {
    let program = programs.iter().find(|program| program.get_name() == released.command[0]).unwrap();
    let Some(today) =
        released.command[1..].iter().try_fold(program, |above, verb| above.find_subcommand(verb))
    else {
        return vec!["is gone".to_owned()];
    };
    let mut found = Vec::new();
    for was in &released.flags {
        let Some(flag) = today.get_arguments().find(|flag| names_of(flag).contains(&was.flag)) else {
            found.push(format!("{} is gone", was.flag));
            continue;
        };
        let gone = was.aliases.iter().chain(&was.short).filter(|name| !names_of(flag).contains(name));
        found.extend(gone.map(|name| format!("{name} is gone")));
        if flag.get_action().takes_values() != was.takes_value {
            found.push(format!("{} changed whether it takes a value", was.flag));
        }
        if was.env.as_ref().is_some_and(|env| flag.get_env() != Some(env.as_ref())) {
            found.push(format!("{} no longer reads its variable", was.flag));
        }
        // A flag without a list of possible values accepts any value.
        let values = flag.get_possible_values();
        let is_gone =
            |value: &&String| !values.is_empty() && !values.iter().any(|is| is.matches(value, false));
        found.extend(was.values.iter().filter(is_gone).map(|value| format!("{} {value} is gone", was.flag)));
    }
    let (operands, flags): (Vec<_>, Vec<_>) =
        today.get_arguments().filter(|flag| flag.is_required_set()).partition(|flag| flag.is_positional());
    if operands.len() > released.operands {
        found.push("needs another operand".to_owned());
    }
    for names in flags.into_iter().map(names_of) {
        if !released.flags.iter().any(|was| was.required && names.contains(&was.flag)) {
            found.push(format!("{} must be given now", names[0]));
        }
    }
    found
}

#[test]
fn every_released_command_takes_its_flags_and_needs_no_new_one() {
    let mut programs = [ops::cli::command(), edge_agent::cli::command()];
    programs.iter_mut().for_each(Command::build);
    for release in releases_with("flags.jsonl") {
        let mut found = Vec::new();
        for released in lines_of::<ReleasedCommand>(release.join("flags.jsonl")) {
            let name = released.command.join(" ");
            found.extend(differences(&released, &programs).iter().map(|what| format!("{name}: {what}")));
        }
        assert_kept(&release, found);
    }
}

/// These pages are generated from the code, or compared with it.
#[test]
fn every_setting_metric_and_webhook_type_that_a_release_documented_still_exists() {
    let book: toml::Table = text_of(tests::root().join("book.toml")).parse().unwrap();
    for release in releases_with("documented.txt") {
        let is_gone = |line: &&str| {
            let (page, name) = line.split_once(' ').unwrap();
            let page = if name.starts_with("muster_authorizer_") { "reference/metrics.md" } else { page };
            let moved = book["output"]["html"]["redirect"].get(format!("/{}", page.replace(".md", ".html")));
            let page =
                moved.map_or_else(|| page.to_owned(), |to| to.as_str().unwrap().replace(".html", ".md"));
            !text_of(tests::root().join("docs").join(page)).contains(&format!("`{name}`"))
        };
        let names = text_of(release.join("documented.txt"));
        assert_kept(&release, names.lines().filter(is_gone).map(|line| format!("{line} is gone")).collect());
    }
}
