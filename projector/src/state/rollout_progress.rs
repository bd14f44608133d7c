//! An operator's plan for a rollout, and reports of its terminals.
//!
//! Invariants:
//! - `reports` holds the last reports of at most [`REPORTS_KEPT`] devices.
//! - While `in_first`, only the chosen devices get the offer; they are part of all later phases too.

use super::level::Since;
use events::ids::{DeviceId, Slot};
use events::time::Timestamp;
use events::vocabulary::rollout::{RolloutPlan, UpdateReported};
use protocol::update::{CANNOT_DOWNLOAD, DOWNLOAD_WORKS, minutes_until_open};
use serde::{Deserialize, Serialize};
use std::cmp::Ordering;
use std::collections::BTreeMap;

/// Reports that are kept for one rollout; the oldest is dropped.
const REPORTS_KEPT: usize = 4_096;
/// The minimum time between two deferral ("not now") reports of a device. A failure counts immediately.
const REPORT_MILLIS: u64 = 10 * 60_000;
/// This many reports per attempt are exempt from that delay, if they contain news about the download.
const REPORTS_AT_ONCE: u8 = 6;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RolloutProgress {
    pub plan: RolloutPlan,
    pub in_first: bool,
    /// Counts up with each retry; the first attempt is 1.
    pub attempt: u16,
    /// Phases are enlarged to this share, in permille, since smaller ones have no terminals.
    pub enlarged: u16,
    /// When the rollout stalled, or zero if it has not.
    pub stalled: Timestamp,
    pub reports: BTreeMap<Slot, Report>,
}

/// The last report of a device.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Report {
    pub attempt: u16,
    /// The `UpdateFailure` number, or 0 if the update was deferred ("not now").
    pub result: u8,
    pub words: String,
    pub at: Timestamp,
    #[serde(with = "Since::<11>")]
    pub topic: Topic,
    /// The number of reports that the device made for this attempt, including this one.
    #[serde(with = "Since::<11>")]
    pub count: u8,
}

/// What a report is about.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Topic {
    /// A failure, or a deferral ("not now") by the install hook.
    #[default]
    Result,
    CannotDownload,
    DownloadWorks,
}

impl Topic {
    pub(crate) fn of(report: &UpdateReported) -> Topic {
        match report.words.as_str() {
            _ if report.result != 0 => Topic::Result,
            DOWNLOAD_WORKS => Topic::DownloadWorks,
            words if words.starts_with(CANNOT_DOWNLOAD) => Topic::CannotDownload,
            _ => Topic::Result,
        }
    }
}

impl RolloutProgress {
    pub(crate) fn of(plan: RolloutPlan) -> Self {
        RolloutProgress { in_first: plan.first.is_some(), plan, attempt: 1, ..RolloutProgress::default() }
    }

    /// The default plan state for a rollout that was created before rollout plans existed.
    pub(crate) fn late() -> Self {
        RolloutProgress::of(RolloutPlan::default())
    }

    pub(crate) fn chose(&self, device: &DeviceId) -> bool {
        self.plan.first.as_ref().is_some_and(|first| first.devices.binary_search(device).is_ok())
    }

    /// Whether terminals get the offer at this time. Agents that support installation windows enforce those themselves.
    pub(crate) fn is_open(&self, now: Timestamp, knows_windows: bool) -> bool {
        self.plan.not_before <= now && (knows_windows || self.is_in_window(now))
    }

    fn is_in_window(&self, now: Timestamp) -> bool {
        if self.plan.windows.is_empty() {
            return true;
        }
        self.plan.utc_offset_minutes.is_some_and(|offset| {
            let local = (now.as_millis() / 60_000) as i64 + i64::from(offset);
            minutes_until_open(&self.plan.windows, local) == 0
        })
    }

    /// Whether a report contains anything new, for a device that has neither installed the update nor failed. Nodes
    /// check this before they propose the report, so that a terminal's owner cannot fill the log, and a repeated report
    /// changes nothing.
    pub(crate) fn is_news(&self, slot: Slot, report: &UpdateReported, topic: Topic, now: Timestamp) -> bool {
        let known = self.reports.get(&slot);
        if topic == Topic::DownloadWorks && known.is_none_or(|known| known.topic != Topic::CannotDownload) {
            return false;
        }
        let has_waited = |known: &Report| now.millis_since(known.at) >= REPORT_MILLIS;
        let later = |known: &Report| match report.attempt.cmp(&known.attempt) {
            Ordering::Less => false,
            // A deferral may be reported again after a delay. A failure is reported once per attempt.
            Ordering::Equal if known.result != 0 => false,
            Ordering::Equal if report.result != 0 => true,
            Ordering::Equal if (known.topic, topic) == (Topic::Result, Topic::Result) => has_waited(known),
            Ordering::Equal => {
                report.words != known.words && (known.count < REPORTS_AT_ONCE || has_waited(known))
            }
            Ordering::Greater => true,
        };
        report.attempt <= self.attempt && known.is_none_or(later)
    }

    pub(crate) fn keep(&mut self, slot: Slot, mut report: Report) {
        if let Some(known) = self.reports.get(&slot).filter(|known| known.attempt == report.attempt) {
            report.count = known.count.saturating_add(report.count);
        }
        self.reports.insert(slot, report);
        if self.reports.len() > REPORTS_KEPT {
            let oldest = self.reports.iter().min_by_key(|(slot, report)| (report.at, **slot));
            if let Some(oldest) = oldest.map(|(slot, _)| *slot) {
                self.reports.remove(&oldest);
            }
        }
    }
}
