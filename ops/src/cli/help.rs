//! Completes the help: adds examples, hides commands, and groups the others by who uses them.

use super::spellings::{TOOLS, command_of};
use clap::Command;

pub(super) const EXAMPLES: &str = include_str!("examples.txt");

const GROUPS: [(&str, &[&str]); 7] = [
    (
        "Cluster administrators",
        &[
            "status",
            "cluster",
            "backup",
            "node",
            "member",
            "authorizer",
            "source",
            "keys",
            "retention",
            "access",
            "token",
            "webhook",
        ],
    ),
    ("Fleet operators", &["console", "approval", "rollout", "operation", "bulk-change"]),
    ("Sales and support", &["find", "code", "license", "plan", "device", "customer", "case"]),
    ("Security analysts", &["flag", "rule", "policy"]),
    ("Auditors", &["audit", "log", "replay"]),
    ("Factories", &["lot", "station", "manifest"]),
    ("Developers", &["dev"]),
];

pub(super) const WIDTH_MAX: usize = 110;

/// The examples of a command, such as `license set`, or of one of its forms, such as `license set --plan`.
pub(super) fn examples_of(root: &Command, form: &str) -> impl Iterator<Item = &'static str> {
    let path = command_of(root, form).1;
    EXAMPLES.lines().filter(move |line| {
        command_of(root, line.trim_start_matches("muster ")).1 == path
            && form.split(' ').all(|word| line.contains(word))
    })
}

pub(super) fn with_examples(root: Command) -> Command {
    let examples = Vec::from_iter(
        EXAMPLES.lines().map(|line| (command_of(&root, line.trim_start_matches("muster ")).1, line)),
    );
    root.mut_subcommands(|command| describe(command, "", &examples))
}

fn describe(command: Command, parent: &str, examples: &[(String, &str)]) -> Command {
    let path = format!("{parent}{}", command.get_name());
    let command = command.mut_subcommands(|verb| describe(verb, &format!("{path} "), examples));
    let own = String::from_iter(examples.iter().filter(|(of, _)| *of == path).map(|(_, line)| wrap(line)));
    if own.is_empty() {
        return command.hide(TOOLS.contains(&path.as_str()));
    }
    let notes = command.get_after_help().map(|notes| format!("{notes}\n\n")).unwrap_or_default();
    command.after_help(format!("{notes}EXAMPLES{own}"))
}

/// Breaks an example before its flags, so that it can be pasted from a window of 80 columns.
fn wrap(example: &str) -> String {
    example.split(" --").fold(String::new(), |text, part| match text.lines().last() {
        None => format!("\n  {part}"),
        Some(line) if line.len() + part.len() > 74 => format!("{text} \\\n    --{part}"),
        Some(_) => format!("{text} --{part}"),
    })
}

/// clap supports only one heading for commands.
pub(super) fn with_groups(root: Command) -> Command {
    let style = root.get_styles().get_header();
    let mut template = "{about-with-newline}\n{usage-heading} {usage}\n\n".to_owned();
    for (heading, names) in GROUPS {
        let summaries = names.iter().filter_map(|name| {
            Some(Command::new(name).about(root.find_subcommand(name)?.get_about()?.clone()))
        });
        let mut group = Command::new(heading)
            .subcommands(summaries)
            .disable_help_subcommand(true)
            .max_term_width(WIDTH_MAX)
            .help_template("{subcommands}");
        template += &format!("{style}{heading}:{style:#}\n{}\n", group.render_help().ansi());
    }
    template += &format!("{style}Global options:{style:#}\n{{options}}{{after-help}}");
    root.help_template(template)
}
