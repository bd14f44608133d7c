//! The update journal on flash: the anti-rollback floor, the current job, and the result of the last accepted rollout.

use super::job::{Job, Source, Step};
use crate::platform::flash::Flash;
use crate::platform::state_file::{StateFile, StateFileError, read_only};
use events::ids::RolloutId;
use postcard::SerializerError;
use protocol::envelope::UpdateReport;
use protocol::update::{Offer, TerminalPlan, UpdateFailure};
use serde::{Deserialize, Serialize};
use std::convert::Infallible;

/// The first byte of the payload. If a new version fails to boot, the previous version reads the newer journal, and
/// needs the floor and the failed version from it. A newer layout must therefore only append fields to
/// `StoredUpdateState` and `Job`.
const LAYOUT: u8 = 5;
/// The earlier layout, without reports, and with jobs that have no plan.
const LAYOUT_WITHOUT_PLANS: u8 = 4;

#[derive(Debug, thiserror::Error)]
pub enum JournalError {
    #[error("cannot use the update directory: {0}")]
    Folder(std::io::Error),
    #[error("update journal: {0}")]
    File(#[from] StateFileError),
    #[error("the update worker stopped: {0}")]
    Ended(String),
    #[error("cannot encode the update journal: {0}")]
    Encode(SerializerError<Infallible, Infallible>),
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct UpdateState {
    /// The anti-rollback floor. The agent refuses every lower version.
    pub floor: u32,
    pub job: Option<Job>,
    /// The last failed rollout, and the number of its `UpdateFailure`.
    pub failed: Option<(RolloutId, u8)>,
    pub unsettled: Option<UnsettledVersion>,
    /// The version that booted last. The boot loader may fall back from it.
    pub installed: Option<InstalledVersion>,
    pub said: ReportState,
}

/// The update report for the cluster, which is separate from heartbeats.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReportState {
    /// The attempt number at which the rollout in `UpdateState::failed` failed. The cluster may offer that rollout
    /// again with a higher number.
    pub failed_attempt: u16,
    /// The report that the cluster has not acknowledged yet.
    pub report: Option<UpdateReport>,
}

/// An offered version that was installed and has run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct InstalledVersion {
    pub rollout: RolloutId,
    pub firmware: u32,
}

/// A version whose hook started and failed. It may still boot, if the hook failed only at the very end. The floor then
/// rises as it does after a success.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UnsettledVersion {
    pub rollout: RolloutId,
    pub firmware: u32,
    pub floor: u32,
}

/// The format of `UpdateState` on flash.
#[derive(Serialize, Deserialize)]
struct StoredUpdateState {
    floor: u32,
    failed: Option<(RolloutId, u8)>,
    unsettled: Option<UnsettledVersion>,
    installed: Option<InstalledVersion>,
    /// The job is encoded separately: if it cannot be read, the rest still can, and the cluster offers the job again.
    job: Option<Vec<u8>>,
}

/// Two copies on flash, as for the agent's own state.
pub struct Journal<F> {
    file: StateFile<F>,
    kept: UpdateState,
}

impl<F: Flash> Journal<F> {
    /// A journal that cannot be read counts as empty. The floor is then the running version.
    pub fn open(flash: F) -> Result<Self, JournalError> {
        let (file, found) = StateFile::read(flash)?;
        for copy in found.damaged {
            tracing::warn!(copy, "one copy of the update journal is damaged; using the other copy");
        }
        let kept = found.payload.as_deref().and_then(|payload| decode(payload)).unwrap_or_default();
        Ok(Journal { file, kept })
    }

    /// Makes what was read durable.
    pub fn sync(&mut self) -> Result<(), JournalError> {
        Ok(self.file.sync()?)
    }

    #[must_use]
    pub fn kept(&self) -> &UpdateState {
        &self.kept
    }

    #[must_use]
    pub fn failure(&self) -> Option<(RolloutId, UpdateFailure)> {
        let (rollout, number) = self.kept.failed?;
        UpdateFailure::from_number(number).map(|failure| (rollout, failure))
    }

    pub fn take(&mut self, job: Job) -> Result<(), JournalError> {
        self.save(UpdateState { job: Some(job), ..self.kept.clone() })
    }

    /// Records that a user at the terminal confirmed the current job.
    pub fn hand_over(&mut self) -> Result<(), JournalError> {
        let job = self.kept.job.clone().map(|job| Job { source: Source::Hand, withheld: false, ..job });
        self.save(UpdateState { job, ..self.kept.clone() })
    }

    /// The operator's plan may change during the job, for example to retry failed terminals.
    pub fn plan(&mut self, plan: TerminalPlan) -> Result<(), JournalError> {
        match self.kept.job.clone() {
            Some(job) if job.plan.as_ref() != Some(&plan) => {
                self.save(UpdateState { job: Some(Job { plan: Some(plan), ..job }), ..self.kept.clone() })
            }
            _ => Ok(()),
        }
    }

