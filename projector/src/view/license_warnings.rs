//! Warnings about license changes whose result the caller may not expect.

use crate::apply::licensing::timeline::BasePlan;
use crate::apply::projector::Projector;
use crate::state::billing::{catalog_key, same_entitlements};
use crate::state::ledger::{Fact, Hold, Ledger, RENEWAL_PREFIX};
use crate::state::license::{CodeBatch, CodeStatus, LicenseChange, license_id};
use crate::state::subscription::{ChangeDetail, Subscription};
use crate::view::legacy;
use crate::vocabulary::CodeKind;
use events::ids::{CodeDigest, LicenseId};
use events::time::Timestamp;
use events::vocabulary::billing::{End, HoldName, LedgerChange, PlanSelection};
use events::vocabulary::{Event, LedgerChanged, LicenseCreated, PlanDefined};

impl Projector {
    /// Call it before the event is applied.
    #[must_use]
    pub fn license_warning(&self, event: &Event) -> Option<String> {
        match event {
            _ if legacy::gives_no_license_warnings(&self.state) => None,
            Event::LedgerChanged(event) => {
                let of_plan = self.code_plan_warning(event).or_else(|| self.period_plan_warning(event));
                joined([self.shop_warning(event), of_plan, self.ledger_warning(event)])
            }
            Event::LicenseCreated(event) => self.creation_warning(event),
            Event::PlanDefined(event) => self.new_plan_warning(event),
            Event::SaleVoided(event) => event.codes.iter().find_map(|code| self.refund_warning(code)),
            Event::PlanSelected(event) => match &event.selection {
                PlanSelection::AddOns { entitlements }
                | PlanSelection::TemporaryAddOns { entitlements, .. } => self.unknown_add_ons(entitlements),
                PlanSelection::Plan { name, starts, .. } => {
                    self.plan_warning(&event.license, name, starts.unwrap_or_default())
                }
            },
            _ => None,
        }
    }

    /// A period that starts after an explicit plan change replaces it.
    fn plan_warning(&self, license: &LicenseId, name: &str, starts: Timestamp) -> Option<String> {
        let at = self.state.license_by_id(license)?;
        let ledger = self.state.ledger(at);
        let named = ledger
            .periods()
            .filter(|it| !it.is_refunded)
            .filter_map(|it| Some((it.starts, it.terms.plan.as_ref()?)));
        let (later, earlier): (Vec<_>, Vec<_>) =
            named.partition(|(start, _)| *start > starts.max(self.state.stamp));
        let is_other = |(_, plan): &&(Timestamp, &String)| catalog_key(plan) != catalog_key(name);
        let reverted = match later.iter().filter(is_other).min() {
            Some((start, plan)) => Some(format!(
                "the plan becomes {plan} at {start}, when an invoice for that plan starts; change the plan in your shop too"
            )),
            None => earlier.iter().chain(&later).max().filter(is_other).map(|(_, plan)| {
                format!(
                    "an invoice for {plan} that starts after this change will change the plan back; change the plan in your shop too"
                )
            }),
        };
        let starts = starts.max(self.state.stamp);
        joined([
            self.downgrade_warning(at, &ledger, name, starts),
            self.grace_warning(at, &ledger, name, starts),
            self.schedule_warning(at, name),
            reverted,
        ])
    }

    /// Selecting the present plan is the way to withdraw a scheduled change, and needs no warning.
    fn schedule_warning(&self, at: u32, name: &str) -> Option<String> {
        let license = self.state.licenses.get(at)?;
        let (next, starts) = self.state.plan_in(license.subscription.next_plan)?;
        let is_other = |plan: &str| catalog_key(plan) != catalog_key(name);
        (is_other(&next.name) && is_other(&self.state.plan_of(license)?.name))
            .then(|| format!("this replaces the change to the plan {} at {starts}", next.name))
    }

    fn grace_warning(&self, at: u32, ledger: &Ledger, name: &str, starts: Timestamp) -> Option<String> {
        let state = &self.state;
        let grace_of = |plan: &str| state.grace_seconds(plan);
        let present = state.status_with(at, ledger);
        let (before, changed) = match present.paid_again_at.filter(|_| !present.is_running) {
            None => {
                (present.grace_until?, state.status_with_plans(at, ledger, Some((name, starts)), grace_of))
            }
            Some(start) => {
                let status = |plan| ledger.status_with_grace(start, grace_of(plan));
                (status(&state.plan_of(state.licenses.get(at)?)?.name).grace_until?, status(name))
            }
        };
        let after = changed.service_ends()?.time()?.max(starts);
        (after < before).then(|| {
            format!(
                "this shortens the grace period: without a payment, service ends {after} instead of {before}"
            )
        })
    }

