//! Tests that oversized input is rejected with an error that states the limit, and that the table in the docs matches
//! the limits in the programs.

use crate::support::muster;
use std::process::Command;

const EVENTS: &str = "events/src/limits.rs";

/// The constant behind each row of the table, in its order.
const CONSTANTS: &[(&str, &str)] = &[
    (EVENTS, "FILE_BYTES_MAX"),
    (EVENTS, "LARGE_FILE_BYTES_MAX"),
    ("provisioning/src/table.rs", "RECORD_BYTES_MAX"),
    ("ops/src/console/mod.rs", "FORM_BYTES_MAX"),
    (EVENTS, "MANIFEST_ENTRIES_MAX"),
    (EVENTS, "CODES_PER_ISSUE_MAX"),
    ("provisioning/src/codes.rs", "ENTITLEMENTS_MAX"),
    ("provisioning/src/codes.rs", "PLAN_NAME_BYTES_MAX"),
    ("provisioning/src/codes.rs", "NAME_BYTES_MAX"),
    (EVENTS, "NAMING_CHARS_MAX"),
    ("projector/src/state/billing.rs", "CATALOG_PLANS_MAX"),
    (EVENTS, "GRACE_SECONDS_MAX"),
    ("projector/src/state/ledger/mod.rs", "LEDGER_ENTRIES_MAX"),
    ("nodes/src/api/writes/write.rs", "WORDS_MAX"),
    (EVENTS, "SKU_BYTES_MAX"),
    (EVENTS, "COMPONENT_VALUE_BYTES_MAX"),
    (EVENTS, "SOURCE_NAME_BYTES_MAX"),
    ("nodes/api/src/endpoint.rs", "BODY_BYTES_MAX"),
    ("nodes/api/src/endpoint.rs", "LARGE_BODY_BYTES_MAX"),
    ("nodes/src/api/http/json_body.rs", "VALUES_MAX"),
    ("nodes/src/api/http/json_body.rs", "OBJECTS_MAX"),
    ("nodes/src/api/http/json_body.rs", "STRING_BYTES_MAX"),
    ("nodes/src/api/enforcement/commands.rs", "DEVICES_MAX"),
    (EVENTS, "LABELS_PER_EVENT_MAX"),
    ("nodes/api/src/sales.rs", "ROWS_MAX"),
    (EVENTS, "CODES_PER_ISSUE_MAX"),
    ("nodes/src/api/enforcement/cases.rs", "CASES_MAX"),
    ("nodes/src/api/licensing/codes.rs", "MADE_MAX"),
    ("nodes/src/api/auth/access.rs", "FEW_DEVICES_AT_ONCE"),
    ("nodes/src/api/auth/access.rs", "FEW_DEVICES_AN_HOUR"),
    ("nodes/src/api/http/cursor.rs", "PAGE_MAX"),
    ("authorizer/src/decision/session.rs", "SESSION_BYTES_MAX"),
    ("nodes/api/src/authorizer.rs", "VIOLATIONS_MAX"),
    ("nodes/api/src/authorizer.rs", "SESSIONS_MAX"),
    ("nodes/src/authorizers/registry.rs", "AUTHORIZERS_MAX"),
    ("nodes/api/src/authorizer_status.rs", "REASONS_MAX"),
    ("nodes/api/src/authorizer_status.rs", "NAME_BYTES_MAX"),
    (EVENTS, "UPDATE_CHOSEN_MAX"),
    (EVENTS, "GROUPS_MAX"),
    (EVENTS, "GROUP_NAME_BYTES_MAX"),
    (EVENTS, "UPDATE_PHASES_MAX"),
    (EVENTS, "UPDATE_WINDOWS_MAX"),
    (EVENTS, "UPDATE_LOTS_MAX"),
    (EVENTS, "UPDATE_URLS_MAX"),
    (EVENTS, "UPDATE_URL_BYTES_MAX"),
    ("projector/src/rules/scenario/mod.rs", "SCENARIOS_MAX"),
    (EVENTS, "SCENARIOS_BYTES_MAX"),
    ("projector/src/rules/policy/mod.rs", "POLICIES_MAX"),
    ("projector/src/rules/policy/mod.rs", "TEXT_BYTES_MAX"),
    ("projector/src/rules/policy/mod.rs", "STEPS_MAX"),
    (EVENTS, "ALLOWANCES_MAX"),
    ("projector/src/state/bans.rs", "BANS_MAX"),
    ("projector/src/state/bulk_change.rs", "WAITING_MAX"),
    ("projector/src/state/bulk_change.rs", "WAITING_OF_AUTHOR_MAX"),
    ("projector/src/state/bulk_change.rs", "HELD_EVENTS_MAX"),
    ("projector/src/state/bulk_change.rs", "HELD_BYTES_MAX"),
    ("nodes/src/config/check.rs", "MEMBERS_MAX"),
    ("nodes/src/config/webhooks.rs", "WEBHOOKS_MAX"),
    ("testbed/src/generated/mod.rs", "DEVICES_MAX"),
    ("testbed/src/generated/mod.rs", "HEARTBEATS_MAX"),
    ("control/src/offline/export/csv_sheet.rs", "CELL_LENGTH_MAX"),
];

