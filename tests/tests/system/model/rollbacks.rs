//! Random revocations, erasures and reversals meet random rollbacks. A rollback may also lose the subject itself, which is
//! created again later. The books know only which requests succeeded, and which of them the operator selected.

use super::laws::{self, Law};
use super::outcome::{Outcome, Stop};
use events::batch::{Batch, BatchId, stamped};
use events::identity::hardware_key::HardwareKey;
use events::identity::key::SigningKey;
use events::ids::{
    ClusterId, CodeBatchId, CodeDigest, DeviceId, Generation, LicenseId, LogIndex, RolloutId, StationId,
};
use events::time::Timestamp;
use events::vocabulary::naming::UnitLabel;
use events::vocabulary::operation::Cause;
use events::vocabulary::retention::{ReferenceKey, RetentionChange};
use events::vocabulary::shared::{Legitimacy, OperationKind};
use events::vocabulary::update::{RolloutPhase, RolloutRules};
use events::vocabulary::*;
use nodes_storage::backup::{UndoneScan, next_repeat};
use ops_simulation::Chance;
use projector::view::{RolloutEnding, RolloutStatus, ServiceReason};
use projector::{Outcome as Response, Projector, SNAPSHOT_VERSION};
use protocol::update::{Offer, UpdateScope};
use std::collections::BTreeSet;
use std::sync::LazyLock;
use testkit::factory;

const START: u64 = 1_800_000_000_000;
const NEVER: Timestamp = Timestamp::from_millis(2 * START);
const ROLLOUT: RolloutId = RolloutId::from_bytes([1; 16]);
const STATION: StationId = StationId::from_bytes([9; 4]);
/// The unit that [`STATION`] provisions before it is revoked.
const STATION_UNIT: u32 = 9;
const CODE: CodeDigest = CodeDigest::from_bytes([5; 16]);

/// Something that is in force or not. A number is a unit.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Measure {
    Revoked(u32),
    Stolen(u32),
    Retired(u32),
    Erased(u32),
    Bound(u32),
    TokenRevoked,
    LoginRevoked,
    StationRevoked,
    RolloutAborted,
    Hold,
    CodeVoid,
}
use Measure::*;

#[rustfmt::skip]
const MEASURES: [Measure; 14] = [
    Revoked(0), Erased(0), Revoked(1), Stolen(2), Erased(2), Stolen(3), Retired(4), Bound(5),
    TokenRevoked, LoginRevoked, Measure::StationRevoked, RolloutAborted, Hold, CodeVoid,
];

static OFFER: LazyLock<Vec<u8>> = LazyLock::new(|| {
    let offer = Offer {
        rollout: ROLLOUT,
        scope: UpdateScope::Sku(factory::lot(factory::LOT).sku),
        firmware: 2,
        floor: 0,
        not_after: NEVER,
        size: 5,
        digest: [1; _],
        kind: "rauc".into(),
        urls: vec!["https://updates.example/image".into()],
    };
    offer.sign(&SigningKey::from_bytes(&[1; 48]).unwrap()).unwrap().encode()
});

impl Measure {
    fn device(self) -> Option<DeviceId> {
        match self {
            Revoked(unit) | Stolen(unit) | Retired(unit) | Erased(unit) | Bound(unit) => {
                Some(factory::device_id(unit))
            }
            _ => None,
        }
    }

    /// What the operator passes to `--repeat`.
    fn id(self) -> String {
        match self {
            TokenRevoked => "tok_1".into(),
            LoginRevoked => "kim".into(),
            Hold => "court".into(),
            CodeVoid => LicenseId::from_bytes(*CODE.as_bytes()).to_string(),
            Measure::StationRevoked => STATION.to_string(),
            RolloutAborted => ROLLOUT.to_string(),
            _ => self.device().unwrap().to_string(),
        }
    }

