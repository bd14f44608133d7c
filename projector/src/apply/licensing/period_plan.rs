//! Plan changes that need no request: a period names another plan, or an add-on ends.

use super::catalog::with_add_ons;
use super::legacy;
use super::plan::SelectedPlan;
use crate::apply::step::Step;
use crate::apply::working_state::WorkingState;
use crate::state::billing::{catalog_key, same_entitlements};
use crate::state::ledger::{Ledger, Period, RankedPlan};
use crate::state::license::License;
use crate::state::subscription::{PlanContext, Subscription};
use events::time::Timestamp;
use events::vocabulary::billing::{End, HoldName, PlanSelection};

/// Stands for the end of a lifetime license where plans are compared.
const CENTURY_MS: u64 = 100 * 365 * 86_400_000;

impl WorkingState {
    /// The name and entitlements of the plan at a time, without add-ons.
    pub(crate) fn deciding_plan(
        &self,
        license: &License,
        choice: Option<u32>,
        ledger: &Ledger,
        time: Timestamp,
    ) -> Option<(&str, Vec<String>)> {
        let chosen = self.plan_with(license, Subscription { plan: choice, ..license.subscription })?;
        if legacy::delays_plans_by_one_period(self) {
            return Some(legacy::deciding_plan(self, chosen, choice, ledger, time));
        }
        let named = self.named_plans(license, choice, ledger)?;
        let period = ledger.saved_plan(time, &named).map_or_else(|| named(time).0, |saved| saved.period);
        let due = period.and_then(|it| self.catalog_plan(it.terms.plan.as_ref()?)).unwrap_or(chosen);
        // A special order keeps its own entitlements. Under another plan, it keeps those that its plan lacks.
        let mut own = self.without_add_ons(chosen, self.add_ons_in(choice));
        if catalog_key(&due.name) == catalog_key(&chosen.name) {
            return Some((&due.name, own));
        }
        let regular = self.catalog_plan(&chosen.name);
        own.retain(|it| regular.is_some_and(|plan| !plan.entitlements.contains(it)));
        Some((&due.name, with_add_ons(&due.entitlements, &own)))
    }

    /// The plan for each time, apart from pauses. Of the latest period and the explicit `choice`, the one that started
    /// later wins. A period without a plan takes no larger plan from another one that it overlaps.
    fn named_plans<'a>(
        &'a self,
        license: &License,
        choice: Option<u32>,
        ledger: &'a Ledger,
    ) -> Option<impl Fn(Timestamp) -> RankedPlan<'a> + use<'a>> {
        let chosen = self.plan_with(license, Subscription { plan: choice, ..license.subscription })?;
        let chosen_rank = self.plan_rank(&chosen.name);
        let chosen_at = self.plan_in(choice).map(|(_, starts)| starts);
        Some(move |time| {
            let rank = |name: &str| self.plan_rank(name);
            let ranked = |period: Option<Period<'a>>| {
                let period = period.filter(|it| Some(it.starts) > chosen_at);
                (period, period.and_then(|it| it.terms.plan.as_deref()).map_or(chosen_rank, rank))
            };
            let continued = ledger.continued_periods(time, chosen_rank, rank).into_iter().map(ranked);
            let latest = ranked(ledger.latest_period(time, chosen_rank, rank));
            continued.fold(latest, |largest, other| if other.1 > largest.1 { other } else { largest })
        })
    }

    pub(super) fn plan_rank(&self, name: &str) -> usize {
        self.catalog_plan(name).map_or(0, |plan| plan.entitlements.len())
    }

    /// When the paused time that now delays a smaller plan is used up, unless a pause intervenes.
    pub(super) fn saved_plan_ends(&self, at: u32, ledger: &Ledger) -> Option<Timestamp> {
        if legacy::delays_plans_by_one_period(self) {
            return None;
        }
        let license = self.licenses.get(at)?;
        let named = self.named_plans(license, self.plan_context(license.subscription.plan).choice, ledger)?;
        let saved = ledger.saved_plan(self.stamp, named)?;
        let pause = ledger
            .open_holds(self.stamp)
            .find(|it| it.id.name == HoldName::Pause && it.is_active(self.stamp));
        Some(pause.and_then(|it| it.until.time()).unwrap_or(self.stamp).plus_millis(saved.millis))
    }

    /// Whether some of the paid time has another plan than the present, or lacks one of its add-ons.
    pub(super) fn changes_within_paid_time(&self, at: u32, license: &License) -> bool {
        let Subscription { plan, next_plan, .. } = license.subscription;
        let ledger = self.ledger(at);
        let context = self.plan_context(plan);
        let scheduled = self.plan_in(next_plan).map(|(_, starts)| starts);
        let add_on_ends = context.add_on_ends.values().copied().min();
        let plan_at = |time| {
            let choice =
                if scheduled.is_some_and(|starts| starts <= time) { next_plan } else { context.choice };
            self.deciding_plan(license, choice, &ledger, time)
        };
        let paid_until = |time| ledger.status(time).paid_until;
        let holds = ledger.open_holds(self.stamp).map(|it| (it.starts, it.until));
        let times = ledger.periods().map(|it| (it.starts, it.until)).chain(holds);
        let edges = times.flat_map(|(starts, until)| [Some(starts), until.time()]);
        let edges = edges.chain([scheduled, add_on_ends, Some(self.stamp)]).flatten();
        let edges = edges.filter(|time| *time >= self.stamp);
        // Between two edges, paused time can delay a smaller plan, so both ends are compared.
        let end_of = |end: End| end.time().unwrap_or(self.stamp.plus_millis(CENTURY_MS));
        let edges = edges.flat_map(|time| [Some(time), paid_until(time).map(end_of)]).flatten();
        let mut paid = edges
            .flat_map(|time| [time, Timestamp::from_millis(time.as_millis().saturating_sub(1))])
            .filter(|time| *time > self.stamp && paid_until(*time) > Some(End::At(*time)));
        paid.any(|time| add_on_ends.is_some_and(|end| end <= time) || plan_at(time) != plan_at(self.stamp))
    }

    /// The plan that this ledger gives the license, unless it has that plan already.
    pub(crate) fn plan_due(&self, at: u32, ledger: &Ledger) -> Option<SelectedPlan> {
        let license = self.licenses.get(at)?;
        let choice = self.plan_context(license.subscription.plan).choice;
        let (name, base) = self.deciding_plan(license, choice, ledger, self.stamp)?;
        let current = self.plan_of(license)?;
        let is_same_plan = catalog_key(&current.name) == catalog_key(name);
        if is_same_plan && (legacy::freezes_plans_of_periods(self) || !self.has_plan_of_period(license)) {
            return None;
        }
        let due = self.select_plan(current, name, &base, &self.add_ons_of(license), self.stamp).ok()?;
        (!is_same_plan || !same_entitlements(&due.plan.entitlements, &current.entitlements)).then_some(due)
    }

    /// Whether a period has replaced the plan that was sold or chosen.
    fn has_plan_of_period(&self, license: &License) -> bool {
        let Some((current, _)) = self.plan_in(license.subscription.plan) else { return false };
        let choice = self.plan_context(license.subscription.plan).choice;
        self.plan_with(license, Subscription { plan: choice, ..license.subscription })
            .is_some_and(|chosen| catalog_key(&chosen.name) != catalog_key(&current.name))
    }
}

