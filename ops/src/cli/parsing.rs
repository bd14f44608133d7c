//! Normalizes arguments before clap parses them, to tolerate pasted text and guessed commands.
//!
//! - Whitespace, line endings and invisible characters around an argument are removed, because IDs often come from
//!   Windows files.
//! - Typographic quotation marks around a word are removed, because the shell does not treat them as quotes.
//! - An ID may be in uppercase, and may include punctuation from the sentence that it was copied from.
//! - A typographic dash before a flag is read as two hyphens, because some programs substitute it.
//! - A guessed command works if it is unambiguous and read-only (`muster health`, `device get`, `rollout ls`). For any
//!   other unknown command, the error lists the commands that it may mean.
//! - An ID may be shortened, and names are case-insensitive ([`super::shared::value_parsers`]).

use super::shared::short_ids::{self, ShortIds};
use super::shared::value_parsers::with_readers;
use super::suggestions::{by_argument, by_meaning};
use super::tips::{path_in, with_tips};
use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{Command, Parser};
use events::ids::{DeviceId, FlagId, LicenseId, LotId, RolloutId, StationId};
use events::text::{is_dash, is_quote, trim};
use std::ffi::OsString;

/// Guesses for read-only verbs, each with the real verbs that it may mean, most likely first.
const LOOKS: [(&[&str], &[&str]); 3] = [
    (&["get", "info", "describe", "view", "cat"], &["show", "status", "list"]),
    (&["list", "ls", "all"], &["list", "show", "status"]),
    (&["show", "status", "state"], &["show", "status", "list"]),
];
/// The maximum number of attempts to parse a command line, since both its noun and its verb may be guesses.
const GUESSES_MAX: usize = 3;

/// Parses the command line, or ends the program with an error, as clap does.
pub(super) fn parse<P: Parser>(command: fn() -> Command, arguments: impl IntoIterator<Item = OsString>) -> P {
    let mut arguments = Vec::from_iter(arguments.into_iter().map(plain));
    let ids = ShortIds { context: short_ids::context(&arguments), only_reads: false };
    for _ in 0..GUESSES_MAX {
        let matches = with_readers(command(), &ids).try_get_matches_from(&arguments);
        let error = match matches.and_then(|matches| P::from_arg_matches(&matches)) {
            Ok(parsed) => return parsed,
            Err(error) => error,
        };
        match guess(&command(), &error, &arguments) {
            Guess::This(instead) => arguments = instead,
            Guess::OneOf(commands) => with_tips(&command(), error, &arguments, &commands).exit(),
            Guess::Nothing => with_tips(&command(), error, &arguments, &[]).exit(),
        }
    }
    P::parse_from(arguments)
}

/// Removes copy-and-paste artifacts from an argument.
fn plain(argument: OsString) -> OsString {
    let Some(text) = argument.to_str() else { return argument };
    let text = unquoted(trim(text));
    if let Some(id) = id_in(text) {
        return id.into();
    }
    let name = text.trim_start_matches(is_dash);
    let (dashes, first) = (&text[..text.len() - name.len()], name.chars().next());
    let is_flag = !dashes.is_ascii() && first.is_some_and(|letter| letter.is_ascii_lowercase());
    if !is_flag {
        return text.into();
    }
    let (name, value) = name.split_once('=').map_or((name, None), |(name, value)| (name, Some(value)));
    let name: String = name.chars().map(|letter| if is_dash(letter) { '-' } else { letter }).collect();
    value.map_or_else(|| format!("--{name}"), |value| format!("--{name}={value}")).into()
}

fn unquoted(text: &str) -> &str {
    let is_typographic = |letter: char| is_quote(letter) && !letter.is_ascii();
    let inner = text.strip_prefix(is_typographic).and_then(|rest| rest.strip_suffix(is_typographic));
    inner.filter(|inner| !inner.contains(char::is_whitespace)).unwrap_or(text)
}

/// The id in a word that was copied from a sentence or a list.
fn id_in(word: &str) -> Option<String> {
    let id = word.trim_matches(['.', ',', ';', ':', '(', ')', '<', '>', '"', '\'', '`']).to_lowercase();
    let is_id = id.parse::<DeviceId>().is_ok()
        || id.parse::<LicenseId>().is_ok()
        || id.parse::<RolloutId>().is_ok()
        || id.parse::<FlagId>().is_ok()
        || id.parse::<LotId>().is_ok()
        || id.parse::<StationId>().is_ok();
    is_id.then_some(id)
}

enum Guess {
    This(Vec<OsString>),
    /// Complete commands.
    OneOf(Vec<String>),
    Nothing,
}

