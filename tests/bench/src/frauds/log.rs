//! A log without nodes: a projector, and a leader that issues the commands that policies request.

use events::batch::{Batch, BatchId, HeartbeatRow, stamped};
use events::time::Timestamp;
use events::vocabulary::shared::OperationKind;
use events::vocabulary::{Event, OperationOrdered, Tick};
use projector::view::FlagSubject;
use projector::{Outcome, Projector, WantOperation};
use std::collections::BTreeSet;
use std::time::Instant;

/// A Monday at midnight, UTC.
const START: Timestamp = Timestamp::from_millis(1_799_020_800_000);

pub(super) struct Log {
    pub state: Projector,
    /// It gets the same entries, except for the adoption of rules.
    without_rules: Option<Projector>,
    /// The time that each of the two has taken.
    pub seconds: [f64; 2],
    pub now: Timestamp,
    pub restricted: BTreeSet<FlagSubject>,
}

impl Log {
    pub fn new(compares: bool) -> Self {
        Log {
            state: Projector::new(),
            without_rules: compares.then(Projector::new),
            seconds: [0.0; 2],
            now: START,
            restricted: BTreeSet::new(),
        }
    }

    pub fn advance_to(&mut self, millis: u64) {
        self.now = self.now.max(START.plus_millis(millis));
        let mut events = vec![Tick {}.into()];
        for WantOperation { kind, device, cause, expires } in self.state.wanted_operations() {
            if !matches!(
                kind,
                OperationKind::Notify
                    | OperationKind::Challenge
                    | OperationKind::Rekey
                    | OperationKind::Reinstate
            ) {
                self.restricted.insert(FlagSubject::Device(device));
            }
            events.push(OperationOrdered { kind, device, cause, expires }.into());
        }
        self.append(&events, &[]);
    }

    #[allow(clippy::unwrap_used, reason = "the entries are the benchmark's own")]
    pub fn append(&mut self, events: &[Event], rows: &[HeartbeatRow]) -> Vec<Outcome> {
        if events.is_empty() && rows.is_empty() {
            return Vec::new();
        }
        let index = self.state.applied() + 1;
        let encode = |events: &[Event]| {
            let mut batch = Batch::new(BatchId { node: 1, boot: 1, counter: index });
            events.iter().for_each(|event| batch.push(event).unwrap());
            rows.iter().for_each(|row| batch.heartbeats.push(*row));
            stamped(self.now, &batch.encode().unwrap())
        };
        let mut payload = encode(events);
        let began = Instant::now();
        let outcomes = self.state.apply(index, &payload).unwrap().outcomes.events;
        self.seconds[0] += began.elapsed().as_secs_f64();
        if let Some(other) = &mut self.without_rules {
            if matches!(events, [Event::ScenariosAdopted(_)]) {
                payload = encode(&[Tick {}.into()]);
            }
            let began = Instant::now();
            let _ = other.apply(index, &payload).unwrap();
            self.seconds[1] += began.elapsed().as_secs_f64();
        }
        outcomes
    }
}
