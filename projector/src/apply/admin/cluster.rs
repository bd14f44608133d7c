//! Applies cluster creation, restores, and signed log checkpoints.

use super::legacy;
use crate::apply::detect::notes::Note;
use crate::apply::effects::Effect;
use crate::apply::outcome::{Decline, Outcome};
use crate::apply::step::Step;
use crate::rules::settings::QUIET_AFTER_RESTORE_MILLIS;
use crate::state::State;
use crate::state::checkpoints::CheckpointView;
use crate::vocabulary::LicenseState;
use events::log::checkpoint::CHECKPOINT_SIGNATURE_BYTES_MAX;
use events::vocabulary::{CheckpointSigned, ClusterCreated, HeartbeatIntervalSet};

impl State {
    /// The shortest lease among unexpired licenses and batches with unused codes.
    pub(crate) fn shortest_lease_seconds(&self) -> Option<u32> {
        let in_use = self.licenses.iter().filter(|license| license.state != LicenseState::Expired);
        let on_sale = self.code_batches.iter().filter(|batch| batch.used + batch.void < batch.issued);
        let plans =
            on_sale.map(|batch| &batch.plan).chain(in_use.filter_map(|license| self.plan_of(license)));
        plans.map(|plan| plan.lease_seconds).min()
    }
}

impl Step<'_> {
    /// Applies the first event of a log. A later one with a higher generation marks a restore from a backup.
    pub(crate) fn cluster_created(&mut self, event: &ClusterCreated) -> Outcome {
        if event.heartbeat_millis == 0 {
            return Outcome::Declined(Decline::Malformed);
        }
        match self.state.cluster {
            None => self.state.cluster = Some(event.cluster),
            Some(known) if known == event.cluster && self.state.generation < event.generation => {
                self.state.quiet_until = self.now.plus_millis(QUIET_AFTER_RESTORE_MILLIS);
                self.state.buckets.empty_all();
                self.state.empty_rules_after_restore();
                self.note_lost_period();
                self.hold_expiry_after_restore();
                self.pause_rollouts_after_restore();
                self.all_changed();
                self.note(|| Note::Restored);
            }
            Some(known) if known == event.cluster && self.state.generation == event.generation => {
                return Outcome::Duplicate;
            }
            Some(_) => return Outcome::Declined(Decline::WrongCluster),
        }
        self.state.generation = event.generation;
        self.state.heartbeat_millis = event.heartbeat_millis;
        Outcome::Accepted
    }

    /// Terminals learn from verdicts that a new license token is due, so the interval must be short enough for that to
    /// happen within every lease.
    pub(crate) fn heartbeat_interval_set(&mut self, event: &HeartbeatIntervalSet) -> Outcome {
        let (old, new) = (self.state.heartbeat_millis, event.heartbeat_millis);
        if new == 0 {
            return Outcome::Declined(Decline::Malformed);
        }
        if new == old {
            return Outcome::Duplicate;
        }
        let is_too_short = |lease_seconds| u64::from(lease_seconds) * 1000 < 2 * u64::from(new);
        if new > old && self.state.shortest_lease_seconds().is_some_and(is_too_short) {
            return Outcome::Declined(Decline::LeaseTooShort);
        }
        self.state.additions.interval_changes.record(self.now, old, new);
        if !legacy::omits_online_times(self.state) {
            self.state.keep_online_times(new);
        }
        self.state.heartbeat_millis = new;
        Outcome::Accepted
    }

    /// The projector has neither the tree nor the key, so the node compares the root with its own. It does so for every
    /// checkpoint, also for a second one of the same size.
    pub(crate) fn checkpoint_signed(&mut self, event: CheckpointSigned) -> Outcome {
        let CheckpointSigned { generation, size, root, signature } = event;
        if generation != self.state.generation {
            return Outcome::Declined(Decline::WrongCluster);
        }
        if size == 0 || size > self.index || signature.len() > CHECKPOINT_SIGNATURE_BYTES_MAX {
            return Outcome::Declined(Decline::Malformed);
        }
        let checkpoint =
            CheckpointView { index: self.index, at: self.now, generation, size, root, signature };
        self.effects.push(Effect::Compare(checkpoint.clone()));
        if self.state.checkpoints.last().is_some_and(|last| last.size >= size) {
            return Outcome::Duplicate;
        }
        self.state.checkpoints.keep(checkpoint);
        Outcome::Accepted
    }
}
