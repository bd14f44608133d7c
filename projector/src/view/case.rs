//! Read models for cases.

use super::advice::{self, Advice};
use super::case_words::{OWNER_SPARED, after_decision, effect, reversal};
use super::device::DeviceView;
use super::rule::{ObservationView, RuleFinding};
use crate::apply::projector::Projector;
use crate::apply::working_state::WorkingState;
use crate::state::case::{Ask, Case};
use crate::state::handle::DeviceHandle;
use crate::vocabulary::subject::FlagSubject;
use events::case_number::CaseNumber;
use events::ids::{DeviceId, FlagId, LogIndex};
use events::time::Timestamp;
use events::vocabulary::operation::Cause;
use events::vocabulary::policy::Decision;
use events::vocabulary::shared::{Factor, Legitimacy, OperationKind};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// A case: the record of how one flag is handled.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct CaseView {
    pub case: CaseNumber,
    pub standing: CaseStatus,
    /// The subject of the flag.
    #[serde(rename = "about")]
    pub subject: FlagSubject,
    /// The name of the rule that raised the flag, such as `long-grants` or `clone`.
    pub rule_name: String,
    /// The affected device, even if only its own connection is banned.
    #[serde(default)]
    pub device: Option<DeviceId>,
    /// The label on the terminal's housing, as an operator entered it.
    #[serde(default)]
    pub label: Option<String>,
    /// The customer or order reference of the device's license.
    #[serde(default)]
    pub reference: Option<String>,
    pub flag: FlagId,
    /// The reason, in plain language.
    pub reason: String,
    /// Log indices of its evidence.
    pub evidence: Vec<LogIndex>,
    /// The latest signals that the flag's rule counted.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub observations: Vec<ObservationView>,
    /// The automated step; null while automation is only requesting approval.
    pub step: Option<OperationKind>,
    /// The effect on the customer, in plain language; empty while automation is only requesting approval.
    #[serde(default)]
    pub effect: String,
    /// The policy that applied; null for cases from before the first policy adoption.
    pub policy: Option<String>,
    pub opened: LogIndex,
    pub opened_at: Timestamp,
    /// When the restriction expires, including any extension by an operator; zero means never.
    pub until: Timestamp,
    /// When the case ended; zero while it is in force.
    pub ended_at: Timestamp,
    /// How to lift the restriction early; empty if the device's owner lost nothing.
    pub way_back: String,
    /// `way_back` as data.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[cfg_attr(feature = "schema", schema(value_type = Vec<super::advice::schema::AdviceSchema>))]
    pub advice: Vec<Advice>,
    /// The step that needs approval.
    pub asks: Option<AskView>,
    pub decision: Option<DecisionView>,
    /// An operator has confirmed the flag, so the case needs no review.
    #[serde(default)]
    pub confirmed: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema), schema(as = CaseStanding))]
#[serde(rename_all = "snake_case")]
pub enum CaseStatus {
    /// A step is waiting for approval.
    Asks,
    /// A restriction is in force.
    InForce,
    Ended,
}

