//! Builds the history of a small fleet: provisioning, activation, heartbeats, cloning, restriction and reinstatement.

use crate::author::Author;
use events::batch::HeartbeatRow;
use events::identity::key::SigningKey;
use events::ids::{
    CodeBatchId, CodeDigest, DeviceId, Generation, LogIndex, LotId, RecordDigest, Sequence, StationId,
};
use events::time::Timestamp;
use events::vocabulary::heartbeat::SpooledBody;
use events::vocabulary::license::Plan;
use events::vocabulary::operation::{Cause, Settlement};
use events::vocabulary::shared::{ComponentKind, OperationKind};
use events::vocabulary::{
    ClusterCreated, CodesIssued, DeviceProvisioned, Event, LotCreated, OperationOrdered, OperationSettled,
    SpoolDrained, StationCertified,
};
use projector::{Outcome, Outcomes, Projector, WantOperation};
pub(crate) use testkit::sample::wrapped;
use testkit::terminal::{Log, Terminal};

pub(crate) const LOT: LotId = LotId::from_bytes([1; 4]);
pub(crate) const STATION: StationId = StationId::from_bytes([2; 4]);

impl Log for Author {
    fn state(&self) -> &Projector {
        &self.fold
    }

    fn append(&mut self, events: &[Event], rows: &[HeartbeatRow]) -> Outcomes {
        self.commit(events, rows).outcomes
    }
}

/// A cluster with a lot, a station and some codes.
pub(crate) fn found(author: &mut Author) {
    let cluster = author.keyring.cluster;
    author.accept(ClusterCreated { cluster, generation: Generation(1), heartbeat_millis: 60_000 });
    author.accept(LotCreated {
        lot: LOT,
        sku: "box-1".into(),
        required: vec![ComponentKind::SocSerial],
        optional: vec![ComponentKind::MacAddress, ComponentKind::EmmcCid],
        threshold: 1,
        tamper_key: wrapped(1),
    });
    author.accept(StationCertified {
        station: STATION,
        lot: LOT,
        public_key: vec![4; 97],
        quota: 100_000,
        until: Timestamp::from_millis(2_000_000_000_000),
        certificate: vec![1, 2, 3],
    });
    author.accept(CodesIssued {
        batch: CodeBatchId::from_bytes([9; 8]),
        plan: Plan {
            name: "basic".into(),
            entitlements: vec!["tv".into()],
            term_seconds: 365 * 86_400,
            lease_seconds: 72 * 3600,
        },
        reseller: "corner-shop".into(),
        codes: (0..16).map(code).collect(),
    });
}

pub(crate) fn code(n: u32) -> CodeDigest {
    let mut bytes = [0xcd; 16];
    bytes[..4].copy_from_slice(&n.to_le_bytes());
    CodeDigest::from_bytes(bytes)
}

pub(crate) fn record(unit: u32) -> RecordDigest {
    let mut bytes = [0x4e; 16];
    bytes[..4].copy_from_slice(&unit.to_le_bytes());
    RecordDigest::from_bytes(bytes)
}

/// The manifest entry of a unit.
pub(crate) fn provisioned(unit: u32) -> DeviceProvisioned {
    let mut seed = [7; 48];
    seed[..4].copy_from_slice(&unit.to_le_bytes());
    let key = SigningKey::from_bytes(&seed).unwrap().public();
    DeviceProvisioned {
        device: key.device_id(),
        lot: LOT,
        station: STATION,
        unit,
        public_key: key.as_bytes().to_vec(),
        pre_shared_key: wrapped(unit),
        nats_key: [unit as u8; 32],
        components: Vec::new(),
        record: record(unit),
        burned_at: Timestamp::from_millis(1_750_000_000_000),
    }
}

pub(crate) fn imported(author: &mut Author, unit: u32) -> Terminal {
    let event = provisioned(unit);
    let device = event.device;
    let Outcome::Imported { slot } = author.tell(event) else { panic!("unit {unit} was not imported") };
    Terminal::new(device, slot, unit)
}

/// A terminal that is provisioned and activated, and has sent one heartbeat.
pub(crate) fn running(author: &mut Author, unit: u32) -> Terminal {
    let mut terminal = imported(author, unit);
    terminal.activate(author, code(unit));
    terminal.beat_as_event(author);
    terminal
}

/// Commits the next heartbeat, with the heartbeats that the terminal spooled during an outage.
pub(crate) fn drain(terminal: &mut Terminal, author: &mut Author, bodies: u32) {
    let missed = terminal.number + 1..=terminal.number + bodies;
    terminal.number += bodies;
    let heartbeat = terminal.next_event(author);
    let body = |number| SpooledBody {
        boot_count: terminal.boot_count,
        number,
        uptime_seconds: 60 * number,
        firmware: 1,
        made: Timestamp::from_millis(author.now),
        condition: 0,
    };
    let spooled = missed.rev().map(body).collect();
    let outcome = author.tell(SpoolDrained { heartbeat, spooled });
    let Outcome::Observed(_) = outcome else { panic!("not observed: {outcome:?}") };
}

/// Simulates a clone: sends heartbeats with the same sequence number but different content, until a policy
/// restricts the device. Returns the log index of that command.
pub(crate) fn be_cloned(terminal: &mut Terminal, author: &mut Author) -> LogIndex {
    while author.fold.wanted_operations().is_empty() {
        let mut copy = Terminal { entropy: !terminal.entropy, ..terminal.clone() };
        terminal.beat_as_event(author);
        copy.beat_as_event(author);
        assert!(terminal.sequence < Sequence(100), "nobody notices the clone");
    }
    let WantOperation { kind, device, cause, expires } = author.fold.wanted_operations().remove(0);
    assert_eq!((kind, device), (OperationKind::Restrict, terminal.id));
    let Outcome::Ordered { .. } = author.tell(OperationOrdered { kind, device, cause, expires }) else {
        panic!("not ordered")
    };
    author.index()
}

pub(crate) fn obey(terminal: &Terminal, author: &mut Author, ordered: LogIndex) {
    author.accept(OperationSettled { device: terminal.id, ordered, settlement: Settlement::Obeyed });
}

pub(crate) fn by_hand(kind: OperationKind, device: DeviceId, reason: &str) -> Event {
    let cause = Cause::Operator { name: "ada".into(), reason: reason.into() };
    OperationOrdered { kind, device, cause, expires: Timestamp::ZERO }.into()
}

/// The log, and the devices and indices that tests refer to.
pub(crate) struct Fleet {
    pub(crate) author: Author,
    pub(crate) honest: Terminal,
    pub(crate) cloned: Terminal,
    /// A log index before the clone's first message.
    pub(crate) quiet: LogIndex,
    pub(crate) ordered: LogIndex,
}

/// A log of two terminals, one of them cloned and restricted; in three segments, closed.
pub(crate) fn fleet(dir: &std::path::Path) -> Fleet {
    let mut author = Author::begin(dir);
    found(&mut author);
    let mut honest = running(&mut author, 1);
    let mut cloned = running(&mut author, 2);
    author.restart();
    for _ in 0..5 {
        let rows = [honest.next_row(&author), cloned.next_row(&author)];
        let _ = author.commit(&[], &rows);
    }
    author.be_overruled();
    let quiet = author.index();
    author.now += 86_400_000;
    let ordered = be_cloned(&mut cloned, &mut author);
    author.restart();
    obey(&cloned, &mut author, ordered);
    assert!(honest.resume(&mut author));
    honest.beat_as_event(&mut author);
    author.stop();
    Fleet { author, honest, cloned, quiet, ordered }
}
