//! `muster replay what-if`: what other scenarios and policies would have found and done in a log.

use super::{Files, moment, until};
use crate::cli::Global;
use crate::cli::back_test::human_report;
use crate::cli::policy;
use crate::scenarios;
use anyhow::Result;
use clap::Args;
use control::exit::{USAGE, coded};
use control::offline::back_test::{LogBackTest, since};
use control::offline::{Moment, SignalStore, Span, open_logs, read_keyring};
use control::output::say;
use projector::policy::PolicyTargets;
use projector::scenario::{BackTestReport, ScenarioSet, TrialRules, shipped};
use std::path::{Path, PathBuf};

/// The argument for the rules of this version instead of a file.
const SHIPPED: &str = "shipped";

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

/// Where the signals of a log are stored.
#[derive(Args, Default)]
pub(crate) struct SignalOptions {
    /// Store the log's signals in this folder [default: `signals` in the data directory, for a log of more than 32
    /// MiB]
    #[arg(long, value_name = "DIR")]
    signals: Option<PathBuf>,
    /// Read the whole log again, and replace the stored signals
    #[arg(long)]
    fresh: bool,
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
        policy::refuse_idle_among(PolicyTargets::scenarios_of(set), file, text)?;
    }
    let until = until.unwrap_or(Moment::END);
    let report = match from.filter(|_| *from_state) {
        Some(since) => back_test_from_state(global, files, instead, Span { since, until })?,
        None => back_test(global, files, signals, instead, until)?,
    };
    if let Some((file, text)) = &policies {
        policy::refuse_idle_in(&report, file, text)?;
    }
    refuse_nothing(*from, &report)?;
    global.format().print(&report, human_report)
}

/// A report without findings would look as if the rules found nothing.
fn refuse_nothing(since: Option<Moment>, report: &BackTestReport) -> Result<()> {
    let BackTestReport { through, until, .. } = report;
    if until.as_millis() == 0 {
        return Err(coded(USAGE, "nothing was tested: the log has no event, or none up to --until"));
    }
    let is_later = match since {
        None => false,
        Some(Moment::Index(since)) => since > *through,
        Some(Moment::Time(since)) => since > *until,
    };
    let what = format!(
        "nothing was tested: --since is later than the last entry, {until} (log index {through}). A span such as 30d counts back \
         from now"
    );
    if is_later { Err(coded(USAGE, what)) } else { Ok(()) }
}

pub(in crate::cli) fn scenarios_at(path: &Path) -> Result<ScenarioSet> {
    if path == Path::new(SHIPPED) && !path.exists() { Ok(shipped()) } else { scenarios::read(path) }
}

pub(in crate::cli) fn policies_at(path: &Path) -> Result<String> {
    if path == Path::new(SHIPPED) && !path.exists() {
        return Ok(projector::policy::SHIPPED.to_owned());
    }
    policy::read(path).map(|(text, _)| text)
}

/// Evaluates a span of a log, beginning with the cluster's own state before it.
pub(crate) fn back_test_from_state(
    global: &Global,
    files: &Files,
    rules: TrialRules,
    span: Span,
) -> Result<BackTestReport> {
    let (mut fold, mut progress) = files.open(global, span)?;
    fold.run_before(span, |fold| progress.show(fold))?;
    let mut trial = LogBackTest::after(fold.state(), rules, span.until);
    let mut fold = fold.keeping_signals();
    trial.fold(&mut fold, None, |fold| progress.show(fold))?;
    progress.end();
    super::warn_of_damage(&fold.compensated_damage());
    let report = trial.report();
    refuse_nothing(Some(span.since), &report).map(|()| report)
}

/// Evaluates a log with its stored signals, and folds the rest.
pub(crate) fn back_test(
    global: &Global,
    files: &Files,
    signals: &SignalOptions,
    instead: TrialRules,
    until: Moment,
) -> Result<BackTestReport> {
    let keyring = read_keyring(&files.keyring(global)?)?;
    let data = files.data()?;
    // With several folders it is unknown from which one an entry was read, so nothing is stored.
    let store = match data {
        [folder] => {
            let log_bytes = open_logs(data, &keyring)?.bytes_total()?;
            SignalStore::of(folder, signals.signals.as_deref(), log_bytes, &keyring)?
        }
        _ => None,
    };
    if let Some(store) = store.as_ref().filter(|_| signals.fresh) {
        store.clear();
    }
    let adopted_judge = instead.scenarios.is_none() || instead.beside || instead.since.is_some();
    let mut trial = LogBackTest::new(instead, until);
    if let Some(store) = &store
        && trial.read(store, adopted_judge)?
    {
        return Ok(trial.report());
    }
    let (fold, mut progress) = files.open(global, Span { since: Moment::Index(trial.next()), until })?;
    let mut fold = fold.keeping_signals();

    let not_stored = trial.fold(&mut fold, store.as_ref(), |fold| progress.show(fold))?;
    progress.end();
    super::warn_of_damage(&fold.compensated_damage());
    if let Some(why) = not_stored {
        say(&format!(
            "muster: warning: the log's signals are not kept, so that the next run takes as long: {why}. Name a folder for them \
             with --signals DIR"
        ));
    }
    Ok(trial.report())
}
