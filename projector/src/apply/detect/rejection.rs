//! Applies summaries of rejected messages and closed connections, and tamper reports.

use super::legacy;
use super::{code_bruteforce, replay, tamper};
use crate::apply::outcome::{Decline, Outcome};
use crate::apply::step::Step;
use crate::rules::signal::{CodeHealthIssue, Detail, Signal, SignalKind};
use crate::state::incidents::RefusalCount;
use crate::state::license::CodeStatus;
use crate::state::networks::Network;
use crate::state::row::{Row, marks};
use events::ids::{DeviceId, SourceId};
use events::limits::{LEAK_ENTRIES_MAX, REFUSED_CODES_MAX, REJECTION_ENTRIES_MAX};
use events::vocabulary::rejection::{RejectionCount, RejectionReason};
use events::vocabulary::{CodesRefused, ConnectionsLeaked, RejectionSummary, TamperReported};

impl Step<'_> {
    pub(crate) fn rejection_summary(&mut self, event: &RejectionSummary) -> Outcome {
        if event.entries.len() > REJECTION_ENTRIES_MAX {
            return Outcome::Declined(Decline::Malformed);
        }
        for entry in &event.entries {
            self.refused(entry, false);
        }
        Outcome::Accepted
    }

    /// Always counted for the NATS user. Detectors ignore refusals for a while after a restore. `known` says that the
    /// refused code exists, so that it is no guess.
    fn refused(&mut self, entry: &RejectionCount, known: bool) {
        let at = self.source(&entry.source);
        if let Some(source) = self.state.sources.get_mut(at) {
            *source.refused.entry(entry.reason).or_default() += u64::from(entry.count);
        }
        self.remember_refused(entry, at);
        if self.now < self.state.quiet_until || entry.count == 0 {
            return;
        }
        self.signal_refused(entry, known);
        // Once rules are adopted, they replace these detectors.
        let counts_itself = self.state.index.rules.is_none();
        match entry.reason {
            RejectionReason::Replayed if counts_itself => replay::refused(self, entry),
            RejectionReason::CodeRefused if counts_itself && !known => code_bruteforce::refused(self, entry),
            RejectionReason::Replayed | RejectionReason::CodeRefused => {}
            RejectionReason::Malformed
            | RejectionReason::NotAuthentic
            | RejectionReason::TicketRefused
            | RejectionReason::RateExceeded
            | RejectionReason::Downgrade
            | RejectionReason::ReplySubject
            | RejectionReason::Oversized
            | RejectionReason::Unavailable
            | RejectionReason::EpochStale
            | RejectionReason::NotLicensed => {}
        }
    }

    /// A device is named only where its own key or signature verified.
    fn signal_refused(&mut self, entry: &RejectionCount, known: bool) {
        let kind = match entry.reason {
            RejectionReason::Replayed => SignalKind::Replayed,
            RejectionReason::NotAuthentic => SignalKind::NotAuthentic,
            RejectionReason::Malformed | RejectionReason::Oversized | RejectionReason::ReplySubject => {
                SignalKind::Malformed
            }
            RejectionReason::Downgrade => SignalKind::DowngradeRefused,
            RejectionReason::RateExceeded => SignalKind::RateExceeded,
            RejectionReason::CodeRefused => SignalKind::CodeRefused,
            // Caused by lag, restarts or busy nodes, so these are not attributed to anybody.
            RejectionReason::TicketRefused
            | RejectionReason::Unavailable
            | RejectionReason::EpochStale
            | RejectionReason::NotLicensed => return,
        };
        let device = entry.device.filter(|device| self.state.handle_of(device).is_some());
        self.signal(Signal { device, known, ..Signal::of_source(kind, entry.source.clone(), entry.count) });
    }

    /// Handles existing codes that devices tried to use without being entitled to them. Rejection summaries do
    /// not count these.
    pub(crate) fn codes_refused(&mut self, event: &CodesRefused) -> Outcome {
        if event.entries.len() > REFUSED_CODES_MAX {
            return Outcome::Declined(Decline::Malformed);
        }
        for entry in &event.entries {
            let Some(code) = self.state.code(&entry.code).copied() else { continue };
            let Some(handle) = self.state.handle_of(&entry.device) else { continue };
            if code.status == CodeStatus::Unused {
                self.remember_typed_code(handle, &entry.code);
            }
            if !legacy::counts_refused_codes_in_summaries(self.state) {
                let (source, device, count) = (entry.source.clone(), Some(entry.device), entry.count);
                self.refused(
                    &RejectionCount { source, reason: RejectionReason::CodeRefused, device, count },
                    true,
                );
            }
            let health_issue = match code.status {
                CodeStatus::Used(_) | CodeStatus::ToppedUp(_) => CodeHealthIssue::Used,
                CodeStatus::Void | CodeStatus::Replaced(_) => CodeHealthIssue::Void,
                CodeStatus::Unused => CodeHealthIssue::NotNow,
            };
            let batch = self.state.code_batches.get(code.batch);
            let signal = Signal {
                source: Some(entry.source.clone()),
                code: Some(entry.code),
                batch: batch.map(|batch| batch.batch),
                reseller: batch.map(|batch| batch.reseller.clone()),
                plan: batch.map(|batch| batch.plan.name.clone()),
                elsewhere: self.owner_runs_elsewhere(code.status, &entry.device, &entry.source),
                count: entry.count,
                ..Signal::of_device(SignalKind::CodeReused, entry.device)
            };
            self.signal(signal.with(Detail::Code(health_issue)));
        }
        Outcome::Accepted
    }

    /// Whether the terminal that owns a code is running somewhere other than the terminal that tried it. Compares
    /// addresses if both are known, and NATS users otherwise.
    fn owner_runs_elsewhere(&self, code: CodeStatus, device: &DeviceId, source: &SourceId) -> bool {
        let CodeStatus::Used(license) = code else { return false };
        let Some(owner) = self.state.handle_of_license_at(license) else { return false };
        let Some(other) = self.state.handle_of(device).filter(|other| *other != owner) else { return false };
        let [owner, other] = [owner, other].map(|handle| self.state.row(handle));
        let address = |row: &Row| Some(*row.places.here()).filter(|here| *here != Network::default());
        let is_elsewhere = match (address(owner), address(other)) {
            (Some(home), Some(here)) => home != here,
            _ => self.state.sources.get(owner.source).is_some_and(|home| home.name != *source),
        };
        is_elsewhere && owner.is_licensed() && !owner.has(marks::SILENT)
    }

    pub(crate) fn connections_leaked(&mut self, event: &ConnectionsLeaked) -> Outcome {
        if event.entries.len() > LEAK_ENTRIES_MAX || legacy::refuses_connection_leaks(self.state) {
            return Outcome::Declined(Decline::Malformed);
        }
        for entry in &event.entries {
            if self.state.handle_of(&entry.device).is_some() {
                let signal = Signal::of_device(SignalKind::ConnectionLeaked, entry.device);
                self.signal(Signal { count: entry.closed, ..signal });
            }
        }
        Outcome::Accepted
    }

    /// Remembers refusals to explain why a device does not work. Only messages with the device's own key are counted,
    /// so that others cannot displace them.
    fn remember_refused(&mut self, entry: &RejectionCount, source: u32) {
        if let Some(handle) = entry.device.and_then(|device| self.state.handle_of(&device)) {
            let record = self.state.record_mut(handle);
            let (reason, count, last) = (entry.reason, u64::from(entry.count), self.now);
            record.incidents.refuse(RefusalCount { reason, source, count, last });
        }
    }

    pub(crate) fn tamper_reported(&mut self, event: &TamperReported) -> Outcome {
        if !self.state.lots.contains_key(&event.lot) {
            return Outcome::Declined(Decline::UnknownLot);
        }
        self.source(&event.source);
        tamper::reported(self, event);
        Outcome::Accepted
    }
}
