//! Back-tests rules and policies against the log in a node's data directory.

use super::log_files::{Files, warn_of_damage};
use super::options::Global;
use anyhow::Result;
use clap::Args;
use nodes_client::exit::{USAGE, coded};
use nodes_client::stderr::say;
use ops_replay::back_test::LogBackTest;
use ops_replay::{Erasures, Moment, SignalStore, Span, horizon_of, open_logs, read_keyring};
use projector::rule::{BackTestReport, TrialRules, TrialStart};
use std::path::PathBuf;

/// Options for the cache of detection signals.
#[derive(Args, Default)]
pub(crate) struct SignalOptions {
    /// Directory for the cache of detection signals [default: `signals` in the data directory, if the log is larger
    /// than 32 MiB]
    #[arg(long, value_name = "DIR")]
    signals: Option<PathBuf>,
    /// Read the entire log again and rebuild the signal cache
    #[arg(long)]
    fresh: bool,
}

/// Back-tests a log, using the cached signals and replaying the remaining entries.
pub(crate) fn back_test(
    global: &Global,
    files: &Files,
    signals: &SignalOptions,
    instead: TrialRules,
    until: Moment,
) -> Result<BackTestReport> {
    let keyring = read_keyring(&files.keyring(global)?)?;
    let data = files.data()?;
    // The signal cache begins with the first entry.
    if horizon_of(data).is_some() {
        let since = instead.since.map_or(Moment::BEGINNING, |start| match start {
            TrialStart::Index(index) => Moment::Index(index),
            TrialStart::Time(time) => Moment::Time(time),
        });
        return back_test_from_state(global, files, instead, Span { since, until });
    }
    // With several directories, the origin of an entry is unknown, so nothing is cached.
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
    let adopted_judge = instead.rules.is_none() || instead.beside || instead.since.is_some();
    let mut trial = LogBackTest::new(instead, until);
    if let Some(store) = &store
        && trial.read(store, adopted_judge)?
    {
        return shown_report(global, files, trial);
    }
    let (replay, mut progress) = files.open(global, Span { since: Moment::Index(trial.next()), until })?;
    let mut replay = replay.keeping_signals(keyring.customer_key());

    let not_stored = trial.fold(&mut replay, store.as_ref(), |replay| {
        progress.read(replay.bytes_passed(), replay.state().applied())
    })?;
    progress.end();
    warn_of_damage(&replay.compensated_damage());
    if let Some(why) = not_stored {
        say(&format!(
            "muster: warning: cannot cache the log's signals, so the next run will take just as long: {why}. \
             Choose a cache directory with --signals DIR"
        ));
    }
    shown_report(global, files, trial)
}

/// Back-tests a range of the log, starting from the cluster's actual state at the beginning of the range.
pub(crate) fn back_test_from_state(
    global: &Global,
    files: &Files,
    rules: TrialRules,
    span: Span,
) -> Result<BackTestReport> {
    let (mut replay, mut progress) = files.open(global, span)?;
    replay.run_before(span, |replay| progress.read(replay.bytes_passed(), replay.state().applied()))?;
    let mut trial = LogBackTest::after(replay.state(), rules, span.until);
    let mut replay = replay.keeping_signals(read_keyring(&files.keyring(global)?)?.customer_key());
    trial.fold(&mut replay, None, |replay| progress.read(replay.bytes_passed(), replay.state().applied()))?;
    progress.end();
    warn_of_damage(&replay.compensated_damage());
    let report = shown_report(global, files, trial)?;
    refuse_nothing(Some(span.since), &report).map(|()| report)
}

fn shown_report(global: &Global, files: &Files, trial: LogBackTest) -> Result<BackTestReport> {
    let erasures = Erasures::of(files.data()?, &read_keyring(&files.keyring(global)?)?, 0);
    Ok(erasures.state()?.shown_back_test(trial.report()))
}

/// Fails if the range is empty, because an empty report would suggest that the rules detect nothing.
pub(crate) fn refuse_nothing(since: Option<Moment>, report: &BackTestReport) -> Result<()> {
    let BackTestReport { through, until, .. } = report;
    if until.as_millis() == 0 {
        return Err(coded(USAGE, "nothing was tested: the log has no events, or none up to --until"));
    }
    let is_later = match since {
        None => false,
        Some(Moment::Index(since)) => since > *through,
        Some(Moment::Time(since)) => since > *until,
    };
    let what = format!(
        "nothing was tested: --since is later than the last entry, {until} (log index {through}). A duration \
         such as 30d counts back from the current time"
    );
    if is_later { Err(coded(USAGE, what)) } else { Ok(()) }
}
