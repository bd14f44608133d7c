//! Integration tests with third-party programs that may not be installed, such as a browser and Prometheus. Run them
//! with `./ops/test outside`.

#![allow(clippy::unwrap_used, reason = "a story that meets an error has failed")]

mod browser;
mod console;
mod desk;
mod flood;
mod glewlwyd;
mod prometheus;
mod steering;

/// Adopts the shipped policies with the shortest time for a challenge, after which a full clone is restricted.
async fn shorten_challenges(stage: &testbed::dev::stage::Stage) {
    let text = projector::policy::SHIPPED.replace("within = \"15m\"", "within = \"1m\"");
    let request = serde_json::json!({ "text": text, "by": "a test", "reason": "a shorter wait" });
    let _: nodes_api::Done = stage.cluster.api.post("/v1/policies", &request).await.unwrap();
}
