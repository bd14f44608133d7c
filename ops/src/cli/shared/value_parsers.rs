//! Assigns each argument the parser for its type, so that all commands accept shortened IDs and case-insensitive names.

use super::short_ids::ShortIds;
use clap::{Arg, Command};
use events::ids::{
    CodeBatchId, DeviceId, FlagId, LicenseId, LotId, RegionName, RolloutId, SourceId, SourceName, StationId,
};
use events::vocabulary::shared::{Factor, FlagKind, Legitimacy, OperationKind};
use nodes_api::TypedSubject;
use projector::names::key;
use projector::view::FlagSubject;
use std::any::TypeId;
use std::convert::Infallible;

/// Nouns and verbs of commands that change nothing.
const READING: [&str; 9] =
    ["list", "audit", "statement", "show", "explain", "status", "export", "prove", "replay"];
/// Arguments that name a rule or a group. These names are always lowercase.
const LOWER_CASE_NAMES: [&str; 4] = ["policy", "rule", "group", "first_group"];

pub(crate) fn with_readers(command: Command, ids: &ShortIds) -> Command {
    let only_reads = ids.only_reads || READING.contains(&command.get_name());
    let ids = ShortIds { only_reads, ..ids.clone() };
    command.mut_args(|argument| with_reader(argument, &ids)).mut_subcommands(|verb| with_readers(verb, &ids))
}

fn with_reader(argument: Arg, ids: &ShortIds) -> Arg {
    // An empty environment variable, as under cron, counts as unset.
    let is_empty = argument
        .get_env()
        .and_then(std::env::var_os)
        .is_some_and(|value| value.as_encoded_bytes().trim_ascii().is_empty());
    let argument = if is_empty { argument.env(None) } else { argument };
    let (of, ids) = (argument.get_value_parser().type_id(), ids.clone());
    macro_rules! ids {
        ($($id:ty),*) => {$(
            if of == TypeId::of::<$id>() {
                return argument.value_parser(move |text: &str| ids.read::<$id>(<$id>::PREFIX, text));
            }
        )*};
    }
    macro_rules! names {
        ($($name:ty),*) => {$(
            if of == TypeId::of::<$name>() {
                return argument.value_parser(|text: &str| key(text).parse::<$name>());
            }
        )*};
    }
    ids!(DeviceId, LicenseId, RolloutId, FlagId, LotId, StationId, CodeBatchId);
    names!(RegionName, SourceName, Legitimacy, FlagKind, OperationKind, Factor);
    if of == TypeId::of::<SourceId>() {
        argument.value_parser(move |text: &str| source(text, &ids))
    } else if of == TypeId::of::<TypedSubject>() {
        argument.value_parser(move |text: &str| subject(text, &ids))
    } else if of == TypeId::of::<String>() && LOWER_CASE_NAMES.contains(&argument.get_id().as_str()) {
        argument.value_parser(lower_case)
    } else {
        let has_choices = argument.get_action().takes_values() && !argument.get_possible_values().is_empty();
        argument.ignore_case(has_choices)
    }
}

/// The name of a rule or a group.
pub(crate) fn lower_case(text: &str) -> Result<String, Infallible> {
    Ok(key(text))
}

/// A source, or the ID of a terminal that logs in through NATS auth callout.
fn source(text: &str, ids: &ShortIds) -> Result<SourceId, String> {
    let text = key(text);
    if text.starts_with(DeviceId::PREFIX) {
        return ids.read(DeviceId::PREFIX, &text).map(SourceId::of_terminal);
    }
    text.parse().map_err(|_| "expected <region>.<source>, such as eu.shop-7, or a device id".to_owned())
}

fn subject(text: &str, ids: &ShortIds) -> Result<TypedSubject, String> {
    text.parse().or_else(|wrong| {
        let text = key(text);
        let id = text.rsplit(' ').next().unwrap_or_default();
        match id.get(..DeviceId::PREFIX.len()) {
            Some(prefix @ DeviceId::PREFIX) => ids.read(prefix, id).map(FlagSubject::Device),
            Some(prefix @ LotId::PREFIX) => ids.read(prefix, id).map(FlagSubject::Lot),
            Some(prefix @ StationId::PREFIX) => ids.read(prefix, id).map(FlagSubject::Station),
            Some(prefix @ CodeBatchId::PREFIX) => ids.read(prefix, id).map(FlagSubject::Batch),
            _ => Err(wrong),
        }
        .map(TypedSubject::Subject)
    })
}
