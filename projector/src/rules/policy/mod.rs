//! Policies map flags to escalation steps (a `ladder`). Operators write them as text files, which are adopted into the
//! log.
//!
//! ```text
//!   text ─▶ read.rs ─▶ check.rs ─▶ [Policy] ─▶ apply/decide/escalation.rs
//!           parsing    validation              each subject's position and next step
//!   operator's text ─▶ select.rs: do the named rules and lots exist?
//! ```

mod check;
mod read;
pub(crate) mod select;
#[cfg(test)]
pub(crate) mod tests;

pub use read::{read, read_adopted};
pub use select::{FindingType, PROVEN, PolicyTargets};

use events::ids::LotId;
use events::span::millis_in_words;
use events::vocabulary::shared::{FlagKind, OperationKind};
use serde::{Deserialize, Serialize};

/// The policies that a new cluster adopts.
pub const SHIPPED: &str = include_str!("../../../policies/shipped.toml");

/// The maximum number of policies in one file.
pub const POLICIES_MAX: usize = 64;
/// The maximum number of steps in one policy.
pub const STEPS_MAX: usize = 8;
/// The maximum size of a file, in bytes.
pub const TEXT_BYTES_MAX: usize = 64 * 1024;
/// The longest heartbeat interval that a throttle may set, in milliseconds. A throttled terminal learns that the
/// throttle has ended only after this interval, and must not count as silent until then.
pub const INTERVAL_MS_MAX: u32 = 15 * 60_000;

/// A policy: the escalation steps that follow certain flags.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct Policy {
    pub name: String,
    /// The kinds of flags to which it applies.
    pub flags: Vec<FlagKind>,
    /// Limits the policy to flags of these rules, for which it overrides policies that name none; null means all.
    #[serde(default)]
    #[serde(rename = "scenarios")]
    pub rules: Option<Vec<String>>,
    /// Limits the policy to devices of these lots; null means all.
    pub lots: Option<Vec<LotId>>,
    pub ladder: Vec<EscalationStep>,
    /// After this many milliseconds without a flag, a subject moves down by one step.
    pub quiet_ms: u64,
    /// It only reports what it would do.
    pub simulate: bool,
}

/// One escalation step of a policy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema), schema(as = Rung))]
pub struct EscalationStep {
    pub kind: OperationKind,
    /// For a restricting step: its first duration. For others: the time until the next step, while the flag is open. In
    /// milliseconds; zero means no end.
    pub lasts_ms: u64,
    /// Each repetition lasts twice as long, up to `most_ms`; after that, the next step follows.
    pub doubles: bool,
    pub most_ms: u64,
    /// The number of different operators who must approve the step first.
    pub approvals: u8,
    /// The factors that a challenge asks for.
    pub factors: Vec<String>,
    /// For a throttle: the heartbeat interval in milliseconds; zero is ten times the usual one.
    pub interval_ms: u32,
    /// The step is `confine`: besides notifying, it binds the device's access tokens to their networks for `lasts_ms`.
    #[serde(default)]
    pub confine: bool,
}

/// The name of the step that sets [`EscalationStep::confine`].
pub const CONFINE: &str = "confine";

impl EscalationStep {
    /// The step's name in a policy file.
    #[must_use]
    pub fn name(&self) -> &'static str {
        if self.confine { CONFINE } else { self.kind.as_str() }
    }

    /// Whether it restricts a terminal, a license or a source.
    #[must_use]
    pub fn takes(&self) -> bool {
        takes(self.kind)
    }

    pub(crate) fn asks_for_code(&self) -> bool {
        self.factors.iter().any(|name| name == events::vocabulary::shared::Factor::Code.as_str())
    }

    /// How long it lasts at the repetition `repeats`, counted from 0.
    pub(crate) fn lasts_at(&self, repeats: u8) -> u64 {
        let doubled = self.lasts_ms.saturating_mul(1_u64.checked_shl(u32::from(repeats)).unwrap_or(u64::MAX));
        if self.doubles { doubled.min(self.most_ms) } else { self.lasts_ms }
    }

    /// Whether one more repetition lasts longer.
    pub(crate) fn grows_after(&self, repeats: u8) -> bool {
        self.doubles && self.lasts_at(repeats) < self.most_ms
    }

    /// The repetition that lasts longest.
    #[must_use]
    pub fn longest(&self) -> u8 {
        (0..u8::MAX).find(|&repeats| !self.grows_after(repeats)).unwrap_or(u8::MAX)
    }
}

/// The properties of a flag that policies match on.
#[derive(Clone, Debug)]
pub(crate) struct Finding {
    pub kind: FlagKind,
    pub lot: Option<LotId>,
    /// The rule that raised it; none if the protocol proved it.
    pub rule: Option<String>,
    /// That rule is experimental, so only simulated policies respond to the flag.
    pub reports_only: bool,
    /// Its kind means nothing, so only a policy that names the rule responds.
    pub has_own_flags: bool,
}

