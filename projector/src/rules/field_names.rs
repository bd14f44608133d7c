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
#[must_use]
pub fn standard_name(field: &str) -> &str {
    NAMES.into_iter().find(|(_, released)| *released == field).map_or(field, |(standard, _)| standard)
}

/// The text of a file as the log stores it.
#[must_use]
pub fn with_released_names(text: &str) -> String {
    rename(text, &NAMES)
}

/// A text from the log as users read and edit it.
#[must_use]
pub fn with_standard_names(text: &str) -> String {
    let text = rename(text, &NAMES.map(|(standard, released)| (released, standard)));
    // `Scenario::text` writes these headers. The parser accepts both nouns.
    let header = |line: &str| line.strip_prefix("[scenario.").map(|name| format!("[rule.{name}"));
    text.split_inclusive('\n').map(|line| header(line).unwrap_or_else(|| line.to_owned())).collect()
}

type Renaming = (&'static str, &'static str);

/// Renames the fields, and keeps comments and line numbers. Invalid TOML is returned unchanged.
fn rename(text: &str, names: &[Renaming]) -> String {
    let mut renamed = Vec::new();
    if let Ok(document) = DeTable::parse(text) {
        let nouns = document.get_ref().values().filter_map(|noun| noun.get_ref().as_table());
        nouns.flat_map(DeTable::values).for_each(|rule| collect(text, names, rule.get_ref(), &mut renamed));
    }
    renamed.sort_by_key(|(span, _)| span.start);
    renamed.dedup();
    let mut text = text.to_owned();
    renamed.into_iter().rev().for_each(|(span, name)| text.replace_range(span, name));
    text
}

fn collect(
    text: &str,
    names: &[Renaming],
    table: &DeValue<'_>,
    renamed: &mut Vec<(Range<usize>, &'static str)>,
) {
    for (key, value) in table.as_table().into_iter().flatten() {
        let renaming = names.iter().copied().find(|(from, _)| key.get_ref() == from);
        renamed.extend(renaming.map(|(_, to)| (key.span(), to)));
        if key.get_ref() == "when" {
            collect(text, names, value.get_ref(), renamed);
        }
        for item in value.get_ref().as_array().into_iter().flatten().filter(|it| it.get_ref().is_table()) {
            // Each header `[[policy.NAME.steps]]` repeats the key.
            let header =
                text.get(item.span()).filter(|it| it.starts_with("[[")).and_then(|it| it.split("]]").next());
            if let Some(((from, to), header)) = renaming.zip(header)
                && let Some(start) = header.rfind(from).map(|at| item.span().start + at)
                && !key.span().contains(&start)
            {
                renamed.push((start..start + from.len(), to));
            }
            collect(text, names, item.get_ref(), renamed);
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
            assert_eq!(with_standard_names(expected), text.replace('"', ""));
        }
    }

    #[test]
    fn the_defaults_are_shown_with_standard_names_and_read_back_unchanged() {
        let rules = crate::rule::shipped();
        let shown = [rules.text().as_str(), crate::policy::SHIPPED].map(with_standard_names);
        let files = crate::rule::SHIPPED.iter().flat_map(|file| [file.text, file.cases]);
        for text in shown.iter().map(String::as_str).chain(files) {
            let words = Vec::from_iter(text.split_whitespace());
            let is_released = |word: &str| NAMES.iter().any(|(_, released)| word == *released);
            assert!(!words.array_windows().any(|[key, sign]| is_released(key) && *sign == "="), "{text}");
            assert!(!text.contains("[scenario."), "{text}");
        }
        assert!(crate::rule::RuleSet::read_adopted(&with_released_names(&shown[0])).unwrap() == rules);
        assert_eq!(with_released_names(&shown[1]), crate::policy::SHIPPED);
    }
}
