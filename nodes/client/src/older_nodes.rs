//! Recognizes requests that a node rejects as malformed only because it runs an older version.

use super::Api;
use super::answer::{NodeResponse, OLDER_NODE};
use nodes_api::{RefusalCode, endpoints};
use projector::scenario::ScenarioSet;
use reqwest::Method;
use serde::Deserialize;
use serde_json::Value;

/// The part of a node's status that states its feature level. The oldest releases omit it.
#[derive(Deserialize)]
struct NodeLevel {
    level: Option<u16>,
}

impl Api {
    /// Turns an older node's `MALFORMED` into `UNAVAILABLE`, so that the request goes to the next node.
    pub(crate) async fn reclassify(
        &self,
        url: &str,
        body: Option<&[u8]>,
        response: NodeResponse,
    ) -> NodeResponse {
        let NodeResponse::Refused(why, Some(RefusalCode::Malformed), _) = &response else { return response };
        let detail = why.split_once("MALFORMED: ").map_or(why.as_str(), |(_, detail)| detail);
        if !is_unknown_syntax(detail, body) || self.level_of(url).await >= Some(projector::SNAPSHOT_VERSION) {
            return response;
        }
        let detail = detail.trim_end_matches("; correct the request");
        NodeResponse::Unavailable(format!("{OLDER_NODE} ({detail})"), Some(RefusalCode::Unavailable))
    }

    /// Returns `None`, which counts as older, also if the request fails. A shop's role cannot read the status, and this
    /// client sends only syntax that a current node knows.
    async fn level_of(&self, url: &str) -> Option<u16> {
        let response = self
            .request(Method::GET, url, endpoints::STATUS.route.path)
            .timeout(self.timeouts.next_node)
            .send()
            .await;
        response.ok()?.json::<NodeLevel>().await.ok()?.level
    }
}

/// Whether the node does not know a field or a value, or rejects scenarios that this version accepts. Released
/// nodes have no error code for this, but their messages can no longer change.
fn is_unknown_syntax(message: &str, body: Option<&[u8]>) -> bool {
    if message.starts_with("`text`") {
        let request: Value = body.and_then(|body| serde_json::from_slice(body).ok()).unwrap_or_default();
        return request["text"].as_str().is_some_and(|text| ScenarioSet::read(text).is_ok());
    }
    message.contains("unknown field `") || message.contains("unknown variant `")
}
