//! The log and projector of one simulated world, in virtual time.

use anyhow::Result;
use events::batch::{Batch, BatchId, stamped};
use events::time::Timestamp;
use events::vocabulary::Event;
use projector::{Outcome, Projector};

/// The log time between two entries.
const ENTRY_MILLIS: u64 = 10;

#[derive(Clone)]
pub(super) struct Log {
    pub fold: Projector,
    now: u64,
    batches: u64,
}

impl Log {
    pub fn begin(at: Timestamp) -> Self {
        Log { fold: Projector::new(), now: at.as_millis(), batches: 0 }
    }

    pub fn now(&self) -> Timestamp {
        Timestamp::from_millis(self.now)
    }

    pub fn pass(&mut self, millis: u64) {
        self.now += millis;
    }

    /// Commits the events as one entry. Returns an outcome for each.
    pub fn commit(&mut self, events: &[Event]) -> Result<Vec<Outcome>> {
        self.now += ENTRY_MILLIS;
        self.batches += 1;
        let mut batch = Batch::new(BatchId { node: 1, boot: 1, counter: self.batches });
        events.iter().try_for_each(|event| batch.push(event))?;
        let payload = stamped(self.now(), &batch.encode()?);
        Ok(self.fold.apply(self.fold.applied() + 1, &payload)?.outcomes.events)
    }
}
