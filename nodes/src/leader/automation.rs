//! The safety switch for automation. Automation stops when members' states differ at the same index, or when a
//! committed checkpoint's root differs from that of this node's log, since it is then unknown which side is wrong.
//! States of different feature levels are not compared, since they differ during a rolling upgrade.

use crate::applied_tree::{CheckpointComparison, Difference};
use crate::shared_projector::{LevelDigest, StateDigest};
use events::ids::{LogIndex, NodeId};
use events::log::checkpoint::CheckpointError;
use projector::view::CheckpointView;
use tokio::sync::watch;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Automation {
    #[default]
    Running,
    /// Stopped until this process restarts. First find out which member is wrong, and have it replay its log.
    Stopped { peer: NodeId, index: LogIndex, own: StateDigest, theirs: StateDigest },
    /// Stopped until this process restarts. Running `muster log verify` on every member's log shows whose entries were
    /// altered.
    LogDiffers(Box<Difference>),
    /// The checkpoint that this entry carries was not signed with the cluster's checkpoint key.
    CheckpointForged { index: LogIndex, why: CheckpointError },
}

/// The automation switch, which stays on until a difference is detected.
#[derive(Clone, Default)]
pub struct AutomationSwitch(watch::Sender<Automation>);

impl AutomationSwitch {
    #[must_use]
    pub fn now(&self) -> Automation {
        self.0.borrow().clone()
    }

    #[must_use]
    pub fn is_running(&self) -> bool {
        matches!(&*self.0.borrow(), Automation::Running)
    }

    #[must_use]
    pub fn watch(&self) -> watch::Receiver<Automation> {
        self.0.subscribe()
    }

    /// Compares a peer's digests with this node's, at the indices where both have a digest of the same feature level.
    pub fn compare(&self, peer: NodeId, own: &[LevelDigest], theirs: &[LevelDigest]) {
        let Some(difference) = first_difference(peer, own, theirs) else { return };
        self.stop(difference);
    }

    /// Stops automation if a committed checkpoint differs from this node's log or is forged.
    pub fn judge(
        &self,
        compared: &CheckpointComparison,
        verify: impl FnOnce(&CheckpointView) -> Result<(), CheckpointError>,
    ) {
        if let Some(difference) = &compared.difference {
            self.stop(Automation::LogDiffers(Box::new(difference.clone())));
        }
        if let Some(last) = &compared.last
            && let Err(why) = verify(last)
        {
            self.stop(Automation::CheckpointForged { index: last.index, why });
        }
    }

    /// Stops automation. If it is already stopped, the first reason is kept.
    fn stop(&self, why: Automation) {
        self.0.send_if_modified(|now| {
            let first = *now == Automation::Running;
            if first {
                tracing::error!(?why, "automation stopped");
                *now = why;
            }
            first
        });
    }
}

fn first_difference(peer: NodeId, own: &[LevelDigest], theirs: &[LevelDigest]) -> Option<Automation> {
    theirs.iter().find_map(|theirs| {
        let at = own.binary_search_by_key(&theirs.index, |own| own.index).ok()?;
        let own = own.get(at).filter(|own| own.level == theirs.level)?;
        let (index, own, theirs) = (own.index, own.digest, theirs.digest);
        (own != theirs).then_some(Automation::Stopped { peer, index, own, theirs })
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use events::identity::key::SigningKey;
    use events::ids::{ClusterId, Generation};
    use events::time::Timestamp;

    fn digests(from: u64, last: u8) -> Vec<LevelDigest> {
        let digest = |n| StateDigest([if n == 3 { last } else { 7 }; 32]);
        (from..4).map(|n| LevelDigest { level: 1, index: n * 64, digest: digest(n) }).collect()
    }

    #[test]
    fn only_a_digest_mismatch_at_the_same_feature_level_stops_automation() {
        let switch = AutomationSwitch::default();
        let mut upgraded = digests(0, 8);
        upgraded.iter_mut().for_each(|at| at.level = 2);
        switch.compare(2, &digests(0, 9), &upgraded);
        assert!(switch.is_running(), "a rolling upgrade is no difference");
        upgraded[3].level = 1;
        switch.compare(2, &digests(0, 9), &upgraded);
        assert!(!switch.is_running());
    }

    #[test]
    fn a_checkpoint_with_another_root_or_an_invalid_signature_stops_automation() {
        let key = SigningKey::from_bytes(&[3; 48]).unwrap();
        let cluster = ClusterId::from_bytes([7; 16]);
        let (index, at, signature) = (9, Timestamp::ZERO, Vec::new());
        let mut last =
            CheckpointView { index, at, generation: Generation(1), size: 8, root: [4; 32], signature };
        last.signature = last.checkpoint(cluster).signature(&key);
        let judged = |compared: &CheckpointComparison| {
            let switch = AutomationSwitch::default();
            switch.judge(compared, |last| last.checkpoint(cluster).verify(&last.signature, &key.public()));
            switch.now()
        };
        let good = CheckpointComparison { last: Some(last.clone()), ..CheckpointComparison::default() };
        assert_eq!(judged(&good), Automation::Running);
        let difference = Difference { checkpoint: last.clone(), own: [5; 32] };
        let differs = CheckpointComparison { difference: Some(difference.clone()), ..good.clone() };
        assert_eq!(judged(&differs), Automation::LogDiffers(Box::new(difference)));
        let forged = CheckpointComparison { last: Some(CheckpointView { size: 7, ..last }), ..good };
        let why = CheckpointError::Signature;
        assert_eq!(judged(&forged), Automation::CheckpointForged { index: 9, why });
    }

    #[test]
    fn automation_runs_while_all_known_digests_are_equal() {
        let switch = AutomationSwitch::default();
        switch.compare(2, &digests(0, 9), &digests(2, 9));
        switch.compare(3, &digests(1, 9), &[]);
        assert!(switch.is_running());
    }

    #[test]
    fn members_with_different_intervals_are_compared_at_common_indices() {
        let every = |interval: usize| digests(0, 9).into_iter().step_by(interval).collect::<Vec<_>>();
        let switch = AutomationSwitch::default();
        let mut theirs = every(2);
        switch.compare(2, &every(1), &theirs);
        switch.compare(3, &every(3), &theirs);
        // Indices at which this node made no digest are ignored.
        theirs.iter_mut().filter(|at| at.index > 0).for_each(|at| at.digest = StateDigest([8; 32]));
        switch.compare(2, &every(3), &theirs);
        assert!(switch.is_running());
        switch.compare(2, &every(1), &theirs);
        std::assert_matches!(switch.now(), Automation::Stopped { peer: 2, index: 128, .. });
    }

    #[test]
    fn one_digest_mismatch_stops_automation_permanently() {
        let switch = AutomationSwitch::default();
        switch.compare(2, &digests(0, 9), &digests(0, 8));
        let stopped = Automation::Stopped {
            peer: 2,
            index: 192,
            own: StateDigest([9; 32]),
            theirs: StateDigest([8; 32]),
        };
        assert_eq!(switch.now(), stopped);
        switch.compare(3, &digests(0, 9), &digests(0, 9));
        assert_eq!(switch.now(), stopped, "a third node that agrees does not heal it");
    }
}
