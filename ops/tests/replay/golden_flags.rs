//! Until rules are adopted, the projector must raise the same flags as version 0.1, with the same IDs, because
//! operators and commands refer to them.

use crate::judged::subject_text;
use crate::{muster, path};
use serde_json::{Value, json};
use std::path::Path;

#[test]
fn golden_log_of_level_9_raises_the_flags_that_it_raised_then() {
    let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/replay/golden/0.1-level-9");
    let (data, keyring) = (dir.join("data"), dir.join("keyring.json"));
    let table = ["replay", "export", "--table", "flags", "--data", path(&data), "--keyring", path(&keyring)];
    let exported = muster(&table);
    assert_eq!(exported.code, 0, "{}", exported.stderr);
    let rows = exported.stdout.lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
    let told =
        |row: Value| json!([row["flag"], row["raises"], subject_text(&row), row["evidence"], row["count"]]);
    let expected = json!([
        ["fla_vw488s13qv75a", "clone", "device dev_7ba5v10yxf8bhyv0jfqhks9xx4", [20], 1],
        ["fla_eksx3y734ksaa", "tamper", "record rec_0c00002e9s74wkje9s74wkje9r", [42], 1],
        ["fla_1r3r1nrgedc7j", "tamper", "lot lot_040g208", [42], 1],
        ["fla_x60synw3cpkvw", "tamper", "source eu.attic-9", [42], 1],
    ]);
    assert_eq!(Value::Array(rows.map(told).collect()), expected);
}
