//! `muster policy`: automated responses to flags.

mod adopt;

use crate::cli::shared::answer::fields;
use crate::cli::shared::back_test::{SignalOptions, back_test};
use crate::cli::shared::back_test_text::human_report;
use crate::cli::shared::log_files::Files;
use crate::cli::shared::options::Global;
use crate::cli::shared::rule_files::{read_policies, refuse_idle_in};
use crate::cli::shared::value_parsers;
use adopt::{AdoptArguments, TestArguments};
use anyhow::Result;
use clap::Subcommand;
use events::vocabulary::shared::FlagKind;
use nodes_api::{Policies, PolicyText, endpoints};
use nodes_client::exit::{CHECK_FAILED, answered, coded, usage};
use ops_present::moment::Moment;
use ops_present::output::{counted, joined};
use projector::PartView;
use projector::policy::{self, Policy};
use projector::rule::TrialRules;
use projector::view::RuleBreakerView;
use std::path::{Path, PathBuf};

#[derive(Subcommand)]
pub(crate) enum PolicyCommand {
    /// List the active policies, and what simulated policies would have done
    List,
    /// Show one policy, or print the adopted policy file for editing
    Show {
        /// Policy name [default: the entire file]
        #[arg(value_parser = value_parsers::lower_case)]
        name: Option<String>,
        /// Show the default policies of this version instead of the active ones; needs no cluster
        #[arg(long)]
        shipped: bool,
    },
    /// Validate a policy file and preview its effect
    ///
    /// The preview shows which devices the policies would have affected in the past, which they affect in a simulated
    /// legitimate fleet, and which they would affect immediately.
    Check {
        /// Policy file (TOML)
        file: PathBuf,
        /// Only validate the file, without contacting a cluster
        #[arg(long, conflicts_with_all = ["data", "since"])]
        offline: bool,
        /// Back-test against the log in this data directory; repeat the option for the node's archive. `muster replay
        /// what-if` has more options
        #[arg(long, value_name = "DIR", conflicts_with_all = ["blind", "since"])]
        data: Vec<PathBuf>,
        /// Cluster keyring, used with --data [default: the keyring in the context file]
        #[arg(long, value_name = "FILE", requires = "data")]
        keyring: Option<PathBuf>,
        #[command(flatten)]
        test: TestArguments,
    },
    /// Replace the active policies with those in a file
    ///
    /// The command first shows which policies change and which devices they affect: in the past, in a simulated
    /// legitimate fleet, and immediately.
    Adopt(AdoptArguments),
}

pub(crate) async fn run(global: &Global, command: PolicyCommand) -> Result<()> {
    match command {
        PolicyCommand::List => global.show(&global.api()?.get_whole(endpoints::POLICIES).await?, human_list),
        PolicyCommand::Show { name, shipped } => show(global, name.as_deref(), shipped).await,
        PolicyCommand::Check { file, data, keyring, .. } if !data.is_empty() => {
            try_out(global, &file, &Files::of(data, keyring))
        }
        PolicyCommand::Check { file, offline, test, .. } => adopt::check(global, &file, offline, &test).await,
        PolicyCommand::Adopt(arguments) => adopt::adopt(global, arguments).await,
    }
}

async fn show(global: &Global, name: Option<&str>, shipped: bool) -> Result<()> {
    let text = if shipped {
        policy::SHIPPED.to_owned()
    } else {
        let policies = global.api()?.get(endpoints::POLICIES).await?;
        let nothing = "no policies have been adopted yet; `muster policy show --shipped` prints the defaults";
        policies.adopted.map(|adopted| adopted.text).ok_or_else(|| coded(CHECK_FAILED, nothing))?
    };
    let Some(name) = name else {
        return global.print(&PolicyText { text }, |policies| {
            projector::with_standard_names(policies.text.trim_end())
        });
    };
    let policies = policy::read(&text).map_err(usage)?;
    let names = policies.iter().map(|policy| policy.name.as_str()).collect::<Vec<_>>().join(", ");
    let found = policies.iter().find(|policy| policy.name == name);
    let found =
        found.ok_or_else(|| usage(format!("there is no policy `{name}`; available policies: {names}")))?;
    global.print(found, human_policy)
}

