//! The tables of signals, their fields and license changes. The descriptions are the doc comments of the variants.

use super::source::descriptions;
use super::{Table, code_list, meanings, row};
use projector::signal::{Field, LicenseChangeKind, SignalKind};

const FILE: &str = "projector/src/rules/signal/kind.rs";

pub fn tables(arguments: &[&str]) -> Vec<Table> {
    assert!(arguments.contains(&"kinds") && arguments.contains(&"license-changes"), "a table is missing");
    let table = |argument: &&str| match Vec::from_iter(argument.split(' ')).as_slice() {
        ["kinds"] => kinds(),
        ["fields", names @ ..] => meanings("Field", names, &descriptions(FILE, "Field")),
        ["license-changes"] => {
            meanings("`change`", LicenseChangeKind::ALL, &descriptions(FILE, "LicenseChangeKind"))
        }
        _ => panic!("unknown table of signals: {argument}"),
    };
    arguments.iter().map(table).collect()
}

fn kinds() -> Table {
    let mut table = vec![row(["Signal", "Occurs when", "Additional fields"])];
    for (name, description) in descriptions(FILE, "SignalKind") {
        assert!(!description.is_empty(), "the signal {name} has no doc comment");
        table.push(vec![
            format!("`{name}`"),
            description,
            additional_fields(SignalKind::named(&name).unwrap()),
        ]);
    }
    table
}

/// Omits the fields that all signals have and, for a signal with a device, those that come with every connected device.
fn additional_fields(kind: SignalKind) -> String {
    let mut peers = SignalKind::ALL.to_vec();
    if kind.has(Field::Device) {
        peers.retain(|peer| peer.has(Field::Device) && peer.has(Field::Source));
    }
    code_list(kind.fields().into_iter().filter(|field| !peers.iter().all(|peer| peer.has(*field))))
}
