//! Runs sequences of steps, and shrinks those that fail.

use super::action::{Action, Step, draw};
use super::client::Role;
use super::laws::Law;
use super::office::Model;
use super::outcome::Stop;
use super::simulated::{Rig, Simulated};
use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::{Duration, Instant};

const STEPS: usize = 30;
const SHRINK_FOR: Duration = Duration::from_secs(20);

pub struct Search {
    pub rig: Rig,
}

pub struct Failure {
    pub law: Law,
    evidence: String,
    steps: Vec<Step>,
    trace: Vec<String>,
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Failure { law, evidence, steps, trace } = self;
        // This is the notation of known.rs.
        let steps = match steps.iter().all(|step| (step.0, step.1) == (0, Role::Usual)) {
            true => format!("{:?}", Vec::from_iter(steps.iter().map(|step| step.2))),
            false => format!("{steps:?}"),
        };
        write!(f, "{law:?} is broken by {steps}\n{evidence}\n  {}", trace.join("\n  "))
    }
}

impl Search {
    pub fn new() -> Self {
        Search { rig: Rig::new() }
    }

    pub fn try_seed(&mut self, seed: u64) -> Result<(), String> {
        self.run(&draw(seed, STEPS)).map_err(|failure| {
            format!(
                "seed {seed}: {}\nTo repeat: MUSTER_MODEL_SEED={seed} ./ops/test model 0",
                self.shrink(failure)
            )
        })
    }

    pub fn run(&mut self, steps: &[Step]) -> Result<(), Failure> {
        let level = match steps.first() {
            Some(Step(_, _, Action::StartAtLevel(level))) => *level,
            _ => projector::SNAPSHOT_VERSION,
        };
        let mut world = Model::new(Simulated::new(&mut self.rig, level), level);
        world.defines_plans = steps.iter().take(2).all(|step| step.2 != Action::StartWithoutCatalog);

        let mut taken = Vec::new();
        let outcome =
            catch_unwind(AssertUnwindSafe(|| world.run(steps.iter().inspect(|step| taken.push(**step)))));
        let Simulated { rig, fleet, .. } = world.cluster;
        rig.seen.extend(fleet.accepted_kinds().map(str::to_owned));
        let (law, evidence) = match outcome {
            Ok(Ok(()) | Err(Stop::Known)) => return Ok(()),
            Ok(Err(Stop::Broken(law, evidence))) => (law, evidence),
            Ok(Err(stop)) => unreachable!("{stop:?} ends only a step"),
            Err(panic) => (Law::NoError, panic.downcast_ref::<String>().cloned().unwrap_or_default()),
        };
        Err(Failure { law, evidence, steps: taken, trace: world.trace })
    }

    /// Removes customers, then ever shorter parts, then unusual callers, as long as the same law breaks.
    fn shrink(&mut self, mut failure: Failure) -> Failure {
        let deadline = Instant::now() + SHRINK_FOR;
        let tally = self.rig.tally.clone();
        let mut simplify = |failure: &mut Failure, edit: &dyn Fn(&mut Vec<Step>)| {
            let mut steps = failure.steps.clone();
            edit(&mut steps);
            if steps != failure.steps
                && Instant::now() < deadline
                && let Err(simpler) = self.run(&steps)
                && simpler.law == failure.law
            {
                *failure = simpler;
            }
        };
        simplify(&mut failure, &|steps| {
            steps.retain(|step| !matches!(step.2, Action::Import(_) | Action::Flood { .. }))
        });
        simplify(&mut failure, &|steps| steps.retain(|step| step.2 != Action::Watch));
        for customer in 0..super::action::REGULARS {
            simplify(&mut failure, &|steps| steps.retain(|step| step.0 != customer));
        }
        for length in [16, 4, 1] {
            for start in (0..failure.steps.len()).step_by(length).rev() {
                simplify(&mut failure, &|steps| {
                    drop(steps.drain(start.min(steps.len())..steps.len().min(start + length)))
                });
            }
        }
        simplify(&mut failure, &|steps| steps.iter_mut().for_each(|step| step.1 = Role::Usual));
        simplify(&mut failure, &|steps| steps.iter_mut().for_each(|step| step.0 = 0));
        self.rig.tally = tally;
        failure
    }
}
