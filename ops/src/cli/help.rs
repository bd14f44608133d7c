//! Groups the commands in `muster --help` by who uses them. clap supports only one heading for commands.

use clap::Command;

const GROUPS: [(&str, &[&str]); 7] = [
    (
        "Cluster administrators",
        &[
            "cluster",
            "node",
            "member",
            "authorizer",
            "source",
            "keys",
            "retention",
            "access",
            "token",
            "webhook",
            "manual",
        ],
    ),
    ("Fleet operators", &["console", "top", "rollout", "operation", "bulk-change"]),
    ("Sales and support", &["find", "code", "license", "plan", "device", "customer", "case"]),
    ("Security analysts", &["flag", "rule", "policy"]),
    ("Auditors", &["audit", "log", "replay"]),
    ("Factories", &["lot", "station", "manifest"]),
    ("Developers", &["dev", "fleet", "redteam", "simulate", "link"]),
];

pub(super) const WIDTH_MAX: usize = 110;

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
