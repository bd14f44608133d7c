//! `muster log stat`: the contents and the size of a log.

use super::LogArguments;
use crate::cli::shared::options;
use crate::cli::shared::options::Global;
use anyhow::{Context as _, Result};
use events::batch::{access, split_stamp};
use events::ids::{ClusterId, LogIndex};
use events::log::record::EntryBody;
use events::time::Timestamp;
use events::vocabulary::Event;
use nodes_client::exit::{CHECK_FAILED, answered};
use nodes_storage::log_reader::{History, HistoryEntry, LogReport};
use ops_present::output::Table;
use ops_present::progress::Progress;
use ops_replay::{horizon_of, open_logs, read_keyring};
use serde::Serialize;
use std::collections::BTreeMap;

#[derive(Default, Serialize)]
struct Stat {
    cluster: Option<ClusterId>,
    node: Option<u64>,
    segments: u64,
    bytes: u64,
    entries: u64,
    uncommitted: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    expired_through: Option<LogIndex>,
    first: Option<LogIndex>,
    last: Option<LogIndex>,
    /// The first and last index of each range of missing entries.
    gaps: Vec<(LogIndex, LogIndex)>,
    first_stamp: Option<Timestamp>,
    last_stamp: Option<Timestamp>,
    /// The number of Raft terms that have committed entries.
    terms: u64,
    batches: u64,
    heartbeats: u64,
    /// The total size of the log divided by the number of routine heartbeats; `None` if there are no heartbeats.
    bytes_per_heartbeat: Option<f64>,
    /// By name, or by number if the kind is unknown.
    events: BTreeMap<String, Weight>,
    /// The part that could not be read.
    fault: Option<String>,
}

#[derive(Default, Serialize)]
struct Weight {
    count: u64,
    bytes: u64,
}

pub(super) fn run(global: &Global, arguments: LogArguments) -> Result<()> {
    let keyring = read_keyring(&options::keyring_path(global, arguments.keyring)?)?;
    let data = [arguments.data];
    let (mut logs, expired_through) = (open_logs(&data, &keyring)?, horizon_of(&data).map(|it| it.index));
    let (mut stat, mut term) = (Stat { expired_through, ..Stat::default() }, None);
    let mut progress = Progress::new(global.format(), arguments.progress, logs.bytes_total()?);
    let fault = loop {
        progress.read(logs.bytes_passed(), stat.last.unwrap_or(0));
        match logs.next_history() {
            Ok(Some(History::Entry(entry))) => {
                stat.terms += u64::from(term.replace(entry.entry.at.term) != Some(entry.entry.at.term));
                stat.add(&entry)?;
            }
            Ok(Some(History::Gap { from, through })) => stat.gaps.push((from, through)),
            ended => break ended.err(),
        }
    };
    progress.end();
    stat.end(&logs.report(), fault.as_ref());
    global.format().print(&stat, human)?;
    match fault {
        Some(fault) => Err(answered(CHECK_FAILED, fault.to_string())),
        None => Ok(()),
    }
}

impl Stat {
    fn add(&mut self, entry: &HistoryEntry) -> Result<()> {
        let index = entry.entry.at.index;
        self.first = self.first.or(Some(index));
        self.last = Some(index);
        let EntryBody::Batch(payload) = &entry.entry.body else { return Ok(()) };
        let place = || format!("{} at offset {}: entry {index}", entry.file.display(), entry.offset);
        let (stamp, bytes) = split_stamp(payload).with_context(place)?;
        self.first_stamp = self.first_stamp.or(Some(stamp));
        self.last_stamp = self.last_stamp.max(Some(stamp));
        self.batches += 1;
        let batch = access(bytes).with_context(place)?;
        self.heartbeats += batch.heartbeats.len() as u64;
        for event in batch.events.iter() {
            let kind = event.kind.to_native();
            let name = Event::name_of(kind).map_or_else(|| format!("unknown kind {kind}"), String::from);
            let weight = self.events.entry(name).or_default();
            weight.count += 1;
            weight.bytes += event.bytes.len() as u64;
        }
        Ok(())
    }

    fn end(&mut self, report: &LogReport, fault: Option<&anyhow::Error>) {
        (self.cluster, self.node) = (report.cluster, report.node);
        (self.segments, self.bytes) = (report.segments, report.bytes);
        (self.entries, self.uncommitted) = (report.entries, report.uncommitted);
        let heartbeats = (self.heartbeats > 0).then_some(self.heartbeats);
        self.bytes_per_heartbeat = heartbeats.map(|heartbeats| self.bytes as f64 / heartbeats as f64);
        self.fault = fault.map(ToString::to_string);
    }
}

fn human(stat: &Stat) -> String {
    let number = |number: Option<u64>| number.map_or_else(|| "-".to_owned(), |number| number.to_string());
    let time = |stamp: Option<Timestamp>| stamp.map_or_else(|| "-".to_owned(), |stamp| stamp.to_string());
    let mut table = Table::with_head(&["event", "count", "bytes"]);
    for (name, weight) in &stat.events {
        table.row([name.clone(), weight.count.to_string(), weight.bytes.to_string()]);
    }
    let each =
        stat.bytes_per_heartbeat.map_or_else(String::new, |bytes| format!(" ({bytes:.1} bytes of log each)"));
    let gaps: Vec<_> = stat.gaps.iter().map(|(from, through)| format!("{from} to {through}")).collect();
    let gaps = match gaps.is_empty() {
        true => String::new(),
        false => format!("MISSING     entries {}\n", gaps.join(", ")),
    };
    let expired =
        stat.expired_through.map(|last| format!("expired     entries 0 to {last}\n")).unwrap_or_default();
    let fault = stat.fault.as_ref().map_or_else(String::new, |fault| format!("DAMAGED: {fault}\n"));
    format!(
        "{fault}cluster     {}, node {}\n\
         files       {} segments, {} bytes\n\
         entries     {}, log index {} to {}, {} terms; {} more are not known to be committed\n\
         {expired}{gaps}\
         log time    {} to {}\n\
         heartbeats  {} routine, in {} batches{each}\n{table}",
        stat.cluster.map_or_else(|| "-".to_owned(), |cluster| cluster.to_string()),
        number(stat.node),
        stat.segments,
        stat.bytes,
        stat.entries,
        number(stat.first),
        number(stat.last),
        stat.terms,
        stat.uncommitted,
        time(stat.first_stamp),
        time(stat.last_stamp),
        stat.heartbeats,
        stat.batches,
    )
}
