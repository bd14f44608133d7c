//! The people who react to flags: an operator, and the owner of a terminal.

use super::world::{MINUTE, World};
use events::vocabulary::HeldStepAllowed;
use projector::view::FlagSubject;

/// How long a person takes to react.
const REACTION_SECONDS: u32 = MINUTE;

/// Releases the steps that the circuit breaker paused for one attack, as `muster approval approve` does.
#[derive(Default)]
pub(super) struct Operator {
    held_since: Option<u32>,
    pub released: usize,
}

impl Operator {
    pub fn step(&mut self, world: &mut World, subjects: &[FlagSubject]) {
        if !world.second.is_multiple_of(10) {
            return;
        }
        let mut held = world.fleet.projector().read(|fold| fold.held_steps());
        held.retain(|(_, step)| subjects.contains(&step.subject));
        if held.is_empty() || world.second < *self.held_since.get_or_insert(world.second) + REACTION_SECONDS {
            return;
        }
        (self.held_since, self.released) = (None, self.released + held.len());
        let allow =
            |flag| HeldStepAllowed { flag, policy: None, by: "operator".into(), reason: "an attack".into() };
        world.fleet.commit(&held.iter().map(|(_, step)| allow(step.flag).into()).collect::<Vec<_>>());
    }
}

/// Types the activation code whenever the screen asks for it.
#[derive(Default)]
pub(super) struct Owner {
    asked_since: Option<u32>,
    /// When the code was typed first.
    pub typed: Option<u32>,
}

impl Owner {
    pub fn step(&mut self, world: &mut World, terminal: usize) {
        if !world.fleet.asks_for_code(terminal) {
            self.asked_since = None;
        } else if world.second >= *self.asked_since.get_or_insert(world.second) + REACTION_SECONDS {
            world.fleet.type_code(terminal);
            self.asked_since = None;
            self.typed.get_or_insert(world.second);
        }
    }
}
