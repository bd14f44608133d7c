//! The promises, and the ways in which a step ends early.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Promise {
    PaidTime,
    CustomerPlays,
    NobodyElsePlays,
    AllAgree,
    Roles,
    AttacksAreFound,
    SoundHistory,
    /// Nothing panics, and the API understands every request.
    NoError,
}

#[derive(Debug)]
pub enum Stop {
    Skipped,
    /// The cluster declined a write, which must then have changed nothing.
    Declined(String),
    Broken(Promise, String),
}

pub type Outcome<T = ()> = Result<T, Stop>;

impl Promise {
    pub fn check(self, is_kept: bool, evidence: impl FnOnce() -> String) -> Outcome {
        if is_kept { Ok(()) } else { Err(Stop::Broken(self, evidence())) }
    }

    /// The cluster must not decline this write.
    pub fn needs<T>(self, write: Outcome<T>) -> Outcome<T> {
        write.map_err(|stop| if let Stop::Declined(why) = stop { Stop::Broken(self, why) } else { stop })
    }
}

/// Skips the step unless it makes sense.
pub fn require(makes_sense: bool) -> Outcome {
    if makes_sense { Ok(()) } else { Err(Stop::Skipped) }
}

/// Whether a step was taken. Only a broken promise is an error.
pub fn was_taken<T>(outcome: Outcome<T>) -> Outcome<bool> {
    match outcome {
        Ok(_) => Ok(true),
        Err(Stop::Skipped | Stop::Declined(_)) => Ok(false),
        Err(broken) => Err(broken),
    }
}
