//! Integration tests with third-party programs that may not be installed, such as a browser and Prometheus. Run them
//! with `./ops/test outside`.

#![allow(clippy::unwrap_used, reason = "a story that meets an error has failed")]

mod browser;
mod console;
mod desk;
mod flood;
mod glewlwyd;
mod page_checks;
mod pictures;
mod prometheus;
mod steering;

/// After a challenge, terminals without a home would be restricted only on the second day.
async fn restrict_clones_at_once(stage: &ops_demo::dev::stage::Stage) {
    let text =
        projector::policy::SHIPPED.replace("{ challenge = [\"otp\", \"signature\"], within = \"15m\" },", "");
    let request = serde_json::json!({ "text": text, "by": "a test", "reason": "no wait" });
    let _: nodes_api::Done = stage.cluster.api.post("/v1/policies", &request).await.unwrap();
}
