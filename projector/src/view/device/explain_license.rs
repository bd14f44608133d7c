//! Explains what a device's license means for its service.

use super::DeviceView;
use super::explain::{Diagnosis, if_set};
use crate::state::license::license_id;
use crate::state::subscription::Theft;
use crate::view::advice::{Advice, Measure, Reason};
use crate::view::explanation::UnusedCode;
use crate::vocabulary::{LicenseMove, LicenseState};
use events::time::Timestamp;
use events::vocabulary::shared::OperationKind;

/// For this long after a restore, a license may end because a monthly payment was lost.
const LOST_PAYMENT_ADVICE_MILLIS: u64 = 45 * 86_400_000;

impl DeviceView<'_> {
    pub(super) fn legitimate(&self) -> Diagnosis {
        if let Some(of_license) = self.without_service() {
            return of_license;
        }
        if self.record.session.all().next().is_none() {
            return Diagnosis::new(Reason::LicenseNotFetched, Advice::WaitForLicense);
        }
        if self.are_all_terminals_silent() && self.ban().is_none() {
            let is_reinstated =
                self.record.directives.iter().any(|open| open.view.kind == OperationKind::Reinstate);
            let advice =
                if is_reinstated { Advice::RestartAfterReinstatement } else { Advice::CheckConnection };
            return Diagnosis::new(Reason::Silent { at: self.last_heard() }, advice);
        }
        let until = self.state.license_at(self.handle).and_then(|license| if_set(license.service_ends()));
        Diagnosis::new(Reason::Licensed { until, at: if_set(self.last_heard()) }, None)
    }

    /// A terminal that was reset during a dispute leaves a silent record in the device's row.
    pub(super) fn are_all_terminals_silent(&self) -> bool {
        self.is_silent() && self.holders().iter().all(|it| it.last_heard <= self.last_heard())
    }

    /// Why its license grants no service; `None` if the license is active, or the device has none.
    pub(super) fn without_service(&self) -> Option<Diagnosis> {
        let at = self.record.license?;
        let license = self.license()?;
        let stored = self.state.license_at(self.handle)?;
        let status = || self.state.ledger(at).status(self.state.stamp);
        Some(match stored.state {
            LicenseState::Active => return None,
            LicenseState::Suspended if stored.has_only_v2_holds => {
                let active = status().active_holds.into_iter().next()?;
                let hold = active.id.name;
                let reason = Reason::LicenseHeld {
                    hold,
                    by: active.id.owner?.to_string(),
                    until: active.until.time(),
                };
                Diagnosis::new(reason, Advice::LiftHold { license, hold })
            }
            LicenseState::Suspended if stored.is_paused() && !stored.outlasts_its_pause() => Diagnosis::new(
                Reason::LicensePausedToEnd { until: stored.expires },
                Advice::ResumeUntilEnd { license },
            ),
            LicenseState::Suspended if stored.is_paused() => {
                let until = stored.subscription.paused_until;
                Diagnosis::new(Reason::LicensePaused { until }, Advice::EndPause { license })
            }
            LicenseState::Suspended if let Some(command) = self.taken() => {
                let measure = self.measure_of(&command);
                Diagnosis::new(
                    Reason::LicenseSuspendedByCommand { measure },
                    Advice::ResumeLicense { license },
                )
            }
            LicenseState::Suspended => {
                let change = self.state.changes_of(at).rfind(|change| change.what == LicenseMove::Suspended);
                let measure = change.map(|it| Measure::by_operator(it.stamp, &it.by, &it.reason));
                Diagnosis::new(Reason::LicenseSuspended { measure }, Advice::ResumeLicense { license })
            }
            LicenseState::Expired if let Some(until) = status().paid_again_at => {
                Diagnosis::new(Reason::LicenseNotStarted { until }, Advice::PayEarlier { license })
            }
            LicenseState::Expired if let Some(cancelled) = self.state.cancellation(at) => {
                let measure = Measure::by_operator(stored.expires, &cancelled.by, &cancelled.reason);
                Diagnosis::new(Reason::LicenseCancelled { measure }, Advice::RenewCancelled { license })
            }
            LicenseState::Expired => {
                let is_recent =
                    |at: &Timestamp| self.state.stamp.millis_since(*at) < LOST_PAYMENT_ADVICE_MILLIS;
                let restored_at = self.state.restored_at().filter(is_recent);
                let advice = Advice::RenewLicense { license, restored_at };
                Diagnosis::new(Reason::LicenseExpired { at: stored.expires }, advice)
            }
        })
    }

    pub(super) fn stolen(&self, Theft { at, by, reason, .. }: &Theft) -> Diagnosis {
        let replace =
            self.license().filter(|_| self.has_customer()).map(|license| Advice::ReplaceStolen { license });
        let mut diagnosis =
            Diagnosis::new(Reason::Stolen { measure: Measure::by_operator(*at, by, reason) }, replace);
        diagnosis.advice.push(Advice::MarkFound { device: self.id() });
        diagnosis
    }

    pub(super) fn unused_code(&self) -> Option<UnusedCode> {
        let (code, at) = self.state.typed_code(self.handle)?;
        Some(UnusedCode {
            code: license_id(&code.digest),
            plan: self.state.code_batches.get(code.batch)?.plan.clone(),
            at,
        })
    }
}
