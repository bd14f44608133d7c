//! `muster replay what-if`: what other scenarios and policies would have found and done in a log.

use crate::cli::Global;
use crate::cli::back_test::{SignalOptions, back_test, back_test_from_state, refuse_nothing};
use crate::cli::back_test_text::human_report;
use crate::cli::log_files::Files;
use crate::cli::moments::{moment, until};
use crate::cli::rule_files::{policies_at, refuse_idle_among, refuse_idle_in, scenarios_at};
use anyhow::Result;
use clap::Args;
use control::offline::back_test::since;
use control::offline::{Moment, Span};
use projector::policy::PolicyTargets;
use projector::scenario::{TrialRules, shipped};
use std::path::PathBuf;

/// Apply other rules to a log, and compare with what was found and done
///
/// The report counts new and missing flags, and devices that would have been challenged, restricted or revoked, with
/// those that have a license. Exemptions and people's decisions apply as they did.
///
/// The first run reads the whole log and stores its signals in the folder `signals` of the data directory; further runs
/// read only these and newer entries.
#[derive(Args)]
pub(super) struct WhatIfArguments {
    /// Scenarios: a file, a folder, or `shipped` for those of this version [default: with --policy those that the log
    /// adopted, else shipped]
    #[arg(long, value_name = "PATH")]
    scenarios: Option<PathBuf>,
    /// Try the scenarios beside those that the log adopted, instead of replacing them
    #[arg(long, requires = "scenarios")]
    add: bool,
    /// Policies: a file, or `shipped` [default: those that the log adopted]
    #[arg(long, value_name = "FILE")]
    policy: Option<PathBuf>,
    /// Adopt them at this moment; earlier results stay unchanged [default: the first entry]
    #[arg(long, value_name = "MOMENT", value_parser = moment, allow_hyphen_values = true)]
    since: Option<Moment>,
    /// Begin with the cluster's own state at --since, instead of judging all earlier signals again. No earlier entry is
    /// needed then; the result can differ a little
    #[arg(long, requires = "since", conflicts_with_all = ["signals", "fresh"])]
    from_state: bool,
    /// Stop after this moment
    #[arg(long, value_name = "MOMENT", value_parser = until, allow_hyphen_values = true)]
    until: Option<Moment>,
    #[command(flatten)]
    signals: SignalOptions,
}

pub(super) fn run(global: &Global, files: &Files, arguments: &WhatIfArguments) -> Result<()> {
    let WhatIfArguments { scenarios, add, policy, since: from, from_state, until, signals } = arguments;
    let instead = TrialRules {
        scenarios: match scenarios {
            Some(path) => Some(scenarios_at(path)?),
            None => policy.is_none().then(shipped),
        },
        beside: *add,
        policies: policy.as_deref().map(policies_at).transpose()?,
        since: from.map(since),
    };
    let policies = policy.as_ref().zip(instead.policies.clone());
    // What can be refused at once is not tried on a year of entries first.
    if let (Some((file, text)), Some(set), false) = (&policies, &instead.scenarios, *add) {
        refuse_idle_among(PolicyTargets::scenarios_of(set), file, text)?;
    }
    let until = until.unwrap_or(Moment::END);
    let report = match from.filter(|_| *from_state) {
        Some(since) => back_test_from_state(global, files, instead, Span { since, until })?,
        None => back_test(global, files, signals, instead, until)?,
    };
    if let Some((file, text)) = &policies {
        refuse_idle_in(&report, file, text)?;
    }
    refuse_nothing(*from, &report)?;
    global.format().print(&report, human_report)
}
