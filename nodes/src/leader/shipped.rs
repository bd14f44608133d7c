//! Makes the shipped rules and policies that nobody has edited follow a new release.
//!
//! The adoptions share one log entry with `LevelRaised`. They therefore happen exactly once for each upgrade, and an
//! operator who goes back to an older default afterwards keeps it.

use events::vocabulary::{
    Event, LevelRaised, PoliciesAdopted, ScenariosAdopted, WriteConditioned, WriteSubject,
};
use projector::policy::{self, Policy};
use projector::released::{Released, example_since};
use projector::rule::{Rule, RuleSet, shipped};
use projector::{PoliciesView, Projector, SNAPSHOT_VERSION};
use toml_edit::DocumentMut;

pub(super) const BY: &str = "muster";
/// Marks a set that no operator has changed. The reasons of all releases begin with these words.
pub(super) const REASON: &str = "shipped with this version";
const PARTIAL_REASON: &str = "unedited defaults follow this version";

/// The entry that raises the level. It is declined as a whole if an operator adopts something first.
pub(super) fn with_adoptions(projector: &Projector, raised: LevelRaised) -> Vec<Event> {
    let (level, policies) = (projector.level_in_force(), projector.policies());
    let mut adoptions: Vec<(WriteSubject, Event)> = Vec::new();
    if let Some((adopted, active)) = projector.adoption().zip(projector.rules()) {
        let past = Past::of(level, &adopted.by, &adopted.reason);
        let set = updated_rules(active, policies.as_ref().map_or(&[], |it| &it.policies), past);
        if set != *active && !set.is_empty() {
            let event = ScenariosAdopted { text: set.text(), by: BY.into(), reason: past.reason() };
            adoptions.push((WriteSubject::Rules, event.into()));
        }
    }
    if let Some(active) = &policies {
        let past = Past::of(level, &active.by, &active.reason);
        let text =
            if past.is_untouched { policy::SHIPPED.to_owned() } else { updated_policies(active, past) };
        if policy::read_adopted(&text).is_ok_and(|policies| policies != active.policies) {
            let event = PoliciesAdopted { text, by: BY.into(), reason: past.reason() };
            adoptions.push((WriteSubject::Policies, event.into()));
        }
    }
    let (subjects, adoptions): (Vec<_>, Vec<_>) = adoptions.into_iter().unzip();
    let unchanged_since = projector.applied();
    let conditions =
        subjects.into_iter().map(|subject| Event::from(WriteConditioned { subject, unchanged_since }));
    conditions
        .filter(|event| projector.has_level(event.level()))
        .chain([raised.into()])
        .chain(adoptions)
        .collect()
}

/// What is known about how a set came to be. The state has only its last adoption.
#[derive(Clone, Copy)]
struct Past {
    /// The feature level before this upgrade.
    level: u16,
    is_untouched: bool,
}

impl Past {
    fn of(level: u16, by: &str, reason: &str) -> Self {
        Past { level, is_untouched: by == BY && reason.starts_with(REASON) }
    }

    fn reason(self) -> String {
        if self.is_untouched { REASON } else { PARTIAL_REASON }.to_owned()
    }

    /// Whether no operator can have decided against what the release of this level brought.
    fn predates(self, level: u16) -> bool {
        self.is_untouched || self.level < level
    }

    /// The shipped items that replace an unedited one, followed by the new ones. A set without an unedited default gets none.
    fn updates<'a, T: Released + PartialEq>(
        self,
        active: &[&T],
        shipped: impl Iterator<Item = &'a T>,
    ) -> Vec<&'a T> {
        let uses_defaults = active.iter().any(|item| item.is_released());
        let (mut replacing, mut new) = (Vec::new(), Vec::new());
        for item in shipped {
            let is_new = self.predates(item.released_since().unwrap_or(SNAPSHOT_VERSION));
            match active.iter().find(|old| old.name() == item.name()) {
                Some(old) if *old != item && old.is_released() => replacing.push(item),
                None if is_new && uses_defaults => new.push(item),
                Some(_) | None => {}
            }
        }
        [replacing, new].concat()
    }
}

/// An update is left out if it would exceed a limit, or form a cycle with the operator's rules.
fn updated_rules(active: &RuleSet, policies: &[Policy], past: Past) -> RuleSet {
    let shipped = shipped();
    let is_needed = |rule: &Rule| {
        policies.iter().flat_map(|policy| policy.rules.iter().flatten()).any(|name| *name == rule.name)
            || example_since(rule).is_some_and(|level| !past.predates(level))
    };
    let is_withdrawn =
        |rule: &&Rule| shipped.get(&rule.name).is_none() && rule.is_released() && !is_needed(rule);
    let withdrawn = Vec::from_iter(active.iter().filter(is_withdrawn).map(|rule| rule.name.clone()));
    let updates = past.updates(&Vec::from_iter(active.iter()), shipped.iter());
    updates.into_iter().fold(active.without(&withdrawn), |set, rule| {
        let others = set.without(std::slice::from_ref(&rule.name));
        RuleSet::read_adopted(&(others.text() + &rule.text())).unwrap_or(set)
    })
}

/// An update is left out if it would conflict with one of the operator's policies.
fn updated_policies(active: &PoliciesView, past: Past) -> String {
    let shipped = policy::read_adopted(policy::SHIPPED).unwrap_or_default();
    let updates = past.updates(&Vec::from_iter(&active.policies), shipped.iter());
    updates.into_iter().fold(active.text.clone(), |text, update| {
        with_shipped_policy(&text, &update.name)
            .filter(|text| policy::read_adopted(text).is_ok())
            .unwrap_or(text)
    })
}

/// Keeps the rest of the operator's file, with its comments.
fn with_shipped_policy(text: &str, name: &str) -> Option<String> {
    let (mut file, shipped) =
        (text.parse::<DocumentMut>().ok()?, policy::SHIPPED.parse::<DocumentMut>().ok()?);
    let policies = file.get_mut("policy")?.as_table_like_mut()?;
    if !policies.contains_key(name) {
        policies.insert(name, toml_edit::table());
    }
    let fields = policies.get_mut(name)?.as_table_like_mut()?;
    fields.clear();
    for (field, value) in shipped.get("policy")?.get(name)?.as_table()? {
        fields.insert(field, value.clone());
    }
    Some(file.to_string())
}