    /// The writes that create its subject.
    fn creation(self) -> Vec<Vec<Event>> {
        let text = || "model".to_owned();
        match self {
            Revoked(unit) | Stolen(unit) | Retired(unit) | Erased(unit) | Bound(unit) => {
                let labels =
                    vec![UnitLabel { device: factory::device_id(unit), label: format!("label-{unit}") }];
                vec![vec![factory::device(unit).into(), UnitsLabelled { labels, by: text() }.into()]]
            }
            TokenRevoked => {
                let token = ApiTokenCreated {
                    token_id: self.id(),
                    sha256: [1; 32],
                    name: "shop".into(),
                    roles: vec!["shop".into()],
                    is_person: false,
                    expires: NEVER,
                    creator: text(),
                    creator_is_person: false,
                    issued_by: text(),
                    by: text(),
                    reason: text(),
                };
                vec![vec![token.into()]]
            }
            Measure::StationRevoked => vec![
                vec![factory::station(STATION, 10).into()],
                vec![DeviceProvisioned { station: STATION, ..factory::device(STATION_UNIT) }.into()],
            ],
            RolloutAborted => {
                let phases = vec![RolloutPhase { permille: 1_000, seconds: 86_400 }];
                let rules = RolloutRules {
                    phases,
                    success_permille: 800,
                    failure_permille: 50,
                    sample_min: 20,
                    per_minute_max: 9,
                };
                vec![vec![UpdateCreated { offer: OFFER.clone(), rules, by: text(), reason: text() }.into()]]
            }
            CodeVoid => {
                let plan = license::Plan {
                    name: text(),
                    entitlements: Vec::new(),
                    term_seconds: 9,
                    lease_seconds: 259_200,
                };
                let batch = CodeBatchId::from_bytes([1; 8]);
                vec![vec![CodesIssued { batch, plan, reseller: text(), codes: vec![CODE] }.into()]]
            }
            LoginRevoked | Hold => Vec::new(),
        }
    }

    /// `None` if it cannot be reversed.
    fn request(self, is_in_force: bool, reason: String) -> Option<Event> {
        let (by, name, device) = ("ada".to_owned(), self.id(), self.device());
        Some(match (self, is_in_force) {
            (Revoked(_), _) => {
                let kind = if is_in_force { OperationKind::Revoke } else { OperationKind::Reinstate };
                let cause = Cause::Operator { name: by, reason };
                OperationOrdered { kind, device: device?, cause, expires: Timestamp::ZERO }.into()
            }
            (Stolen(_), true) => DeviceMarkedStolen { device: device?, by, reason }.into(),
            (Stolen(_), false) => StolenMarkLifted { device: device?, by, reason }.into(),
            (Retired(_), true) => DeviceRetired { device: device?, detach_license: false, by, reason }.into(),
            (Erased(_), true) => CustomerErased {
                licenses: Vec::new(),
                devices: vec![device?],
                key: ReferenceKey([1; 32]),
                by,
            }
            .into(),
            (Bound(_), true) => {
                HardwareKeyReplaced { device: device?, key: hardware_key(), by, reason }.into()
            }
            (Bound(_), false) => HardwareKeyUnbound { device: device?, by, reason }.into(),
            (TokenRevoked, true) => {
                ApiTokenRevoked { token_id: name, name: "shop".into(), by, reason }.into()
            }
            (LoginRevoked, true) => events::vocabulary::LoginRevoked { name, by, reason }.into(),
            (LoginRevoked, false) => LoginRestored { name, by, reason }.into(),
            (Measure::StationRevoked, true) => {
                events::vocabulary::StationRevoked { station: STATION, reason }.into()
            }
            (CodeVoid, true) => CodeVoided { code: CODE, reason }.into(),
            (CodeVoid, false) => CodeRestored { code: CODE, by, reason }.into(),
            (RolloutAborted, true) => UpdateAborted { rollout: ROLLOUT, by, reason }.into(),
            (Hold, true) => RetentionChanged { change: RetentionChange::Hold { name }, by, reason }.into(),
            (Hold, false) => {
                RetentionChanged { change: RetentionChange::Release { name }, by, reason }.into()
            }
            _ => return None,
        })
    }

