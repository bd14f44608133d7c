//! `muster replay at`: shows the state at a point in the log.

use super::{human_counts, human_skipped};
use crate::cli::shared::device_text::human_detail;
use crate::cli::shared::log_files::{Files, warn_of_damage};
use crate::cli::shared::moments::moment;
use crate::cli::shared::options::Global;
use crate::cli::shared::time_text::when;
use anyhow::Result;
use clap::Args;
use events::ids::{DeviceId, LogIndex};
use events::time::Timestamp;
use nodes_api::DeviceDetail;
use ops_replay::{Moment, Replay, Span, device_history};
use projector::view::{Counts, FlagSubject};
use serde::Serialize;
use std::collections::BTreeMap;

#[derive(Args)]
pub(super) struct AtArguments {
    /// A log index (4711), a time (2026-11-22T14:34:00Z, yesterday 14:34) or a duration before now (-2h)
    #[arg(value_parser = moment, allow_hyphen_values = true)]
    moment: Moment,
    /// Show this device's session, license, flags and commands
    #[arg(long, value_name = "DEVICE")]
    device: Option<DeviceId>,
}

#[derive(Serialize)]
struct StateAt {
    applied: LogIndex,
    stamp: Timestamp,
    digest: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    counts: Option<Counts>,
    #[serde(skip_serializing_if = "Option::is_none")]
    device: Option<DeviceDetail>,
    /// Skipped events of unknown kinds, by kind.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    skipped: BTreeMap<u16, u64>,
}

pub(super) fn run(global: &Global, files: &Files, arguments: &AtArguments) -> Result<()> {
    let (mut replay, mut progress) = files.open(global, Span::at(arguments.moment))?;
    replay.run_showing(arguments.moment, |replay| {
        progress.read(replay.bytes_passed(), replay.state().applied())
    })?;
    progress.end();
    warn_of_damage(&replay.compensated_damage());
    let device = arguments.device.map(|device| detail(&replay, device)).transpose()?;
    let digest = replay.projector().digest_with(&nodes_storage::snapshot_cores::on_all_cores).to_string();
    let skipped = replay.skipped().clone();
    let projector = replay.state();
    let report = StateAt {
        applied: projector.applied(),
        stamp: projector.stamp(),
        digest,
        counts: device.is_none().then(|| projector.counts()),
        device,
        skipped,
    };
    global.format().print(&report, |report| human(report, arguments.moment))
}

fn detail(replay: &Replay, device: DeviceId) -> Result<DeviceDetail> {
    let projector = &*replay.shown_state()?;
    let view = projector.slot_of(&device).and_then(|slot| projector.device(slot));
    let view = view.ok_or_else(|| device_history::unknown(device, projector.applied()))?;
    Ok(DeviceDetail {
        summary: view.summary(),
        explanation: Some(view.explain()),
        license: view.license().and_then(|license| projector.license(&license)),
        flags: view.flags().map(Into::into).collect(),
        operations: projector
            .operations()
            .filter(|operation| operation.device == device)
            .map(Into::into)
            .collect(),
        cases: projector.cases_of(&FlagSubject::Device(device)),
        ladders: projector.ladders_of(&FlagSubject::Device(device)),
    })
}

fn human(report: &StateAt, moment: Moment) -> String {
    let head = format!(
        "At {moment} the last entry of the log was {} (log time {}).\n",
        report.applied,
        when(report.stamp)
    );
    let what = match (&report.device, &report.counts) {
        (Some(device), _) => head + &human_detail(device),
        (None, Some(counts)) => format!("{head}digest      {}\n{}", report.digest, human_counts(counts)),
        (None, None) => head,
    };
    format!("{}{}", what.trim_end(), human_skipped(&report.skipped))
}
