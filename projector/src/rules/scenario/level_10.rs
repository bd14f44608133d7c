//! Scenarios for readers of state level 10: members and command lines of release `8917827`. They refuse a whole text for
//! one field that they do not know.

use super::{Scenario, ScenarioSet};
use crate::rules::signal::Field;

impl Scenario {
    /// This scenario without what level 11 brought.
    fn for_level_10(&self) -> Scenario {
        let mut older = Scenario { tell_customer: String::new(), ..self.clone() };
        for conditions in [&mut older.conditions, &mut older.except] {
            conditions.retain(|(field, _)| *field != Field::Known);
        }
        older
    }
}

impl ScenarioSet {
    /// This set without what level 11 brought.
    #[must_use]
    pub fn for_level_10(&self) -> ScenarioSet {
        ScenarioSet { scenarios: self.iter().map(|one| (one.name.clone(), one.for_level_10())).collect() }
    }

    /// Whether a reader of level 10 would refuse its text.
    #[must_use]
    pub fn needs_level_11(&self) -> bool {
        self.iter().any(|one| *one != one.for_level_10())
    }

    /// A set that a reader of level 10 sent back. Each scenario that it did not change stays as it is in force.
    #[must_use]
    pub fn completed_from(mut self, in_force: &ScenarioSet) -> ScenarioSet {
        for whole in in_force.iter() {
            if let Some(sent) =
                self.scenarios.get_mut(&whole.name).filter(|sent| **sent == whole.for_level_10())
            {
                *sent = whole.clone();
            }
        }
        self
    }
}