    /// Names the paid time during which a plan change removes entitlements.
    fn downgrade_warning(&self, at: u32, ledger: &Ledger, name: &str, starts: Timestamp) -> Option<String> {
        let state = &self.state;
        let license = state.licenses.get(at)?;
        let until = ledger.status(starts).ends?.time().filter(|until| *until > starts)?;
        let BasePlan { name: paid, entitlements: mut lost } = state.deciding_plan(license, ledger, starts)?;
        let kept = state.catalog_plan(name).filter(|_| catalog_key(&paid) != catalog_key(name))?;
        lost.retain(|it| !kept.entitlements.contains(it) && !state.add_ons_of(license).contains(it));
        (!lost.is_empty()).then(|| {
            format!("the license is paid until {until}, and from {starts} it loses: {}", lost.join(", "))
        })
    }

    /// A top-up code for any plan adds only time.
    fn code_plan_warning(&self, event: &LedgerChanged) -> Option<String> {
        let LedgerChange::RedeemCode { code } = &event.change else { return None };
        let (state, at) = (&self.state, self.state.license_by_id(&event.license)?);
        let batch = state.code_batches.get(state.code(code)?.batch)?;
        (batch.kind == CodeKind::TopUp || legacy::infers_plans(state)).then_some(())?;
        let kept = state.plan_after_trial(at).unwrap_or(&state.plan_of(state.licenses.get(at)?)?.name);
        let sold = &batch.plan.name;
        (catalog_key(sold) != catalog_key(kept) && !state.follows_trial(at, batch))
            .then(|| format!("the code was sold for the plan {sold}, and the license keeps the plan {kept}"))
    }

    /// Names the entitlements that a period removes later, or pays for without effect. The impact of a payment counts
    /// only those that are lost at once.
    fn period_plan_warning(&self, event: &LedgerChanged) -> Option<String> {
        let LedgerChange::RecordPeriod(period) = &event.change else { return None };
        let state = &self.state;
        let paid = state.catalog_plan(period.plan.as_ref()?).filter(|_| !period.goodwill)?;
        let at = state.license_by_id(&event.license)?;
        let license = state.licenses.get(at)?;
        let (before, after) = (state.ledger(at), state.ledger_after(at, event).ok()?);
        let starts = period.starts.unwrap_or(state.stamp).max(state.stamp);
        if period.until <= End::At(starts) || after.is_refunded(&period.reference) {
            return None;
        }
        let Subscription { plan, next_plan, .. } = license.subscription;
        let context = state.plan_context(plan);
        let scheduled = state
            .plan_in(next_plan)
            .map(|(_, starts)| starts)
            .filter(|_| !state.overtakes_downgrade(at, &after));
        let plan_at = |ledger: &Ledger, time: Timestamp| state.deciding_plan(license, ledger, time);
        let lacking = |mut wanted: Vec<String>, time: Timestamp| {
            let BasePlan { name, entitlements: kept } = plan_at(&after, time)?;
            let is_add_on = |it: &String| {
                state.add_ons_in(plan).contains(it)
                    && context.add_on_ends.get(it).is_none_or(|end| *end > time)
            };
            wanted.retain(|it| !kept.contains(it) && !is_add_on(it));
            (!wanted.is_empty())
                .then(|| format!("the plan {name}, which does not include: {}", wanted.join(", ")))
        };
        let within = scheduled.filter(|time| *time > starts && End::At(*time) < period.until);
        for time in [starts].into_iter().chain(within) {
            if let Some(other) = lacking(paid.entitlements.clone(), time) {
                return Some(format!(
                    "this pays for {}, but from {time} the license has {other}; to change that, set its plan",
                    paid.name
                ));
            }
        }
        // A pause or an add-on can delay the loss, so the end of the period is checked too.
        let last = period.until.time().map(|end| Timestamp::from_millis(end.as_millis().saturating_sub(1)));
        let mut times = last.into_iter().chain([starts]).filter(|_| starts > state.stamp);
        let smaller = times.find_map(|time| lacking(plan_at(&before, time)?.entitlements, time))?;
        Some(format!("the period from {starts} is for {smaller}"))
    }

    /// Names the dates that a change of the pauses moves.
    fn moved_dates(&self, at: u32, after: &Ledger) -> Option<String> {
        let state = &self.state;
        let next = state.plan_in(state.licenses.get(at)?.subscription.next_plan);
        let downgrade =
            next.zip(state.postponed_downgrade(at, after)).filter(|_| !state.overtakes_downgrade(at, after));
        let follows_paid_time = after.cancels_at_period_end() && !state.ledger(at).cancels_at_period_end();
        joined([
            downgrade
                .map(|((plan, _), starts)| format!("the change to the plan {} moves to {starts}", plan.name)),
            follows_paid_time.then(|| "the cancellation moves to the end of the paid time".to_owned()),
        ])
    }

