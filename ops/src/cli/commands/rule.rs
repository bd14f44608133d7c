//! `muster rule`: detection rules in files, which can be tested on history before they are adopted.

mod adopt;
mod tuning;

use crate::cli::shared::adoption::set_of;
use crate::cli::shared::options::{Global, Signature};
use crate::cli::shared::value_parsers;
use adopt::AdoptionArguments;
use anyhow::Result;
use clap::{Args, Subcommand};
use nodes_api::TypedSubject;
use nodes_api::{AllowSubject, RuleStanding, RulesInForce, endpoints};
use nodes_client::exit::{CHECK_FAILED, answered, usage};
use nodes_client::files::write_public;
use nodes_client::stderr::say;
use ops_present::dirs::create_dir;
use ops_present::output::size;
use ops_present::output::{Table, counted, or_dash};
use ops_present::rules;
use ops_present::times;
use ops_present::views::rules::{shown_status, why_inactive};
use projector::rule::{CaseResult, Rule, RuleSet, SHIPPED, shipped};
use projector::view::FlagView;
use serde::Serialize;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Duration;

#[derive(Subcommand)]
pub(crate) enum RuleCommand {
    /// List the active rules and built-in protocol checks, with statistics
    ///
    /// For each one, the list shows how many flags it raised, how many licensed devices it affects, and how often
    /// operators confirmed its flags.
    List,
    /// Print rules as TOML: the active ones, those in a file or directory, or the defaults
    Show {
        /// Print only this rule. With --shipped, it can also be an example that an earlier release shipped
        #[arg(value_parser = value_parsers::lower_case)]
        name: Option<String>,
        #[command(flatten)]
        from: RuleSource,
    },
    /// Validate a file or directory of rules
    Check {
        /// A .toml file, or a directory of .toml files
        path: PathBuf,
    },
    /// Run the test cases of rules
    ///
    /// Test cases are in NAME.cases.toml, next to the rule. They specify what it must and must not detect.
    Test {
        /// A .toml file, or a directory of .toml files [default: the rules shipped with this version]
        path: Option<PathBuf>,
    },
    /// Copy the default rules and their test cases to a directory, for editing
    Copy {
        /// Target directory; existing files are not overwritten
        dir: PathBuf,
    },
    /// Replace the active rules on all nodes
    ///
    /// The command first shows what would change, and a node back-tests new rules against its entire log to show
    /// which flags they would have raised. A node declines this test for a large fleet. In that case, pass --data to
    /// test against log files, or --skip-tests to skip the test. Experimental rules can be adopted without a test.
    Adopt(AdoptArguments),
    /// Add rules to the active set, replacing any with the same name
    ///
    /// A new rule is back-tested first, as with `adopt`. No test is needed for a rule that becomes
    /// experimental or less sensitive.
    Add(AddArguments),
    /// Remove rules from the active set; needs no back-test
    Remove(RemoveArguments),
    /// Temporarily exempt a subject from all rules
    Allow(AllowArguments),
}

#[derive(Args)]
pub(crate) struct RuleSource {
    /// A .toml file, or a directory of .toml files
    #[arg(long, value_name = "PATH", conflicts_with = "shipped")]
    from: Option<PathBuf>,
    /// Use the rules shipped with this version
    #[arg(long)]
    shipped: bool,
}

#[derive(Args)]
pub(crate) struct AdoptArguments {
    /// A .toml file, or a directory of .toml files
    #[arg(required_unless_present = "shipped", conflicts_with = "shipped")]
    path: Option<PathBuf>,
    /// Use the rules shipped with this version
    #[arg(long)]
    shipped: bool,
    #[command(flatten)]
    how: AdoptionArguments,
}

#[derive(Args)]
pub(crate) struct AddArguments {
    #[command(flatten)]
    source: AdoptArguments,
    /// Keep the active rules that you have edited, and replace only unmodified defaults of any release
    #[arg(long)]
    keep_tuned: bool,
}

#[derive(Args)]
pub(crate) struct RemoveArguments {
    /// Rule names
    #[arg(required = true, value_name = "NAME", value_parser = value_parsers::lower_case)]
    names: Vec<String>,
    #[command(flatten)]
    how: AdoptionArguments,
}

