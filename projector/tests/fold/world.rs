//! The test harness: a log, its projector, and the actions of a factory and a node.

use events::batch::{Batch, BatchId, HeartbeatRow, stamped};
use events::ids::{ClusterId, CodeBatchId, DeviceId, Epoch, Generation, LogIndex, Slot, SourceId};
use events::time::Timestamp;
use events::vocabulary::license::Plan;
use events::vocabulary::operation::{Cause, OperationOrdered};
use events::vocabulary::rejection::{RejectionCount, RejectionReason, RejectionSummary};
use events::vocabulary::shared::{FlagKind, Legitimacy, OperationKind};
use events::vocabulary::{
    ClusterCreated, CodesIssued, Event, LevelRaised, PoliciesAdopted, ScenariosAdopted, Tick,
};
use projector::view::FlagSubject;
use projector::{AppliedEntry, Change, Effect, Flag, HeartbeatOutcome, Outcome, Projector, WantOperation};
pub(crate) use testkit::factory::*;
pub(crate) use testkit::sample::wrapped;

pub(crate) const HOUR: u64 = 3_600_000;
pub(crate) const DAY: u64 = 24 * HOUR;
pub(crate) const CLUSTER: ClusterId = ClusterId::from_bytes([7; 16]);
pub(crate) const INTERVAL: u32 = 60_000;

pub(crate) struct World {
    pub fold: Projector,
    pub log: Vec<(LogIndex, Vec<u8>)>,
    pub effects: Vec<Effect>,
    pub changes: Vec<Change>,
    now: u64,
    counter: u64,
}

impl World {
    /// A log with nothing in it.
    pub(crate) fn empty() -> Self {
        World {
            fold: Projector::new(),
            log: Vec::new(),
            effects: Vec::new(),
            changes: Vec::new(),
            now: 1_800_000_000_000,
            counter: 0,
        }
    }

    /// A cluster of this version with a lot, a certified station and 1000 codes.
    pub(crate) fn new() -> Self {
        World::of_level(projector::SNAPSHOT_VERSION)
    }

    /// As [`World::new`], with the rules of this level.
    pub(crate) fn of_level(level: u16) -> Self {
        World::with_codes(level, 1000)
    }

    /// Fewer codes make the invariant check after each entry faster.
    pub(crate) fn with_codes(level: u16, count: u32) -> Self {
        let mut world = World::empty();
        let created =
            ClusterCreated { cluster: CLUSTER, generation: Generation(1), heartbeat_millis: INTERVAL };
        world.commit(&[created.into(), LevelRaised { level }.into()]);
        world.accept(lot(LOT));
        world.accept(station(STATION, 10_000));
        world.accept(codes(0..count));
        world
    }

    pub(crate) fn applied(&self) -> LogIndex {
        self.fold.applied()
    }

    pub(crate) fn now(&self) -> Timestamp {
        Timestamp::from_millis(self.now)
    }

    /// Advances log time with a tick.
    pub(crate) fn wait(&mut self, millis: u64) {
        self.now += millis;
        self.accept(Tick {});
    }

    pub(crate) fn batch(&mut self, events: &[Event], rows: &[HeartbeatRow]) -> Batch {
        self.counter += 1;
        let mut batch = Batch::new(BatchId { node: 1, boot: 1, counter: self.counter });
        events.iter().for_each(|event| batch.push(event).unwrap());
        rows.iter().for_each(|row| batch.heartbeats.push(*row));
        batch
    }

    /// Commits a batch ten milliseconds after the last one.
    pub(crate) fn commit_batch(&mut self, batch: &Batch) -> AppliedEntry {
        self.now += 10;
        let payload = stamped(self.now(), &batch.encode().unwrap());
        let index = self.applied() + 1;
        let before = crate::last_changes::Reading::of(&self.fold);
        let authorized = crate::usage::authorizations(&self.fold);
        let applied = self.fold.apply(index, &payload).unwrap();
        crate::usage::assert_changes_are_listed(&authorized, &self.fold, &applied);
        before.assert_changes_are_noted(&self.fold);
        assert_eq!(applied.outcomes.events.len(), batch.events.len());
        assert_eq!(applied.outcomes.heartbeats.len(), batch.heartbeats.len());
        projector::invariants::check(&self.fold).unwrap();
        self.effects.extend(applied.effects.iter().cloned());
        self.changes.extend(applied.changes.iter().cloned());
        self.log.push((index, payload));
        applied
    }

    pub(crate) fn commit(&mut self, events: &[Event]) -> Vec<Outcome> {
        let batch = self.batch(events, &[]);
        self.commit_batch(&batch).outcomes.events
    }