impl CaseStatus {
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            CaseStatus::Asks => "asks",
            CaseStatus::InForce => "in force",
            CaseStatus::Ended => "ended",
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct AskView {
    pub kind: OperationKind,
    /// The number of different operators who must approve.
    pub needed: u8,
    pub given: Vec<ApprovalView>,
    /// The deadline for approval.
    pub until: Timestamp,
    /// The request was approved, was refused or has ended.
    pub settled: bool,
    /// Whom an approval stops, if several terminals use the identity. Otherwise it is empty.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub effect: String,
    /// `effect` as data.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[cfg_attr(feature = "schema", schema(value_type = Vec<super::advice::schema::AdviceSchema>))]
    pub advice: Vec<Advice>,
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
    /// Whether automation restricts the terminal, and the terminal prompts for the activation code because others use
    /// its identity.
    fn ends_by_code(&self, handle: DeviceHandle, view: &DeviceView<'_>) -> bool {
        let by_automation = view.taken().is_some_and(|taken| matches!(taken.order.cause, Cause::Flag(_)));
        by_automation && self.asks(handle, view.epoch()).has(Factor::Code)
    }

    pub(crate) fn case_view(&self, at: u32) -> Option<CaseView> {
        let case = self.cases.get(at)?;
        let flag = self.flags.get(case.flag)?;
        let device = flag.subject.device();
        let handle = device.and_then(|device| self.handle_of(&device));
        let view = handle.map(|handle| DeviceView::of(self, handle));
        let license = view.as_ref().and_then(DeviceView::license);
        let spares_owner = case.is_open() && view.as_ref().is_some_and(|view| case.spares(view.legitimacy()));
        let by_code = case.step == Some(OperationKind::Restrict)
            && handle.zip(view.as_ref()).is_some_and(|(handle, view)| self.ends_by_code(handle, view));
        let number = CaseNumber::of(at);
        let advice = match (case.step, &case.decided) {
            // Nothing was restricted, or the owner is not affected.
            (None, _) => None,
            (Some(_), _) if spares_owner => None,
            (Some(_), None) if by_code => Some(Advice::EnterCodeOrReverse { case: number, license }),
            (Some(step), None) => Some(reversal(number, flag.shown_kind(), step)),
            (Some(step), Some(_)) => after_decision(step, &flag.subject, license, by_code),
        };
        let effect = if spares_owner { OWNER_SPARED } else { case.step.map_or("", effect) };
        let stops = |ask: &Ask| {
            let handle =
                handle.filter(|handle| !ask.settled && self.open_clone(*handle) == Some(case.flag))?;
            if !self.spares(&flag.subject, ask.kind) {
                return Some(Advice::ApproveForAll);
            }
            let spared = self.claimants(handle).first().and_then(|it| it.location());
            let epoch = spared.as_ref().map(|it| it.epoch);
            Some(Advice::ApproveForOthers {
                device: device?,
                epoch,
                at_home: spared.and_then(|it| it.at_home),
            })
        };
        let ask_view = |ask: &Ask| {
            let advice = Vec::from_iter(stops(ask));
            AskView { effect: advice::text(&advice), advice, ..ask.into() }
        };
        Some(CaseView {
            case: number,
            standing: case.standing(),
            subject: flag.subject.clone(),
            device,
            label: view.as_ref().and_then(|view| view.label().map(ToOwned::to_owned)),
            reference: view.as_ref().and_then(|view| view.reference().map(ToOwned::to_owned)),
            flag: flag.id,
            rule_name: flag.rule().to_owned(),
            reason: flag.reason().to_owned(),
            evidence: flag.evidence.clone(),
            observations: flag
                .found
                .as_deref()
                .map(|it| RuleFinding::from(it).observations)
                .unwrap_or_default(),
            step: case.step,
            effect: effect.to_owned(),
            policy: case.policy.clone(),
            opened: case.opened,
            opened_at: case.opened_at,
            until: case.until,
            ended_at: case.ended_at,
            way_back: advice::text(advice.as_slice()),
            advice: Vec::from_iter(advice),
            asks: case.ask.as_ref().map(ask_view),
            decision: case.decided.as_ref().map(Into::into),
            confirmed: flag.confirmed.is_some(),
        })
    }
}

impl Case {
    /// Whether, for a device with this legitimacy, the restriction affects only the other terminals with its identity.
    fn spares(&self, legitimacy: Legitimacy) -> bool {
        matches!(self.step, Some(OperationKind::Restrict | OperationKind::Revoke))
            && !matches!(legitimacy, Legitimacy::Restricted | Legitimacy::Revoked)
    }

    fn standing(&self) -> CaseStatus {
        match (&self.ask, self.is_open()) {
            (_, false) => CaseStatus::Ended,
            (Some(ask), true) if !ask.settled => CaseStatus::Asks,
            (_, true) => CaseStatus::InForce,
        }
    }
}

impl Projector {
    #[must_use]
    pub fn case(&self, number: CaseNumber) -> Option<CaseView> {
        self.state.case_view(number.at())
    }

    /// Who has approved the step that this case requests, and when.
    #[must_use]
    pub fn approvers_of(&self, at: u32) -> Vec<(String, Timestamp)> {
        let ask = self.state.cases.get(at).and_then(|case| case.ask.as_ref());
        ask.iter().flat_map(|ask| &ask.given).map(|given| (given.approver.clone(), given.at)).collect()
    }

    /// How many cases were opened.
    #[must_use]
    pub fn case_count(&self) -> u32 {
        self.state.cases.next_number()
    }

    /// The case that was opened as number `at`, counted from 0.
    #[must_use]
    pub fn case_numbered(&self, at: u32) -> Option<CaseView> {
        self.state.case_view(at)
    }

    /// All cases of one subject, oldest first. For a device, this includes the cases of its connection.
    #[must_use]
    pub fn cases_of(&self, subject: &FlagSubject) -> Vec<CaseView> {
        let state = &self.state;
        let flags = state.index.flags_of.get(subject).into_iter().flatten();
        let own = flags.filter_map(|flag| state.index.reactions.cases.get(flag)).copied();
        let view = state.handle_of_subject(subject).map(|handle| DeviceView::of(state, handle));
        let cases: BTreeSet<u32> = own.chain(view.iter().flat_map(DeviceView::cases_of_connection)).collect();
        cases.into_iter().filter_map(|at| state.case_view(at)).collect()
    }
}
