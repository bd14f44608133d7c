//! The one list of what old feature levels lack or get wrong. Their behavior cannot change, so a run takes no such step
//! until its cluster is upgraded. The newest level has no exemption.

use super::action::Action::{self, *};
use super::action::Version::{V1, V2};
use super::customer::{Books, DAY, NEVER};
use super::license::License;

/// The first level at which the laws apply to this step. `license` is that of its customer.
#[rustfmt::skip]
pub fn first_level(action: Action, license: &License, books: &Books, now: u64) -> u16 {
    let is_v1_change = matches!(
        action,
        Card(V1) | Renew(_) | RenewUntil(_) | Pause(V1, _) | Suspend | Resume | Cancel(V1, _)
            | ChangePlan(V1, _) | Undo | ReplaceTerminal(V1) | SellTerminal | Reissue
    );
    let is_paused = license.has_hold("pause", now);
    let was_paused = license.holds.iter().any(|hold| hold.name == "pause");
    let is_paid_later = license.paid_again_at(now).is_some();
    let names_plans = license.names_plans;
    let mut changes = books.customers.iter().flat_map(|it| &it.undo).filter(|it| it.before.id == license.id);
    let undoes_restart = changes.any(|it| it.before.has_hold("pause", it.at) && it.before.service_ends(it.at) == it.at);
    match action {
        // Wrong results that level 15 corrects.
        Renew(_) | RenewUntil(_) if is_paused || is_paid_later || was_paused && names_plans => 15,
        Renew(_) | RenewUntil(_) if license.payments.iter().any(|it| it.credit > 0) => 15,
        Renew(_) | RenewUntil(_) if names_plans && license.invoices.iter().any(|it| it.period.start > now) => 15,
        RenewUntil(days) if now + days * DAY < license.paid_until(now) && license.cancels_at.is_some() => 15,
        Renew(_) if license.paid_until(now) == NEVER => 15,
        // What follows a void depends on it, so no case is safe.
        VoidOrder => 15,
        Cancel(V1, _) | TypeCard if is_paid_later => 15,
        GiveAddOn(days) if now + days * DAY < license.add_on_until => 15,
        GiveAddOn(_) | ToggleAddOn | PayOtherPlan { .. } if license.special_order.is_some() => 15,
        PayOtherPlan { .. } if was_paused => 15,
        Pause(..) | PauseLater | AddPause if names_plans => 15,
        SellTerminal if license.may_change_within_paid_time(now) => 15,
        BuyByPlanName(_) | IssueByPlanName if !books.has_catalog => 15,
        // Repeating a suspension of level 12 made it an operator's command, which a shop may not lift.
        Suspend if license.has_hold("suspension", now) => 15,

        // Features that level 15 adds.
        Settle | TypeCodeOnCopy => 15,

        // Wrong results that level 14 corrects.
        _ if is_v1_change && !license.is_attached => 14,
        Card(V1) | TypeCard if license.last_paid(now) == NEVER && license.cancels_at.is_some() => 14,
        ChangePlan(V1, _) if license.has_add_on => 14,
        ImportAgain if license.payments.iter().any(|it| it.reference.is_some()) => 14,
        Reinstate if license.has_hold("suspension", now) => 14,
        // Undoing a card on an ended license did not restore its pause.
        Undo if undoes_restart => 14,
        // Merging a pause lost the time by which it postpones a grace period.
        Wait(101..) if books.has_pause() => 14,

        // Level 12 did not record when the time of a card began.
        Card(V1) | TypeCard if license.service_ends(now) == now => 13,

        // Features that level 14 adds.
        PayOtherPlan { .. } | AllowTime(_) | CancelAtPeriodEnd | SetGrace(_) | GiveAddOn(_) | AddPause | LiftLatest
            | StartCopy | CloneTerminal { .. } | ShareToken | Flood { .. } => 14,
        // The shipped policies, which these commands need, come with that level too.
        Command("challenge" | "throttle") => 14,
        Restrict(_) if books.devices.iter().any(|it| it.restricted_until > now) => 14,

        // Features that level 13 adds.
        Subscribe(_) | SubscribeLater(_) | Pay { .. } | Credit(_) | Refund(_) | Card(V2) | Pause(V2, _) | PauseLater
            | Hold(_) | Lift(_)
            | Cancel(V2, _) | WithdrawCancellation | ChangePlan(V2, _) | ToggleAddOn | EditPlan | Rename | Erase
            | Import(_) | ImportAgain | PayMany(_) | SuspendMany(..) | Detach | Attach { .. } | ReplaceTerminal(V2) | Retire | Bind
            | Chore(_) | RotateKeys | ExpireHistory => 13,
        _ => 12,
    }
}

impl Books {
    /// Level 13 turned the time that an earlier pause had added into a period, so such a cluster skips it.
    pub fn next_level(&self) -> u16 {
        if self.level == 12 && self.has_pause() { 14 } else { self.level + 1 }
    }

    /// Level 12 stored no suspension for a license that had ended.
    pub fn forget_ended_suspensions(&mut self, now: u64) {
        for license in self.customers.iter_mut().flat_map(|it| &mut it.license) {
            let is_lost = self.level == 12 && license.service_ends(now) == now;
            license.lift(now, |hold| is_lost && hold.name == "suspension");
        }
    }

    /// Without ledgers, a code's payment has no reference for a refund, no grace follows a renewal, and a customer whose
    /// purchase a restore has lost does not play on.
    pub fn has_ledgers(&self) -> bool {
        self.level >= 13
    }

    /// Before level 14, any reset could wait, and terminals could not report a failure of their storage.
    pub fn handles_terminal_faults(&self) -> bool {
        self.level >= 14
    }

    /// Before level 15, a copy could cost its owner the service, the code was needed for ever after a dispute, and a suspect
    /// terminal could wait after its first reset.
    pub fn protects_owners(&self) -> bool {
        self.level >= 15
    }

    fn has_pause(&self) -> bool {
        let licenses = self.customers.iter().flat_map(|it| &it.license);
        licenses.flat_map(|it| &it.holds).any(|hold| hold.name == "pause")
    }
}