    /// Stores the report that must be sent, or clears it once the cluster has received it.
    pub fn report(&mut self, report: Option<UpdateReport>) -> Result<(), JournalError> {
        if self.kept.said.report == report {
            return Ok(());
        }
        let said = ReportState { report, ..self.kept.said.clone() };
        self.save(UpdateState { said, ..self.kept.clone() })
    }

    pub fn advance(&mut self, step: Step) -> Result<(), JournalError> {
        let job = self.kept.job.clone().map(|job| Job { step, ..job });
        self.save(UpdateState { job, ..self.kept.clone() })
    }

    /// Stores whether the cluster still offers the current job, so that a restart does not install a withdrawn one.
    pub fn withhold(&mut self, withheld: bool) -> Result<(), JournalError> {
        match self.kept.job.clone() {
            Some(job) if job.withheld != withheld => {
                self.save(UpdateState { job: Some(Job { withheld, ..job }), ..self.kept.clone() })
            }
            _ => Ok(()),
        }
    }

    pub fn close_installed(&mut self, floor: u32) -> Result<(), JournalError> {
        let offer = self.kept.job.as_ref().and_then(Job::offer);
        let installed = offer.map(|Offer { rollout, firmware, .. }| InstalledVersion { rollout, firmware });
        self.save(UpdateState { floor: self.kept.floor.max(floor), installed, ..UpdateState::default() })
    }

    /// Records that the boot loader fell back from a version that had run, so its rollout failed on this terminal. The
    /// current job is kept. If the version runs again later, the failure is cleared.
    pub fn fell_back(&mut self, from: InstalledVersion) -> Result<(), JournalError> {
        let InstalledVersion { rollout, firmware } = from;
        let failed = Some((rollout, UpdateFailure::NotBooted as u8));
        let unsettled = Some(UnsettledVersion { rollout, firmware, floor: self.kept.floor });
        // The attempt's number is no longer known, so the highest one is stored: another attempt needs an operator's
        // decision.
        let said =
            ReportState { failed_attempt: self.kept.said.failed_attempt.max(1), ..self.kept.said.clone() };
        self.save(UpdateState { failed, unsettled, said, installed: None, ..self.kept.clone() })
    }

    /// Handles a running version whose installation was recorded as failed. Raises the floor, and keeps the current
    /// job.
    pub fn settle_unsettled(&mut self, unsettled: UnsettledVersion) -> Result<(), JournalError> {
        let floor = self.kept.floor.max(unsettled.floor);
        let failed = self.kept.failed.filter(|(rollout, _)| *rollout != unsettled.rollout);
        let installed = Some(InstalledVersion { rollout: unsettled.rollout, firmware: unsettled.firmware });
        self.save(UpdateState { floor, failed, unsettled: None, installed, ..self.kept.clone() })
    }

    pub fn close_failed(&mut self, rollout: RolloutId, failure: UpdateFailure) -> Result<(), JournalError> {
        let job = self.kept.job.as_ref();
        let began = job.filter(|job| matches!(job.step, Step::Installing { .. } | Step::Installed { .. }));
        let unsettled = began.and_then(Job::offer).map(|offer| {
            let Offer { rollout, firmware, floor, .. } = offer;
            UnsettledVersion { rollout, firmware, floor }
        });
        let unsettled = unsettled.or(self.kept.unsettled);
        let attempt = job.and_then(|job| job.plan.as_ref()).map_or(1, |plan| plan.attempt);
        let said = ReportState { failed_attempt: attempt, report: self.kept.said.report.clone() };
        let failed = Some((rollout, failure as u8));
        self.save(UpdateState { job: None, failed, unsettled, said, ..self.kept.clone() })
    }

    /// Returns when the journal is durable, so that memory and flash agree.
    fn save(&mut self, kept: UpdateState) -> Result<(), JournalError> {
        self.file.save(&encode(&kept).map_err(JournalError::Encode)?)?;
        self.kept = kept;
        Ok(())
    }
}

/// Reads the journal for `muster-agent update`. An agent may run meanwhile.
pub fn read<F: Flash>(flash: &F) -> Result<UpdateState, JournalError> {
    let found = read_only(flash)?;
    Ok(found.payload.as_deref().and_then(|payload| decode(payload)).unwrap_or_default())
}

fn encode(kept: &UpdateState) -> Result<Vec<u8>, SerializerError<Infallible, Infallible>> {
    let UpdateState { floor, job, failed, unsettled, installed, said } = kept.clone();
    let job = job.as_ref().map(postcard::to_vec).transpose()?;
    postcard::to_vec(&(LAYOUT, StoredUpdateState { floor, failed, unsettled, installed, job }, said))
}

