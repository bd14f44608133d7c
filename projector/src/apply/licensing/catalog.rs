//! The plan catalog. A code or a license follows a plan if it has the plan's name and, apart from add-ons, exactly its
//! entitlements. A special order with other entitlements keeps them.

use super::codes::is_valid_plan;
use super::legacy;
use crate::apply::outcome::{Decline, Outcome};
use crate::apply::step::{RENEWALS_APART_MILLIS, Step};
use crate::apply::working_state::WorkingState;
use crate::state::billing::{CATALOG_PLANS_MAX, CatalogPlan, catalog_key, same_entitlements};
use crate::state::license::License;
use crate::state::subscription::ChangeDetail;
use events::license::token::plan_fits;
use events::vocabulary::PlanDefined;
use events::vocabulary::license::Plan;
use std::collections::BTreeMap;

/// The code batches and plan changes whose entitlements a `PlanDefined` event changes, with their new plans.
pub(crate) struct Redefinition {
    plan: Plan,
    batches: BTreeMap<u32, Plan>,
    changes: BTreeMap<u32, Plan>,
}

pub(super) fn with_add_ons(entitlements: &[String], add_ons: &[String]) -> Vec<String> {
    entitlements
        .iter()
        .chain(add_ons.iter().filter(|add_on| !entitlements.contains(add_on)))
        .cloned()
        .collect()
}

pub(super) fn fitting(plan: Plan) -> Result<Plan, Outcome> {
    let fits = is_valid_plan(&plan) && plan_fits(&plan).is_ok();
    fits.then_some(plan).ok_or(Outcome::Declined(Decline::TooManyEntitlements))
}

impl WorkingState {
    /// The catalog's plan, if `plan` follows it.
    pub(crate) fn followed_plan(&self, plan: &Plan, add_ons: &[String]) -> Option<&Plan> {
        let defined = self.catalog_plan(&plan.name)?;
        same_entitlements(&plan.entitlements, &with_add_ons(&defined.entitlements, add_ons))
            .then_some(defined)
    }

    pub(crate) fn redefinition(&self, event: &PlanDefined) -> Result<Redefinition, Outcome> {
        let known = self.catalog_plan(&event.name);
        let name = known.map_or(event.name.trim(), |known| &known.name).to_owned();
        let plan = fitting(Plan {
            name,
            entitlements: event.entitlements.clone(),
            term_seconds: 0,
            lease_seconds: event.lease_seconds,
        })?;
        if known == Some(&plan) {
            return Err(Outcome::Duplicate);
        }
        if known.is_none() && self.additions.billing.catalog.len() >= CATALOG_PLANS_MAX {
            return Err(Outcome::Declined(Decline::TooManyPlans));
        }
        let edited = |old: &Plan, add_ons: &[String], is_top_up: bool| {
            // Top-up codes were often issued without entitlements.
            let follows = old.name.trim().eq_ignore_ascii_case(&plan.name)
                && (self.followed_plan(old, add_ons).is_some() || is_top_up && old.entitlements.is_empty());
            let entitlements = follows.then(|| with_add_ons(&plan.entitlements, add_ons));
            let entitlements = entitlements.filter(|new| !same_entitlements(new, &old.entitlements));
            entitlements.map(|entitlements| fitting(Plan { entitlements, ..old.clone() })).transpose()
        };
        let mut batches = BTreeMap::new();
        for (at, batch) in self.code_batches.numbered() {
            batches.extend(Some(at).zip(edited(&batch.plan, &[], batch.kind.is_top_up())?));
        }
        let mut changes = BTreeMap::new();
        for change in self.moves.numbered().map(|(at, _)| Some(at)) {
            if let Some((old, _)) = self.plan_in(change) {
                changes.extend(change.zip(edited(old, self.add_ons_in(change), false)?));
            }
        }
        Ok(Redefinition { plan, batches, changes })
    }

    /// The license's new plan, if it changes.
    pub(crate) fn redefined_plan<'a>(
        &self,
        redefinition: &'a Redefinition,
        license: &License,
    ) -> Option<&'a Plan> {
        match license.subscription.plan {
            Some(change) => redefinition.changes.get(&change),
            None => redefinition.batches.get(&self.codes.get(license.code)?.batch),
        }
    }
}

impl Step<'_> {
    pub(crate) fn plan_defined(&mut self, event: &PlanDefined) -> Outcome {
        let redefinition = match self.state.redefinition(event) {
            Ok(redefinition) => redefinition,
            Err(outcome) => return outcome,
        };
        self.announce_redefinition(&redefinition);
        let Redefinition { plan, batches, changes } = redefinition;
        for (at, plan) in batches {
            if let Some(batch) = self.state.code_batches.get_mut(at) {
                batch.plan = plan;
            }
        }
        for (at, plan) in changes {
            if let Some(ChangeDetail::Plan { redefined, .. }) =
                self.state.moves.get_mut(at).map(|it| &mut it.detail)
            {
                *redefined = Some(Box::new(plan));
            }
        }
        let key = catalog_key(&plan.name);
        self.state.index.sold_plans.retain(|(name, _), _| *name != key);
        let catalog = &mut self.state.additions.billing.catalog;
        let (previous, grace) = catalog.remove(&key).map(|known| (known.plan, known.grace)).unzip();
        catalog
            .insert(key, CatalogPlan { plan, index: self.index, previous, grace: grace.unwrap_or_default() });
        if !legacy::freezes_plans_of_periods(self.state) {
            self.update_plans_of_periods();
        }
        Outcome::Accepted
    }

    fn announce_redefinition(&mut self, redefinition: &Redefinition) {
        let is_affected = |license: &License| {
            self.state.redefined_plan(redefinition, license).is_some()
                || license.subscription.next_plan.is_some_and(|next| redefinition.changes.contains_key(&next))
        };
        let affected = self.state.licenses.numbered().filter(|(_, license)| is_affected(license));
        let affected: Vec<_> =
            affected.map(|(at, license)| (at, self.state.handle_of_license(license))).collect();
        let mut due = self.now;
        for (at, handle) in affected {
            self.license_changed(at);
            if let Some(handle) = handle {
                self.device_changed(handle);
                self.state.renew_tokens_from(handle, due);
                due = due.plus_millis(RENEWALS_APART_MILLIS);
            }
        }
    }
}