    /// The holds that are open now, but not in the ledger `after`.
    fn ended_holds(&self, at: u32, after: &Ledger) -> Vec<Hold> {
        let kept = Vec::from_iter(after.open_holds(self.state.stamp));
        let is_kept = |hold: &Hold| {
            kept.iter().any(|it| (&it.id, it.starts, it.until) == (&hold.id, hold.starts, hold.until))
        };
        self.state.ledger(at).open_holds(self.state.stamp).filter(|hold| !is_kept(hold)).collect()
    }

    fn ledger_warning(&self, event: &LedgerChanged) -> Option<String> {
        let at = self.state.license_by_id(&event.license)?;
        let ledger = self.state.ledger_after(at, event).ok()?;
        let status = self.state.status_with(at, &ledger);
        let is_suspended =
            self.state.is_suspended_by_policy(at) && !self.state.lifts_policy_suspension(at, &event.change);
        let remaining_hold = || {
            let hold = status.active_holds.first().map(|hold| hold.id.name.as_str());
            let hold = hold.or(is_suspended.then_some("a policy's suspension"))?;
            Some(format!("the terminal still does not play, because of: {hold}"))
        };
        let gap = || {
            status.paid_again_at.filter(|start| status.grace_until < Some(*start)).map(|start| {
                format!("some time before {start} is not paid for, and the terminal does not play then")
            })
        };
        let change = match &event.change {
            LedgerChange::RecordPeriod(period) => &LedgerChange::PayPeriod {
                reference: period.reference.clone(),
                starts: period.starts,
                until: period.until,
            },
            change => change,
        };
        match change {
            LedgerChange::PayPeriod { reference, .. } | LedgerChange::AddCredit { reference, .. }
                if ledger.is_refunded(reference) =>
            {
                Some("this payment was refunded before it arrived, and adds no time".to_owned())
            }
            LedgerChange::PayPeriod { .. }
            | LedgerChange::RecordPeriod(_)
            | LedgerChange::AddCredit { .. }
            | LedgerChange::RedeemCode { .. } => {
                let paid = if let LedgerChange::PayPeriod { until, .. } = *change {
                    Some(until)
                } else {
                    status.paid_until
                };
                let cap = status.cancelled_at.filter(|cap| Some(End::At(*cap)) < paid);
                let capped = cap.map(|cap| format!("the license is cancelled as of {cap}; withdraw the cancellation to use the time after that"));
                capped.or_else(gap).or_else(remaining_hold)
            }
            LedgerChange::Refund { reference } if ledger.payment(reference).is_none() => Some(
                "the license has no payment with this reference; the refund applies if one arrives"
                    .to_owned(),
            ),
            LedgerChange::Refund { reference } if !counts(&ledger, reference) => Some(
                "the end date was set explicitly after this payment, so the refund does not change it"
                    .to_owned(),
            ),
            LedgerChange::Refund { reference } if is_renewed(&ledger, reference, self.state.stamp) => Some(
                "a later renewal covers the same time, so the license plays on; refund that too, or set a \
                 cancellation date"
                    .to_owned(),
            ),
            LedgerChange::Refund { .. } | LedgerChange::Undo { .. } => gap(),
            LedgerChange::LiftHold { name, .. } => {
                let lifted = self.ended_holds(at, &ledger);
                joined([
                    named_holds("this lifts", &lifted).filter(|_| name.is_none() || lifted.len() > 1),
                    self.moved_dates(at, &ledger),
                    remaining_hold(),
                ])
            }
            LedgerChange::LiftOneHold { .. } => joined([self.moved_dates(at, &ledger), remaining_hold()]),
            LedgerChange::PlaceHold { name, .. } => joined([
                named_holds("this replaces", &self.ended_holds(at, &ledger)),
                self.moved_dates(at, &ledger),
                status
                    .cancelled_at
                    .filter(|cap| *name == HoldName::Pause && Some(End::At(*cap)) < status.paid_until)
                    .map(|cap| format!("the cancellation stays at {cap}, before the end of the paid time")),
            ]),
            LedgerChange::Cancel { .. }
            | LedgerChange::CancelAtPeriodEnd
            | LedgerChange::WithdrawCancellation => None,
        }
    }

    /// Codes can name a plan that the catalog lacks. They follow a new plan only if their entitlements match it.
    fn new_plan_warning(&self, event: &PlanDefined) -> Option<String> {
        let key = catalog_key(&event.name);
        let keeps_its_own = |batch: &CodeBatch| {
            catalog_key(&batch.plan.name) == key
                && !batch.kind.is_top_up()
                && batch.void < batch.issued
                && !same_entitlements(&batch.plan.entitlements, &event.entitlements)
        };
        let is_new = self.state.catalog_plan(&event.name).is_none();
        (is_new && self.state.code_batches.iter().any(keeps_its_own)).then(|| {
            "earlier codes of this plan have other entitlements, which they and their licenses keep"
                .to_owned()
        })
    }

