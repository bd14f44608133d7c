//! The parts of `docs/reference/agent-settings.md` that are not generated: the examples and the components.

use edge_agent::shell::config::Config;
use events::vocabulary::shared::ComponentKind;
use std::collections::BTreeSet;

const DOCUMENT: &str = include_str!("../../../docs/reference/agent-settings.md");

/// The blocks of TOML in the document, in order.
fn blocks() -> Vec<&'static str> {
    DOCUMENT.split("```toml\n").skip(1).map(|rest| rest.split("```").next().unwrap()).collect()
}

fn load(toml: &str) -> Result<Config, String> {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("agent.toml");
    std::fs::write(&file, toml).unwrap();
    Config::load(&file).map_err(|error| error.to_string())
}

#[test]
fn every_kind_of_component_is_in_the_document() {
    let section = DOCUMENT.split("\n## ").find(|section| section.starts_with("components\n")).unwrap();
    let documented: BTreeSet<_> =
        section.lines().filter_map(|line| line.strip_prefix("| `")?.split('`').next()).collect();
    let kinds: BTreeSet<_> = ComponentKind::ALL.iter().map(|kind| kind.as_str()).collect();
    assert_eq!(documented, kinds);
}

#[test]
fn the_examples_are_valid_configs() {
    load(blocks()[0]).unwrap();
    for block in &blocks()[1..] {
        load(&format!("{}\n{block}", blocks()[0])).unwrap();
    }
}
