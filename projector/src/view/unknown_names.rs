//! Warns about names that the cluster does not know. A rule, exception, ban or filter with a misspelled name would
//! otherwise silently match nothing.

use crate::apply::projector::Projector;
use crate::rules::rule::Rule;
use crate::rules::signal::{Field, Value};
use crate::text::names::{did_you_mean, same};
use crate::text::{names, near};
use crate::vocabulary::subject::FlagSubject;
use events::ids::SourceId;
use events::vocabulary::shared::FlagKind;
use std::collections::BTreeSet;

/// The maximum number of unknown names reported per rule, because each suggestion scans all names.
const NAMES_SHOWN_MAX: usize = 4;

impl Projector {
    /// A warning about an unknown subject, with the name that was probably meant; `None` if the cluster knows it.
    /// Addresses are not checked, because they are digests that users copy and paste.
    #[must_use]
    pub fn unknown_name(&self, subject: &FlagSubject) -> Option<String> {
        let state = &self.state;
        let is_known = match subject {
            FlagSubject::Device(device) => state.handle_of(device).is_some(),
            FlagSubject::Record(record) => state.handle_of_record(record).is_some(),
            FlagSubject::Lot(lot) => state.lots.contains_key(lot),
            FlagSubject::Station(station) => state.stations.contains_key(station),
            FlagSubject::Batch(batch) => state.index.code_batches.contains_key(batch),
            FlagSubject::Code(code) => state.code(code).is_some(),
            FlagSubject::Source(source) => state.index.sources.contains_key(source),
            FlagSubject::License(license) => state.license_by_id(license).is_some(),
            FlagSubject::Caller(name) => state.additions.audit.login(name).is_some(),
            FlagSubject::Plan(name) => return self.unknown_plan(name),
            FlagSubject::Address(_)
            | FlagSubject::Customer(_)
            | FlagSubject::Firmware(_)
            | FlagSubject::Country(_)
            | FlagSubject::Asn(_) => true,
            FlagSubject::Region(region) => {
                state.sources.iter().any(|source| source.name.region() == Some(region.as_str()))
            }
            FlagSubject::Reseller(reseller) => {
                state.code_batches.iter().any(|batch| batch.reseller == *reseller)
            }
        };
        if is_known {
            return None;
        }
        let name = subject.name();
        let meant = self.in_a_region(subject).or_else(|| near::near(&name, self.alike(subject)));
        // The two names may look identical but use different Unicode forms.
        let hint = match meant {
            Some(known) if same(known, &name) => {
                format!(" with this exact spelling (copy and paste `{known}`)")
            }
            _ => did_you_mean(meant),
        };
        Some(format!("the cluster knows no {subject}{hint}"))
    }

    /// The subject as the cluster spells it. Rules and exceptions compare the name of a reseller exactly.
    #[must_use]
    pub fn spelled(&self, subject: FlagSubject) -> FlagSubject {
        let FlagSubject::Reseller(typed) = &subject else { return subject };
        let spellings: Vec<_> = self.alike(&subject).into_iter().filter(|known| same(known, typed)).collect();
        match spellings[..] {
            [only] => FlagSubject::Reseller(only.to_owned()),
            _ => subject,
        }
    }

    /// Like [`Projector::unknown_name`], for a source whose region may be omitted.
    #[must_use]
    pub fn unknown_source(&self, source: &SourceId) -> Option<String> {
        if let Some(terminal) = source.at_gate() {
            return self.unknown_name(&terminal.parse().ok()?);
        }
        let subject = FlagSubject::Source(source.clone());
        if self.in_a_region(&subject).is_some() {
            return None;
        }
        // The name that was typed may lack its region, or have a wrong one.
        let (known, typed) = (self.alike(&subject), without_region(source.as_str()));
        let of_name = |name: &str| known.iter().copied().find(|known| without_region(known) == name);
        let nearest = match source.region() {
            Some(_) => near::near(source.as_str(), known.iter().copied()).or_else(|| of_name(typed)),
            None => near::near(typed, known.iter().copied().map(without_region)).and_then(of_name),
        };
        Some(format!("the cluster knows no {subject}{}", did_you_mean(nearest)))
    }

    /// Like [`Projector::unknown_name`], for a reseller in any spelling.
    #[must_use]
    pub fn unknown_reseller(&self, name: &str) -> Option<String> {
        names::unknown("reseller", name, self.alike(&FlagSubject::Reseller(name.to_owned())))
    }

    /// As [`Projector::unknown_name`], among the rules in force, the protocol checks, and removed rules that have flags.
    #[must_use]
    pub fn unknown_rule(&self, name: &str) -> Option<String> {
        let mut known: BTreeSet<_> =
            self.active_rules().chain(self.flags().map(|flag| flag.rule())).collect();
        // Before a cluster adopts rules, its built-in counters are named by their kinds.
        if self.rules().is_none() {
            known.extend(FlagKind::ALL.iter().map(|kind| kind.as_str()));
        }
        names::unknown("rule", name, known)
    }

