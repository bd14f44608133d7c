//! What muster promises to customers and to those who sell to them.
//!
//! The numbered laws look only at what was bought and asked, and at what the authorizer and the screen did. If the
//! product breaks one, change the product. Change a law only if it is wrong for the customer.

use super::action::Action::{self, *};
use super::outcome::Outcome;
use super::outlook::{Outlook, Service};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Law {
    /// 1. Paid time and paid entitlements fall only by use, by a refund, or by a request whose purpose is to take them.
    PaidServiceStays,
    /// 2. What was refunded, voided, revoked or never bought does not play, now or later, unless that is explicitly
    ///    undone, or an issued lease still runs offline.
    NothingElsePlays,
    /// 3. A request that succeeds has its effect, a refused one has none, and one that timed out has it at most once.
    ///    A request is refused only for a reason that the manual gives.
    ResponsesAreTrue,
    /// 4. An activated customer is asked for a code only in a dispute, or after a restore has lost the activation.
    ///    A move, a reset or a restore is no dispute.
    NoNeedlessCode,
    /// 5. A terminal at a home loses no service because another uses its identity. Elsewhere, it loses none to a single copy
    ///    before the second day.
    CopiesHarmNoOwner,
    /// 6. A copy can neither erase a home, nor create one, nor borrow the owner's.
    HomesAreTheOwners,
    /// 7. With the default thresholds and without `push`, an image that breaks every terminal within the first phase reaches
    ///    no later phase. No image takes a terminal's identity, and a good one reaches every terminal that it suits.
    UpdatesAreSafe,
    /// 8. All that a reseller's customers play, or can redeem, has been taken from its quota for that plan.
    QuotasHold,
    /// 9. What was revoked or erased stays so through any restore that could know of it, unless the operator excluded it.
    RevocationsOutlastRestores,
    /// The screen, the authorizer, the API and the console give the same dates and reasons.
    AllAgree,
    /// Nobody exceeds their role.
    Roles,
    AttacksAreFound,
    /// Snapshots load, and contain no erased name.
    SoundHistory,
    /// No output contains a name, a reference or a reason that was given for an erased license.
    NoErasedText,
    /// Nothing panics, and the API understands every request.
    NoError,
}

/// Laws 1 to 3, for one moment. Both bounds follow from the requests that succeeded, each counted once. They differ only
/// for a license with several plans.
pub fn what_is_owed_plays(
    owed: &Service,
    permitted: &Service,
    served: &Service,
    evidence: impl Fn() -> String,
) -> Outcome {
    Law::PaidServiceStays.check(served.includes(owed), &evidence)?;
    Law::NothingElsePlays.check(permitted.includes(served), &evidence)
}

/// Law 1: the requests whose purpose is to take something. A new action is not one of them.
#[rustfmt::skip]
pub fn may_take(action: Action) -> bool {
    matches!(
        action,
        Refund(_) | VoidOrder | Undo | Cancel(..) | CancelAtPeriodEnd
            | ChangePlan(..) | ToggleAddOn | EditPlan
            | Hold(_) | Suspend | SuspendMany(..)
            | Detach | Retire | Restrict(_) | Revoke | MarkStolen
    )
}

/// Law 1: these move paid time. They move no date that somebody has set for a cancellation, a restriction, a plan or an add-on.
pub fn moves_paid_time(action: Action) -> bool {
    matches!(action, Pause(..) | PauseLater | AddPause | Lift("pause") | LiftLatest | Resume)
}

/// Law 1: after any other request, each entitlement will play for at least as long as was paid for before it.
///
/// A pause only moves time, so it buys nothing: paused time that is made up for with a larger plan is a gift. A request that
/// moves paid time must therefore keep what the license has `without_pauses`.
pub fn asking_for_more_never_gives_less(
    before: &Outlook,
    without_pauses: Option<&Outlook>,
    after: &Outlook,
) -> Outcome {
    before.entitlements().try_for_each(|name| {
        let had = before.paid_hours(name).min(without_pauses.unwrap_or(before).paid_hours(name));
        let has = after.served_hours(name);
        Law::PaidServiceStays.check(has >= had, || format!("{name} falls from {had} to {has} hours"))
    })
}

/// Law 3.
pub fn a_refusal_changes_nothing(before: &Outlook, after: &Outlook) -> Outcome {
    Law::ResponsesAreTrue
        .check(before == after, || format!("a refused request changes {before:?} to {after:?}"))
}

/// Law 5: whether a copy may be the cause of an owner's loss of service. A device has two sessions at an authorizer.
pub fn a_copy_may_cost_service(is_at_home: bool, copies: usize, disputed_days: u64) -> bool {
    !is_at_home && (copies > 1 || disputed_days >= 1)
}

/// Law 6, for a terminal that the API has located. A network is the owner's if the customer's terminal has been there.
pub fn a_location_is_true(is_shown_at_home: bool, is_home: bool, is_owners_network: bool) -> Outcome {
    Law::HomesAreTheOwners.check(is_shown_at_home || !is_home, || "a home is lost".to_owned())?;
    Law::HomesAreTheOwners.check(is_owners_network || !is_shown_at_home, || "a copy has a home".to_owned())
}

/// Law 4, for a screen that asks for a code. A customer is activated once the terminal has played with the license that
/// the cluster has for it.
pub fn a_code_is_needed(is_activated: bool, is_disputed: bool, evidence: impl Fn() -> String) -> Outcome {
    Law::NoNeedlessCode.check(!is_activated || is_disputed, evidence)
}

/// Law 7, for a terminal that is offered an image.
pub fn no_image_takes_an_identity(will_have_its_lot_file: bool) -> Outcome {
    Law::UpdatesAreSafe.check(will_have_its_lot_file, || "a terminal loses its lot file".to_owned())
}

/// Law 7.
pub fn a_bad_image_stays_in_the_first_phase(phase: u8, evidence: impl Fn() -> String) -> Outcome {
    Law::UpdatesAreSafe.check(phase == 1, evidence)
}

/// Law 8, in days.
pub fn a_quota_pays_for_all_time(
    granted: u64,
    given: u64,
    left: i64,
    evidence: impl Fn() -> String,
) -> Outcome {
    let is_kept = u64::try_from(left).is_ok_and(|left| given + left <= granted);
    Law::QuotasHold
        .check(is_kept, || format!("{given} of {granted} days are given, and {left} left\n{}", evidence()))
}

/// Law 9. `last_request` is the last successful one that the operator has not excluded: `false` for a reversal.
pub fn a_restore_keeps_revocations(
    last_request: Option<bool>,
    is_in_force: bool,
    evidence: impl Fn() -> String,
) -> Outcome {
    Law::RevocationsOutlastRestores.check(is_in_force == last_request.unwrap_or(false), evidence)
}
