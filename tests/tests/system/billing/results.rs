//! What muster reports about a license without a device, and about the terminal that had it.

use super::Business;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use tests::wait::until;

#[tokio::test(flavor = "multi_thread")]
async fn the_export_has_every_license_and_a_refused_rekey_is_not_obeyed() {
    let business = Business::start(&tests::programs().agent).await;
    let list = "customer,plan,ends,device\nK-1,basic,2040-06-25,BOX-1\nK-2,basic,2040-06-25,\n";
    assert_eq!(business.import(list, "").code, 0);
    business.terminal_says(json!({ "play": true })).await;
    let attached = business.licenses_of("K-1").await[0].take();
    let unattached = business.licenses_of("K-2").await[0]["license"].take();
    let [license, device] = ["license", "device"].map(|name| attached[name].as_str().unwrap());

    let rekey = async |reason: &str| {
        business.json(&format!("device rekey {device} --reason {reason}"));
        let latest = format!("operation list --kind rekey --device {device}");
        until("the re-key's result", || {
            business.json(&latest)[0]["settled"]["settlement"].as_str().map(str::to_owned)
        })
        .await
    };
    assert_eq!(rekey("licensed").await, "obeyed");
    business.json(&format!("license detach {license} --reason returned"));
    assert_eq!(rekey("unlicensed").await, "refused");

    let cluster = &business.staged.stage.cluster;
    let export =
        format!("replay export --table licenses --data {}", cluster.data_directory(1).unwrap().display());
    let rows = |flags: &str| {
        let output = business.run(&format!("{export}{flags}"));
        assert_eq!(output.code, 0, "{}", output.stderr);
        Vec::from_iter(output.stdout.lines().map(|line| serde_json::from_str::<Value>(line).unwrap()))
    };
    let ids = |rows: &[Value]| BTreeSet::from_iter(rows.iter().map(|row| row["license"].to_string()));
    let (all, listed) = (rows(""), cluster.api.get::<Value>("/v2/licenses").await.unwrap());
    assert_eq!(ids(&all), ids(listed["licenses"].as_array().unwrap()));
    let without_device = all.iter().filter(|row| row["device"].is_null()).map(|row| &row["license"]);
    assert_eq!(Vec::from_iter(without_device), [&attached["license"], &unattached]);
    assert_eq!(rows(&format!(" --device {device}")).len(), 0);
    for format in ["csv", "parquet"] {
        assert_eq!(business.json(&format!("{export} --out licenses.{format}"))["rows"], all.len());
    }
}
