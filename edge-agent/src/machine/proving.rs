//! Responds to challenges, which are verdicts that ask for a proof. The response is either an immediate re-key, or an
//! activation once the customer enters the code.
//!
//! A challenge is not a directive: every verdict lists the missing proofs until there are none. If a response has no
//! effect, the agent repeats it with backoff.

use super::backoff::below;
use super::boot_check::BootCheck;
use super::core::{Core, World};
use super::effects::{AgentEvent, Standing};
use super::now::Now;
use events::vocabulary::shared::{Factor, Factors};

/// The pause before the second answer. Each further pause is twice as long, up to the maximum.
const REPEAT_MILLIS_FIRST: u64 = 60_000;
const REPEAT_MILLIS_MAX: u64 = 3_600_000;

/// The state of challenge responses in this boot.
#[derive(Default)]
pub(super) struct Proving {
    answers: u32,
    /// The earliest time of the next answer, in monotonic milliseconds.
    due: u64,
    /// The shell must read the hardware again first.
    pub wants_hardware: bool,
    /// The current re-key answers a challenge.
    pub is_under_way: bool,
}

impl Core {
    /// Updates whether the screen asks for the code, and whether a code may be redeemed.
    pub fn learn_code_asked(&mut self, asks: Factors) {
        let asked = asks.has(Factor::Code);
        if self.saved.code_asked != asked {
            self.saved.code_asked = asked;
            self.must_persist();
            if asked {
                self.events.push_back(AgentEvent::CodeAsked);
            }
        }
    }

    /// Records that the cluster accepted the code. The screen stops asking for it immediately, without waiting for the
    /// next verdict, which may ask again.
    pub fn code_was_taken(&mut self) {
        if self.saved.code_asked && !self.saved.restricted {
            self.saved.code_asked = false;
            self.must_persist();
        }
    }

    /// Whether to leave the session now to respond to a challenge.
    pub fn must_prove(&mut self, asks: Factors, now: Now) -> bool {
        if asks.without(Factors::CODE).is_empty() {
            self.proving = Proving::default();
            return false;
        }
        if now.monotonic_millis < self.proving.due || !self.may_rekey() {
            return false;
        }
        self.proving.wants_hardware = asks.has(Factor::Hardware);
        !self.proving.wants_hardware
    }

    /// Records that the agent is about to respond to a challenge.
    pub fn begin_proof(&mut self, world: &mut World<'_>) {
        let again =
            REPEAT_MILLIS_FIRST.saturating_mul(1 << self.proving.answers.min(16)).min(REPEAT_MILLIS_MAX);
        self.proving = Proving {
            answers: self.proving.answers.saturating_add(1),
            due: world.now.monotonic_millis + again + below(again / 4, world.rng),
            wants_hardware: false,
            is_under_way: true,
        };
    }

    /// Stores the new boot check. False if the hardware could not be read: that proves nothing, and is not evidence
    /// either.
    pub fn take_hardware(&mut self, check: BootCheck) -> bool {
        self.proving.wants_hardware = false;
        if check.awaits_hardware() {
            return false;
        }
        if check.device() == self.check.device() {
            self.check = check;
        } else {
            // If the record cannot be decrypted, the agent keeps the keys in memory, so that it can report the
            // restriction.
            self.check.standing = Standing::Restricted;
            self.check.reason = check.reason;
        }
        self.may_rekey()
    }

    /// A terminal that is restricted only by the cluster may redeem the code that the cluster asks for. Other
    /// restricted terminals cannot redeem codes.
    pub fn may_redeem(&self) -> bool {
        self.check.standing == Standing::Full && (!self.saved.restricted || self.saved.code_asked)
    }
}
