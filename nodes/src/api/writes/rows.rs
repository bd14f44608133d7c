//! Multi-row writes for codes and licenses. All rows go into one log entry, and each has its own result.

use super::unknown_items;
use super::write::{done, propose};
use crate::api::ApiState;
use crate::api::http::refusal::Refused;
use events::ids::CodeDigest;
use events::vocabulary::{Event, WriteKeyed};
use nodes_api::{RowDone, RowsDone};
use projector::{Decline, Outcome};

/// Each row is a code and its events, the first of which determines the row's result. A row with an unknown code is
/// declined as `unknown`, and is not logged.
pub(in crate::api) async fn commit_rows(
    state: &ApiState,
    key: Option<WriteKeyed>,
    rows: Vec<(CodeDigest, Vec<Event>)>,
    unknown: Decline,
) -> Result<RowsDone, Refused> {
    let (codes, mut rows): (Vec<_>, Vec<_>) = rows.into_iter().unzip();
    for row in unknown_items::codes(state, &codes).await {
        rows[row].clear();
    }
    let lengths: Vec<usize> = rows.iter().map(Vec::len).collect();
    let events: Vec<_> = rows.into_iter().flatten().collect();
    let (index, outcomes) = match events.is_empty() {
        true => (state.read(|projector| projector.applied()), Vec::new()),
        false => propose(state, key, events).await?,
    };
    let (mut first, unknown) = (0, Outcome::Declined(unknown));
    let result = |(row, length): (usize, usize)| {
        let outcome = outcomes.get(first).filter(|_| length > 0).unwrap_or(&unknown);
        first += length;
        match done(index, outcome) {
            Ok(done) => RowDone { duplicate: done.duplicate, refused: None, warning: None },
            Err(refused) => {
                RowDone { duplicate: false, refused: Some(refused.in_rows([row]).0), warning: None }
            }
        }
    };
    Ok(RowsDone { index, rows: lengths.into_iter().enumerate().map(result).collect() })
}
