//! Builds a license's timeline: it gives the ledger's entries and the license's plan changes their entitlements.

use super::catalog::with_add_ons;
use crate::apply::working_state::WorkingState;
use crate::state::billing::catalog_key;
use crate::state::ledger::{Entry, Fact, Ledger, is_import};
use crate::state::license::{License, code_of};
use crate::state::subscription::PlanRequest;
use crate::vocabulary::CodeKind;
use events::time::Timestamp;
use projector_ledger::{Account, Grant, GrantKind, GrantTime, NEVER, PlanChange, Plans, Source, Timeline};
use std::rc::Rc;

/// A plan without the license's add-ons.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct BasePlan {
    pub name: String,
    pub entitlements: Vec<String>,
}

pub(crate) type SharedPlan = Rc<BasePlan>;

impl BasePlan {
    /// The first plan, with the entitlements of all.
    pub(crate) fn of_all(plans: &Plans<SharedPlan>) -> Self {
        BasePlan {
            name: plans.iter().next().map(|plan| plan.name.clone()).unwrap_or_default(),
            entitlements: plans.iter().fold(Vec::new(), |all, plan| with_add_ons(&all, &plan.entitlements)),
        }
    }

    pub(super) fn is_named(&self, name: &str) -> bool {
        catalog_key(&self.name) == catalog_key(name)
    }
}

/// The plan that was sold, or last chosen until this time.
pub(super) fn own_plan(account: &Account<SharedPlan>, time: Timestamp) -> &SharedPlan {
    let choice = account.changes.iter().rfind(|change| change.starts <= time.as_millis());
    choice.map_or(&account.plan, |change| &change.plan)
}

impl WorkingState {
    pub(crate) fn timeline(&self, license: &License, ledger: &Ledger) -> Option<Timeline<SharedPlan>> {
        Some(self.with_payments(self.choices(license)?, license, ledger).timeline())
    }

    /// Whether any paid time has another plan than the license's own.
    pub(super) fn has_other_plans(&self, license: &License, ledger: &Ledger) -> bool {
        self.choices(license).is_some_and(|choices| {
            let own = Rc::clone(own_plan(&choices, self.stamp));
            let timeline = self.with_payments(choices, license, ledger).timeline();
            timeline
                .since(self.stamp.as_millis())
                .iter()
                .flat_map(|it| it.plans.iter())
                .any(|plan| *plan != own)
        })
    }

    /// An account that has only the plan of the sale and the explicit plan changes.
    pub(super) fn choices(&self, license: &License) -> Option<Account<SharedPlan>> {
        let sold = &self.batch_of(license)?.plan;
        let sold = BasePlan { name: sold.name.clone(), entitlements: sold.entitlements.clone() };
        let chosen = self.plan_context(license.subscription.plan).choice;
        let earlier = std::iter::successors(chosen, |choice| self.plan_request(*choice)?.previous);
        let change = |choice| {
            let (plan, starts) = self.plan_in(Some(choice))?;
            let entitlements = self.without_add_ons(plan, self.add_ons_in(Some(choice)));
            Some(PlanChange {
                requested: self.plan_request(choice)?.made.as_millis(),
                starts: starts.as_millis(),
                plan: Rc::new(BasePlan { name: plan.name.clone(), entitlements }),
            })
        };
        let mut changes =
            Vec::from_iter(license.subscription.next_plan.into_iter().chain(earlier).filter_map(change));
        changes.reverse();
        Some(Account { changes, ..Account::new(Rc::new(sold)) })
    }

    /// A choice from before feature level 16 knows no earlier one.
    pub(super) fn plan_request(&self, choice: u32) -> Option<PlanRequest> {
        let (_, starts) = self.plan_in(Some(choice))?;
        let inferred = PlanRequest { made: self.moves.get(choice)?.stamp, starts, previous: None };
        Some(self.plan_context(Some(choice)).request.unwrap_or(inferred))
    }