    fn creation_warning(&self, event: &LicenseCreated) -> Option<String> {
        let at = self.state.license_by_id(&event.license).filter(|at| !self.state.is_undone_import(*at))?;
        let plan = &self.state.plan_of(self.state.licenses.get(at)?)?.name;
        let device = self.state.attached_handle(at).map(|handle| self.state.device_at(handle));
        let attaches = self.state.creation(event).is_ok_and(|creation| creation.attaches.is_some());
        let paid = self.state.ledger(at).status(self.state.stamp).paid_until;
        if self.state.new_subscription(at, event).is_some() {
            return Some(
                "this subscription continues the device's license, which keeps its reference".to_owned(),
            );
        }
        let kept = [
            (catalog_key(plan) != catalog_key(&event.plan)).then(|| format!("keeps the plan {plan}")),
            (event.device.is_some() && event.device != device && !attaches)
                .then(|| "was not moved to this device".to_owned()),
            (event.paid_until.is_some() && event.paid_until < paid)
                .then(|| "keeps its later end date".to_owned()),
        ];
        let kept: Vec<_> = kept.into_iter().flatten().collect();
        (!kept.is_empty()).then(|| format!("the license exists already, and {}", kept.join(", and ")))
    }

    fn refund_warning(&self, code: &CodeDigest) -> Option<String> {
        let own = license_id(code).to_string();
        let (at, what) = match self.state.code(code)?.status {
            CodeStatus::Used(at) | CodeStatus::Replaced(at) => {
                let ledger = self.state.ledger(at);
                let is_other = |fact: &Fact| {
                    matches!(fact, Fact::Period { reference, until, .. }
                        if *reference != own && *until > End::At(self.state.stamp) && !ledger.is_refunded(reference))
                };
                (ledger.facts().any(is_other) && !self.state.is_repaid(at))
                    .then_some((at, "ends although it has later payments"))?
            }
            CodeStatus::ToppedUp(at) => self
                .was_renewed_after(at, |change| change.detail == ChangeDetail::TopUp(*code))
                .then_some((at, "loses the top-up's term, although it was renewed to a date since"))?,
            CodeStatus::Unused | CodeStatus::Void => return None,
        };
        let license = self.state.id_of_license(at)?;
        Some(format!("{license} {what}; to refund only one payment, use /v2/licenses/{license}/refunds"))
    }

    /// Also false if the license has stated payments, which the arithmetic of API version 1 does not override.
    fn was_renewed_after(&self, at: u32, is_start: impl Fn(&LicenseChange) -> bool) -> bool {
        self.state.changes_of(at).rev().take_while(|change| !is_start(change)).any(LicenseChange::is_renewal)
            && self.state.ledger(at).last_stated().is_none()
    }
}

/// Whether no later entry has replaced this payment.
fn counts(ledger: &Ledger, reference: &str) -> bool {
    ledger.facts().skip(ledger.first_effective()).any(|fact| fact.payment_reference() == Some(reference))
}

/// Whether a later renewal pays for the remaining time of this period too.
fn is_renewed(ledger: &Ledger, reference: &str, now: Timestamp) -> bool {
    let reference_of =
        |position: usize| ledger.entries[position].fact.payment_reference().unwrap_or_default();
    let mut periods = ledger.periods().filter(|it| it.until > End::At(now));
    let Some(own) = periods.find(|it| reference_of(it.position) == reference) else { return false };
    let renewals =
        periods.filter(|it| !it.is_refunded && reference_of(it.position).starts_with(RENEWAL_PREFIX));
    renewals.map(|it| it.until).max() >= Some(own.until)
}

fn named_holds(verb: &str, holds: &[Hold]) -> Option<String> {
    let names = holds.iter().map(|hold| {
        let owner = hold.id.owner.as_ref().map(|owner| format!(" by {owner}")).unwrap_or_default();
        match hold.id.name {
            HoldName::Pause => {
                format!("the pause{owner} from {} until {}", hold.starts, hold.until.to_expiry())
            }
            HoldName::Suspension => format!("the suspension{owner}"),
            name => format!("the suspension ({}){owner}", name.as_str()),
        }
    });
    (!holds.is_empty()).then(|| format!("{verb} {}", Vec::from_iter(names).join(", and ")))
}

fn joined(warnings: impl IntoIterator<Item = Option<String>>) -> Option<String> {
    warnings.into_iter().flatten().reduce(|first, second| format!("{first}; {second}"))
}
