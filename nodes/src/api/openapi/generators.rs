//! Post-processes the OpenAPI document. It adds what all routes have in common and, for client generators, a name for
//! each operation and variant and a description of each response.

use crate::api::http::clock_times;
use nodes_api::endpoint::{Permission, Route};
use nodes_api::{DRY_RUN, MIN_INDEX, endpoints};
use serde_json::{Map, Value, json};
use std::collections::BTreeSet;

const SCHEMAS: &str = "#/components/schemas/";

/// Completes the document that utoipa generated from the endpoints.
pub(super) fn complete(document: &mut Value) {
    let mut sent = BTreeSet::new();
    for &&Route { method, path, permission, ignores_key, is_deprecated, .. } in endpoints::ALL {
        let operation = &mut document["paths"][path][method];
        operation["operationId"] = operation["operationId"].as_str().map(str::to_lowercase).into();
        if is_deprecated {
            operation["deprecated"] = true.into();
        }
        shorten_summary(operation);
        if permission == Permission::Open {
            operation["security"] = json!([{}]);
        } else {
            let refusal = json!({ "schema": { "$ref": format!("{SCHEMAS}Refusal") } });
            operation["responses"]["default"] = json!({ "content": { "application/json": refusal } });
        }
        describe_answers(operation);
        if method == "post" && !ignores_key {
            add_idempotency_key(operation);
            add_dry_run(operation);
        }
        if method == "post" && path.starts_with("/v2/licenses/{id}/") {
            add_condition(operation);
        }
        if method == "get" && (path.starts_with("/v1/") || path.starts_with("/v2/")) {
            add_read_parameters(operation);
        }
        let body = &operation["requestBody"]["content"]["application/json"]["schema"]["$ref"];
        sent.extend(body.as_str().and_then(|body| body.strip_prefix(SCHEMAS)).map(ToOwned::to_owned));
    }
    let mut named = Map::new();
    for (name, schema) in members_of(&mut document["components"]["schemas"]) {
        name_variants(name, schema, &mut named);
    }
    if let Some(schemas) = document["components"]["schemas"].as_object_mut() {
        schemas.extend(named);
    }
    for (name, schema) in members_of(&mut document["components"]["schemas"]) {
        if !sent.contains(name) {
            clock_times::describe(schema);
        }
    }
}

fn members_of(value: &mut Value) -> impl Iterator<Item = (&String, &mut Value)> {
    value.as_object_mut().into_iter().flatten()
}

/// The first sentence is the summary, which viewers show in one line; the others follow in the description.
fn shorten_summary(operation: &mut Value) {
    let summary = operation["summary"].as_str().unwrap_or_default().replace('\n', " ");
    let description = operation["description"].as_str().unwrap_or_default().replace('\n', " ");
    let (first, rest) = summary.split_once(". ").unwrap_or((summary.trim_end_matches('.'), ""));
    let rest = [rest, description.as_str()].join(" ").trim().to_owned();
    operation["summary"] = first.into();
    if rest.is_empty() {
        if let Some(operation) = operation.as_object_mut() {
            operation.remove("description");
        }
    } else {
        operation["description"] = rest.into();
    }
}

/// Adds the header after the path parameters, because generated clients take their arguments in this order.
fn add_idempotency_key(operation: &mut Value) {
    let schema = json!({ "type": ["string", "null"] });
    let mut parameters = operation["parameters"].as_array().cloned().unwrap_or_default();
    let at = parameters.iter().take_while(|parameter| parameter["in"] == "path").count();
    parameters.insert(
        at,
        json!({ "name": "Idempotency-Key", "in": "header", "required": false, "schema": schema }),
    );
    operation["parameters"] = parameters.into();
}

fn add_condition(operation: &mut Value) {
    if let Some(parameters) = operation["parameters"].as_array_mut() {
        parameters.push(json!({
            "name": "Muster-Unchanged-Since",
            "in": "header",
            "required": false,
            "description": "Reject the request if the license has changed since it had this `version`",
            "schema": { "type": "integer", "format": "int64", "minimum": 0 },
        }));
    }
}

/// Adds the bulk change parameters that every write accepts. They come last, so that existing calls of generated
/// clients still work.
fn add_dry_run(operation: &mut Value) {
    let dry_run = json!({
        "name": DRY_RUN,
        "in": "query",
        "required": false,
        "description": "Write nothing, and respond with 202 and what the request would affect. A body field with \
            the same name has the same effect",
        "schema": { "type": "boolean" },
    });
    let confirmed = json!({
        "name": "Muster-Confirmed",
        "in": "header",
        "required": false,
        "description": "Reject the request if it affects more than a few terminals and codes, and more than this number. \
            Required for human callers",
        "schema": { "type": "integer", "format": "int32", "minimum": 0 },
    });
    let list = json!({
        "name": "Muster-List",
        "in": "header",
        "required": false,
        "description": "An id of up to 64 characters, shared by all requests that are parts of one list. They form one \
            bulk change, which no other write joins",
        "schema": { "type": "string" },
    });
    operation["parameters"]
        .as_array_mut()
        .into_iter()
        .for_each(|all| all.extend([dry_run.clone(), confirmed.clone(), list.clone()]));
    let impact = json!({ "application/json": { "schema": { "$ref": format!("{SCHEMAS}Impact") } } });
    operation["responses"]["202"] =
        json!({ "description": "Dry run: nothing was written", "content": impact });
}

