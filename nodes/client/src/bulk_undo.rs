//! Undoes a bulk change, which can take several requests.

use crate::Api;
use crate::confirmation::{Confirmation, as_one_list, note};
use crate::exit::refusal_details;
use anyhow::Result;
use events::ids::LogIndex;
use nodes_api::{BulkChangeDecision, BulkChangeDone, UNDO_UNFINISHED, endpoints};

impl Api {
    /// `progress` gets the node's message after each request but the last.
    pub async fn undo_bulk_change(
        &self,
        change: LogIndex,
        decision: &BulkChangeDecision,
        progress: impl Fn(&str),
    ) -> Result<BulkChangeDone> {
        let send = || self.post(endpoints::UNDO_LARGE_CHANGE.at(change), decision);
        let undo = async {
            let mut result = send().await;
            while let Some(refusal) = result.as_ref().err().and_then(refusal_details)
                && refusal.reason == UNDO_UNFINISHED
            {
                progress(&refusal.message);
                // The first request was confirmed for the whole undo.
                let stop;
                (result, stop) = Confirmation::Covers(u32::MAX).during(send()).await;
                stop.into_iter().for_each(note);
            }
            result
        };
        as_one_list(undo).await
    }
}
