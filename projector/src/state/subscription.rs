//! What feature level 12 adds to licenses and codes: plan changes, pauses, and what an undo needs.

use super::State;
use super::handle::DeviceHandle;
use super::level::Since;
use super::license::License;
use super::pages::Pages;
use crate::vocabulary::{LicenseOperation, LicenseState};
use events::ids::{CodeDigest, LogIndex, Slot};
use events::time::Timestamp;
use events::vocabulary::license::Plan;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// How long a valid code that a licensed terminal refused is shown to support.
pub(crate) const TYPED_CODE_KEPT_MILLIS: u64 = 7 * 86_400_000;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Subscription {
    /// The index of the license change that set the current plan, or `None` if the license has its code's plan.
    pub plan: Option<u32>,
    /// Index of the license change that schedules another plan.
    pub next_plan: Option<u32>,
    /// Zero unless it is paused. The end of the license already includes the whole pause.
    pub paused_until: Timestamp,
    /// The paid time after its cancellation was refunded, or converted to a code.
    pub is_repaid: bool,
}

/// The part of a license that an undo restores.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Terms {
    /// An automated suspension counts as active here, because it ends by its own rules.
    pub state: LicenseState,
    pub expires: Timestamp,
    pub cancelled_from: Option<Timestamp>,
    pub subscription: Subscription,
}

/// The details of a license change that `LicenseMove` cannot express, because that enum cannot be extended.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum ChangeDetail {
    #[default]
    None,
    Plan {
        plan: Box<Plan>,
        starts: Timestamp,
        /// The entitlements in `plan` that a later plan change keeps.
        #[serde(with = "Since::<13>")]
        add_ons: Box<[String]>,
        /// What `plan` has become through edits of the catalog.
        #[serde(with = "Since::<13>")]
        redefined: Option<Box<Plan>>,
        #[serde(with = "Since::<14>")]
        context: Option<Box<PlanContext>>,
    },
    TopUp(CodeDigest),
    TopUpRefund(CodeDigest),
    Pause {
        until: Timestamp,
    },
    PauseEnd,
    /// The end moved because a pause began, or ended early.
    PauseShift,
    Refund,
    ConvertedTo(CodeDigest),
    /// It only reports a change of the ledger or the device. Since feature level 13.
    Ledger(LicenseOperation),
}

/// What a plan change needs to know if it is not simply the choice of a plan.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct PlanContext {
    /// The change that last chose a plan explicitly, or `None` for the plan of the sale.
    pub choice: Option<u32>,
    /// The end of each temporary add-on.
    pub add_on_ends: BTreeMap<String, Timestamp>,
    /// A period or the end of an add-on caused the change, so it cannot be undone and blocks no undo.
    pub is_automatic: bool,
    /// The change itself omits the add-ons that a plan outside the catalog includes anyway. They count again with the next plan.
    #[serde(with = "Since::<15>")]
    pub all_add_ons: Vec<String>,
    /// The latest end that was requested for an add-on while it already lasted longer.
    #[serde(with = "Since::<15>")]
    pub shorter_add_on_ends: BTreeMap<String, Timestamp>,
    /// It has a meaning only in a change that is a choice, or that schedules one.
    #[serde(with = "Since::<16>")]
    pub request: Option<PlanRequest>,
}

/// The request behind an explicit choice of a plan.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct PlanRequest {
    pub made: Timestamp,
    /// The requested date. A pause may postpone the change.
    pub starts: Timestamp,
    /// The choice before it.
    pub previous: Option<u32>,
}

impl ChangeDetail {
    /// The code that the change used up, voided or created.
    pub(crate) const fn code(&self) -> Option<CodeDigest> {
        match self {
            ChangeDetail::TopUp(code) | ChangeDetail::TopUpRefund(code) | ChangeDetail::ConvertedTo(code) => {
                Some(*code)
            }
            _ => None,
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct CodeHistory {
    /// In the order of the log.
    pub voided: Pages<VoidedCode>,
    /// The last unused code that each licensed terminal refused, and when.
    pub refused: BTreeMap<Slot, (u32, Timestamp)>,
}

/// Codes are named by their index.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct VoidedCode {
    pub index: LogIndex,
    pub code: u32,
    pub replaced_by: Option<u32>,
    /// False if its value went elsewhere, so that restoring it would duplicate paid time.
    pub is_restorable: bool,
}

/// Who reported a device stolen.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Theft {
    pub at: Timestamp,
    pub by: String,
    pub reason: String,
    /// It stays revoked when the mark is lifted.
    pub was_revoked: bool,
}

impl State {
    /// The plan that a license has now.
    pub(crate) fn plan_of(&self, license: &License) -> Option<&Plan> {
        self.plan_with(license, license.subscription)
    }

    /// The plan that a license would have with this subscription.
    pub(crate) fn plan_with(&self, license: &License, subscription: Subscription) -> Option<&Plan> {
        let changed = self.plan_in(subscription.plan).map(|(plan, _)| plan);
        changed.or_else(|| Some(&self.batch_of(license)?.plan))
    }

    /// The plan of a license change, and when it starts.
    pub(crate) fn plan_in(&self, change: Option<u32>) -> Option<(&Plan, Timestamp)> {
        match &self.moves.get(change?)?.detail {
            ChangeDetail::Plan { plan, starts, redefined, .. } => {
                Some((redefined.as_ref().unwrap_or(plan), *starts))
            }
            _ => None,
        }
    }

    pub(crate) fn add_ons_in(&self, change: Option<u32>) -> &[String] {
        match change.and_then(|at| self.moves.get(at)).map(|change| &change.detail) {
            Some(ChangeDetail::Plan { add_ons, .. }) => add_ons,
            _ => &[],
        }
    }

    pub(crate) fn plan_context(&self, change: Option<u32>) -> PlanContext {
        match change.and_then(|at| self.moves.get(at)).map(|change| &change.detail) {
            Some(ChangeDetail::Plan { context: Some(context), .. }) => {
                PlanContext { is_automatic: false, ..(**context).clone() }
            }
            _ => PlanContext { choice: change, ..PlanContext::default() },
        }
    }

    pub(crate) fn theft(&self, handle: DeviceHandle) -> Option<&Theft> {
        self.record(handle).incidents.theft.as_deref()
    }
}

/// Compares two license end times, where zero means no end.
pub(crate) fn ends_before(end: Timestamp, other: Timestamp) -> bool {
    end != Timestamp::ZERO && (other == Timestamp::ZERO || end < other)
}

/// Whether `to` lacks an entitlement of `from`.
pub(crate) fn loses_entitlements(from: &[String], to: &[String]) -> bool {
    from.iter().any(|entitlement| !to.contains(entitlement))
}
