//! The tables of signals, their fields and license changes. The descriptions are the doc comments of the variants.

use super::{Table, row, source};
use projector::signal::{Field, LicenseChangeKind, SignalKind};
use std::collections::BTreeMap;
use std::fmt::Display;
use syn::parse::ParseStream;
use syn::{Arm, Attribute, Ident, Item};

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

pub fn code_list(names: impl IntoIterator<Item: Display>) -> String {
    Vec::from_iter(names.into_iter().map(|name| format!("`{name}`"))).join(", ")
}

/// A row for each name. Names that need no description share the last row.
pub fn meanings(header: &str, names: &[impl Display], descriptions: &BTreeMap<String, String>) -> Table {
    let (plain, described): (Vec<_>, Vec<_>) =
        names.iter().map(ToString::to_string).partition(|name| descriptions[name].is_empty());
    let mut table = vec![row([header, "Meaning"])];
    table.extend(described.iter().map(|name| row([&format!("`{name}`"), &descriptions[name]])));
    if !plain.is_empty() {
        table.push(row([&code_list(plain), ""]));
    }
    table
}

/// The doc comments, by name, of the variants that a macro declares as `Enum { Variant => "name", … }`.
pub fn descriptions(file: &str, enum_name: &str) -> BTreeMap<String, String> {
    let parse = |input: ParseStream| {
        input.call(Attribute::parse_outer)?;
        let name: Ident = input.parse()?;
        let body;
        syn::braced!(body in input);
        let mut variants = BTreeMap::new();
        while !body.is_empty() {
            let variant: Arm = body.parse()?;
            variants.insert(source::string(&variant.body).unwrap(), source::summary(&variant.attrs));
        }
        Ok((name == enum_name).then_some(variants))
    };
    let variants = source::items(file).iter().find_map(|item| match item {
        Item::Macro(item) => item.mac.parse_body_with(parse).ok()?,
        _ => None,
    });
    variants.unwrap_or_else(|| panic!("{file} does not declare {enum_name}"))
}