#[derive(Args)]
pub(crate) struct AllowArguments {
    /// Subject, as shown in a flag: `source eu.shop-7`, `reseller corner-shop`, `customer REFERENCE`, or an IP address
    subject: TypedSubject,
    /// Duration of the exemption, such as 8h or 30d
    #[arg(long = "for", value_name = "TIME", value_parser = times::lasting, required_unless_present = "end")]
    lasts: Option<Duration>,
    /// End the exemption now
    #[arg(long, conflicts_with = "lasts")]
    end: bool,
    #[command(flatten)]
    signature: Signature,
}

pub(crate) async fn run(global: &Global, command: RuleCommand) -> Result<()> {
    match command {
        RuleCommand::List => global.print(&in_force(global).await?, human_list),
        RuleCommand::Show { name, from } => show(global, name.as_deref(), &from).await,
        RuleCommand::Check { path } => {
            let set = rules::read(&path)?;
            global.print(&set, |set| match set.len() {
                1 => "1 rule, valid".to_owned(),
                some => format!("{some} rules, all valid"),
            })
        }
        RuleCommand::Test { path } => test(global, path.as_deref()),
        RuleCommand::Copy { dir } => copy(global, &dir),
        RuleCommand::Adopt(AdoptArguments { path, how, .. }) => {
            let set = path.as_deref().map_or_else(|| Ok(shipped()), rules::read)?;
            adopt::adopt(global, &how, |_| Ok(set.clone())).await
        }
        RuleCommand::Add(AddArguments { source: AdoptArguments { path, how, .. }, keep_tuned }) => {
            let more = path.as_deref().map_or_else(|| Ok(shipped()), rules::read)?;
            let add = |set: RuleSet| {
                let kept = if keep_tuned { tuning::tuned(&set) } else { Vec::new() };
                let withdrawn = if path.is_none() { tuning::withdrawn(&set) } else { Vec::new() };
                let combined = set.without(&withdrawn).with(&more.without(&kept));
                adopt::report_kept(&combined, &more);
                // Parse the combined set again, because the limits apply to the whole set.
                RuleSet::read_adopted(&combined.text())
                    .map_err(|error| usage(format!("combined with the active rules: {}", error.what)))
            };
            adopt::adopt(global, &how, add).await
        }
        RuleCommand::Remove(RemoveArguments { names, how }) => {
            let remove = |set: RuleSet| match names.iter().find(|name| set.get(name).is_none()) {
                Some(name) => Err(unknown(name, &set)),
                None => Ok(set.without(&names)),
            };
            adopt::adopt(global, &how, remove).await
        }
        RuleCommand::Allow(arguments) => allow(global, arguments).await,
    }
}

async fn in_force(global: &Global) -> Result<RulesInForce> {
    global.api()?.get(endpoints::RULES).await
}

fn unknown(name: &str, known: &RuleSet) -> anyhow::Error {
    let known: Vec<_> = known.iter().map(|rule| rule.name.as_str()).collect();
    usage(format!("there is no rule `{name}`; available rules: {}", known.join(", ")))
}

async fn show(global: &Global, name: Option<&str>, from: &RuleSource) -> Result<()> {
    let set = match (&from.from, from.shipped) {
        (Some(path), _) => rules::read(path)?,
        (None, true) => match name.filter(|name| tuning::former_defaults().get(name).is_some()) {
            Some(name) => {
                say(&format!("muster: `{name}` is an example, and no longer a default rule"));
                tuning::former_defaults()
            }
            None => shipped(),
        },
        (None, false) => set_of(&in_force(global).await?)?,
    };
    let wanted: Vec<&Rule> = set.iter().filter(|one| name.is_none_or(|name| one.name == name)).collect();
    if let Some(name) = name.filter(|_| wanted.is_empty()) {
        return Err(unknown(name, &set));
    }
    global.print(&wanted, |wanted| {
        if wanted.is_empty() {
            return "no rules are adopted; `muster rule adopt --shipped` adopts the defaults".into();
        }
        projector::with_standard_names(&Vec::from_iter(wanted.iter().map(|rule| rule.text())).join("\n"))
    })
}

#[derive(Serialize)]
struct TestReport {
    ok: bool,
    cases: Vec<Case>,
    /// Rules that no test case triggers.
    not_shown: Vec<String>,
}

#[derive(Serialize)]
struct Case {
    file: PathBuf,
    #[serde(flatten)]
    tried: CaseResult,
}

