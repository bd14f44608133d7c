//! The ways in which a step ends early.

use super::laws::Law;
use super::manual::Citation;

#[derive(Debug)]
pub enum Stop {
    /// No request was sent.
    Skipped(Citation),
    /// The cluster refused a request or a code, as the manual says that it does.
    Refused(Citation),
    Broken(Law, String),
    /// A law is broken in a known way, after which the run cannot continue.
    Known,
}

pub type Outcome<T = ()> = Result<T, Stop>;

impl Law {
    pub fn check(self, is_kept: bool, evidence: impl FnOnce() -> String) -> Outcome {
        if is_kept { Ok(()) } else { Err(Stop::Broken(self, evidence())) }
    }
}

/// Skips the step unless it is possible.
pub fn require(is_possible: bool, why_not: Citation) -> Outcome {
    if is_possible { Ok(()) } else { Err(Stop::Skipped(why_not)) }
}

/// Whether a step was taken. Only a broken law is an error.
pub fn was_taken<T>(outcome: Outcome<T>) -> Outcome<bool> {
    match outcome {
        Ok(_) => Ok(true),
        Err(Stop::Skipped(_) | Stop::Refused(_)) => Ok(false),
        Err(broken) => Err(broken),
    }
}