/// Adds the parameters that every read accepts.
fn add_read_parameters(operation: &mut Value) {
    let current = json!({
        "name": "Muster-Read",
        "in": "header",
        "required": false,
        "description": "With `current`, the node first checks that it has applied every acknowledged write. If it cannot, \
            the response has the `Muster-State-Age` header, in seconds",
        "schema": { "type": "string" },
    });
    let parameter = json!({
        "name": MIN_INDEX,
        "in": "query",
        "required": false,
        "description": "Respond only after this node has applied this log index. Pass `index` from a write's response to \
            read your own write",
        "schema": { "type": "integer", "format": "int64", "minimum": 0 },
    });
    match operation.get_mut("parameters").and_then(Value::as_array_mut) {
        Some(parameters) => parameters.extend([parameter, current]),
        None => operation["parameters"] = json!([parameter, current]),
    }
}

/// OpenAPI requires a description for each response.
fn describe_answers(operation: &mut Value) {
    for (status, answer) in members_of(&mut operation["responses"]) {
        let words = if status == "default" { "Error; `code` and `reason` give the cause" } else { "Done" };
        if let Some(answer) = answer.as_object_mut() {
            answer.entry("description").or_insert(words.into());
        }
    }
}

/// Gives the variants of a type schemas of their own. Otherwise a generator calls them `Type0` and `Type1`, or leaves
/// them out.
fn name_variants(name: &str, schema: &mut Value, named: &mut Map<String, Value>) {
    let Some(Value::Array(variants)) = schema.get_mut("oneOf").map(Value::take) else { return };
    let (mut kept, mut texts) = (Vec::new(), Vec::new());
    for mut variant in variants {
        if let Some(Value::Array(text)) = variant.get("enum") {
            texts.extend(text.iter().cloned());
            continue;
        }
        let Some(label) = label_of(&variant) else {
            kept.push(variant);
            continue;
        };
        let own = format!("{name}{}", camel(&label));
        name_contents(&own, &mut variant, named);
        kept.push(json!({ "$ref": format!("{SCHEMAS}{own}") }));
        named.insert(own, variant);
    }
    let words = json!({ "type": "string", "enum": texts });
    if kept.is_empty() {
        if let Some(schema) = schema.as_object_mut() {
            schema.remove("oneOf");
            schema.extend(words.as_object().cloned().unwrap_or_default());
        }
        return;
    }
    if words["enum"] != json!([]) {
        let own = format!("{name}Word");
        kept.push(json!({ "$ref": format!("{SCHEMAS}{own}") }));
        named.insert(own, words);
    }
    schema["oneOf"] = kept.into();
}

/// Names the schemas nested in a variant, as in `{"transferred": {"from": …, "to": …}}`.
fn name_contents(variant: &str, schema: &mut Value, named: &mut Map<String, Value>) {
    // Indexing would insert a null for a missing key.
    for (_, property) in schema.get_mut("properties").into_iter().flat_map(members_of) {
        if property.get("properties").is_some() {
            let own = format!("{variant}Data");
            let contents = std::mem::replace(property, json!({ "$ref": format!("{SCHEMAS}{own}") }));
            named.insert(own, contents);
        }
    }
}

/// What distinguishes a variant: the single value of a field, or its only field.
fn label_of(variant: &Value) -> Option<String> {
    if let Some(parts) = variant["allOf"].as_array() {
        return parts.iter().find_map(label_of);
    }
    let properties = variant["properties"].as_object()?;
    let only = |value: &Value| match value["enum"].as_array().map(Vec::as_slice) {
        Some([Value::String(only)]) => Some(only.clone()),
        _ => None,
    };
    let name = || (properties.len() == 1).then(|| properties.keys().next().cloned()).flatten();
    properties.values().find_map(only).or_else(name)
}

fn camel(name: &str) -> String {
    let words = name.split(['_', '-']).filter_map(|word| {
        let mut letters = word.chars();
        Some(letters.next()?.to_uppercase().chain(letters).collect::<String>())
    });
    words.collect()
}

#[cfg(test)]
mod tests {
    use serde_json::Value;
    use std::collections::BTreeSet;

    #[test]
    fn every_operation_has_a_unique_name_and_every_response_a_description() {
        let document = super::super::openapi();
        let mut names = BTreeSet::new();
        for (path, operations) in document["paths"].as_object().unwrap() {
            for (method, operation) in operations.as_object().unwrap() {
                let name = operation["operationId"].as_str().unwrap();
                assert!(names.insert(name), "{method} {path} is called {name} like another");
                let summary = operation["summary"].as_str().unwrap();
                assert!(
                    !summary.is_empty() && !summary.contains(". ") && !summary.contains('\n'),
                    "{method} {path}: {summary}"
                );
                for (status, answer) in operation["responses"].as_object().unwrap() {
                    let words = answer["description"].as_str().unwrap_or_default();
                    assert!(!words.is_empty(), "{method} {path} {status}");
                }
            }
        }
        assert!(names.contains("show_license") && names.contains("resume_update"), "{names:?}");
    }

    #[test]
    fn every_variant_has_a_name() {
        let document = super::super::openapi();
        for (name, schema) in document["components"]["schemas"].as_object().unwrap() {
            for variant in schema["oneOf"].as_array().into_iter().flatten() {
                let is_named = variant.get("$ref").is_some() || variant["type"] == "null";
                assert!(is_named, "{name}: {variant}");
            }
            assert!(schema.get("properties").is_none_or(Value::is_object), "{name}: {schema}");
        }
    }
}
