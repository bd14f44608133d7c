//! The projector looks a device up once, and then passes its `DeviceHandle`.

use super::{code, is_for_tests, shown, sources_of};
use std::path::Path;

const LOOKUPS_MAX: usize = 29;

/// Each way to turn a slot into a handle, a record or a view.
const LOOKUPS: [&str; 5] =
    [".handle(", ".stored_handle(", "records.get(", "records.get_mut(", ".device(slot"];

/// Describes each lookup in the file, outside comments and tests.
fn lookups_in(path: &Path) -> Vec<String> {
    let text = std::fs::read_to_string(path).unwrap();
    // A call may span several lines.
    let joined: String = code(&text).map(|(_, line)| line.trim()).collect();
    let found = LOOKUPS.iter().flat_map(|lookup| joined.matches(*lookup));
    found.map(|lookup| format!("{} uses {lookup}", shown(path))).collect()
}

#[test]
fn few_places_look_a_device_up_by_its_slot() {
    let mut live = sources_of("projector");
    live.retain(|path| !is_for_tests(path));
    let found = Vec::from_iter(live.iter().flat_map(|path| lookups_in(path)));
    assert!(!found.is_empty(), "`LOOKUPS` does not name the projector's lookups");
    assert!(
        found.len() <= LOOKUPS_MAX,
        "{} places look a device up by its slot; pass a `DeviceHandle` instead:\n{}",
        found.len(),
        found.join("\n")
    );
}