fn test(global: &Global, path: Option<&Path>) -> Result<()> {
    let path = path.map(rules::beside);
    let (set, files) = match &path {
        Some(path) => (rules::read(path)?, rules::cases(path)?),
        None => (shipped(), rules::shipped_cases()?),
    };
    let mut tested = TestReport { ok: true, cases: Vec::new(), not_shown: Vec::new() };
    for (file, cases) in files {
        for case in cases {
            let wrong = |why| usage(format!("{}: case `{}`: {why}", file.display(), case.name));
            let tried = case.run(&set).map_err(wrong)?;
            tested.ok &= tried.passed;
            tested.cases.push(Case { file: file.clone(), tried });
        }
    }
    let raised: BTreeSet<_> = tested.cases.iter().flat_map(|case| &case.tried.flags).filter_map(by).collect();
    let silent = set.iter().map(|rule| &rule.name).filter(|name| !raised.contains(name.as_str()));
    let not_shown = silent.cloned().collect();
    tested.not_shown = not_shown;
    global.print(&tested, |tested| {
        let line = |case: &Case| {
            let CaseResult { name, passed, why, .. } = &case.tried;
            let (mark, why) =
                if *passed { ("ok    ", String::new()) } else { ("FAIL  ", format!(": {why}")) };
            format!("{mark} {}: {name}{why}\n", case.file.display())
        };
        let lines: String = tested.cases.iter().map(line).collect();
        let not_shown = match tested.not_shown.is_empty() {
            true => String::new(),
            false if tested.cases.is_empty() => {
                "; the cases for a file NAME.toml go in NAME.cases.toml".to_owned()
            }
            false => format!("; no case triggers {}", tested.not_shown.join(", ")),
        };
        let failed = tested.cases.iter().filter(|case| !case.tried.passed).count();
        format!("{lines}{}, {failed} failed{not_shown}", counted(tested.cases.len(), "case"))
    })?;
    if tested.ok { Ok(()) } else { Err(answered(CHECK_FAILED, "some cases failed")) }
}

/// The rule that raised a flag.
fn by(flag: &FlagView) -> Option<&str> {
    flag.found.as_ref().map(|found| found.rule.as_str())
}

fn copy(global: &Global, dir: &Path) -> Result<()> {
    create_dir(dir)?;
    let mut written = Vec::new();
    for file in SHIPPED {
        for (ending, text) in [("toml", file.text), ("cases.toml", file.cases)] {
            let path = dir.join(format!("{}.{ending}", file.name));
            if !path.exists() {
                write_public(&path, text.as_bytes())?;
                written.push(path);
            }
        }
    }
    global.print(&written, |written| format!("{} files written to {}", written.len(), dir.display()))
}

async fn allow(global: &Global, arguments: AllowArguments) -> Result<()> {
    let AllowArguments { subject, lasts, signature: Signature { reason, by }, .. } = arguments;
    let millis = lasts.map(|lasts| u64::try_from(lasts.as_millis()).unwrap_or(u64::MAX / 2));
    let until = millis.map(|millis| ops_present::times::now().plus_millis(millis));
    let asked = AllowSubject { subject: subject.to_string(), until, by, reason };
    let done = global.api()?.post(endpoints::ALLOW_SUBJECT, &asked).await?;
    ops_present::listing::pages::warn(done.warning.as_deref());
    global.print(&done, |done| match until {
        Some(until) => {
            format!("{subject} is exempt from all rules until {until} (log index {})", done.index)
        }
        None if done.duplicate => {
            format!("{subject} was not exempt; nothing changed. `muster rule list` shows the exemptions")
        }
        None => format!("{subject} is no longer exempt (log index {})", done.index),
    })
}

