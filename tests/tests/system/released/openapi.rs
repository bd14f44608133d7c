//! Tests that a client generated from a released OpenAPI document can still send the same requests and parse all
//! responses.

use super::{assert_kept, releases_with, text_of};
use serde_json::{Value, json};
use std::collections::BTreeSet;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Direction {
    Request,
    Answer,
}

/// The members of an object by name, or the items of a list by their JSON; a single value is a list of one.
fn members(value: &Value) -> Vec<(String, &Value)> {
    match value {
        Value::Null => Vec::new(),
        Value::Object(fields) => fields.iter().map(|(name, inner)| (name.clone(), inner)).collect(),
        Value::Array(items) => items.iter().map(|item| (item.to_string(), item)).collect(),
        one => vec![(one.to_string(), one)],
    }
}

/// The names of the members that `one` has and `other` lacks.
fn only_in(one: &Value, other: &Value) -> Vec<String> {
    let others = members(other);
    let names = members(one).into_iter().map(|(name, _)| name);
    names.filter(|name| !others.iter().any(|(other, _)| other == name)).collect()
}

/// Compares two schemas. Referenced schemas are compared separately.
fn schema_differences(at: &str, was: &Value, is: &Value, way: Direction) -> Vec<String> {
    if was.is_null() || was == is {
        return Vec::new();
    }
    if is.is_null() {
        return vec![format!("{at} is gone")];
    }
    let mut found = Vec::new();
    let mut note = |what: &str, names: Vec<String>| {
        found.extend(names.iter().map(|name| format!("{at}: {what} {name}")));
    };
    let (lost, gained) = (|key| only_in(&was[key], &is[key]), |key| only_in(&is[key], &was[key]));
    for key in ["$ref", "type", "format", "enum", "const"] {
        note(&format!("lost the {key}"), lost(key));
        if way == Direction::Answer || was[key].is_null() {
            note(&format!("has the new {key}"), gained(key));
        }
    }
    match way {
        Direction::Request => {
            note("needs the field", gained("required"));
            for (key, sign) in [("maximum", 1.0), ("maxLength", 1.0), ("maxItems", 1.0), ("minimum", -1.0)] {
                let bound = |schema: &Value| schema[key].as_f64().map_or(f64::MAX, |bound| bound * sign);
                note("takes less by its", Vec::from_iter((bound(is) < bound(was)).then(|| key.to_owned())));
            }
        }
        Direction::Answer => {
            note("may lack the field", lost("required"));
            if was["additionalProperties"] == false {
                note("was closed, and has the new field", gained("properties"));
            }
        }
    }
    for (name, field) in members(&was["properties"]) {
        found.extend(schema_differences(&format!("{at}.{name}"), field, &is["properties"][&name], way));
    }
    for key in
        ["items", "additionalProperties", "propertyNames"].into_iter().filter(|key| was[key].is_object())
    {
        found.extend(schema_differences(&format!("{at}.{key}"), &was[key], &is[key], way));
    }
    for key in ["oneOf", "anyOf", "allOf", "prefixItems"] {
        let (were, are) = (members(&was[key]), members(&is[key]));
        if way == Direction::Answer && key != "allOf" && are.len() > were.len() {
            found.push(format!("{at}: has a new variant"));
        }
        for (number, (_, variant)) in were.iter().enumerate() {
            let against = |other| schema_differences(&format!("{at}.{key}[{number}]"), variant, other, way);
            if !are.iter().any(|(_, other)| against(other).is_empty()) {
                found.extend(against(&is[key][number]));
            }
        }
    }
    found
}

/// Adds the names of the schemas that `value` refers to, at any depth.
fn reach(value: &Value, way: Direction, schemas: &Value, reached: &mut BTreeSet<(String, Direction)>) {
    if let Some(name) = value["$ref"].as_str().and_then(|to| to.rsplit('/').next())
        && reached.insert((name.to_owned(), way))
    {
        reach(&schemas[name], way, schemas, reached);
    }
    if value.is_object() || value.is_array() {
        members(value).into_iter().for_each(|(_, inner)| reach(inner, way, schemas, reached));
    }
}

