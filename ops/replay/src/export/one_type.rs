//! Checks that each field name has a single type within a file.

use serde_json::Value;
use std::collections::BTreeMap;

/// For each field name, its type and where it was first seen.
type Seen = BTreeMap<String, (&'static str, String)>;

/// Panics if a name has two types in these values. Each value comes with its origin, for the message.
#[track_caller]
pub(super) fn assert_one_type_for_each_name(values: impl IntoIterator<Item = (impl ToString, Value)>) {
    let (mut seen, mut wrong) = (Seen::new(), Vec::new());
    for (origin, value) in values {
        look_at(&value, "", &origin.to_string(), &mut seen, &mut wrong);
    }
    assert!(!seen.is_empty() && wrong.is_empty(), "{}", wrong.join("\n"));
}

fn look_at(value: &Value, name: &str, origin: &str, seen: &mut Seen, wrong: &mut Vec<String>) {
    let found = match value {
        Value::Null => return,
        Value::Bool(_) => "a truth value",
        Value::Number(_) => "a number",
        Value::String(_) => "a text",
        Value::Array(_) => "a list",
        Value::Object(_) => "an object",
    };
    let (first, whose) = seen.entry(name.to_owned()).or_insert_with(|| (found, origin.to_owned()));
    if *first != found {
        wrong.push(format!("`{name}` is {first} in {whose} and {found} in {origin}"));
    }
    match value {
        Value::Array(items) => {
            items.iter().for_each(|item| look_at(item, &format!("{name}[]"), origin, seen, wrong));
        }
        Value::Object(fields) => fields.iter().for_each(|(field, value)| {
            look_at(value, &format!("{name}.{field}"), origin, seen, wrong);
        }),
        _ => {}
    }
}

#[test]
#[should_panic(expected = "`.a[].b` is a number in one and a text in two")]
fn a_field_name_with_two_types_is_detected_inside_lists() {
    let value = |b| serde_json::json!({ "a": [{ "b": b }] });
    assert_one_type_for_each_name([("one", value(Value::from(1))), ("two", value(Value::from("x")))]);
}