impl Step<'_> {
    /// A scheduled plan change stays.
    pub(super) fn follow_periods(&mut self, at: u32, due: SelectedPlan) {
        let Some(edit) = self.state.edit_by_timer(at, "the plan follows the paid periods") else { return };
        let context = self.state.plan_context(edit.license.subscription.plan);
        let change = self.record_plan(&edit, due.plan, &due.add_ons, due.starts);
        self.set_plan_context(change, PlanContext { is_automatic: true, ..context });
        self.change_subscription(at, |subscription| subscription.plan = Some(change));
        self.announce_plan(&edit);
    }

    /// After an edit of the catalog, which skips special orders even while they have the plan of a period.
    pub(super) fn update_plans_of_periods(&mut self) {
        let state = &*self.state;
        let has_other_plan = state.licenses.numbered().filter(|(_, it)| state.has_plan_of_period(it));
        // Between the edits of two plans, their order by size can differ. That must switch no plan.
        let is_outdated = |&(at, license): &(u32, &License)| {
            let plans = state.plan_due(at, &state.ledger(at)).zip(state.plan_of(license));
            plans.is_some_and(|(due, current)| due.plan.name == current.name)
        };
        for at in Vec::from_iter(has_other_plan.filter(is_outdated).map(|(at, _)| at)) {
            self.recalculate(at);
        }
    }

    pub(super) fn end_add_ons_when_due(&mut self, at: u32) {
        let Some(edit) = self.state.edit_by_timer(at, "an add-on ended") else { return };
        if self
            .state
            .plan_context(edit.license.subscription.plan)
            .add_on_ends
            .values()
            .any(|end| *end <= self.now)
        {
            // Every selection drops the add-ons that have ended, and fewer entitlements always fit.
            _ = self.apply_selection(
                &edit,
                &PlanSelection::TemporaryAddOns { entitlements: Vec::new(), until: self.now },
            );
        }
    }

    /// Derives the plan and the status again, because the grace period depends on the plan.
    pub(crate) fn recalculate(&mut self, at: u32) {
        if !legacy::lacks_plan_context(self.state) {
            self.ledger_timer_due(at);
        }
    }
}