impl Policy {
    /// Whether it has a `confine` step, which is always the first.
    #[must_use]
    pub fn confines(&self) -> bool {
        self.ladder.first().is_some_and(|step| step.confine)
    }

    /// The step and repetition count for the next flag, after this step was taken.
    pub(crate) fn step_after(&self, rung: u8, repeats: u8) -> (usize, u8) {
        let last = self.ladder.len().saturating_sub(1);
        let rung = usize::from(rung).min(last);
        match self.ladder.get(rung) {
            Some(step) if step.grows_after(repeats) => (rung, repeats + 1),
            Some(_) if rung < last => (rung + 1, 0),
            Some(_) | None => (rung, repeats),
        }
    }

    /// The challenge that comes before this step.
    pub(crate) fn challenge_before(&self, rung: usize) -> Option<usize> {
        self.ladder.iter().take(rung).position(|step| step.kind == OperationKind::Challenge)
    }

    fn answers(&self, finding: &Finding) -> bool {
        fn names<T: PartialEq>(wanted: &Option<Vec<T>>, value: &Option<T>) -> bool {
            let named = |wanted: &Vec<T>| value.as_ref().is_some_and(|value| wanted.contains(value));
            wanted.as_ref().is_none_or(named)
        }
        names(&self.lots, &finding.lot)
            && names(&self.rules, &finding.rule)
            && self.flags.contains(&finding.kind)
            && (self.rules.is_some() || !finding.has_own_flags)
            && (self.simulate || !finding.reports_only)
    }
}

/// The policies that respond to a flag. A policy that names the flag's rule overrides those that name none.
pub(crate) fn answering<'a>(
    policies: &'a [Policy],
    finding: &'a Finding,
) -> impl Iterator<Item = &'a Policy> {
    let names_it = |policy: &Policy| policy.rules.is_some();
    let is_named =
        policies.iter().any(|policy| names_it(policy) && !policy.simulate && policy.answers(finding));
    policies.iter().filter(move |policy| policy.answers(finding) && (names_it(policy) || !is_named))
}

impl Policy {
    /// Describes each step for operators. Only a notification that has a next step mentions its waiting time.
    pub fn describe_steps(&self) -> impl Iterator<Item = String> + '_ {
        self.ladder.iter().enumerate().map(|(at, rung)| {
            let has_next = at + 1 < self.ladder.len();
            match rung.kind == OperationKind::Notify && has_next {
                true if rung.confine => {
                    format!("{}; the next step follows if the rule matches again", rung.describe())
                }
                true => format!(
                    "{}; the next step follows after {} if the flag is still open",
                    rung.describe(),
                    millis_in_words(rung.lasts_ms)
                ),
                false => rung.describe(),
            }
        })
    }
}

impl EscalationStep {
    /// For example, `restrict for 1 day; each repetition lasts twice as long, up to 30 days`.
    fn describe(&self) -> String {
        let duration = match self.kind {
            OperationKind::Notify | OperationKind::Revoke if !self.confine => String::new(),
            OperationKind::Challenge => {
                format!(" ({}), within {}", self.factors.join(", "), millis_in_words(self.lasts_ms))
            }
            _ => format!(" for {}", millis_in_words(self.lasts_ms)),
        };
        let repetitions = match self.doubles {
            true => format!("; each repetition lasts twice as long, up to {}", millis_in_words(self.most_ms)),
            false => String::new(),
        };
        let approvals = match self.approvals {
            0 => String::new(),
            1 => ", if an operator approves it".to_owned(),
            operators => format!(", if {operators} operators approve it"),
        };
        format!("{}{duration}{repetitions}{approvals}", self.name())
    }
}

/// Describes the step in isolation, for comparing two policies. To list a policy, use [`Policy::describe_steps`].
impl std::fmt::Display for EscalationStep {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.describe())?;
        match self.kind {
            OperationKind::Notify if !self.confine => write!(f, " (wait {})", millis_in_words(self.lasts_ms)),
            _ => Ok(()),
        }
    }
}

/// Whether an operation restricts something that the customer notices. A throttle does not.
#[must_use]
pub fn takes(kind: OperationKind) -> bool {
    match kind {
        OperationKind::Restrict
        | OperationKind::Revoke
        | OperationKind::SuspendLicense
        | OperationKind::BanSource => true,
        OperationKind::Challenge
        | OperationKind::Throttle
        | OperationKind::Rekey
        | OperationKind::OfferUpdate
        | OperationKind::Notify
        | OperationKind::Reinstate => false,
    }
}
