//! The status of a node's archive.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The result of a node's last check of its archive. Requires `[retention]`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct ArchiveView {
    /// Why archiving failed, or which archived copy is damaged.
    pub failure: Option<String>,
    /// Set if the archive contains segments from two different histories, and describes where.
    pub mixed: Option<String>,
    /// Directories that contain the histories from before each restore.
    pub earlier_histories: Vec<String>,
    /// Closed segments that will be archived once Raft no longer needs their entries.
    pub waiting_segments: u64,
}