    pub(crate) fn tell(&mut self, event: impl Into<Event>) -> Outcome {
        self.commit(&[event.into()]).remove(0)
    }

    #[track_caller]
    pub(crate) fn accept(&mut self, event: impl Into<Event>) {
        assert_eq!(self.tell(event), Outcome::Accepted);
    }

    pub(crate) fn row(&mut self, row: HeartbeatRow) -> HeartbeatOutcome {
        let batch = self.batch(&[], &[row]);
        self.commit_batch(&batch).outcomes.heartbeats.get(0).unwrap().clone()
    }

    #[track_caller]
    pub(crate) fn import(&mut self, unit: u32) -> Slot {
        match self.tell(device(unit)) {
            Outcome::Imported { slot } => slot,
            other => panic!("unit {unit} was not imported: {other:?}"),
        }
    }

    pub(crate) fn legitimacy(&self, device: DeviceId) -> Legitimacy {
        self.fold.device(self.fold.slot_of(&device).unwrap()).unwrap().legitimacy()
    }

    pub(crate) fn epoch(&self, device: DeviceId) -> Epoch {
        self.fold.device(self.fold.slot_of(&device).unwrap()).unwrap().epoch()
    }

    /// Open flags.
    pub(crate) fn flags(&self) -> Vec<(FlagKind, FlagSubject)> {
        let open = |flag: &&Flag| flag.cleared.is_none();
        self.fold.flags().filter(open).map(|flag| (flag.kind, flag.subject.clone())).collect()
    }

    #[track_caller]
    pub(crate) fn the_flag(&self, kind: FlagKind, subject: &FlagSubject) -> Flag {
        self.fold.open_flag(kind, subject).expect("the flag is open").clone()
    }

    pub(crate) fn refuse(
        &mut self,
        from: &str,
        reason: RejectionReason,
        device: Option<DeviceId>,
        count: u32,
    ) {
        let (now, source) = (self.now(), source(from));
        let entries = vec![RejectionCount { source, reason, device, count }];
        self.accept(RejectionSummary { node: 1, from: now, until: now, entries, overflow: 0 });
    }

    /// Issues the actions that the projector currently requests, as a leader does.
    pub(crate) fn obey_wants(&mut self) -> Vec<Outcome> {
        let wants = self.fold.wanted_operations();
        wants.into_iter().map(|want| self.tell(order_of(want))).collect()
    }

    /// Adopts these rules and policies.
    #[track_caller]
    pub(crate) fn adopt(&mut self, rules: &str, policies: &str) {
        let (by, reason) = ("ada".to_owned(), "a test".to_owned());
        let outcomes = self.commit(&[
            ScenariosAdopted { text: rules.into(), by: by.clone(), reason: reason.clone() }.into(),
            PoliciesAdopted { text: policies.into(), by, reason }.into(),
        ]);
        assert!(!outcomes.iter().any(|outcome| matches!(outcome, Outcome::Declined(_))), "{outcomes:?}");
    }

    pub(crate) fn by_hand(&mut self, kind: OperationKind, device: DeviceId, reason: &str) -> Outcome {
        let cause = Cause::Operator { name: "ada".into(), reason: reason.into() };
        self.tell(OperationOrdered { kind, device, cause, expires: Timestamp::ZERO })
    }
}

impl Drop for World {
    /// Checks that replaying the log, from the start and through a snapshot at its midpoint, gives the same state.
    fn drop(&mut self) {
        if std::thread::panicking() {
            return;
        }
        let (mut again, middle) = (Projector::new(), self.log.len() / 2);
        for (at, (index, payload)) in self.log.iter().enumerate() {
            if at == middle {
                again = Projector::from_snapshot(&again.to_snapshot()).unwrap();
            }
            let _ = again.apply(*index, payload).unwrap();
        }
        assert_eq!(again.digest(), self.fold.digest());
        assert_eq!(again, self.fold);
        assert_eq!(again.to_snapshot(), self.fold.to_snapshot());
    }
}

pub(crate) fn order_of(want: WantOperation) -> OperationOrdered {
    OperationOrdered { kind: want.kind, device: want.device, cause: want.cause, expires: want.expires }
}

pub(crate) fn source(name: &str) -> SourceId {
    name.parse().unwrap()
}

pub(crate) fn plan() -> Plan {
    Plan {
        name: "basic".into(),
        entitlements: vec!["tv".into()],
        term_seconds: 365 * 86_400,
        lease_seconds: 72 * 3600,
    }
}

pub(crate) fn codes(range: std::ops::Range<u32>) -> CodesIssued {
    let batch = CodeBatchId::from_bytes([9; 8]);
    CodesIssued { batch, plan: plan(), reseller: "corner-shop".into(), codes: range.map(code).collect() }
}
