//! Recognizes requests that a node rejects as malformed only because it runs an older version.

use super::Api;
use super::answer::{NodeResponse, OLDER_NODE};
use nodes_api::{RefusalCode, endpoints};
use reqwest::Method;
use serde::Deserialize;

/// The part of a node's status that states its feature level.
#[derive(Deserialize)]
struct NodeLevel {
    level: u16,
}

impl Api {
    /// Turns an older node's `MALFORMED` into `UNAVAILABLE`, so that the request goes to the next node.
    pub(crate) async fn reclassify(&self, url: &str, response: NodeResponse) -> NodeResponse {
        let NodeResponse::Refused(why, Some(RefusalCode::Malformed), _) = &response else { return response };
        let detail = why.split_once("MALFORMED: ").map_or(why.as_str(), |(_, detail)| detail);
        if !is_unknown_syntax(detail) || self.level_of(url).await >= Some(projector::SNAPSHOT_VERSION) {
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
        response.ok()?.json::<NodeLevel>().await.ok().map(|status| status.level)
    }
}

/// Whether the node does not know a field or a value. Nodes have no error code for this.
fn is_unknown_syntax(message: &str) -> bool {
    message.contains("unknown field `") || message.contains("unknown variant `")
}
