//! Rolls out good and bad images with the default thresholds, to terminals of three lots that are switched off at night.
//! The third lot is registered after the image was built.
//!
//! The defects are those that users of other updaters report: an image that does not boot (mender#97), a fallback at a later
//! restart (rauc#643, rauc-hawkbit-updater#161, hawkbit#446), a network that fails after the start (lede-project#107), and
//! a component that reads differently (openwrt#17384).

use super::customer::{DAY, MINUTE};
use super::laws::{self, Law};
use super::outcome::{Outcome, Stop};
use events::batch::{Batch, BatchId, HeartbeatRow, stamped};
use events::identity::key::SigningKey;
use events::ids::{ClusterId, CodeBatchId, Generation, LotId, RolloutId, Slot, StationId};
use events::time::Timestamp;
use events::vocabulary::heartbeat::condition::{KNOWS_PLANS, RESTRICTED};
use events::vocabulary::license::Plan;
use events::vocabulary::update::{RolloutPhase, RolloutRules};
use events::vocabulary::*;
use ops_simulation::Chance;
use projector::view::RolloutView;
use projector::{Outcomes, Projector, SNAPSHOT_VERSION};
use protocol::update::{Offer, UpdateFailure, UpdateScope};
use strum::{EnumIter, IntoEnumIterator as _};
use testkit::factory;
use testkit::terminal::{Log, Terminal};

const INTERVAL: u64 = 10 * MINUTE;
const HOUR: u64 = 60 * MINUTE;
const ROLLOUT: RolloutId = RolloutId::from_bytes([1; 16]);
const OLD: u32 = 1;
const NEW: u32 = 2;

#[derive(Clone, Copy, Debug, PartialEq, EnumIter)]
enum Defect {
    InstallFails,
    DoesNotBoot,
    // The others appear after a delay.
    FallsBack,
    LosesNetwork,
    RestartsInALoop,
    FailsBootCheck,
    LosesIdentity,
}

struct Cluster {
    state: Projector,
    now: u64,
}

impl Log for Cluster {
    fn state(&self) -> &Projector {
        &self.state
    }

    fn append(&mut self, events: &[Event], rows: &[HeartbeatRow]) -> Outcomes {
        let index = self.state.applied() + 1;
        let mut batch = Batch::new(BatchId { node: 1, boot: 1, counter: index });
        events.iter().for_each(|event| batch.push(event).unwrap());
        rows.iter().for_each(|row| batch.heartbeats.push(*row));
        let entry = stamped(Timestamp::from_millis(self.now), &batch.encode().unwrap());
        self.state.apply(index, &entry).unwrap().outcomes
    }
}

struct Unit {
    terminal: Terminal,
    /// The hour of the day at which it is switched off for eight hours, if any.
    bedtime: Option<u64>,
    is_on: bool,
    image_has_its_lot: bool,
    keeps_lot_file: bool,
    has_taken_offer: bool,
    is_dark: bool,
}

struct Fleet {
    cluster: Cluster,
    units: Vec<Unit>,
    chance: Chance,
    defect: Option<Defect>,
    /// How long after the first installation the defect appears.
    delay: u64,
    first_installation: Option<u64>,
    /// The image's agent keeps its lot file, and looks for it there.
    image_keeps_lot_file: bool,
}

impl Fleet {
    fn new(seed: u64, level: u16, defect: Option<Defect>) -> Self {
        let mut chance = Chance::new(seed);
        let mut cluster = Cluster { state: Projector::new(), now: 1_800_000_000_000 + chance.below(DAY) };
        let plan = Plan { name: "tv".into(), entitlements: vec![], term_seconds: 0, lease_seconds: 259_200 };
        let events = [
            ClusterCreated {
                cluster: ClusterId::from_bytes([1; 16]),
                generation: Generation(1),
                heartbeat_millis: INTERVAL as u32,
            }
            .into(),
            LevelRaised { level }.into(),
            CodesIssued {
                batch: CodeBatchId::from_bytes([1; 8]),
                plan,
                reseller: "shop".into(),
                codes: (0..200).map(factory::code).collect(),
            }
            .into(),
        ];
        cluster.append(&events, &[]);
        let delay = chance.spread(MINUTE, DAY - INTERVAL);
        let image_keeps_lot_file = chance.happens(700);
        Fleet {
            cluster,
            units: Vec::new(),
            chance,
            defect,
            delay,
            first_installation: None,
            image_keeps_lot_file,
        }
    }

