//! `token replace`.

use super::site::Site;
use std::time::Duration;

#[tokio::test(flavor = "multi_thread")]
async fn a_replaced_token_loses_access_and_its_streams_without_a_restart() {
    let mut site = Site::init("--nodes 1");
    site.start().await;
    let ca = reqwest::Certificate::from_pem(site.read("ca.pem").as_bytes()).unwrap();
    let http = reqwest::Client::builder().no_proxy().tls_certs_only([ca]).build().unwrap();
    let context: serde_json::Value = serde_json::from_str(&site.read("context.json")).unwrap();
    let old = site.read("operator.token");
    let watch =
        || http.get(format!("{}/v1/events", context["apis"][0].as_str().unwrap())).bearer_auth(&old).send();
    let stream = watch().await.unwrap().error_for_status().unwrap();

    assert_eq!(site.exit_code("token replace --dir . --name typo --out operator.token"), 2);
    assert_eq!(site.read("operator.token"), old);
    site.run("token replace --dir .");
    tokio::time::timeout(Duration::from_secs(20), stream.bytes()).await.unwrap().unwrap();
    site.statuses().await.unwrap();

    site.write("nodes/1/node.toml", "half a file");
    assert_eq!(watch().await.unwrap().status(), 401);
    site.statuses().await.unwrap();
}