/// Parameters and body of a route, as the fields of one object.
fn request_of(route: &Value) -> Value {
    let (mut fields, mut required) = (json!({}), Vec::new());
    let body = &route["requestBody"];
    let bodies = members(&body["content"]).into_iter().map(|(name, content)| (name, content, body));
    let parameters = members(&route["parameters"]).into_iter();
    let parameters = parameters.map(|(_, it)| (it["name"].as_str().unwrap().to_owned(), it, it));
    for (name, content, about) in bodies.chain(parameters) {
        fields[&name] = content["schema"].clone();
        required.extend((about["required"] == true).then_some(name));
    }
    json!({ "properties": fields, "required": required })
}

/// The answers of a route, as the fields of one object.
fn answers_of(route: &Value) -> Value {
    let mut fields = json!({});
    for (status, answer) in members(&route["responses"]) {
        for (kind, content) in members(&answer["content"]) {
            fields[format!("{status} {kind}")] = content["schema"].clone();
        }
    }
    json!({ "properties": fields })
}

fn differences(was: &Value, is: &Value) -> Vec<String> {
    let (were, are) = (&was["components"]["schemas"], &is["components"]["schemas"]);
    let mut found: Vec<_> = only_in(were, are).iter().map(|name| format!("{name} is gone")).collect();
    let mut reached = BTreeSet::new();
    for (path, methods) in members(&was["paths"]) {
        for (method, route) in members(methods) {
            let (at, today) = (format!("{method} {path}"), &is["paths"][&path][&method]);
            if today["operationId"] != route["operationId"] {
                found.push(format!("{at} is gone, or has another operationId"));
                continue;
            }
            for (way, of) in
                [(Direction::Request, request_of as fn(&Value) -> Value), (Direction::Answer, answers_of)]
            {
                found.extend(schema_differences(&at, &of(route), &of(today), way));
                reach(&of(route), way, were, &mut reached);
            }
        }
    }
    found.extend(
        reached.iter().flat_map(|(name, way)| schema_differences(name, &were[name], &are[name], *way)),
    );
    found
}

fn released(release: &std::path::Path) -> Value {
    serde_json::from_str(&text_of(release.join("openapi.json"))).unwrap()
}

#[test]
fn the_openapi_document_is_backward_compatible_with_released_ones() {
    let today = nodes::api::openapi::openapi();
    for release in releases_with("openapi.json") {
        assert_kept(&release, differences(&released(&release), &today));
    }
}

#[test]
fn each_kind_of_breaking_change_is_detected_and_an_addition_is_not_one() {
    let was = released(&releases_with("openapi.json")[0]);
    let after = |change: fn(&mut Value)| {
        let mut is = was.clone();
        change(&mut is["components"]["schemas"]);
        differences(&was, &is).join("\n")
    };
    fn add(list: &mut Value, name: &str) {
        list.as_array_mut().unwrap().push(name.into());
    }
    assert_eq!(after(|all| all["Done"]["properties"]["more"] = json!({ "type": "string" })), "");
    assert_eq!(after(|all| all["ClearFlag"]["properties"]["more"] = json!({ "type": "string" })), "");
    for (found, expected) in [
        (after(|all| drop(all.as_object_mut().unwrap().remove("Done"))), "Done is gone"),
        (after(|all| all["Done"]["properties"]["index"] = Value::Null), "Done.index is gone"),
        (after(|all| all["Done"]["properties"]["duplicate"]["type"] = json!("string")), "lost the type"),
        (after(|all| all["Done"]["required"] = json!(["index"])), "may lack the field"),
        (after(|all| add(&mut all["ClearFlag"]["required"], "more")), "needs the field"),
        (after(|all| all["ClearFlag"]["properties"]["by"]["maxLength"] = json!(9)), "takes less"),
        (after(|all| add(&mut all["RefusalCode"]["enum"], "NEW")), "has the new enum"),
        (after(|all| add(&mut all["Change"]["oneOf"], "new")), "has a new variant"),
    ] {
        assert!(found.contains(expected), "{expected}: {found}");
    }
    let mut is = was.clone();
    is["paths"]["/v1/flags"]["get"]["parameters"] = json!([]);
    is["paths"]["/v1/keys"] = Value::Null;
    let found = differences(&was, &is).join("\n");
    assert!(
        found.contains("get /v1/flags.open is gone") && found.contains("get /v1/keys is gone"),
        "{found}"
    );
}
