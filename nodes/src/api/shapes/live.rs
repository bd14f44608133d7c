//! Messages of `/v1/events`: one for each entry of the log that changed something.

use events::ids::{LogIndex, NodeId};
use events::time::Timestamp;
use projector::Change;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

/// Data of a message; its `event` is the name of the variant, its `id` the log index, or for 30 days after a restore a
/// larger number.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(tag = "event", rename_all = "snake_case")]
pub enum LiveEvent {
    /// What one entry of the log changed.
    Changes { index: LogIndex, stamp: Timestamp, changes: Vec<Change> },
    /// Who leads, as far as this node knows.
    Leadership { leader: Option<NodeId>, term: u64 },
    /// Changes after `after` are not all told: they are not kept here any more, came in a snapshot, or `after` may be an index of
    /// the log before a restore. Read the state anew; what follows is complete from `from` on.
    Reset {
        after: LogIndex,
        from: LogIndex,
        /// When the cluster was restored from a backup, if that was within 30 days. Earlier changes may be undone.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        restored_at: Option<Timestamp>,
    },
    /// This watcher was too slow and is disconnected; it can reconnect with the last id that it saw.
    Cut { missed: u64, what_to_do: String },
}

/// Which past events. The oldest first.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, IntoParams)]
#[serde(deny_unknown_fields, default)]
#[into_params(parameter_in = Query)]
pub struct PastEventQuery {
    /// Of entries of the log after this one: the id of the last event that was seen, or `next` of the page before.
    pub after: LogIndex,
    /// Events of a page, 1 to 1000; 100 if left out.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[param(minimum = 1, maximum = 1000)]
    pub limit: Option<usize>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PastEventPage {
    /// Each as `/v1/events` told it.
    pub events: Vec<LiveEvent>,
    /// Give this as `after` for the next page.
    pub next: Option<LogIndex>,
    /// When the cluster was last restored from a backup. An `after` that was got before may be of a lost history.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restored_at: Option<Timestamp>,
}
