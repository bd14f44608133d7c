//! Reads this node's log for one request.

use crate::api::http::limits::LargeBodyPermit;
use crate::api::http::refusal::Refused;
use crate::history::{HistoryError, HistoryReader};
use nodes_api::RefusalCode;
use nodes_storage::node_history::NodeHistory;
use std::sync::Arc;

/// Runs `work` with the log on a thread for blocking work. Reading stops when the client disconnects.
pub(in crate::api) async fn with_history<T: Send + 'static>(
    own: &NodeHistory,
    place: LargeBodyPermit,
    work: impl FnOnce(&HistoryReader) -> Result<T, Refused> + Send + 'static,
) -> Result<T, Refused> {
    // Dropped with this request.
    let asked = Arc::new(());
    let history = HistoryReader::new(own, &asked);
    place.work(move || work(&history)).await?
}

impl From<HistoryError> for Refused {
    fn from(error: HistoryError) -> Self {
        let (code, what_to_do) = match &error {
            HistoryError::NobodyAsks => (RefusalCode::Unavailable, "try again"),
            HistoryError::Incomplete { .. } => (
                RefusalCode::Unavailable,
                "this node is still fetching its history, or its archive is unavailable; try another node",
            ),
            HistoryError::MovedAway { .. } => {
                (RefusalCode::Unavailable, "copy those files back into the archive, or try another node")
            }
            HistoryError::TooManyDevices(_) => {
                let what_to_do = "read the log files offline, on a machine with enough memory: `muster replay export --data DIR`";
                return Refused::conflict("too_many_devices", error.to_string(), what_to_do);
            }
            HistoryError::Expired(expired) => return (*expired).into(),
            HistoryError::Altered { .. }
            | HistoryError::Horizon(_)
            | HistoryError::Unreadable(_)
            | HistoryError::Unfoldable(_) => {
                (RefusalCode::Unavailable, "run `muster log verify` on this node's log")
            }
        };
        Refused::new(code, error.to_string(), what_to_do)
    }
}

impl From<events::log::horizon::Expired> for Refused {
    fn from(expired: events::log::horizon::Expired) -> Self {
        Refused::conflict(
            "history_expired",
            expired.to_string(),
            "ask for later entries, or read an earlier backup",
        )
    }
}
