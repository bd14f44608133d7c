//! Replaces events in a batch before it is replayed.

use bytes::Bytes;
use events::batch::{Batch, BatchError, EncodedEvent, access, split_stamp, stamped};
use events::vocabulary::Event;

/// Returns the payload with the events that `replace` returns for a kind and its bytes. Other events keep their bytes,
/// and all events keep their ordinals, which identify commands.
pub(super) fn with_events_replaced(
    payload: &[u8],
    mut replace: impl FnMut(u16, &[u8]) -> Option<Event>,
) -> Result<Bytes, BatchError> {
    let (stamp, bytes) = split_stamp(payload)?;
    let archived = access(bytes)?;
    let mut batch = Batch::new(archived.batch_id());
    for event in archived.events.iter() {
        let kind = event.kind.to_native();
        match replace(kind, &event.bytes) {
            Some(other) => batch.push(&other)?,
            None => batch.events.push(EncodedEvent { kind, bytes: event.bytes.to_vec() }),
        }
    }
    archived.heartbeats.rows().for_each(|row| batch.heartbeats.push(row));
    Ok(Bytes::from(stamped(stamp, &batch.encode()?)))
}