    fn sell_lot(&mut self, number: u8, image_has_its_lot: bool) {
        let (lot, station) = (LotId::from_bytes([number; 4]), StationId::from_bytes([number; 4]));
        let certified = StationCertified { lot, ..factory::station(station, 100) };
        self.cluster.append(&[factory::lot(lot).into(), certified.into()], &[]);
        for _ in 0..self.chance.spread(3, 50) {
            let unit = self.units.len() as u32;
            self.cluster.append(&[DeviceProvisioned { lot, station, ..factory::device(unit) }.into()], &[]);
            let mut terminal = Terminal::new(factory::device_id(unit), Slot(unit), unit);
            terminal.activate(&mut self.cluster, factory::code(unit));
            let bedtime = self.chance.happens(700).then(|| self.chance.below(24));
            let keeps_lot_file = self.chance.happens(500);
            self.units.push(Unit {
                terminal,
                bedtime,
                is_on: false,
                image_has_its_lot,
                keeps_lot_file,
                has_taken_offer: false,
                is_dark: false,
            });
        }
    }

    fn start_rollout(&mut self) {
        let offer = Offer {
            rollout: ROLLOUT,
            scope: UpdateScope::Sku(factory::lot(factory::LOT).sku),
            firmware: NEW,
            floor: 0,
            not_after: Timestamp::from_millis(self.cluster.now + 90 * DAY),
            size: 5,
            digest: self.chance.bytes(),
            kind: "rauc".into(),
            urls: vec!["https://updates.example/image".into()],
        };
        let offer = offer.sign(&SigningKey::from_bytes(&[1; 48]).unwrap()).unwrap().encode();
        let phases = [(10, 86_400), (100, 86_400), (500, 86_400), (1_000, 0)];
        let phases = phases.map(|(permille, seconds)| RolloutPhase { permille, seconds }).into();
        let rules = RolloutRules {
            phases,
            success_permille: 800,
            failure_permille: 50,
            sample_min: 20,
            per_minute_max: 1_000,
        };
        let planned = UpdatePlanned {
            offer,
            rules,
            plan: Default::default(),
            by: "model".into(),
            reason: "model".into(),
        };
        self.cluster.append(&[planned.into()], &[]);
    }

    fn view(&self) -> RolloutView {
        self.cluster.state.rollout(&ROLLOUT).unwrap()
    }

    /// One heartbeat interval.
    fn pass(&mut self) -> Outcome {
        self.cluster.now += INTERVAL;
        let now = self.cluster.now;
        let shows = self.first_installation.is_some_and(|first| now >= first + self.delay);
        for unit in &mut self.units {
            let is_on = !unit.is_dark && unit.bedtime.is_none_or(|hour| (now / HOUR + 24 - hour) % 24 >= 8);
            let mut restarts = !std::mem::replace(&mut unit.is_on, is_on);
            let mut condition = KNOWS_PLANS;
            match self.defect.filter(|_| is_on && shows && unit.terminal.firmware == NEW) {
                Some(Defect::FallsBack) => (unit.terminal.firmware, restarts) = (OLD, true),
                Some(Defect::LosesNetwork) => unit.is_dark = true,
                Some(Defect::RestartsInALoop) => restarts = true,
                Some(Defect::FailsBootCheck) => condition |= RESTRICTED,
                Some(Defect::LosesIdentity) => unit.lose_identity(&mut self.cluster),
                Some(Defect::InstallFails | Defect::DoesNotBoot) | None => {}
            }
            if !is_on || unit.is_dark {
                continue;
            }
            if unit.beat(&mut self.cluster, restarts, condition)
                && !std::mem::replace(&mut unit.has_taken_offer, true)
            {
                laws::no_image_takes_an_identity(unit.suits(self.image_keeps_lot_file))?;
                unit.keeps_lot_file = self.image_keeps_lot_file;
                self.first_installation.get_or_insert(now);
                unit.install(&mut self.cluster, self.defect);
            }
        }
        Ok(())
    }
}

