//! The detection rules and policies that are tested against the legitimate fleet.

use events::vocabulary::{Event, PoliciesAdopted, ScenariosAdopted};
use projector::rule::{RuleSet, shipped};
use projector::{Projector, policy};

/// Rules and policies, which each world adopts when it begins.
#[derive(Clone, Debug)]
pub struct Rules {
    /// An empty set leaves the built-in detection in force.
    pub rules: RuleSet,
    /// The policy text, or `None` for a cluster that never adopted policies.
    pub policies: Option<String>,
}

impl Rules {
    /// The default rules of a new cluster.
    #[must_use]
    pub fn shipped() -> Self {
        Rules { rules: shipped(), policies: Some(policy::SHIPPED.to_owned()) }
    }

    /// Without the rules that need a higher feature level.
    #[must_use]
    pub fn shipped_for(level: u16) -> Self {
        Rules { rules: shipped().for_level(level), ..Rules::shipped() }
    }

    pub(crate) fn adoptions(&self) -> Vec<Event> {
        let (by, reason) = (|| "muster".to_owned(), || "a simulation".to_owned());
        let rules = (!self.rules.is_empty())
            .then(|| ScenariosAdopted { text: self.rules.text(), by: by(), reason: reason() }.into());
        let policies =
            self.policies.clone().map(|text| PoliciesAdopted { text, by: by(), reason: reason() }.into());
        rules.into_iter().chain(policies).collect()
    }

    /// Rules that name a lot, a device or another subject that this fleet does not have. The result says little about them.
    pub(crate) fn naming_others(&self, fold: &Projector) -> Vec<String> {
        let rules = self.rules.iter().filter(|rule| !fold.unknown_names_in(rule).is_empty());
        let policies = self.policies.iter().flat_map(|text| policy::read_adopted(text).unwrap_or_default());
        let policies = policies.filter(|policy| policy.lots.is_some());
        let rules = rules.map(|rule| format!("rule {}", rule.name));
        rules.chain(policies.map(|policy| format!("policy {}", policy.name))).collect()
    }
}