fn human_list(said: &RulesInForce) -> String {
    let mut text = match &said.adopted {
        None => "no rules are adopted: replays and refused codes are counted by the built-in rules. `muster rule adopt \
                 --shipped` adopts the defaults.\n"
            .to_owned(),
        Some(adopted) => format!(
            "{} rules active as of log index {} ({}), {}: {}\n",
            said.rules.len(),
            adopted.index,
            adopted.at,
            adopted.by,
            adopted.reason
        ),
    };
    let mut table = Table::with_head(&[
        "rule",
        "version",
        "status",
        "flags",
        "per day",
        "last",
        "open",
        "devices",
        "confirmed",
        "false positives",
        "precision",
        "policy",
    ]);
    for rule in &said.rules {
        let version = rule.version.to_string();
        table.row(standing([&rule.name, &version, shown_status(rule)], rule));
    }
    for proof in &said.proven {
        table.row(standing([&proof.name, "-", "proven"], proof));
    }
    text.push_str(&table.to_string());
    for rule in &said.rules {
        text.extend(why_inactive(rule).map(|why| format!("{} {why}\n", rule.name)));
    }
    if said.rules.iter().chain(&said.proven).any(|standing| standing.open > 0) {
        text.push_str(
            "`muster flag list --rule NAME` lists the flags; review them with `muster flag confirm` or \
             `clear`\n",
        );
    }
    let bytes = said.rules.iter().map(|rule| rule.memory.bytes).sum();
    if let Some(largest) = said.rules.iter().max_by_key(|rule| rule.memory.bytes).filter(|_| bytes > 0) {
        text.push_str(&format!(
            "buckets use {}, of which {} uses {}\n",
            size(bytes),
            largest.name,
            size(largest.memory.bytes)
        ));
    }
    for rule in said.rules.iter().filter(|rule| rule.memory.evicted > 0) {
        text.push_str(&format!(
            "{} has run out of slots and evicted {}, so it may miss slow activity\n",
            rule.name,
            counted(rule.memory.evicted, "bucket")
        ));
    }
    for allowed in &said.allowed {
        let line = format!(
            "exempt: {} until {}, {}: {}\n",
            allowed.subject, allowed.until, allowed.by, allowed.reason
        );
        text.push_str(&line);
    }
    text
}

/// One row of `rule list`.
fn standing([name, version, status]: [&str; 3], standing: &RuleStanding) -> [String; 12] {
    let devices = match (standing.devices, standing.licensed) {
        (0, _) => "-".to_owned(),
        (devices, licensed) => format!("{devices}, {licensed} licensed"),
    };
    [
        name.to_owned(),
        version.to_owned(),
        status.to_owned(),
        standing.raised.to_string(),
        format!("{:.1}", standing.raised_per_day),
        or_dash(standing.last),
        standing.open.to_string(),
        devices,
        standing.confirmed.to_string(),
        standing.cleared.to_string(),
        standing.precision.map_or_else(|| "-".to_owned(), |part| format!("{:.0} %", part * 100.0)),
        if standing.answered_by.is_empty() { "-".to_owned() } else { standing.answered_by.join(", ") },
    ]
}

#[cfg(test)]
mod tests {
    use super::*;
    use events::vocabulary::shared::FlagKind;
    use projector::rule::Status;

    #[test]
    fn the_list_shows_false_positives_of_proven_clones_even_without_rules() {
        let clones = RuleStanding {
            memory: Default::default(),
            missing_facts: Vec::new(),
            name: "clone".into(),
            title: String::new(),
            summary: String::new(),
            version: 1,
            status: Status::Stable,
            raises: FlagKind::Clone,
            says: String::new(),
            raised: 12,
            raised_per_day: 0.4,
            last: None,
            open: 2,
            devices: 2,
            licensed: 1,
            confirmed: 7,
            cleared: 3,
            answered_by: vec!["clone".into()],
            precision: Some(0.7),
        };
        let said =
            RulesInForce { adopted: None, rules: Vec::new(), proven: vec![clones], allowed: Vec::new() };
        let text = human_list(&said);
        let line = text.lines().find(|line| line.starts_with("clone")).unwrap();
        let cells: Vec<_> = line.split("  ").map(str::trim).filter(|cell| !cell.is_empty()).collect();
        assert_eq!(cells[2], "proven", "{text}");
        assert_eq!(cells[7..], ["2, 1 licensed", "7", "3", "70 %", "clone"], "{text}");

        let rule = RuleStanding {
            name: "abroad".into(),
            missing_facts: vec!["country".into()],
            ..said.proven[0].clone()
        };
        let text = human_list(&RulesInForce { rules: vec![rule], ..said });
        let lines = Vec::from_iter(text.lines().filter(|line| line.starts_with("abroad")));
        assert!(lines[0].contains("inactive") && lines[1].contains("`country`"), "{text}");
    }
}
