//! The detection rules and policies that are tested against the legitimate fleet.

use events::vocabulary::{Event, PoliciesAdopted, ScenariosAdopted};
use projector::scenario::{ScenarioSet, shipped};
use projector::{Projector, policy};

/// Scenarios and policies, which each world adopts when it begins.
#[derive(Clone, Debug)]
pub struct Rules {
    /// An empty set leaves the built-in detection in force.
    pub scenarios: ScenarioSet,
    /// The policy text, or `None` for a cluster that never adopted policies.
    pub policies: Option<String>,
}

impl Rules {
    /// The default rules of a new cluster.
    #[must_use]
    pub fn shipped() -> Self {
        Rules { scenarios: shipped(), policies: Some(policy::SHIPPED.to_owned()) }
    }

    /// Without the rules that need a higher feature level.
    #[must_use]
    pub fn shipped_for(level: u16) -> Self {
        Rules { scenarios: shipped().for_level(level), ..Rules::shipped() }
    }

    pub(crate) fn adoptions(&self) -> Vec<Event> {
        let (by, reason) = (|| "muster".to_owned(), || "a simulation".to_owned());
        let scenarios = (!self.scenarios.is_empty())
            .then(|| ScenariosAdopted { text: self.scenarios.text(), by: by(), reason: reason() }.into());
        let policies =
            self.policies.clone().map(|text| PoliciesAdopted { text, by: by(), reason: reason() }.into());
        scenarios.into_iter().chain(policies).collect()
    }

    /// Rules that name a lot, a device or another subject that this fleet does not have. The result says little about them.
    pub(crate) fn naming_others(&self, fold: &Projector) -> Vec<String> {
        let scenarios = self.scenarios.iter().filter(|scenario| !fold.unknown_names_in(scenario).is_empty());
        let policies = self.policies.iter().flat_map(|text| policy::read_adopted(text).unwrap_or_default());
        let policies = policies.filter(|policy| policy.lots.is_some());
        let scenarios = scenarios.map(|scenario| format!("rule {}", scenario.name));
        scenarios.chain(policies.map(|policy| format!("policy {}", policy.name))).collect()
    }
}
