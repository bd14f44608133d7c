//! The standard names of fields in rule and policy files. The log keeps the released names, which older nodes can read.

use std::ops::Range;
use toml::de::{DeTable, DeValue};

/// Each standard name with its released name.
const NAMES: [(&str, &str); 6] = [
    ("rule", "scenario"),
    ("description", "says"),
    ("false_positives", "honest"),
    ("steps", "ladder"),
    ("on_repeat", "again"),
    ("max_duration", "most"),
];

/// The name of a field in messages.
pub(super) fn standard_name(field: &str) -> &str {
    NAMES.into_iter().find(|(_, released)| *released == field).map_or(field, |(standard, _)| standard)
}

/// Renames the fields, and keeps comments and line numbers. Invalid TOML is returned unchanged.
#[must_use]
pub fn with_released_names(text: &str) -> String {
    let mut renamed = Vec::new();
    if let Ok(document) = DeTable::parse(text) {
        let nouns = document.get_ref().values().filter_map(|noun| noun.get_ref().as_table());
        nouns.flat_map(DeTable::values).for_each(|rule| collect(text, rule.get_ref(), &mut renamed));
    }
    renamed.sort_by_key(|(span, _)| span.start);
    renamed.dedup();
    let mut text = text.to_owned();
    renamed.into_iter().rev().for_each(|(span, name)| text.replace_range(span, name));
    text
}

fn collect(text: &str, table: &DeValue<'_>, renamed: &mut Vec<(Range<usize>, &'static str)>) {
    for (key, value) in table.as_table().into_iter().flatten() {
        let names = NAMES.into_iter().find(|(standard, _)| key.get_ref() == standard);
        renamed.extend(names.map(|(_, released)| (key.span(), released)));
        if key.get_ref() == "when" {
            collect(text, value.get_ref(), renamed);
        }
        for item in value.get_ref().as_array().into_iter().flatten().filter(|it| it.get_ref().is_table()) {
            // Each header `[[policy.NAME.steps]]` repeats the key.
            let header =
                text.get(item.span()).filter(|it| it.starts_with("[[")).and_then(|it| it.split("]]").next());
            if let Some(((standard, released), header)) = names.zip(header)
                && let Some(start) = header.rfind(standard).map(|at| item.span().start + at)
                && !key.span().contains(&start)
            {
                renamed.push((start..start + standard.len(), released));
            }
            collect(text, item.get_ref(), renamed);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_fields_are_renamed() {
        for (text, expected) in [
            (
                "[rule.steps]\ndescription = 'steps' # steps\n\"false_positives\" = ['a']",
                "[rule.steps]\nsays = 'steps' # steps\nhonest = ['a']",
            ),
            (
                "[policy.a]\nsteps = [{ on_repeat = 'double', max_duration = '1d' }]",
                "[policy.a]\nladder = [{ again = 'double', most = '1d' }]",
            ),
            (
                "[[policy.steps.steps]]\nnotify = true\n[[policy.steps.steps]]\non_repeat = 'double'",
                "[[policy.steps.ladder]]\nnotify = true\n[[policy.steps.ladder]]\nagain = 'double'",
            ),
            ("[policy.a]\nwhen = { rule = 'b' }", "[policy.a]\nwhen = { scenario = 'b' }"),
            ("[policy.a]\nsteps = [", "[policy.a]\nsteps = ["),
        ] {
            assert_eq!(with_released_names(text), expected);
        }
    }
}