    /// What the cluster shows, or `None` if it does not know the subject.
    fn is_shown(self, state: &Projector) -> Option<bool> {
        let device = || state.device(state.slot_of(&self.device()?)?);
        Some(match self {
            Revoked(_) => device()?.legitimacy() == Legitimacy::Revoked,
            Stolen(_) => device()?.service().reason == Some(ServiceReason::Stolen),
            Retired(_) => device()?.legitimacy() == Legitimacy::Retired,
            Erased(_) => device()?.label().is_none_or(str::is_empty),
            Bound(_) => state.key_bound_to(&device()?.id()) == Some(hardware_key()),
            TokenRevoked => state.api_tokens().get(&self.id())?.revoked.is_some(),
            LoginRevoked => state.login(&self.id()).is_some_and(|login| login.is_revoked),
            Measure::StationRevoked => state.stations().find(|it| it.station == STATION)?.revoked,
            RolloutAborted => {
                state.rollout(&ROLLOUT)?.standing == RolloutStatus::Ended(RolloutEnding::Aborted)
            }
            CodeVoid => state.code_batch_of(&CODE)?.void > 0,
            Hold => state.retention().holds.contains_key(&self.id()),
        })
    }
}

/// The generator of P-256.
fn hardware_key() -> HardwareKey {
    let x = "6b17d1f2e12c4247f8bce6e563a440f277037d812deb33a0f4a13945d898c296";
    let y = "4fe342e2fe1a7f9b8ee7eb4a7c0f9e162bce33576b315ececbb6406837bf51f5";
    format!("04{x}{y}").parse().unwrap()
}

/// A request that succeeded.
#[derive(Clone, Debug)]
struct Booking {
    entry: LogIndex,
    measure: Measure,
    is_in_force: bool,
    reason: String,
}

struct World {
    chance: Chance,
    state: Projector,
    log: Vec<Vec<u8>>,
    backups: Vec<Projector>,
    books: Vec<Booking>,
    batches: u64,
}

impl World {
    fn append(&mut self, events: &[Event]) -> Vec<Response> {
        self.batches += 1;
        let mut batch = Batch::new(BatchId { node: 1, boot: 1, counter: self.batches });
        events.iter().for_each(|event| batch.push(event).unwrap());
        let entry = stamped(Timestamp::from_millis(START + self.batches), &batch.encode().unwrap());
        let applied = self.state.apply(self.state.applied() + 1, &entry).unwrap();
        self.log.push(entry);
        applied.outcomes.events
    }

    fn start_generation(&mut self) {
        let (cluster, generation) = (ClusterId::from_bytes([1; 16]), Generation(self.batches as u32 + 1));
        self.append(&[ClusterCreated { cluster, generation, heartbeat_millis: 60_000 }.into()]);
    }

    fn create(&mut self, measure: Measure) -> Outcome {
        if measure.is_shown(&self.state).is_none() {
            measure.creation().iter().for_each(|write| drop(self.append(write)));
        }
        let is_imported = self.state.slot_of(&factory::device_id(STATION_UNIT)).is_some();
        Law::PaidServiceStays.check(measure != Measure::StationRevoked || is_imported, || {
            "a terminal that was imported before its station's revocation is refused".to_owned()
        })
    }

    /// It is sent in every state, so the log also has requests that were rejected.
    fn request(&mut self, measure: Measure, is_in_force: bool) {
        let reason = format!("private-{}.", self.batches);
        let Some(event) = measure.request(is_in_force, reason.clone()) else { return };
        // The API looks for the customer first.
        if matches!(measure, Erased(_)) && measure.is_shown(&self.state).is_none() {
            return;
        }
        if matches!(self.append(&[event])[..], [Response::Accepted | Response::Ordered { .. }]) {
            self.books.push(Booking { entry: self.state.applied(), measure, is_in_force, reason });
        }
    }

    /// The reasons that were given for a device before an erasure at or after this entry.
    fn erased_reasons(&self, from: LogIndex) -> impl Iterator<Item = &Booking> {
        self.books.iter().enumerate().filter_map(move |(at, booking)| {
            let erases = |later: &Booking| {
                matches!(later.measure, Erased(_))
                    && later.entry >= from
                    && later.measure.device() == booking.measure.device()
            };
            self.books[at..].iter().any(erases).then_some(booking)
        })
    }

