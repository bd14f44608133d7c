//! Reports which terminals the steps for a flag affect, both before and after the steps are taken.

use crate::apply::projector::Projector;
use crate::apply::working_state::WorkingState;
use crate::rules::policy::{answering, takes};
use crate::state::case::Reach;
use crate::state::flag::Flag;
use crate::view::legacy;
use crate::vocabulary::subject::FlagSubject;
use events::ids::{DeviceId, FlagId};
use events::vocabulary::shared::OperationKind;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// The maximum number of devices listed for one step. The counts include all of them.
const NAMED_MAX: usize = 20;

/// The terminals that one step for a flag affects.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct StepHits {
    pub step: OperationKind,
    /// Whether automation has taken the step. If not, the numbers show what it would affect now.
    pub taken: bool,
    pub terminals: u32,
    /// How many of those terminals have a license.
    pub licensed: u32,
    /// The first affected devices, licensed ones first.
    pub devices: Vec<DeviceId>,
    /// A summary, such as `affects 3 terminals on eu.shop-7, 3 with a license`.
    pub says: String,
}

impl WorkingState {
    /// The subjects for which a step affects a customer: licensed devices, and sources that a licensed device uses.
    pub(crate) fn with_customers<'a>(&self, subjects: &[&'a FlagSubject]) -> BTreeSet<&'a FlagSubject> {
        let source_of = |subject: &'a FlagSubject| match subject {
            FlagSubject::Source(source) => Some(source),
            _ => None,
        };
        let users = self.on_sources(subjects.iter().copied().filter_map(source_of));
        let has_customer = |subject: &&'a FlagSubject| {
            let users =
                source_of(subject).and_then(|source| users.get(source)).into_iter().flatten().copied();
            users.chain(self.handle_of_subject(subject)).any(|handle| self.has_customer(handle))
        };
        subjects.iter().copied().filter(has_customer).collect()
    }

    /// The distinct kinds of steps for a flag: those already taken and, while the flag is open, those of its policies.
    /// Each comes with whether it was taken, and whether it applies to the subject.
    fn steps_for(&self, at: u32, flag: &Flag) -> Vec<(OperationKind, bool, bool)> {
        let in_case = self.case_of_flag(at).and_then(|(_, case)| case.step);
        let is_taken = |kind: OperationKind| {
            in_case == Some(kind) || self.index.ordered_for.contains_key(&(flag.id, kind))
        };
        let policies = self.index.reactions.policies.as_deref().filter(|_| flag.cleared.is_none());
        let finding = self.finding(flag);
        let rungs = answering(policies.map(Vec::as_slice).unwrap_or_default(), &finding)
            .flat_map(|policy| &policy.ladder);
        let planned = rungs.map(|rung| (rung.kind, self.fits(&flag.subject, rung)));
        let taken = OperationKind::ALL.iter().filter(|kind| is_taken(**kind)).map(|kind| (*kind, true));
        let mut seen = BTreeSet::new();
        let steps = planned.chain(taken).filter(|(kind, _)| seen.insert(*kind));
        steps.map(|(kind, fits)| (kind, is_taken(kind), fits || is_taken(kind))).collect()
    }
}

impl Projector {
    /// The terminals that each step for a flag affects. For a source, this scans all devices.
    #[must_use]
    pub fn step_hits(&self, flag: &FlagId) -> Vec<StepHits> {
        let state = &self.state;
        let Some((at, flag)) = state.index.flags.get(flag).and_then(|at| Some((*at, state.flags.get(*at)?)))
        else {
            return Vec::new();
        };
        let (handles, case) = (state.concerned(flag), state.case_of_flag(at).map(|(_, case)| case));
        let devices = handles.iter().map(|handle| state.device_at(*handle));
        let devices: Vec<_> = devices.take(NAMED_MAX).collect();
        let confines = state.escalations_of(&flag.subject).any(|(key, escalation)| {
            escalation.flag == at && state.policy(&key.1).is_some_and(|policy| policy.confines())
        });
        let hits = |(step, taken, fits): (OperationKind, bool, bool)| {
            if !fits || step == OperationKind::Notify {
                let says = if fits && confines {
                    "confines the device: its access tokens are valid only in their own networks"
                } else if fits {
                    "affects no terminals: it only sends a notification"
                } else {
                    "affects no terminals: it does not apply here"
                };
                return StepHits {
                    step,
                    taken,
                    terminals: 0,
                    licensed: 0,
                    devices: Vec::new(),
                    says: says.to_owned(),
                };
            }
            let case = case.filter(|case| case.step == Some(step));
            let is_over = match case {
                Some(case) => !case.is_open(),
                None => takes(step) || flag.cleared.is_some(),
            };
            let then = case.filter(|_| is_over).and_then(|case| case.reach);
            let Reach { terminals, licensed } =
                then.unwrap_or_else(|| state.reach_among(flag, step, &handles));
            let verb = match (taken, is_over) {
                (false, _) => "would affect",
                (true, false) => "affects",
                (true, true) => "affected",
            };
            let whose = match &flag.subject {
                FlagSubject::Source(source) => format!(" on {source}"),
                subject if state.spares(subject, step) => " other than the owner's".to_owned(),
                _ if terminals > 1 => " with one identity".to_owned(),
                _ => String::new(),
            };
            let noun = if terminals == 1 { "terminal" } else { "terminals" };
            let is_licensed =
                matches!(&flag.subject, FlagSubject::Source(source) if state.is_licensed(source));
            let guard = if !taken && is_licensed && !legacy::bans_licensed_sources(state) {
                ", so it needs approval"
            } else {
                ""
            };
            let says = format!("{verb} {terminals} {noun}{whose}, {licensed} with a license{guard}");
            StepHits { step, taken, terminals, licensed, devices: devices.clone(), says }
        };
        state.steps_for(at, flag).into_iter().map(hits).collect()
    }
}
