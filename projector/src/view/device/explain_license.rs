//! Explains what a device's license means for its service.

use super::DeviceView;
use super::explain::{NextStep, Sentences};
use crate::state::license::license_id;
use crate::state::subscription::Theft;
use crate::view::explanation::NextActionKind::{
    LiftStolenMark, RenewLicense, ResumeLicense, TransferLicense,
};
use crate::view::explanation::UnusedCode;
use crate::vocabulary::{LicenseMove, LicenseState};
use events::time::Timestamp;
use events::vocabulary::billing::HoldName;
use events::vocabulary::shared::OperationKind;

/// For this long after a restore, a license may end because a monthly payment was lost.
const LOST_PAYMENT_ADVICE_MILLIS: u64 = 45 * 86_400_000;

impl DeviceView<'_> {
    pub(super) fn legitimate(&self) -> Sentences {
        if let Some((problem, next)) = self.without_service() {
            return (format!("legitimate, but {problem}"), next);
        }
        let advice = |sentence: String, next: &str| (sentence, Some(NextStep::new(next, &[])));
        if self.record.session.all().next().is_none() {
            return advice(
                "legitimate, but the terminal has not fetched its license yet".to_owned(),
                "if it is switched on, it plays within a minute. If it still asks for a code then, its agent is older than \
                 0.2.0: restart the terminal",
            );
        }
        if self.are_all_terminals_silent() && self.ban().is_none() {
            let silent =
                format!("legitimate, but silent: no message was received since {}", self.last_heard());
            return match self.record.directives.iter().any(|open| open.view.kind == OperationKind::Reinstate)
            {
                true => advice(
                    silent,
                    "it has not learned yet that it was reinstated. Restart it, or wait for its next heartbeat: that takes \
                     up to 15 minutes if a node older than 0.2.0 answered it last",
                ),
                false => advice(
                    silent,
                    "check its power and its network connection, and whether any of its messages were rejected",
                ),
            };
        }
        let heard = match self.last_heard() {
            Timestamp::ZERO => "sent no heartbeat yet".to_owned(),
            at => format!("was last seen at {at}"),
        };
        match self.state.license_at(self.slot).map(|license| license.service_ends()) {
            Some(Timestamp::ZERO) | None => (format!("legitimate, and {heard}"), None),
            Some(until) => (format!("legitimate, licensed until {until}, and {heard}"), None),
        }
    }

    /// A terminal that was reset during a dispute leaves a silent record in the device's row.
    pub(super) fn are_all_terminals_silent(&self) -> bool {
        self.is_silent() && self.holders().iter().all(|it| it.last_heard <= self.last_heard())
    }

    /// Why its license grants no service; `None` if the license is active, or the device has none.
    pub(super) fn without_service(&self) -> Option<Sentences> {
        let (at, id, license) = (self.record.license?, self.license()?, self.state.license_at(self.slot)?);
        let paid_again_at = || self.state.ledger(at).status(self.state.stamp).paid_again_at;
        let (problem, next, action) = match license.state {
            LicenseState::Active => return None,
            LicenseState::Suspended if license.has_only_v2_holds => {
                let hold = self.state.ledger(at).status(self.state.stamp).active_holds.into_iter().next()?;
                let name = hold.id.name.as_str();
                let until = hold.until.time().map(|end| format!(" until {end}")).unwrap_or_default();
                (
                    match hold.id.name {
                        HoldName::Pause => format!("its license is paused{until}, by {}", hold.id.owner?),
                        _ => format!("its license is suspended ({name}){until}, by {}", hold.id.owner?),
                    },
                    format!("`muster license lift {id} {name}` resumes it"),
                    ResumeLicense,
                )
            }
            LicenseState::Suspended if license.is_paused() && !license.outlasts_its_pause() => (
                format!("its license is paused, and ends {} without resuming", license.expires),
                format!("`muster license resume {id}` lets it play until then"),
                ResumeLicense,
            ),
            LicenseState::Suspended if license.is_paused() => (
                format!("its license is paused until {}", license.subscription.paused_until),
                format!("it then resumes automatically. `muster license resume {id}` ends the pause now"),
                ResumeLicense,
            ),
            LicenseState::Suspended => match self.taken() {
                Some(taken) => (
                    format!("its license is suspended {}", self.why_and_until(&taken)),
                    format!("`muster license resume {id}` lifts the suspension"),
                    ResumeLicense,
                ),
                None => {
                    let suspension =
                        self.state.changes_of(at).rfind(|change| change.what == LicenseMove::Suspended);
                    let who = suspension.map(|change| {
                        format!(
                            " since {}: decided by {}, reason: {}",
                            change.stamp, change.by, change.reason
                        )
                    });
                    (
                        format!("its license is suspended{}", who.unwrap_or_default()),
                        format!("`muster license resume {id}` lifts the suspension"),
                        ResumeLicense,
                    )
                }
            },
            LicenseState::Expired if let Some(start) = paid_again_at() => (
                format!("its license has no paid time until {start}"),
                format!(
                    "the time from then on is paid for. Only to play earlier: `muster license renew {id}`"
                ),
                RenewLicense,
            ),
            LicenseState::Expired => match self.state.cancellation(at) {
                Some(done) => (
                    format!(
                        "its license ended {}: {} cancelled it, {}",
                        license.expires, done.by, done.reason
                    ),
                    format!("only if the customer pays again: `muster license renew {id}`"),
                    RenewLicense,
                ),
                None => (
                    format!("its license ended {}", license.expires),
                    format!(
                        "renew it: `muster license renew {id}`{}",
                        self.lost_payment_advice().unwrap_or_default()
                    ),
                    RenewLicense,
                ),
            },
        };
        Some((problem, Some(NextStep::new(next, &[action]))))
    }

    fn lost_payment_advice(&self) -> Option<String> {
        let is_recent = |at: &Timestamp| self.state.stamp.millis_since(*at) < LOST_PAYMENT_ADVICE_MILLIS;
        let at = self.state.restored_at().filter(is_recent)?;
        Some(format!(
            ". Before you charge the customer, check whether the restore at {at} lost a payment or a code"
        ))
    }

    pub(super) fn stolen(&self, Theft { at, by, reason, .. }: &Theft) -> Sentences {
        let sentence = format!("revoked, and accepts no code: {by} marked it as stolen at {at}, {reason}");
        let found =
            format!("if it is found, an operator lifts the mark: `muster device mark-found {}`", self.id());
        let next = match self.license().filter(|_| self.has_customer()) {
            Some(license) => NextStep::new(
                format!(
                    "move its license to the customer's new terminal: `muster license transfer {license} --to …`; {found}"
                ),
                &[TransferLicense, LiftStolenMark],
            ),
            None => NextStep::new(found, &[LiftStolenMark]),
        };
        (sentence, Some(next))
    }

    pub(super) fn unused_code(&self) -> Option<UnusedCode> {
        let (code, at) = self.state.typed_code(self.slot)?;
        Some(UnusedCode {
            code: license_id(&code.digest),
            plan: self.state.code_batches.get(code.batch)?.plan.clone(),
            at,
        })
    }
}
