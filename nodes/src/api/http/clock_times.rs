//! Adds human-readable times to responses. For example, `last_heard`, in milliseconds since 1970, gets a sibling field
//! `last_heard_time` in RFC 3339. Zero means never or no expiry, and becomes `null`.
//!
//! The time fields are taken from the OpenAPI document, so new ones are picked up automatically.

use crate::api::openapi;
use axum::body::{Body, to_bytes};
use axum::extract::Request;
use axum::http::HeaderValue;
use axum::http::header::{CONTENT_LENGTH, CONTENT_TYPE};
use axum::middleware::Next;
use axum::response::Response;
use events::time::Timestamp;
use serde_json::Value;
use std::collections::BTreeSet;
use std::sync::LazyLock;

/// The suffix of the added field's name.
const ENDING: &str = "_time";
/// The schema of a time in the document.
const TIMESTAMP: &str = "#/components/schemas/Timestamp";
const JSON: &str = "application/json";

/// Names of fields that are times.
static TIMES: LazyLock<BTreeSet<String>> = LazyLock::new(|| {
    let mut names = BTreeSet::new();
    find(&openapi::openapi(), &mut names);
    names
});

/// Middleware that adds readable times to every JSON response.
pub(in crate::api) async fn add_to_answers(request: Request, next: Next) -> Response {
    let response = next.run(request).await;
    let is_json = response.headers().get(CONTENT_TYPE).is_some_and(|kind| kind == JSON);
    if !is_json || !response.status().is_success() {
        return response;
    }
    let (mut head, body) = response.into_parts();
    // The response is already in memory, so its size needs no limit.
    let Ok(bytes) = to_bytes(body, usize::MAX).await else {
        return Response::from_parts(head, Body::empty());
    };
    let text = with_times(&bytes);
    head.headers.insert(CONTENT_LENGTH, HeaderValue::from(text.len()));
    Response::from_parts(head, Body::from(text))
}

/// Inserts a readable time after each timestamp field. This makes a single pass without parsing, because responses can
/// be large and frequent. The input must have no whitespace between tokens, as `serde_json` writes it.
pub(in crate::api) fn with_times(json: &[u8]) -> Vec<u8> {
    let (mut told, mut copied, mut at) = (Vec::with_capacity(json.len() + json.len() / 8), 0, 0);
    let next_string = |at: usize| Some(at + json.get(at..)?.iter().position(|byte| *byte == b'"')? + 1);
    while let Some(begin) = next_string(at) {
        let end = end_of_string(json, begin);
        at = end + 1;
        // Only the name of a field is followed by a colon.
        let Some(value) = json.get(at..).and_then(|rest| rest.strip_prefix(b":")) else { continue };
        let digits = value.iter().take_while(|byte| byte.is_ascii_digit()).count();
        let Some(name) =
            str::from_utf8(&json[begin..end]).ok().filter(|name| digits > 0 && TIMES.contains(*name))
        else {
            continue;
        };
        at += 1 + digits;
        told.extend_from_slice(&json[copied..at]);
        copied = at;
        let millis = str::from_utf8(&value[..digits]).ok().and_then(|digits| digits.parse().ok());
        let time = match millis.unwrap_or(0) {
            0 => "null".to_owned(),
            millis => format!("\"{}\"", Timestamp::from_millis(millis)),
        };
        told.extend_from_slice(format!(",\"{name}{ENDING}\":{time}").as_bytes());
    }
    told.extend_from_slice(&json[copied..]);
    told
}

/// Returns the offset of the closing quote of the string that starts at `begin`.
fn end_of_string(json: &[u8], begin: usize) -> usize {
    let mut at = begin;
    while let Some(byte) = json.get(at) {
        match byte {
            b'"' => return at,
            b'\\' => at += 2,
            _ => at += 1,
        }
    }
    json.len()
}

/// Adds the extra fields to a response schema.
pub(in crate::api) fn describe(schema: &mut Value) {
    match schema {
        Value::Array(items) => items.iter_mut().for_each(describe),
        Value::Object(fields) => {
            fields.values_mut().for_each(describe);
            // Only the parts of a request reject unknown fields. Released documents list these fields there too.
            let is_in_request = fields.get("additionalProperties") == Some(&Value::Bool(false));
            let Some(properties) = fields.get_mut("properties").and_then(Value::as_object_mut) else {
                return;
            };
            let times: Vec<String> = properties
                .iter()
                .filter(|(_, schema)| is_time(schema))
                .map(|(name, _)| name.clone())
                .collect();
            for name in times {
                let mut schema = serde_json::json!({
                    "type": ["string", "null"],
                    "format": "date-time",
                    "description": format!("`{name}` in RFC 3339; null for 0"),
                });
                if is_in_request {
                    schema["readOnly"] = true.into();
                }
                properties.insert(format!("{name}{ENDING}"), schema);
            }
        }
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => {}
    }
}

fn is_time(schema: &Value) -> bool {
    let one_of = schema["oneOf"].as_array().into_iter().flatten();
    schema["$ref"] == TIMESTAMP || one_of.into_iter().any(|variant| variant["$ref"] == TIMESTAMP)
}

fn find(document: &Value, names: &mut BTreeSet<String>) {
    match document {
        Value::Array(items) => items.iter().for_each(|item| find(item, names)),
        Value::Object(fields) => {
            let properties = fields.get("properties").and_then(Value::as_object).into_iter().flatten();
            names.extend(properties.filter(|(_, schema)| is_time(schema)).map(|(name, _)| name.clone()));
            fields.values().for_each(|field| find(field, names));
        }
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_readable_time_is_added_only_to_timestamp_fields() {
        let answer = json!({
            "devices": [{ "last_heard": 1_800_000_000_000_u64, "slot": 7, "reason": "says \"stamp\":5, \\" }],
            "expires": 0,
            "stamp": "no number",
        });
        let told: Value = serde_json::from_slice(&with_times(answer.to_string().as_bytes())).unwrap();
        let mut expected = answer;
        expected["devices"][0]["last_heard_time"] = "2027-01-15T08:00:00.000Z".into();
        expected["expires_time"] = Value::Null;
        assert_eq!(told, expected);
        assert_eq!(with_times(b"{\"stamp\":"), b"{\"stamp\":", "whatever it is");
    }

    #[test]
    fn a_readable_time_in_a_request_is_read_only() {
        let document = openapi::openapi();
        let row = &document["components"]["schemas"]["PaymentRow"]["properties"];
        assert_eq!(["starts", "starts_time"].map(|name| row[name]["readOnly"] == true), [false, true]);
    }

    #[test]
    fn no_timestamp_field_shares_its_name_with_another_numeric_field() {
        fn others(document: &Value, found: &mut BTreeSet<String>) {
            match document {
                Value::Array(items) => items.iter().for_each(|item| others(item, found)),
                Value::Object(fields) => {
                    let properties =
                        fields.get("properties").and_then(Value::as_object).into_iter().flatten();
                    let is_number = |schema: &Value| {
                        schema["type"] == "integer" || schema["$ref"] == "#/components/schemas/u64"
                    };
                    found.extend(
                        properties.filter(|(_, schema)| is_number(schema)).map(|(name, _)| name.clone()),
                    );
                    fields.values().for_each(|field| others(field, found));
                }
                _ => {}
            }
        }
        let mut found = BTreeSet::new();
        others(&openapi::openapi(), &mut found);
        let both: Vec<_> = found.intersection(&TIMES).collect();
        assert!(both.is_empty(), "{both:?}");
        assert!(TIMES.contains("last_heard") && TIMES.contains("stamp"));
    }
}
