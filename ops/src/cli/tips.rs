//! Adds advice and examples to usage errors. clap reports one mistake at a time, but an example shows everything that a
//! command needs.

use super::help::examples_of;
use clap::Command;
use clap::builder::StyledStr;
use clap::error::{ContextKind, ContextValue, ErrorKind};
use std::collections::BTreeSet;
use std::ffi::OsString;

/// A command, flags or verbs that people try with it, what they need to know, and the command that does the job.
pub(super) const MISTAKES: &[(&str, &str, &str, &str)] = &[
    ("audit", "--license --customer", "the history of a license is its statement", "license statement"),
    ("code issue", "--license --customer --device", "for the code of an existing license", "license reissue"),
    (
        "customer",
        "create add new edit update set",
        "muster stores no names or addresses; a customer is your own ID on a license",
        "license create",
    ),
    ("customer", "list show get", "to list a customer's licenses", "license statement --customer"),
    ("device list", "--customer --serial", "to search for devices", "find"),
    (
        "license create",
        "--for --months --days --years --term --duration --from --until --expires --paid-until",
        "create the license without a term, and then record its payment",
        "license pay",
    ),
    ("license pay", "--amount --price --currency", "muster records paid time, but no amounts", "license pay"),
    ("node", "list ls show status", "the nodes of a cluster are its members", "member list"),
    (
        "plan set",
        "--for --months --days --term --duration",
        "a plan has no term, but a payment has",
        "license pay",
    ),
    (
        "plan set",
        "--devices --max-devices --terminals --seats",
        "a license covers one terminal, so create one for each",
        "license create",
    ),
    (
        "rollout create",
        "--percent --version --firmware --artifact --url",
        "a rollout starts from an offer, which you sign first",
        "rollout sign",
    ),
    ("token create", "read-only readonly read", "the role that only reads is `viewer`", "token create"),
];

/// `meant` are the commands that an unknown word in the arguments may mean.
pub(super) fn with_tips(
    root: &Command,
    mut error: clap::Error,
    arguments: &[OsString],
    meant: &[String],
) -> clap::Error {
    let is_about_flags = match error.kind() {
        ErrorKind::UnknownArgument | ErrorKind::MissingRequiredArgument | ErrorKind::ArgumentConflict => true,
        ErrorKind::InvalidSubcommand => false,
        _ => return error,
    };
    let path = path_in(root, arguments);
    let own_mistakes = mistakes(&path, arguments);
    if !meant.is_empty() || !own_mistakes.is_empty() {
        // A similar spelling, such as `bind` for `ban`, may mean something else.
        for kind in [ContextKind::SuggestedSubcommand, ContextKind::SuggestedArg, ContextKind::Suggested] {
            error.remove(kind);
        }
    }
    let mut advice = Vec::new();
    for command in meant.iter().filter(|_| own_mistakes.is_empty()) {
        advice.push((format!("did you mean `muster {command}`?"), command.as_str()));
        advice.extend(mistakes(command, arguments));
    }
    if is_about_flags && meant.is_empty() && examples_of(root, &path).next().is_some() {
        advice.push(("for example:".to_owned(), &path));
    }
    advice.extend(own_mistakes);

    let mut tips = match error.remove(ContextKind::Suggested) {
        Some(ContextValue::StyledStrs(tips)) => tips,
        _ => Vec::new(),
    };
    tips.extend(with_examples(root, &advice));
    if !tips.is_empty() {
        error.insert(ContextKind::Suggested, ContextValue::StyledStrs(tips));
    }
    error
}

/// The command in these arguments, such as `device list`.
pub(super) fn path_in(root: &Command, arguments: &[OsString]) -> String {
    let mut command = root;
    let path = Vec::from_iter(arguments.iter().skip(1).filter_map(|word| {
        command = command.find_subcommand(word)?;
        Some(command.get_name())
    }));
    path.join(" ")
}

/// Each text with the examples of its command, unless an earlier text has them.
fn with_examples(root: &Command, advice: &[(String, &str)]) -> Vec<StyledStr> {
    let mut shown = BTreeSet::new();
    let tips = advice.iter().map(|(text, command)| match shown.insert(command) {
        true => examples_of(root, command).fold(text.clone(), |text, line| format!("{text}\n    {line}")),
        false => text.trim_end_matches(':').to_owned(),
    });
    tips.map(StyledStr::from).collect()
}

/// The mistakes in the arguments of the command at `path`: what to know, and which command does the job.
fn mistakes(path: &str, arguments: &[OsString]) -> Vec<(String, &'static str)> {
    let is_typed = |word| arguments.iter().any(|it| it.to_string_lossy().split('=').next() == Some(word));
    let rows =
        MISTAKES.iter().filter(|(command, words, ..)| *command == path && words.split(' ').any(is_typed));
    rows.map(|(_, _, advice, other)| (format!("{advice}:"), *other)).collect()
}