    /// As [`Projector::unknown_name`], among the policies in force.
    #[must_use]
    pub fn unknown_policy(&self, name: &str) -> Option<String> {
        let in_force = self.state.index.reactions.policies.iter().flat_map(|policies| policies.iter());
        names::unknown("policy", name, in_force.map(|policy| policy.name.as_str()))
    }

    /// As [`Projector::unknown_name`], among the plans of the catalog. Without a catalog, every name is fine.
    #[must_use]
    pub fn unknown_catalog_plan(&self, name: &str) -> Option<String> {
        let catalog = &self.state.additions.billing.catalog;
        names::missing_plan(name, &Vec::from_iter(catalog.values().map(|it| it.plan.name.as_str())))
    }

    /// As [`Projector::unknown_name`], among all entitlements that were ever defined, sold or given.
    pub(super) fn unknown_add_ons(&self, add_ons: &[String]) -> Option<String> {
        let state = &self.state;
        add_ons.iter().find(|name| !state.index.add_ons.contains(*name))?;
        let plans = state
            .additions
            .billing
            .catalog
            .values()
            .map(|it| &it.plan)
            .chain(state.code_batches.iter().map(|it| &it.plan));
        let known: BTreeSet<_> = plans
            .flat_map(|plan| &plan.entitlements)
            .chain(&state.index.add_ons)
            .map(String::as_str)
            .collect();
        let unknown = add_ons.iter().filter(|name| !known.contains(name.as_str())).take(NAMES_SHOWN_MAX);
        let unknown = Vec::from_iter(
            unknown.map(|name| format!("`{name}`{}", did_you_mean(near::near(name, known.iter().copied())))),
        );
        (!unknown.is_empty())
            .then(|| format!("no plan or license has had the entitlement {}", unknown.join(" or ")))
    }

    /// Rules compare the name of a plan exactly.
    fn unknown_plan(&self, name: &str) -> Option<String> {
        let defined = self.state.additions.billing.catalog.values().map(|it| &it.plan);
        let sold = self.state.code_batches.iter().map(|batch| &batch.plan).chain(defined);
        let changed =
            self.state.licenses.iter().filter_map(|license| self.state.plan_in(license.subscription.plan));
        let plans: BTreeSet<_> =
            sold.chain(changed.map(|(plan, _)| plan)).map(|plan| plan.name.as_str()).collect();
        let hint = || did_you_mean(near::near(name, plans.iter().copied()));
        (!plans.contains(name)).then(|| format!("the cluster knows no plan {name}{}", hint()))
    }

    /// The source of that name, if its region was left out.
    fn in_a_region(&self, subject: &FlagSubject) -> Option<&str> {
        let FlagSubject::Source(asked) = subject else { return None };
        let source = self.state.sources.iter().find(|source| source.name.is_meant_by(asked))?;
        Some(source.name.as_str())
    }

    /// The known names of the same kind, for kinds that users type by hand.
    fn alike(&self, subject: &FlagSubject) -> BTreeSet<&str> {
        let sources = || self.state.sources.iter().map(|source| &source.name);
        match subject {
            FlagSubject::Reseller(_) => {
                self.state.code_batches.iter().map(|batch| batch.reseller.as_str()).collect()
            }
            FlagSubject::Caller(_) => self.state.additions.audit.logins.keys().map(String::as_str).collect(),
            FlagSubject::Region(_) => sources().filter_map(|source| source.region()).collect(),
            // Refused messages of a terminal at the auth callout have its id in their source.
            FlagSubject::Source(_) => {
                sources().filter(|source| source.at_gate().is_none()).map(|source| source.as_str()).collect()
            }
            _ => BTreeSet::new(),
        }
    }

    /// Warnings for the first unknown names in a rule's conditions.
    #[must_use]
    pub fn unknown_names_in(&self, rule: &Rule) -> Vec<String> {
        let conditions = rule.all_conditions().flat_map(|(_, conditions)| conditions);
        let named = conditions.flat_map(|(field, values)| values.iter().map(move |value| (*field, value)));
        let unknown = |named: (Field, &Value)| match named {
            (_, Value::Subject(subject)) => self.unknown_name(subject),
            (Field::Plan, Value::Word(plan)) => self.unknown_plan(plan),
            _ => None,
        };
        named.filter_map(unknown).take(NAMES_SHOWN_MAX).collect()
    }
}

fn without_region(source: &str) -> &str {
    source.split_once('.').map_or(source, |(_, name)| name)
}