    pub(super) fn with_payments(
        &self,
        choices: Account<SharedPlan>,
        license: &License,
        ledger: &Ledger,
    ) -> Account<SharedPlan> {
        // Most payments repeat the plan of the one before them.
        let mut last: Option<(SharedPlan, SharedPlan)> = None;
        let is_payment = |it: &&Entry| {
            it.fact.payment_reference().is_some()
                || matches!(it.fact, Fact::EndSet { .. } | Fact::Balance { .. })
        };
        let first = ledger.entries.iter().find(is_payment).map(|entry| entry.index);
        let is_first_import = |entry: &Entry| {
            Some(entry.index) == first
                && entry.plan().is_none()
                && entry.fact.payment_reference().is_some_and(is_import)
        };
        let mut account = ledger.account(self.stamp, choices.clone(), |entry| {
            let starts = match &entry.fact {
                Fact::Kept { entitlements, .. } => {
                    return Some(Rc::new(BasePlan {
                        name: String::new(),
                        entitlements: entitlements.clone(),
                    }));
                }
                _ if is_first_import(entry) => return Some(Rc::clone(own_plan(&choices, entry.recorded))),
                Fact::Period { starts, .. } => *starts,
                _ => entry.recorded,
            };
            let own = own_plan(&choices, starts);
            let Some(name) = entry.plan() else { return self.plan_of_card(&choices, license, entry, own) };
            // A later request knows better than an assumption.
            let is_outdated = |change: &PlanChange<_>| {
                change.requested >= entry.recorded.as_millis() && change.starts <= starts.as_millis()
            };
            if entry.assumed_plan.is_some() && choices.changes.iter().any(is_outdated) {
                return None;
            }
            last.take_if(|(former_own, plan)| !Rc::ptr_eq(former_own, own) || plan.name != name);
            Some(Rc::clone(&last.get_or_insert_with(|| (Rc::clone(own), self.plan_called(name, own))).1))
        });
        let import =
            ledger.periods().next().filter(|it| !it.is_refunded && it.position >= ledger.first_effective());
        if import.is_some_and(|it| is_first_import(&ledger.entries[it.position])) {
            start_with_running_invoice(&mut account.grants);
        }
        account
    }

    /// A special order keeps its own entitlements. Under another plan, it keeps those that its plan lacks.
    fn plan_called(&self, name: &str, own: &SharedPlan) -> SharedPlan {
        let Some(plan) = self.catalog_plan(name).filter(|_| !own.is_named(name)) else {
            return Rc::clone(own);
        };
        let regular = self.catalog_plan(&own.name);
        let mut extra = own.entitlements.clone();
        extra.retain(|it| regular.is_some_and(|plan| !plan.entitlements.contains(it)));
        Rc::new(BasePlan { name: plan.name.clone(), entitlements: with_add_ons(&plan.entitlements, &extra) })
    }

    /// `None` unless the entry is a code's payment. A top-up code for any plan names none.
    fn plan_of_card(
        &self,
        choices: &Account<SharedPlan>,
        license: &License,
        entry: &Entry,
        own: &SharedPlan,
    ) -> Option<SharedPlan> {
        let code = self.code_at(&code_of(&entry.code()?))?;
        if code == license.code {
            return Some(Rc::clone(&choices.plan));
        }
        let batch =
            self.code_batches.get(self.codes.get(code)?.batch).filter(|it| it.kind != CodeKind::TopUp)?;
        let plan = &batch.plan;
        Some(match own.is_named(&plan.name) {
            _ if plan.entitlements.is_empty() => self.plan_called(&plan.name, own),
            true => Rc::new(BasePlan {
                entitlements: with_add_ons(&own.entitlements, &plan.entitlements),
                ..(**own).clone()
            }),
            false => Rc::new(BasePlan { name: plan.name.clone(), entitlements: plan.entitlements.clone() }),
        })
    }

    /// The plan that a new payment gets if its request names none: that of the paid time at its start, or before it.
    pub(super) fn assumed_plan(&self, license: &License, ledger: &Ledger, payment: &Fact) -> Option<String> {
        let choices = self.choices(license)?;
        let timeline = self.with_payments(choices.clone(), license, ledger).timeline();
        let (starts, segment) = match *payment {
            Fact::Period { starts, .. } => {
                // Credit that would start with the period waits for it instead.
                let before = timeline.since(starts.as_millis().saturating_sub(1)).first()?;
                let at = timeline.since(starts.as_millis()).first()?;
                let is_changed = choices.changes.iter().any(|change| change.starts == starts.as_millis());
                (
                    starts,
                    if at.source == Source::Credit && before.source == Source::Period && !is_changed {
                        before
                    } else {
                        at
                    },
                )
            }
            _ => (self.stamp, timeline.since(NEVER - 1).first()?),
        };
        let [plan] = &segment.plans.paid[..] else { return None };
        (self.plan_called(&plan.name, own_plan(&choices, starts)) == *plan).then(|| plan.name.clone())
    }
}

/// The age of an export is unknown, so the first grant, which is its import, counts as starting together with the invoice that
/// was running.
fn start_with_running_invoice(grants: &mut [Grant<SharedPlan>]) {
    let [Grant { time: GrantTime::Period(imported), .. }, later @ ..] = grants else { return };
    let running = later.iter().filter_map(|grant| match &grant.time {
        GrantTime::Period(time) if grant.kind == GrantKind::Paid && time.contains(&imported.start) => {
            Some(time.start)
        }
        _ => None,
    });
    imported.start = running.max().unwrap_or(imported.start);
}