/// Shows how the policies would have responded to the flags in a log.
fn try_out(global: &Global, file: &Path, files: &Files) -> Result<()> {
    let (text, policies) = read_policies(file)?;
    let instead = TrialRules { policies: Some(text.clone()), ..TrialRules::default() };
    let back_test = back_test(global, files, &SignalOptions::default(), instead, Moment::END)?;
    refuse_idle_in(&back_test, file, &text)?;
    let held = back_test.reactions.held_most > 0;
    let text = format!("{}\n\n{}", human_policies(&policies), human_report(&back_test));
    global.answer(fields! { policies, back_test }, &text)?;
    match held {
        true => Err(answered(
            CHECK_FAILED,
            "these policies would affect more devices at once than the circuit breaker allows",
        )),
        false => Ok(()),
    }
}

fn human_list(policies: &Policies) -> String {
    let Policies { adopted, breaker, held, parts, rules } = policies;
    let mut text = match adopted {
        None => {
            "no policies have been adopted: a proven clone is restricted until an operator reinstates it.\n\
                 `muster policy show --shipped > policies.toml` writes a file to start from.\n"
                .to_owned()
        }
        Some(adopted) => {
            let mut text =
                format!("adopted at log index {} ({}) by {}\n", adopted.index, adopted.at, adopted.by);
            for policy in &adopted.policies {
                text.push_str(&human_policy(policy));
                text.push('\n');
                for (kind, count) in adopted.simulated.get(&policy.name).into_iter().flatten() {
                    text.push_str(&format!("    would have issued `{kind}` {}\n", counted(*count, "time")));
                }
            }
            text
        }
    };
    let state = match (breaker.open, breaker.tripped) {
        (_, true) => "OPEN, an operator stopped automation".to_owned(),
        (true, false) if breaker.single_rule => "OPEN for the stopped rules below".to_owned(),
        (false, false) if parts.iter().any(|part| part.open) => {
            "OPEN for the stopped lots or regions below".to_owned()
        }
        (true, false) => format!("OPEN, automation is stopped at the limit for {}", breaker.period),
        (false, false) => "closed (not tripped)".to_owned(),
    };
    text.push_str(&format!("circuit breaker {state}: {}\n", breaker.counts()));
    for RuleBreakerView { rule, breaker } in rules {
        let state = if breaker.open { ", STOPPED" } else { "" };
        text.push_str(&format!("  rule {rule}: {}{state}\n", breaker.counts()));
    }
    for view @ PartView { open, restricted, limit, period, .. } in parts {
        let part = view.scope();
        let state = if *open { ", STOPPED" } else { "" };
        text.push_str(&format!("  {part}: {restricted} of {limit} within {period}{state}\n"));
    }
    if *held > 0 {
        text.push_str(&format!(
            "the circuit breaker is holding {held} steps: `muster approval list` lists them\n"
        ));
    }
    text.trim_end().to_owned()
}

fn human_policies(policies: &[Policy]) -> String {
    policies.iter().map(human_policy).collect::<Vec<_>>().join("\n")
}

fn human_policy(policy: &Policy) -> String {
    let simulated = if policy.simulate { " (simulated: it only counts what it would do)" } else { "" };
    let mut text = format!("{}{simulated}: applies to {}", policy.name, human_when(policy));
    for (at, step) in policy.describe_steps().enumerate() {
        text.push_str(&format!("\n  {}. {step}", at + 1));
    }
    text
}

/// Which flags a policy responds to.
fn human_when(policy: &Policy) -> String {
    let mut text = match policy.flags.len() == FlagKind::ALL.len() {
        true => "all flags".to_owned(),
        false => format!("{} flags", joined(&policy.flags, ", ")),
    };
    if let Some(rules) = &policy.rules {
        text.push_str(&format!(" raised by {}", rules.join(", ")));
    }
    if let Some(lots) = &policy.lots {
        text.push_str(&format!(" in {}", joined(lots, ", ")));
    }
    text
}
