//! Tests that every action and reason has a wording. Each line of `examples.jsonl` has some of them.

use clap::error::ErrorKind;
use events::ids::{DeviceId, LicenseId};
use events::time::Timestamp;
use projector::view::advice::{Advice, Reason, advice_text};
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::BTreeSet;

const NODE_SENTENCE: &str = "Do what the node says.";

#[derive(Deserialize)]
struct Example {
    #[serde(default)]
    advice: Vec<Advice>,
    #[serde(default)]
    reasons: Vec<Reason>,
}

fn examples() -> Vec<Example> {
    let text =
        std::fs::read_to_string(tests::root().join("tests/tests/system/advice/examples.jsonl")).unwrap();
    text.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

fn all_advice() -> Vec<Advice> {
    examples().into_iter().flat_map(|example| example.advice).collect()
}

fn all_reasons() -> Vec<Reason> {
    examples().into_iter().flat_map(|example| example.reasons).collect()
}

#[test]
fn every_action_and_reason_has_an_example_a_schema_and_a_row_in_the_reference() {
    let schemas = &nodes::api::openapi::openapi()["components"]["schemas"];
    let page = std::fs::read_to_string(tests::root().join("docs/reference/advice.md")).unwrap();
    for (schema, tag, names, values) in [
        ("Advice", "action", Advice::NAMES, json!(all_advice())),
        ("DeviceReason", "reason", Reason::NAMES, json!(all_reasons())),
    ] {
        let values = values.as_array().unwrap();
        let with_example = BTreeSet::from_iter(values.iter().map(|value| value[tag].as_str().unwrap()));
        assert_eq!(with_example, names.iter().copied().filter(|name| *name != "other").collect());
        assert!(schemas[schema]["properties"][tag]["enum"].is_null(), "the set must stay open");
        for value in values {
            let start = format!("| `{}` |", value[tag].as_str().unwrap());
            let row =
                page.lines().find(|row| row.starts_with(&start)).unwrap_or_else(|| panic!("no {start}"));
            for field in value.as_object().unwrap().keys() {
                assert!(schemas[schema]["properties"][field].is_object(), "{schema} lacks {field}");
                assert!(field == tag || row.contains(&format!("`{field}`")), "{row} lacks {field}");
            }
        }
    }
}

#[test]
fn the_console_words_every_action_and_reason_without_commands() {
    let advice = all_advice().into_iter().map(|action| ops_console::advice_text(&[action], NODE_SENTENCE));
    let now = Timestamp::from_millis(1_790_000_000_000);
    let reasons = all_reasons().into_iter().map(|reason| ops_console::reason_text(&reason, None, now));
    for text in advice.chain(reasons).map(|markup| markup.into_string()) {
        assert!(text.contains(char::is_uppercase), "{text}");
        assert!(!["`", "muster", "{", "<code", NODE_SENTENCE].iter().any(|it| text.contains(it)), "{text}");
    }
}

#[test]
fn every_action_is_worded_with_commands_that_the_command_line_accepts() {
    let device = DeviceId::from_bytes([1; 16]).to_string();
    let license = LicenseId::from_bytes(Default::default()).to_string();
    let mut checked = 0;
    for action in all_advice() {
        let text = advice_text(std::slice::from_ref(&action), NODE_SENTENCE);
        assert!(!text.is_empty() && text != NODE_SENTENCE, "{action:?}");
        for command in text.split('`').filter(|part| part.starts_with("muster ")) {
            let filled = [
                ("--to", device.as_str()),
                ("assign", &license),
                ("--until", "2099-01-01"),
                ("--epoch", "1"),
            ]
            .iter()
            .fold(command.to_owned(), |line, (before, value)| {
                line.replace(&format!("{before} …"), &format!("{before} {value}"))
            });
            match ops::cli::command().try_get_matches_from(filled.split(' ')) {
                Ok(_) => checked += 1,
                // The placeholder is not a public key.
                Err(error) if error.kind() == ErrorKind::ValueValidation && command.contains("--key …") => {
                }
                Err(error) => panic!("{filled}: {error}"),
            }
        }
    }
    assert!(checked > 40, "{checked}");
}

#[test]
fn both_clients_show_the_sentence_of_an_older_or_a_newer_node() {
    let newer =
        json!([{ "action": "check_owner_plays" }, { "action": "call_the_moon", "phase": { "lit": 1 } }]);
    for sent in [json!([]), newer] {
        let advice: Vec<Advice> = serde_json::from_value(sent).unwrap();
        assert_eq!(advice_text(&advice, NODE_SENTENCE), NODE_SENTENCE);
        assert_eq!(ops_console::advice_text(&advice, NODE_SENTENCE).into_string(), NODE_SENTENCE);
    }
    let reason: Value = json!({ "reason": "eclipsed", "until": "dawn" });
    assert_eq!(serde_json::from_value::<Reason>(reason).unwrap(), Reason::Other);
}
