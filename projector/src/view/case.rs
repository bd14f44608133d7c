//! Views of cases for people and programs.

use super::case_words::{OWNER_SPARED, effect, way_back, way_back_after_all};
use super::device::DeviceView;
use crate::apply::projector::Projector;
use crate::apply::working_state::WorkingState;
use crate::state::case::Case;
use crate::vocabulary::subject::FlagSubject;
use events::case_number::CaseNumber;
use events::ids::{DeviceId, FlagId, LogIndex, Slot};
use events::time::Timestamp;
use events::vocabulary::operation::Cause;
use events::vocabulary::policy::Decision;
use events::vocabulary::shared::{Factor, FlagKind, Legitimacy, OperationKind};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// One case.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct CaseView {
    pub case: CaseNumber,
    pub standing: CaseStanding,
    /// Its subject.
    pub subject: FlagSubject,
    /// The device that is concerned, also if only its own connection is refused.
    #[serde(default)]
    pub device: Option<DeviceId>,
    /// The label on the device's case, as a person entered it.
    #[serde(default)]
    pub label: Option<String>,
    /// The customer's or order's reference of the device's license.
    #[serde(default)]
    pub reference: Option<String>,
    pub flag: FlagId,
    pub kind: FlagKind,
    /// In plain words.
    pub reason: String,
    /// Log indices of its evidence.
    pub evidence: Vec<LogIndex>,
    /// The step of automation; none while it only asks.
    pub step: Option<OperationKind>,
    /// What the customer notices of it, in plain words; empty while automation only asks.
    #[serde(default)]
    pub effect: String,
    /// The policy that it followed; none of before the first adoption.
    pub policy: Option<String>,
    pub opened: LogIndex,
    pub opened_at: Timestamp,
    /// When the restriction ends by itself, also if a person prolonged it; zero is without end.
    pub until: Timestamp,
    /// When it was over; zero while it is in force.
    pub ended_at: Timestamp,
    /// How the restriction can be lifted before its end; empty if nothing was taken from the device's owner.
    pub way_back: String,
    /// What automation may do only if people allow it.
    pub asks: Option<AskView>,
    pub decision: Option<DecisionView>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum CaseStanding {
    /// People are asked to allow a step.
    Asks,
    /// A restriction is in force.
    InForce,
    Ended,
}

impl CaseStanding {
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            CaseStanding::Asks => "asks",
            CaseStanding::InForce => "in force",
            CaseStanding::Ended => "ended",
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct AskView {
    pub kind: OperationKind,
    /// This many different people must allow it.
    pub needed: u8,
    pub given: Vec<ApprovalView>,
    /// People can allow it until this time.
    pub until: Timestamp,
    /// Allowed, refused or over.
    pub settled: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct ApprovalView {
    pub by: String,
    pub reason: String,
    pub at: Timestamp,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct DecisionView {
    pub decision: Decision,
    pub index: LogIndex,
    pub at: Timestamp,
    pub by: String,
    pub reason: String,
}

impl WorkingState {
    /// Whether automation restricts the terminal, and it asks for the activation code, since others use its identity.
    fn ends_by_code(&self, slot: Slot, view: &DeviceView<'_>) -> bool {
        let by_automation = view.taken().is_some_and(|taken| matches!(taken.order.cause, Cause::Flag(_)));
        by_automation && self.asks(slot, view.epoch()).has(Factor::Code)
    }

    pub(crate) fn case_view(&self, at: u32) -> Option<CaseView> {
        let case = self.cases.get(at)?;
        let flag = self.flags.get(case.flag)?;
        let device = flag.subject.device();
        let slot = device.and_then(|device| self.slot_of(&device));
        let view = slot.and_then(|slot| DeviceView::of(self, slot));
        let license = view.as_ref().and_then(DeviceView::license);
        let spares_owner = case.is_open() && view.as_ref().is_some_and(|view| case.spares(view.legitimacy()));
        let by_code = case.step == Some(OperationKind::Restrict)
            && slot.zip(view.as_ref()).is_some_and(|(slot, view)| self.ends_by_code(slot, view));
        let way_back = match (case.step, &case.decided) {
            // Nothing was taken, or not from the owner.
            (None, _) => String::new(),
            (Some(_), _) if spares_owner => String::new(),
            (Some(step), None) => way_back(flag.shown_kind(), step, by_code),
            (Some(step), Some(_)) => way_back_after_all(step, &flag.subject, license, by_code),
        };
        let effect = if spares_owner { OWNER_SPARED } else { case.step.map_or("", effect) };
        Some(CaseView {
            case: CaseNumber::of(at),
            standing: case.standing(),
            subject: flag.subject.clone(),
            device,
            label: view.as_ref().and_then(|view| view.label().map(ToOwned::to_owned)),
            reference: view.as_ref().and_then(|view| view.reference().map(ToOwned::to_owned)),
            flag: flag.id,
            kind: flag.kind,
            reason: flag.reason().to_owned(),
            evidence: flag.evidence.clone(),
            step: case.step,
            effect: effect.to_owned(),
            policy: case.policy.clone(),
            opened: case.opened,
            opened_at: case.opened_at,
            until: case.until,
            ended_at: case.ended_at,
            way_back,
            asks: case.ask.as_ref().map(Into::into),
            decision: case.decided.as_ref().map(Into::into),
        })
    }
}

impl Case {
    /// Whether its restriction hits only other terminals with the identity of a device that stands so.
    fn spares(&self, legitimacy: Legitimacy) -> bool {
        matches!(self.step, Some(OperationKind::Restrict | OperationKind::Revoke))
            && !matches!(legitimacy, Legitimacy::Restricted | Legitimacy::Revoked)
    }

    fn standing(&self) -> CaseStanding {
        match (&self.ask, self.is_open()) {
            (_, false) => CaseStanding::Ended,
            (Some(ask), true) if !ask.settled => CaseStanding::Asks,
            (_, true) => CaseStanding::InForce,
        }
    }
}

impl Projector {
    #[must_use]
    pub fn case(&self, number: CaseNumber) -> Option<CaseView> {
        self.state.case_view(number.at())
    }

    /// How many cases were opened.
    #[must_use]
    pub fn case_count(&self) -> u32 {
        u32::try_from(self.state.cases.len()).unwrap_or(u32::MAX)
    }

    /// The case that was opened as number `at`, counted from 0.
    #[must_use]
    pub fn case_numbered(&self, at: u32) -> Option<CaseView> {
        self.state.case_view(at)
    }

    /// All cases about one subject, in the order in which they were opened; for a device also those of its connection.
    #[must_use]
    pub fn cases_of(&self, subject: &FlagSubject) -> Vec<CaseView> {
        let state = &self.state;
        let flags = state.index.flags_of.get(subject).into_iter().flatten();
        let own = flags.filter_map(|flag| state.index.reactions.cases.get(flag)).copied();
        let view = state.slot_of_subject(subject).and_then(|slot| DeviceView::of(state, slot));
        let cases: BTreeSet<u32> = own.chain(view.iter().flat_map(DeviceView::cases_of_connection)).collect();
        cases.into_iter().filter_map(|at| state.case_view(at)).collect()
    }
}
