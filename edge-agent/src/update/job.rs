//! The steps of one update, and how the agent evaluates them at startup. Pure.

use protocol::update::{Offer, SignedOffer, TerminalPlan, UpdateFailure};
use serde::{Deserialize, Serialize};

/// How often the hook may start without finishing, because of a power cut or a reboot by the hook itself.
const HOOK_TRIES_MAX: u8 = 3;

/// The steps of an update. Each is persisted before it begins.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Step {
    Downloading,
    /// The artifact has the right size and digest, or the hook will download it by itself.
    Verified,
    /// The hook may have started this many times, so it must be idempotent.
    Installing {
        tries: u8,
    },
    /// The hook exited with status 0 during this kernel boot.
    Installed {
        kernel_boot: String,
    },
}

/// Where an offer came from, which decides who can withdraw it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Source {
    /// The agent asks the cluster again before it installs anything.
    Cluster,
    Url,
    /// A user at the terminal, with `muster-agent update --offer`.
    Hand,
}

/// An accepted offer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Job {
    /// The signed bytes, which were verified.
    pub(crate) signed: Vec<u8>,
    pub step: Step,
    pub source: Source,
    /// Whether the cluster had stopped offering the update when the agent last asked.
    pub withheld: bool,
    /// The operator's plan, if the cluster sent one.
    pub plan: Option<TerminalPlan>,
}

/// The result of evaluating the job at startup.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StartOutcome {
    /// The offered version is running, and becomes the anti-rollback floor.
    Installed {
        floor: u32,
    },
    Failed(UpdateFailure),
    /// The job continues from its step; `Installed` waits for a reboot.
    GoesOn,
}

impl Job {
    #[must_use]
    pub fn new(signed: &[u8], source: Source, plan: Option<TerminalPlan>) -> Self {
        Job { signed: signed.to_vec(), step: Step::Downloading, source, withheld: false, plan }
    }

    /// `None` only if the flash returned corrupted data.
    #[must_use]
    pub fn offer(&self) -> Option<Offer> {
        SignedOffer::parse(&self.signed).ok().map(|signed| signed.unverified().clone())
    }

    /// Evaluates the job against the running version. It ignores the time, because no authenticated time is available
    /// at startup.
    #[must_use]
    pub fn settle(&self, running: u32, kernel_boot: &str) -> StartOutcome {
        let Some(offer) = self.offer() else { return StartOutcome::Failed(UpdateFailure::Storage) };
        if running >= offer.firmware {
            return StartOutcome::Installed { floor: offer.floor };
        }
        match &self.step {
            Step::Installed { kernel_boot: before } if before != kernel_boot => {
                StartOutcome::Failed(UpdateFailure::NotBooted)
            }
            Step::Installed { .. } => StartOutcome::GoesOn,
            // The power failed each time, or the hook itself rebooted the terminal and the old version started again.
            Step::Installing { tries: HOOK_TRIES_MAX.. } => StartOutcome::Failed(UpdateFailure::Interrupted),
            Step::Downloading | Step::Verified | Step::Installing { .. } => StartOutcome::GoesOn,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use events::identity::key::SigningKey;
    use events::ids::{LotId, RolloutId};
    use events::time::Timestamp;
    use protocol::update::UpdateScope;

    fn job(step: Step) -> Job {
        let offer = Offer {
            rollout: RolloutId::from_bytes([9; 16]),
            scope: UpdateScope::Lots(vec![LotId::from_bytes([1; 4])]),
            firmware: 8,
            floor: 6,
            not_after: Timestamp::from_millis(5_000),
            size: 1,
            digest: [0; 48],
            kind: "rauc".into(),
            urls: vec!["http://a/b".into()],
        };
        let key = SigningKey::from_bytes(&[1; 48]).unwrap();
        Job { step, ..Job::new(&offer.sign(&key).unwrap().encode(), Source::Cluster, None) }
    }

    fn installed() -> Step {
        Step::Installed { kernel_boot: "one".into() }
    }

    #[test]
    fn booting_the_new_version_completes_the_job_even_after_a_power_cut_in_the_hook() {
        for step in [Step::Verified, Step::Installing { tries: 1 }, installed()] {
            assert_eq!(job(step).settle(8, "two"), StartOutcome::Installed { floor: 6 });
        }
    }

    #[test]
    fn an_old_version_after_a_reboot_means_that_the_new_one_did_not_boot() {
        assert_eq!(job(installed()).settle(7, "two"), StartOutcome::Failed(UpdateFailure::NotBooted));
        let agent_restarted = job(installed()).settle(7, "one");
        assert_eq!(
            agent_restarted,
            StartOutcome::GoesOn,
            "only the agent started again: the reboot is still to come"
        );
    }

    #[test]
    fn a_hook_that_never_completes_has_limited_attempts_and_the_failure_says_so() {
        assert_eq!(job(Step::Installing { tries: 2 }).settle(7, "two"), StartOutcome::GoesOn);
        let third = job(Step::Installing { tries: 3 }).settle(7, "three");
        assert_eq!(third, StartOutcome::Failed(UpdateFailure::Interrupted));
    }
}