/// The value of `64 * 1_024`, or of `64 KiB`.
fn product(text: &str) -> u64 {
    let text = text.replace([',', '_'], "").replace("MiB", "* 1024 KiB").replace("KiB", "* 1024");
    text.split('*').map(|factor| factor.trim().parse::<u64>().unwrap()).product()
}

#[test]
fn the_table_of_limits_has_the_values_of_the_constants() {
    let read = |file: &str| std::fs::read_to_string(tests::root().join(file)).unwrap();
    let page = read("docs/reference/limits.md");
    let rows: Vec<_> =
        page.lines().filter(|line| line.starts_with("| ") && !line.contains("**")).skip(1).collect();
    assert_eq!(rows.len(), CONSTANTS.len());
    for (row, (file, name)) in rows.iter().zip(CONSTANTS) {
        let source = read(file);
        let (_, rest) =
            source.split_once(&format!("const {name}:")).unwrap_or_else(|| panic!("{file} has no {name}"));
        let value = rest.split(['=', ';']).nth(1).unwrap();
        assert_eq!(product(row.split('|').nth(2).unwrap()), product(value), "{row} {name}");
    }
}

#[test]
fn a_disk_image_or_an_endless_device_in_place_of_a_file_is_refused_with_the_limit() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    std::fs::File::create(dir.join("image")).unwrap().set_len(2 << 30).unwrap();
    assert_eq!(muster(dir, &["cluster", "init", "--dir", "c", "--nats", "nats://127.0.0.1:1"]).code, 0);
    for file in ["image", "/dev/zero"] {
        for (command, limit) in [
            ("device revoke --reason lost --list", 64),
            ("device label --list", 64),
            ("code void --list", 64),
            ("manifest import", 64),
            ("policy check", 16),
            ("node --config", 16),
            ("replay --data c --keyring", 16),
            ("update create --reason new --public-key key", 16),
            ("station verify --dir c --otp otp --component=soc-serial=", 16),
        ] {
            let line = format!("--context c/context.json {command} {file}").replace("= ", "=");
            let ran = muster(dir, &line.split(' ').collect::<Vec<_>>());
            assert!(
                ran.code == 2 && ran.stderr.contains(&format!("than {limit} MiB")),
                "{line}: {}",
                ran.stderr
            );
        }
        let mut agent = Command::new(tests::muster().with_file_name("muster-agent"));
        let said = agent.args(["--config", file, "status"]).current_dir(dir).output().unwrap().stderr;
        assert!(String::from_utf8_lossy(&said).contains("than 16 MiB"), "{}", String::from_utf8_lossy(&said));
    }
}

#[test]
fn a_new_cluster_limits_the_plan_changes_of_shops() {
    let dir = tempfile::tempdir().unwrap();
    assert_eq!(
        muster(dir.path(), &["cluster", "init", "--dir", "c", "--nats", "nats://127.0.0.1:1"]).code,
        0
    );
    let config: toml::Table =
        std::fs::read_to_string(dir.path().join("c/nodes/1/node.toml")).unwrap().parse().unwrap();
    assert_eq!(config["api"]["second_person_for_plans"].as_bool(), Some(true));
}
