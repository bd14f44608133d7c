//! Verifies a peer's identity: the name in its certificate, and the headers of its streams.

use events::ids::{ClusterId, NodeId};
use rustls::pki_types::{CertificateDer, ServerName};
use tonic::codegen::http;
use tonic::metadata::MetadataMap;

/// Headers sent on every stream.
pub(super) const CLUSTER_HEAD: &str = "muster-cluster";
pub(super) const FROM_HEAD: &str = "muster-from";
pub(super) const TO_HEAD: &str = "muster-to";

/// The name in a member's certificate: `node-<id>.<cluster>.muster`.
#[must_use]
pub fn certificate_name(cluster: ClusterId, node: NodeId) -> String {
    format!("node-{node}.{cluster}.muster")
}

/// The member that a connection's certificate authenticates.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProvenPeer {
    pub node: NodeId,
}

/// The reason that a peer was rejected before any of its calls were read.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum IdentityError {
    #[error("the peer presented no certificate")]
    NoCertificate,
    #[error("the peer's certificate does not name a node of cluster {cluster}")]
    NotANode { cluster: ClusterId },
    #[error("node {node} was removed from the cluster")]
    Removed { node: NodeId },
    #[error("the connection header `{head}` is `{got}`, expected `{expected}`")]
    Head { head: &'static str, got: String, expected: String },
}

/// Returns the node that a verified certificate names. It is not compared with a list of members, since a node that
/// was away must accept a leader that it does not know yet.
pub(super) fn prove(
    cluster: ClusterId,
    certificates: Option<&[CertificateDer<'_>]>,
) -> Result<ProvenPeer, IdentityError> {
    let leaf = certificates.and_then(<[_]>::first).ok_or(IdentityError::NoCertificate)?;
    let not_a_node = IdentityError::NotANode { cluster };
    let leaf = webpki::EndEntityCert::try_from(leaf).map_err(|_| not_a_node.clone())?;
    let said = |name: &str| name.strip_prefix("node-")?.split_once('.')?.0.parse::<NodeId>().ok();
    let holds = |node: &NodeId| {
        let name = ServerName::try_from(certificate_name(cluster, *node));
        name.is_ok_and(|name| leaf.verify_is_valid_for_subject_name(&name).is_ok())
    };
    let named = leaf.valid_dns_names().filter_map(said).find(holds);
    named.map(|node| ProvenPeer { node }).ok_or(not_a_node)
}

/// The headers of a stream, sent before its first call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct LineHead {
    pub(super) cluster: ClusterId,
    pub(super) from: NodeId,
    pub(super) to: NodeId,
}

impl LineHead {
    fn heads(self) -> [(&'static str, String); 3] {
        [
            (CLUSTER_HEAD, self.cluster.to_string()),
            (FROM_HEAD, self.from.to_string()),
            (TO_HEAD, self.to.to_string()),
        ]
    }

    pub(super) fn write(self, metadata: &mut MetadataMap) {
        for (head, value) in self.heads() {
            if let Ok(value) = value.parse() {
                metadata.insert(head, value);
            }
        }
    }

    /// Checks a stream's headers against the expected values.
    pub(super) fn check(self, heads: &http::HeaderMap) -> Result<(), IdentityError> {
        for (head, expected) in self.heads() {
            let got = heads.get(head).and_then(|v| v.to_str().ok()).unwrap_or("");
            if got != expected {
                return Err(IdentityError::Head { head, got: got.chars().take(64).collect(), expected });
            }
        }
        Ok(())
    }
}
