//! How a node's archive stands.

use crate::telemetry::measures::ArchiveReport;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// What a node with `[retention]` found when it looked at its archive last.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct ArchiveView {
    /// Why something cannot be archived, or which copy is damaged.
    pub failure: Option<String>,
    /// Where the archive has segments of two histories.
    pub mixed: Option<String>,
    /// Folders of the histories that restores ended.
    pub earlier_histories: Vec<String>,
    /// Sealed segments that are archived only once raft does not need their entries any more.
    pub waiting_segments: u64,
}

impl From<ArchiveReport> for ArchiveView {
    fn from(ArchiveReport { failure, mixed, earlier_histories, waiting_segments }: ArchiveReport) -> Self {
        ArchiveView { failure, mixed, earlier_histories, waiting_segments }
    }
}