fn guess(root: &Command, error: &clap::Error, arguments: &[OsString]) -> Guess {
    if let (ErrorKind::UnknownArgument, Some(ContextValue::String(unknown))) =
        (error.kind(), error.get(ContextKind::InvalidArg))
    {
        let other = by_argument(&path_in(root, arguments), unknown);
        return other.map_or(Guess::Nothing, |other| Guess::OneOf(vec![other.to_owned()]));
    }
    let (ErrorKind::InvalidSubcommand, Some(ContextValue::String(unknown))) =
        (error.kind(), error.get(ContextKind::InvalidSubcommand))
    else {
        return Guess::Nothing;
    };
    let Some(at) = arguments.iter().skip(1).position(|argument| argument == unknown.as_str()) else {
        return Guess::Nothing;
    };
    let at = at + 1;
    let instead = |words: &[&str]| {
        let words = words.iter().map(OsString::from);
        Guess::This([&arguments[..at], &words.collect::<Vec<_>>(), &arguments[at + 1..]].concat())
    };
    let parent = arguments[1..at].iter().filter_map(|word| word.to_str());
    let parent = parent.fold(root, |within, word| within.find_subcommand(word).unwrap_or(within));
    let unknown = unknown.to_lowercase();
    let exists = |word: &str| parent.find_subcommand(word).is_some();
    if std::ptr::eq(parent, root) {
        if unknown == "health" {
            return instead(&["status"]);
        }
        if let Some(noun) = unknown.strip_suffix('s').filter(|noun| exists(noun)) {
            let is_alone = arguments[at + 1..].iter().all(|word| word.to_string_lossy().starts_with('-'));
            let verbs = if is_alone { &["list"][..] } else { &[] };
            return instead(&[&[noun], verbs].concat());
        }
    } else if let Some((_, likely)) = LOOKS.iter().find(|(guesses, _)| guesses.contains(&unknown.as_str()))
        && let Some(verb) = likely.iter().find(|verb| exists(verb))
    {
        return instead(&[verb]);
    }
    let commands = by_meaning(root, parent.get_name(), &unknown);
    if commands.is_empty() { Guess::Nothing } else { Guess::OneOf(commands) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pasted_input_is_parsed_as_intended() {
        for (typed, means) in [
            ("dev_65sdbs2xn6gnmc855210dsh7gg\r", "dev_65sdbs2xn6gnmc855210dsh7gg"),
            ("\u{feff}rol_1\u{a0}", "rol_1"),
            ("\u{2014}json", "--json"),
            ("\u{2013}\u{2013}first\u{2011}for=1\u{2013}2", "--first-for=1\u{2013}2"),
            ("\u{2013} see ticket", "\u{2013} see ticket"),
            ("-2h", "-2h"),
            ("\u{201c}dev_1\u{201d}", "dev_1"),
            ("DEV_65SDBS2XN6GNMC855210DSH7GG.", "dev_65sdbs2xn6gnmc855210dsh7gg"),
            ("--from=lot_rnqnfh0", "--from=lot_rnqnfh0"),
            ("./lot_rnqnfh0/", "./lot_rnqnfh0/"),
            ("\u{201c}lost twice\u{201d}", "\u{201c}lost twice\u{201d}"),
            ("lost \u{2013} twice", "lost \u{2013} twice"),
        ] {
            assert_eq!(plain(typed.into()), means);
        }
    }

    fn guessed(line: &str) -> Result<String, Vec<String>> {
        let mut words = Vec::from_iter(line.split(' ').map(OsString::from));
        for _ in 0..GUESSES_MAX {
            let Err(error) = crate::cli::Cli::try_parse_from(&words) else { break };
            match guess(&<crate::cli::Cli as clap::CommandFactory>::command(), &error, &words) {
                Guess::This(instead) => words = instead,
                Guess::OneOf(commands) => return Err(commands),
                Guess::Nothing => return Err(vec![error.to_string()]),
            }
        }
        let words: Vec<_> = words.iter().map(|word| word.to_string_lossy()).collect();
        Ok(words.join(" "))
    }

    #[test]
    fn guessed_command_names_work_for_read_only_commands() {
        for (typed, means) in [
            ("muster cluster info", "muster cluster status"),
            ("muster --json health", "muster --json status"),
            ("muster rules", "muster rule list"),
            ("muster devices", "muster device list"),
            ("muster code list", "muster code list"),
            ("muster code get", "muster code list"),
            ("muster rollout ls", "muster rollout status"),
            ("muster rollouts", "muster rollout status"),
            ("muster lots ls", "muster lot list"),
            (
                "muster device get dev_65sdbs2xn6gnmc855210dsh7gg",
                "muster device show dev_65sdbs2xn6gnmc855210dsh7gg",
            ),
        ] {
            assert_eq!(guessed(typed).as_deref(), Ok(means));
        }
    }

    #[test]
    fn an_unknown_command_suggests_valid_ones_and_does_nothing() {
        for (typed, suggested) in [
            ("muster device ban x", "device restrict, device revoke"),
            ("muster license extend x", "license pay"),
            ("muster device transfer x", "license assign"),
            ("muster --json license renew --for 30d", "license pay"),
            ("muster code show 10000-00000-00000-00000-2", "find"),
            ("muster audit log", "audit"),
            ("muster device replace x y", "license assign, backup replace, code replace, token replace"),
            ("muster license release x", "license detach, license lift"),
            ("muster approve x", "approval approve"),
        ] {
            assert_eq!(guessed(typed).unwrap_err().join(", "), suggested);
        }
        assert!(guessed("muster frobnicate").unwrap_err()[0].contains("unrecognized subcommand"));
    }
}