    fn roll_back(&mut self, repeats: bool) -> Outcome {
        self.backups.truncate(self.chance.index(self.backups.len()) + 1);
        let restored = self.backups.last().unwrap().clone();
        let point = restored.applied();
        let mut scan = UndoneScan::new(restored.clone());
        for (index, entry) in (point + 1..).zip(self.log.split_off(point as usize)) {
            scan.read(index, &entry).unwrap();
        }
        let mut listed = scan.finish();
        let text = format!("{listed:?}");
        Law::SoundHistory
            .check(self.erased_reasons(point + 1).all(|it| !text.contains(&it.reason)), || text.clone())?;

        // The books do not know how one rollback's repeats are divided into entries, so only the first excludes entries.
        let is_first = self.state.generation() == Generation(1);
        let share = [0, 200, 1_000][self.chance.index(3)];
        let entries =
            BTreeSet::from_iter((0..=self.state.applied()).filter(|_| is_first && self.chance.happens(200)));
        let ids =
            BTreeSet::from_iter(MEASURES.iter().filter(|_| self.chance.happens(share)).map(|it| it.id()));
        listed.retain(|it| repeats && !entries.contains(&it.origin.index) && !ids.contains(&it.id));
        self.books.retain(|it| {
            it.entry <= point || !entries.contains(&it.entry) && !ids.contains(&it.measure.id())
        });

        self.state = restored;
        self.start_generation();
        self.append(&[LevelRaised { level: SNAPSHOT_VERSION }.into()]);
        while let Some(batch) = next_repeat(&listed, &self.state, ReferenceKey([2; 32])) {
            self.append(&batch);
            let again = self.append(&batch);
            Law::ResponsesAreTrue
                .check(again.iter().all(|it| *it == Response::Duplicate), || format!("{again:?}"))?;
        }
        self.books.iter_mut().filter(|it| it.entry > point).for_each(|it| it.entry = self.state.applied());
        Ok(())
    }

    fn check(&self) -> Outcome {
        for measure in MEASURES {
            let Some(is_shown) = measure.is_shown(&self.state) else { continue };
            let requests = Vec::from_iter(self.books.iter().filter(|it| it.measure == measure));
            let last_request = requests.last().map(|it| it.is_in_force);
            laws::a_restore_keeps_revocations(last_request, is_shown, || {
                format!("{measure:?} after {requests:?}")
            })?;
        }
        Ok(())
    }
}

fn run(seed: u64, repeats: bool) -> Outcome {
    let (log, backups, books) = Default::default();
    let mut world =
        World { chance: Chance::new(seed), state: Projector::new(), log, backups, books, batches: 0 };
    world.start_generation();
    let level = SNAPSHOT_VERSION - world.chance.below(4) as u16;
    let station = factory::station(factory::STATION, 100);
    world.append(&[LevelRaised { level }.into(), factory::lot(factory::LOT).into(), station.into()]);
    world.backups.push(world.state.clone());
    for _ in 0..150 {
        let measure = MEASURES[world.chance.index(MEASURES.len())];
        match world.chance.below(40) {
            0 => world.roll_back(repeats)?,
            1..4 => world.backups.push(world.state.clone()),
            4..14 => world.create(measure)?,
            14..30 => world.request(measure, true),
            _ => world.request(measure, false),
        }
        world.check()?;
    }
    MEASURES.into_iter().try_for_each(|measure| world.create(measure))?;
    projector::invariants::check(&world.state).unwrap();
    let snapshot = world.state.to_snapshot();
    assert_eq!(Projector::from_snapshot(&snapshot).unwrap().digest(), world.state.digest());
    let text = String::from_utf8_lossy(&snapshot);
    let kept = world.erased_reasons(0).find(|it| text.contains(&it.reason));
    Law::RevocationsOutlastRestores
        .check(kept.is_none(), || format!("the state has the reason of {kept:?}"))?;
    world.check()
}

pub fn try_seed(seed: u64) -> Result<(), String> {
    run(seed, true).map_err(|stop| format!("rollbacks with seed {seed}: {stop:?}"))
}

#[test]
fn what_was_revoked_or_erased_stays_so_unless_the_operator_excludes_it() {
    (0..100).for_each(|seed| try_seed(seed).unwrap());
}

#[test]
fn an_erasure_whose_device_a_rollback_has_lost_conceals_its_earlier_reasons() {
    try_seed(846_594_038).unwrap();
}

#[test]
fn a_restore_that_repeats_nothing_breaks_the_law() {
    assert!(
        (0..10).any(|seed| matches!(run(seed, false), Err(Stop::Broken(Law::RevocationsOutlastRestores, _))))
    );
}
