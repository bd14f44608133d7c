//! `muster replay what-if`: back-tests other rules and policies against a log.

use crate::cli::shared::back_test::{SignalOptions, back_test, back_test_from_state, refuse_nothing};
use crate::cli::shared::back_test_text::human_report;
use crate::cli::shared::log_files::Files;
use crate::cli::shared::moments::{moment, until};
use crate::cli::shared::options::Global;
use crate::cli::shared::rule_files::{policies_at, refuse_idle_among, refuse_idle_in, rules_at};
use anyhow::Result;
use clap::Args;
use ops_replay::back_test::since;
use ops_replay::{Moment, Span};
use projector::policy::PolicyTargets;
use projector::rule::{TrialRules, shipped};
use std::path::PathBuf;

/// Back-test different rules against a log and compare the results with what happened
///
/// The report counts new and missing flags, the devices that would have been challenged, restricted or revoked, and
/// how many of those have a license. Recorded exemptions and operator decisions still apply.
///
/// The first run reads the entire log and caches its detection signals in the `signals` subdirectory of the data
/// directory. Later runs read only the cache and newer entries.
#[derive(Args)]
pub(super) struct WhatIfArguments {
    /// Rules to test: a file, a directory, or `shipped` for this version's defaults [default: with --policy, the
    /// rules adopted in the log; otherwise shipped]
    #[arg(long, value_name = "PATH")]
    rules: Option<PathBuf>,
    /// Add the rules to those adopted in the log instead of replacing them
    #[arg(long, requires = "rules")]
    add: bool,
    /// Policies to test: a file, or `shipped` [default: the policies adopted in the log]
    #[arg(long, value_name = "FILE")]
    policy: Option<PathBuf>,
    /// Apply the rules from this point, leaving earlier results unchanged [default: the first entry]
    #[arg(long, value_name = "MOMENT", value_parser = moment, allow_hyphen_values = true)]
    since: Option<Moment>,
    /// Start from the cluster's actual state at --since instead of re-evaluating earlier signals. This needs no
    /// earlier entries, but the result can differ slightly
    #[arg(long, requires = "since", conflicts_with_all = ["signals", "fresh"])]
    from_state: bool,
    /// Stop after this moment
    #[arg(long, value_name = "MOMENT", value_parser = until, allow_hyphen_values = true)]
    until: Option<Moment>,
    #[command(flatten)]
    signals: SignalOptions,
}

pub(super) fn run(global: &Global, files: &Files, arguments: &WhatIfArguments) -> Result<()> {
    let WhatIfArguments { rules, add, policy, since: from, from_state, until, signals } = arguments;
    let instead = TrialRules {
        rules: match rules {
            Some(path) => Some(rules_at(path)?),
            None => policy.is_none().then(shipped),
        },
        beside: *add,
        policies: policy.as_deref().map(policies_at).transpose()?,
        since: from.map(since),
    };
    let policies = policy.as_ref().zip(instead.policies.clone());
    // Reject invalid policies now, before a long replay.
    if let (Some((file, text)), Some(set), false) = (&policies, &instead.rules, *add) {
        refuse_idle_among(PolicyTargets::rules_of(set), file, text)?;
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
    if rules.is_some() && report.dropped_rules > 0 {
        nodes_client::stderr::say(&format!(
            "note: this test dropped {} that --rules lacks; --add keeps all adopted rules",
            ops_present::output::counted(report.dropped_rules, "adopted rule")
        ));
    }
    global.format().print(&report, human_report)
}
