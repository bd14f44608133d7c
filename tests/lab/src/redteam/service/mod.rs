//! Attacks on a service behind an authorizer, among 1,000 legitimate players. Everything runs in virtual time,
//! with default settings and the shipped rules.
//!
//! ```text
//!   world.rs        real agents, ingress and projector (`ops_simulation::DrivenFleet`), and the authorizer's decision core
//!   player.rs       opens and renews sessions, and sends requests
//!   people.rs       an operator who releases held steps, and an owner who types the activation code
//!   legitimate.rs   the legitimate players
//!   flood.rs, sharing.rs, simulator.rs, forgery.rs, clones.rs, below.rs   the attacks
//!   report.rs       the results
//! ```

mod below;
mod clones;
mod flood;
mod forgery;
mod legitimate;
mod people;
mod player;
mod report;
mod sharing;
mod simulator;
mod world;

pub use report::{AttackOutcome, LogGrowth, ServiceReport, TrafficOutcome};

use anyhow::Result;
use clones::{Cloning, Tactic};
use events::vocabulary::shared::FlagKind;
use legitimate::Legitimate;
use projector::view::FlagSubject;
use serde::Serialize;
use sharing::{Method, Sharing};
use simulator::{Owners, Simulator};
use std::collections::BTreeSet;
use world::{Layout, MINUTE, World};

/// The second in which all attacks begin. The legitimate players are playing by then.
const START: u32 = MINUTE;
/// The shortest run. It is long enough for a hotel that lost NATS to be flagged, and for log growth to reflect more than
/// the one-time cost of learning service addresses.
const SECONDS_MIN: u32 = 15 * MINUTE;
/// An attacker is stopped if it keeps trying for this long without being served. It is twice a player's longest backoff.
const QUIET_SECONDS: u32 = 2 * MINUTE;

/// The behavior of one attacker.
trait Script {
    /// Acts for one second of an earlier evening, on which only settled households exist.
    fn step_earlier(&mut self, _world: &mut World, _day: u32, _second: u32) {}
    /// Acts for one second. Returns false when the attack is over.
    fn step(&mut self, world: &mut World, legitimate: &Legitimate) -> bool;
    /// The subjects that may be flagged because of this attack.
    fn suspects(&self, world: &World) -> Vec<FlagSubject>;
    /// Called in the second in which the attack ends.
    fn judge(&self, world: &World, outcome: &mut AttackOutcome);
}

/// One case of `muster-lab redteam service`.
#[derive(Serialize)]
pub struct ServiceCase {
    pub name: &'static str,
    pub does: &'static str,
    /// The flags that it must raise.
    pub raises: &'static [FlagKind],
    /// The rules whose thresholds this case stays just below.
    pub below: &'static [&'static str],
    /// `None` if the case only lets the legitimate traffic run to completion.
    #[serde(skip)]
    script: Option<NewScript>,
}

type NewScript = fn(&mut Layout) -> Box<dyn Script>;

const fn attack(
    name: &'static str,
    raises: &'static [FlagKind],
    does: &'static str,
    new: NewScript,
) -> ServiceCase {
    ServiceCase { name, does, raises, below: &[], script: Some(new) }
}

const SHARED: &[FlagKind] = &[FlagKind::ImpossibleTravel];
const CLONE: &[FlagKind] = &[FlagKind::Clone];

/// All cases.
pub static CASES: [ServiceCase; 17] = [
    attack(
        "service-flood",
        &[FlagKind::Flood],
        "50 genuine terminals send 200 requests a second each",
        |layout| Box::new(flood::Flood::new(layout)),
    ),
    attack(
        "service-flood-30",
        &[FlagKind::Flood],
        "30 genuine terminals send 40 requests a second each, until all are flagged",
        |layout| Box::new(flood::ShortFlood::new(layout)),
    ),
    attack("service-copies-5", SHARED, "offline copies of one identity serve 5 players", |layout| {
        Box::new(Sharing::new(layout, Method::Copies, 5))
    }),
    attack("service-copies-200", SHARED, "offline copies of one identity serve 200 players", |layout| {
        Box::new(Sharing::new(layout, Method::Copies, 200))
    }),
    attack("service-relay-5", SHARED, "one terminal relays proofs for 5 players", |layout| {
        Box::new(Sharing::new(layout, Method::Relay, 5))
    }),
    attack("service-relay-200", SHARED, "one terminal relays proofs for 200 players", |layout| {
        Box::new(Sharing::new(layout, Method::Relay, 200))
    }),
    attack("service-token-5", SHARED, "5 players use the access tokens of one terminal", |layout| {
        Box::new(Sharing::new(layout, Method::Token, 5))
    }),
    attack("service-token-200", SHARED, "200 players use the access tokens of one terminal", |layout| {
        Box::new(Sharing::new(layout, Method::Token, 200))
    }),
    attack(
        "service-simulator-owners-on",
        &[FlagKind::Simulator],
        "one machine simulates 100 copied identities whose owners are online",
        |layout| Box::new(Simulator::new(layout, Owners::On)),
    ),
    attack(
        "service-simulator-owners-off",
        &[FlagKind::Simulator],
        "one machine simulates 100 copied identities whose owners are switched off",
        |layout| Box::new(Simulator::new(layout, Owners::Off)),
    ),
    attack(
        "service-simulator-owners-leave",
        &[FlagKind::Simulator],
        "one machine simulates 100 copied identities whose owners switch off a minute later",
        |layout| Box::new(Simulator::new(layout, Owners::Leave)),
    ),
    attack("service-forgery", &[], "2,000 requests a second with forged or no credentials", |_| {
        Box::<forgery::Forgery>::default()
    }),
    attack(
        "service-clone-resets",
        CLONE,
        "a full copy resets, restarts and enters the code, to interrupt an owner at home",
        |layout| Box::new(Cloning::new(layout, Tactic::Reset)),
    ),
    attack(
        "service-clone-moves",
        CLONE,
        "full copies move through 8 networks on 3 days, to displace or create a home",
        |layout| Box::new(Cloning::new(layout, Tactic::Move)),
    ),
    attack(
        "service-clone-borrows",
        CLONE,
        "a full copy uses the owner's last login and license token, to appear at home",
        |layout| Box::new(Cloning::new(layout, Tactic::Borrow)),
    ),
    ServiceCase {
        below: &below::RULES,
        ..attack(
            "service-below-thresholds",
            &[],
            "attackers stop just below each service rule's threshold",
            |layout| Box::new(below::BelowThresholds::new(layout)),
        )
    },
    ServiceCase {
        name: "service-legitimate",
        does: "the legitimate players keep playing until both regional outages are over",
        raises: &[],
        below: &[],
        script: None,
    },
];

