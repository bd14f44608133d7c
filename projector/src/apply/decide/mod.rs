//! Decides which operation follows from a flag, and which guards can block it.
//!
//! The projector computes the requested (`wanted`) operations, and the leader issues them as commands. [`admit`] then
//! checks the guards again, because the state may have changed. The requests follow from the adopted policies
//! (`escalation`). Before policies are first adopted there is only one reaction: a proven clone is restricted until an
//! operator reinstates it.

pub(super) mod asking;
pub(crate) mod ban;
pub(crate) mod breaker;
mod confinement;
mod escalation;
mod held;
mod legacy;
mod outdated;
mod outlived;
mod reach;
mod replacement;
mod undecided;
mod update;
mod wants;

use super::effects::WantOperation;
use super::outcome::Decline;
use super::step::Step;
use super::working_state::WorkingState;
use crate::rules::policy;
use crate::state::escalation::EscalationKey;
use crate::state::flag::Flag;
use crate::state::handle::DeviceHandle;
use crate::vocabulary::subject::FlagSubject;
use breaker::{pass_breaker, pass_breakers};
use events::ids::FlagId;
use events::time::Timestamp;
use events::vocabulary::operation::Cause;
use events::vocabulary::shared::{FlagKind, Legitimacy, OperationKind};

/// The name under which automation acts.
pub(crate) const POLICY: &str = "policy";

/// The operations that policies request and that have not been issued yet, earliest flag first. Omits those that a
/// circuit breaker holds.
pub(crate) fn wanted(state: &WorkingState) -> Vec<WantOperation> {
    if state.has_policies() {
        let flag = |key| state.reactions.escalations.get(key).map(|escalation| escalation.flag);
        let wanted = state.index.reactions.wanted.iter();
        let mut wanted: Vec<_> = wanted.filter_map(|key| Some((flag(key)?, state.want_of(key)?))).collect();
        wanted.sort_by_key(|(flag, _)| *flag);
        return wanted.into_iter().map(|(_, want)| want).collect();
    }
    let open = state.index.open_flags.iter().filter(|((class, _), _)| class.kind == FlagKind::Clone);
    let mut clones: Vec<_> = open.map(|((_, subject), at)| (at, subject)).collect();
    clones.sort();
    clones.into_iter().filter_map(|(_, subject)| wanted_for(state, subject)).collect()
}

/// The operation requested for an open `clone` flag before policies are first adopted.
pub(crate) fn wanted_for(state: &WorkingState, subject: &FlagSubject) -> Option<WantOperation> {
    if state.has_policies() {
        return None;
    }
    let flag = state.open_flag(FlagKind::Clone, subject)?;
    let FlagSubject::Device(device) = *subject else { return None };
    let handle = state.handle_of(&device)?;
    let ordered = state.index.ordered_for.contains_key(&(flag.id, OperationKind::Restrict));
    let wanted = state.settings.restrict_clones
        && !ordered
        && !state.breaker.is_open()
        && may_enter(state, handle, OperationKind::Restrict).is_ok();
    wanted.then_some(WantOperation {
        kind: OperationKind::Restrict,
        device,
        cause: Cause::Flag(flag.id),
        expires: Timestamp::ZERO,
    })
}

/// Whether the device's state allows automation to take this step.
pub(crate) fn may_enter(
    state: &WorkingState,
    handle: DeviceHandle,
    kind: OperationKind,
) -> Result<(), Decline> {
    let row = state.row(handle);
    let record = state.record(handle);
    let applies = match row.legitimacy {
        Legitimacy::Provisioned | Legitimacy::Legitimate | Legitimacy::Suspect => true,
        Legitimacy::Restricted => kind != OperationKind::Restrict,
        Legitimacy::Revoked | Legitimacy::Retired => false,
    };
    if !applies {
        return Err(Decline::NotApplicable);
    }
    if state.stamp < record.incidents.hands_off_until { Err(Decline::CoolingDown) } else { Ok(()) }
}

/// Like [`may_enter`], for a policy step. A step that operators approved after deciding in the device's favor runs
/// immediately.
pub(crate) fn may_step(
    state: &WorkingState,
    handle: DeviceHandle,
    kind: OperationKind,
    is_approved: bool,
) -> Result<(), Decline> {
    match may_enter(state, handle, kind) {
        Err(Decline::CoolingDown) if is_approved => Ok(()),
        other => other,
    }
}

/// An automated command that passed all guards.
pub(crate) struct Admission {
    /// The escalation that requested it, and the step's end time. `None` before policies are first adopted.
    pub by_policy: Option<(EscalationKey, Timestamp)>,
}

/// Admits an automated command, or returns the guard that blocked it.
pub(crate) fn admit(
    step: &mut Step<'_>,
    handle: DeviceHandle,
    kind: OperationKind,
    flag: FlagId,
) -> Result<Admission, Decline> {
    if step.state.has_policies() {
        return admit_by_policy(step, handle, kind, flag);
    }
    if kind != OperationKind::Restrict || !step.state.settings.restrict_clones {
        return Err(Decline::PersonOnly);
    }
    let flag = step.state.index.flags.get(&flag).and_then(|&at| step.state.flags.get(at));
    let subject = FlagSubject::Device(step.state.device_at(handle));
    let is_cause =
        |flag: &Flag| flag.kind == FlagKind::Clone && flag.cleared.is_none() && flag.subject == subject;
    if !flag.is_some_and(is_cause) {
        return Err(Decline::CauseNotOpen);
    }
    may_enter(step.state, handle, OperationKind::Restrict)?;
    pass_breaker(step)?;
    Ok(Admission { by_policy: None })
}

fn admit_by_policy(
    step: &mut Step<'_>,
    handle: DeviceHandle,
    kind: OperationKind,
    flag: FlagId,
) -> Result<Admission, Decline> {
    let device = step.state.device_at(handle);
    let key = step.state.wanting(&device, kind, flag).ok_or(Decline::CauseNotOpen)?;
    let approved = step.state.reactions.escalations.get(&key).is_some_and(|escalation| escalation.approved);
    may_step(step.state, handle, kind, approved)?;
    if step.state.holds_confinement(&key) {
        return Err(Decline::BreakerOpen);
    }
    // Approved steps do not count toward the circuit breaker.
    if policy::takes(kind) && !approved {
        pass_breakers(step, &key)?;
    }
    let expires = step.state.step_ends(&key).ok_or(Decline::CauseNotOpen)?;
    Ok(Admission { by_policy: Some((key, expires)) })
}
