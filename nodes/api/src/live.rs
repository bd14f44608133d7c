//! Messages of `/v1/events`: one for each entry of the log that changed something.

use events::ids::{LogIndex, NodeId};
use events::time::Timestamp;
use projector::Change;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

/// The data of a server-sent event. Its `event` is the variant's name. Its `id` is the log index, or a larger
/// number for 30 days after a restore.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(tag = "event", rename_all = "snake_case")]
pub enum LiveEvent {
    /// The changes made by one log entry.
    Changes { index: LogIndex, stamp: Timestamp, changes: Vec<Change> },
    /// The current leader, as known to this node.
    Leadership { leader: Option<NodeId>, term: u64 },
    /// Some changes after `after` are unavailable: they are no longer retained, they arrived in a snapshot, or `after` may be
    /// an index from before a restore. Reload the state; events are complete starting at `from`.
    Reset {
        after: LogIndex,
        from: LogIndex,
        /// When the cluster was restored from a backup, if that was within 30 days. Earlier changes may have been undone.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        restored_at: Option<Timestamp>,
    },
    /// The client read too slowly and is being disconnected. It can reconnect with the last id that it received.
    Cut { missed: u64, what_to_do: String },
}

/// Selects past events, oldest first.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, IntoParams)]
#[serde(deny_unknown_fields, default)]
#[into_params(parameter_in = Query)]
pub struct PastEventQuery {
    /// Return events after this log index: the id of the last event received, or `next` from the previous page.
    pub after: LogIndex,
    /// Events per page, from 1 to 1000. Defaults to 100.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[param(minimum = 1, maximum = 1000)]
    pub limit: Option<usize>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PastEventPage {
    /// Events in the same format as `/v1/events`.
    pub events: Vec<LiveEvent>,
    /// Pass this as `after` to get the next page.
    pub next: Option<LogIndex>,
    /// When the cluster was last restored from a backup. An `after` value from before that time may refer to lost history.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restored_at: Option<Timestamp>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize, utoipa::IntoParams)]
#[serde(deny_unknown_fields, default)]
#[into_params(parameter_in = Query)]
pub struct LiveQuery {
    /// The last event id received, for clients that cannot send the `Last-Event-ID` header.
    pub after: Option<LogIndex>,
}