impl Unit {
    fn suits(&self, image_keeps_lot_file: bool) -> bool {
        self.image_has_its_lot || self.keeps_lot_file && image_keeps_lot_file
    }

    /// Returns whether the verdict offers the update.
    fn beat(&mut self, cluster: &mut Cluster, restarts: bool, condition: u8) -> bool {
        let terminal = &mut self.terminal;
        if restarts {
            (terminal.boot, terminal.boot_count) = (terminal.random(), terminal.boot_count + 1);
            let seen =
                LotFileSeen { device: terminal.id, boot: terminal.boot_id(), is_kept: self.keeps_lot_file };
            let events = [seen.into(), terminal.resumption(cluster).into()];
            let projector::Outcome::Resumed(grant) = cluster.append(&events, &[]).events.remove(1) else {
                panic!("not resumed")
            };
            terminal.enter(&grant);
            let mut event = terminal.next_event(cluster);
            event.body.condition = condition;
            cluster.append(&[event.into()], &[]);
        }
        let row = HeartbeatRow { condition, ..terminal.next_row(cluster) };
        cluster.append(&[], &[row]).heartbeats.get(0).unwrap().directive.is_some()
    }

    fn install(&mut self, cluster: &mut Cluster, defect: Option<Defect>) {
        match defect {
            Some(Defect::InstallFails) => {
                let (device, result) = (self.terminal.id, UpdateFailure::HookFailed as u8);
                cluster.append(
                    &[UpdateReported { device, rollout: ROLLOUT, attempt: 1, result, words: String::new() }
                        .into()],
                    &[],
                );
            }
            Some(Defect::DoesNotBoot) => self.is_dark = true,
            _ => {
                self.terminal.firmware = NEW;
                self.beat(cluster, true, KNOWS_PLANS);
            }
        }
    }

    fn lose_identity(&mut self, cluster: &mut Cluster) {
        self.is_dark = true;
        let report = TamperReported {
            lot: factory::LOT,
            record: factory::record_digest(self.terminal.slot.0),
            reason: rejection::TamperReason::RecordInvalid,
            mismatched: 0,
            source: self.terminal.source.clone(),
        };
        cluster.append(&[report.into()], &[]);
    }
}

fn run(seed: u64, level: u16, defect: Option<Defect>, sells_later_lot: bool) -> Outcome {
    let mut fleet = Fleet::new(seed, level, defect);
    (1..=2).for_each(|lot| fleet.sell_lot(lot, true));
    fleet.start_rollout();
    let sale = fleet.chance.below(2 * DAY / INTERVAL);
    for round in 0..if defect.is_some() { 4 } else { 7 } * DAY / INTERVAL {
        if sells_later_lot && round == sale {
            fleet.sell_lot(3, false);
        }
        fleet.pass()?;
    }
    projector::invariants::check(&fleet.cluster.state).unwrap();
    let view = fleet.view();
    let evidence = || format!("seed {seed}, {defect:?} after {} minutes: {view:?}", fleet.delay / MINUTE);
    let mut suited = fleet.units.iter().filter(|it| it.suits(fleet.image_keeps_lot_file));
    match defect {
        Some(_) => laws::a_bad_image_stays_in_the_first_phase(view.phase, evidence),
        None => Law::UpdatesAreSafe.check(suited.all(|it| it.terminal.firmware == NEW), evidence),
    }
}

/// Each defect in turn, and then a good image.
pub fn try_seed(seed: u64) -> Result<(), String> {
    let defect = Defect::iter().nth(seed as usize % (Defect::iter().count() + 1));
    run(seed, SNAPSHOT_VERSION, defect, true).map_err(|stop| format!("{stop:?}"))
}

#[test]
fn bad_images_stop_at_their_canaries_and_good_ones_complete() {
    (0..32).for_each(|seed| try_seed(seed).unwrap());
}

#[test]
fn level_14_breaks_these_laws() {
    let is_broken = |defect, sells_later_lot| {
        (0..3).any(|seed| matches!(run(seed, 14, defect, sells_later_lot), Err(Stop::Broken(..))))
    };
    assert!(Defect::iter().skip(2).all(|defect| is_broken(Some(defect), false)));
    assert!(is_broken(None, true));
}