/// Runs the cases concurrently in one world. `progress` receives the elapsed virtual minutes.
pub fn run(cases: &[&ServiceCase], mut progress: impl FnMut(u32)) -> Result<ServiceReport> {
    let mut layout = Layout::default();
    let mut legitimate = Legitimate::new(&mut layout);
    let mut attacks: Vec<_> =
        cases.iter().filter_map(|case| Some((case.name, case.script?(&mut layout), None))).collect();
    let at_least = if attacks.len() < cases.len() { legitimate::SECONDS } else { SECONDS_MIN };
    let mut world = World::new(&layout, |world, day, second| {
        attacks.iter_mut().for_each(|(_, script, _)| script.step_earlier(world, day, second));
    })?;
    let mut after_attacks = None;
    while world.second < at_least || attacks.iter().any(|(.., outcome)| outcome.is_none()) {
        world.pass_second();
        // Attackers go first, so that they take whatever they can from the others.
        for (name, script, outcome) in &mut attacks {
            if world.second >= START && outcome.is_none() && !script.step(&mut world, &legitimate) {
                script.judge(&world, outcome.insert(AttackOutcome { name, ..AttackOutcome::default() }));
            }
        }
        legitimate.step(&mut world);
        if after_attacks.is_none()
            && world.second >= START
            && attacks.iter().all(|(.., outcome)| outcome.is_some())
        {
            after_attacks = Some(log_growth(&world, &legitimate)?.anomaly_percent);
        }
        if world.second.is_multiple_of(MINUTE) {
            progress(world.second / MINUTE);
        }
    }
    let suspects: BTreeSet<_> = attacks.iter().flat_map(|(_, script, _)| script.suspects(&world)).collect();
    let false_positives = world.flags().into_iter().filter(|flag| !suspects.contains(&flag.subject));
    let mut log = log_growth(&world, &legitimate)?;
    log.anomaly_percent = after_attacks.unwrap_or_default().max(log.anomaly_percent);
    let report = ServiceReport {
        ok: false,
        virtual_seconds: world.second,
        attacks: attacks.into_iter().filter_map(|(.., outcome)| outcome).collect(),
        legitimate: legitimate.outcomes(&world),
        false_positives: false_positives.map(|flag| format!("{} on {}", flag.rule, flag.subject)).collect(),
        log,
        failures: Vec::from_iter(world.refusal),
    };
    Ok(report.judged())
}

#[allow(clippy::cast_precision_loss, reason = "the log has far fewer than 2^52 bytes")]
fn log_growth(world: &World, legitimate: &Legitimate) -> Result<LogGrowth> {
    const PEAK_SECONDS: u32 = 10 * MINUTE;
    let devices: BTreeSet<_> = legitimate.terminals().map(|terminal| world.fleet.device(terminal)).collect();
    let total = |sizes: &[(u32, u64)]| sizes.iter().map(|(_, bytes)| bytes).sum::<u64>();
    let sizes = world.report_sizes(true, |_| true)?;
    let report_bytes = total(&sizes);
    let ordinary_bytes = total(&world.report_sizes(true, |device| devices.contains(device))?);
    let anomaly_bytes = total(&world.report_sizes(false, |device| devices.contains(device))?);
    let from = |at: usize| {
        total(&sizes[at..sizes.partition_point(|(second, _)| *second < sizes[at].0 + PEAK_SECONDS)])
    };
    let other_bytes = world.logged_bytes() - report_bytes;
    Ok(LogGrowth {
        other_bytes,
        ordinary_bytes,
        ordinary_percent: 100.0 * ordinary_bytes as f64 / other_bytes as f64,
        anomaly_percent: 100.0 * anomaly_bytes as f64 / other_bytes as f64,
        report_bytes,
        peak_bytes_an_hour: (0..sizes.len()).map(from).max().unwrap_or(0)
            * u64::from(60 * MINUTE / PEAK_SECONDS),
    })
}
