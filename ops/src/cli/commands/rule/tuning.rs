//! Tells rules that an operator has tuned from the unmodified defaults of any release.

use projector::released::Released as _;
use projector::rule::{Rule, RuleSet, shipped};

/// The rules that releases up to 0.3.0 shipped, and that are now examples.
#[allow(clippy::expect_used, reason = "a test reads this constant text")]
pub(super) fn former_defaults() -> RuleSet {
    RuleSet::read_adopted(&projector::with_released_names(include_str!(
        "../../../../../docs/examples/rules/noisy.toml"
    )))
    .expect("the examples are valid")
}

/// The names of the active rules that are not a default of this version or an earlier one.
pub(super) fn tuned(active: &RuleSet) -> Vec<String> {
    let defaults = shipped();
    let is_tuned = |rule: &&Rule| defaults.get(&rule.name) != Some(*rule) && !rule.is_released();
    active.iter().filter(is_tuned).map(|rule| rule.name.clone()).collect()
}

/// The names of the active rules that are unmodified defaults of a release, and are no longer shipped.
pub(super) fn withdrawn(active: &RuleSet) -> Vec<String> {
    let defaults = shipped();
    active
        .iter()
        .filter(|rule| defaults.get(&rule.name).is_none() && rule.is_released())
        .map(|rule| rule.name.clone())
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use events::vocabulary::Event;
    use nodes_storage::backup::events_of;
    use ops_replay::{open_logs, read_keyring};
    use std::path::PathBuf;

    /// The defaults of each recorded release, as its cluster adopted them at its start.
    fn recorded_defaults() -> Vec<RuleSet> {
        let releases = std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/../tests/released")).unwrap();
        let defaults = |cluster: PathBuf| {
            let keyring = read_keyring(&cluster.join("keyring.json")).unwrap();
            let mut logs = open_logs(&[cluster.join("nodes/1/data")], &keyring).unwrap();
            let entries = std::iter::from_fn(|| logs.next_entry().unwrap());
            let adopted = entries.flat_map(|it| events_of(&it.entry)).filter_map(|event| match event {
                Event::ScenariosAdopted(adopted) => Some(adopted.text),
                _ => None,
            });
            RuleSet::read_adopted(&adopted.last().unwrap()).unwrap()
        };
        let clusters = releases.map(|release| release.unwrap().path().join("files/cluster"));
        clusters.filter(|cluster| cluster.exists()).map(defaults).collect()
    }

    #[test]
    fn only_an_edited_default_of_any_release_counts_as_tuned() {
        let releases = recorded_defaults();
        assert!(!releases.is_empty());
        for defaults in releases {
            let missing: Vec<_> = defaults
                .iter()
                .filter(|one| !one.is_released())
                .map(|one| format!("rule {} {}", one.name, one.digest()))
                .collect();
            assert!(missing.is_empty(), "add to released-defaults.txt:\n{}", missing.join("\n"));
            let edited = Rule { capacity: 77, ..defaults.get("forgery").unwrap().clone() };
            assert_eq!(tuned(&defaults.with(&RuleSet::read_adopted(&edited.text()).unwrap())), ["forgery"]);
        }
    }
}
