//! Tests that support can find a terminal from a number that the customer quotes, and explain why it does not work.

use crate::support::{muster, muster_json};
use std::path::Path;

fn write(dir: &Path, name: &str, text: &str) -> String {
    std::fs::write(dir.join(name), text).unwrap();
    name.to_owned()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_terminal_is_found_by_details_that_a_customer_reads_out_until_they_are_erased() {
    let staged = tests::staged(10).await;
    let (stage, dir) = (&staged.stage, staged.dir.path());
    let context = stage.context_file.display().to_string();
    let with = |arguments: &[&str]| {
        let mut all = vec!["--context", context.as_str()];
        all.extend(arguments);
        muster_json(dir, &all)
    };
    let nothing = |words: &str| muster(dir, &["--context", &context, "find", words]).code;
    let devices: Vec<String> = stage.devices().map(|device| device.to_string()).collect();
    let found = |words: &str| with(&["find", words])["found"][0].clone();

    // As a spreadsheet saves it: with a byte-order mark, semicolons and Windows line endings.
    let list = format!("\u{feff}Device;Label\r\n{};SN 0070-11\r\n{};SN 0070-12\r\n", devices[0], devices[1]);
    let list = write(dir, "labels.csv", &list);
    assert_eq!(with(&["device", "label", "--list", &list])["named"], 2);
    for words in ["sn 0070 11", "SN-007011", &devices[0][..12], &devices[0][4..12]] {
        assert_eq!(found(words)["device"]["device"], devices[0], "{words}");
    }
    let codes = provisioning::codes::read_codes(&dir.join("codes.csv")).unwrap();
    let sold = found(&codes[0].to_string());
    assert_eq!(sold["by"], "code");
    let license = sold["license"]["license"].as_str().unwrap().to_owned();
    let _ = with(&["license", "reference", &license, "order 4711"]);
    assert_eq!(found("4711")["license"]["license"], license.as_str());
    let owner = found("4711")["device"]["device"].as_str().unwrap().to_owned();
    assert_eq!(found(&owner)["license"]["reference"], "order 4711", "a device is found with its license");

    assert_eq!(nothing("0070-13"), 5, "nothing has this name");
    let similar = |words: &str| -> serde_json::Value {
        let ran = muster(dir, &["--context", &context, "find", words, "--json"]);
        assert_eq!(ran.code, 5, "{}", ran.stderr);
        serde_json::from_str::<serde_json::Value>(&ran.stdout).unwrap()["similar"].clone()
    };
    let almost = similar("sn 0070-31");
    assert_eq!(
        (&almost[0]["device"]["device"], &almost[0]["by"]),
        (&devices[0].as_str().into(), &"label".into())
    );
    let code = codes[0].to_string();
    let wrong = if code.starts_with('7') { "8" } else { "7" };
    assert_eq!(similar(&format!("{wrong}{}", &code[1..]))[0]["license"]["license"], license.as_str());
    let half = muster(dir, &["--context", &context, "find", &code[..11]]).stderr;
    assert!(half.contains("10 of 21 letters and digits") || half.contains("no match found"), "{half}");
    let _ = with(&["device", "label", &devices[0], "--erase"]);
    let _ = with(&["license", "reference", &license, "--erase"]);
    assert_eq!((nothing("0070-11"), nothing("4711")), (5, 5));

    let why = muster(dir, &["--context", &context, "device", "explain", &devices[1]]).stdout;
    assert!(why.starts_with(&format!("{} is legitimate, licensed until", devices[1])), "{why}");
    assert!(why.contains("label         SN 0070-12"), "{why}");
    let top = with(&["status", "--watch"]);
    assert_eq!((&top["devices"], &top["legitimacy"]["legitimate"]), (&10.into(), &10.into()), "{top}");
    assert!(top["heartbeats_per_second"].as_f64().unwrap() > 0.0, "{top}");
    assert_eq!(top["nodes"].as_array().unwrap().len(), 3);
}