fn decode(payload: &[u8]) -> Option<UpdateState> {
    let (layout, body) = payload.split_first().filter(|(layout, _)| **layout >= LAYOUT_WITHOUT_PLANS)?;
    let (StoredUpdateState { floor, failed, unsettled, installed, job }, rest) =
        postcard::take_from_bytes(body).ok()?;
    // A job in the earlier layout has no plan field. `None` encodes as one zero byte.
    let missing: &[u8] = if *layout == LAYOUT_WITHOUT_PLANS { &[0] } else { &[] };
    let job = job.and_then(|job| postcard::from_bytes(&[&job, missing].concat()).ok());
    let said = postcard::take_from_bytes(rest).map(|(said, _)| said).unwrap_or_default();
    Some(UpdateState { floor, job, failed, unsettled, installed, said })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::platform::flash::FolderFlash;
    use data_encoding::HEXLOWER;

    #[test]
    fn the_version_floor_never_decreases_and_survives_later_writes() {
        let folder = tempfile::tempdir().unwrap();
        let open = || Journal::open(FolderFlash::open(folder.path()).unwrap()).unwrap();
        let mut journal = open();
        journal.close_installed(7).unwrap();
        journal.close_installed(5).unwrap();
        let rollout = RolloutId::from_bytes([3; 16]);
        journal.close_failed(rollout, UpdateFailure::Digest).unwrap();
        drop(journal);
        let journal = open();
        assert_eq!(journal.kept().floor, 7);
        assert_eq!(journal.failure(), Some((rollout, UpdateFailure::Digest)));
    }

    #[test]
    fn after_a_boot_loader_fallback_the_agent_reads_the_floor_and_failure_of_a_newer_journal() {
        let rollout = RolloutId::from_bytes([3; 16]);
        let plan = Some(TerminalPlan { attempt: 2, windows: vec![] });
        let job =
            Job { signed: vec![1, 2], step: Step::Verified, source: Source::Hand, withheld: true, plan };
        let kept = UpdateState {
            floor: 7,
            job: Some(job),
            failed: Some((rollout, UpdateFailure::NotBooted as u8)),
            unsettled: Some(UnsettledVersion { rollout, firmware: 8, floor: 8 }),
            installed: Some(InstalledVersion { rollout, firmware: 8 }),
            said: ReportState { failed_attempt: 1, report: Some(UpdateReport::new(rollout, 1, 8, "slot B")) },
        };
        let mut newer = encode(&kept).unwrap();
        assert_eq!(decode(&newer).as_ref(), Some(&kept));
        newer[0] = LAYOUT + 1;
        newer.extend(b"what came later");
        assert_eq!(decode(&newer).as_ref(), Some(&kept));

        let of_another_kind = StoredUpdateState {
            floor: kept.floor,
            failed: kept.failed,
            unsettled: kept.unsettled,
            installed: kept.installed,
            job: Some(vec![0xff; 3]),
        };
        let newer = postcard::to_vec(&(LAYOUT + 1, of_another_kind)).unwrap();
        let lost = UpdateState { job: None, said: ReportState::default(), ..kept };
        assert_eq!(decode(&newer), Some(lost), "the job alone is lost, and what came after");
    }

    /// Uses a journal as version 0.1.0 wrote it.
    #[test]
    fn a_journal_in_the_released_layout_is_read_with_its_job() {
        let rollout = RolloutId::from_bytes([3; 16]);
        let job = postcard::to_vec(&(vec![1_u8, 2], Step::Installing { tries: 1 }, Source::Cluster, true));
        let written = StoredUpdateState {
            floor: 7,
            failed: Some((rollout, UpdateFailure::Digest as u8)),
            unsettled: Some(UnsettledVersion { rollout, firmware: 8, floor: 8 }),
            installed: Some(InstalledVersion { rollout, firmware: 6 }),
            job: Some(job.unwrap()),
        };
        let bytes = postcard::to_vec(&(LAYOUT_WITHOUT_PLANS, &written)).unwrap();
        let id = format!("10{}", "03".repeat(16));
        let golden = format!("0407 01{id}03 01{id}0808 01{id}06 0107 02010202010001").replace(' ', "");
        assert_eq!(HEXLOWER.encode(&bytes), golden);
        let job = Job {
            signed: vec![1, 2],
            step: Step::Installing { tries: 1 },
            source: Source::Cluster,
            withheld: true,
            plan: None,
        };
        let StoredUpdateState { floor, failed, unsettled, installed, .. } = written;
        let said = ReportState::default();
        assert_eq!(
            decode(&bytes),
            Some(UpdateState { floor, job: Some(job), failed, unsettled, installed, said })
        );
    }
}
