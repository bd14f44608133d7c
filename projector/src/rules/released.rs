//! Recognizes the default rules and policies of all releases, as long as nobody has edited them.

use super::policy::{EscalationStep, Policy};
use super::rule::Rule;
use events::vocabulary::shared::FlagKind;
use sha2::{Digest as _, Sha256};

const RELEASED_DEFAULTS: &str = include_str!("released-defaults.txt");

/// A rule or a policy.
pub trait Released {
    /// The first word of its line in `released-defaults.txt`.
    const KIND: &str;

    fn name(&self) -> &str;

    /// The text whose digest is listed. For a released default, it must never change.
    fn content(&self) -> String;

    fn digest(&self) -> String {
        Sha256::digest(self.content()).iter().take(8).map(|byte| format!("{byte:02x}")).collect()
    }

    /// Whether a release has shipped exactly this.
    fn is_released(&self) -> bool {
        listed(Self::KIND, self.name()).is_some_and(|(_, digests)| digests.contains(&self.digest()))
    }

    /// The feature level of the first release with a default of this name.
    fn released_since(&self) -> Option<u16> {
        listed(Self::KIND, self.name()).map(|(level, _)| level)
    }
}

/// The feature level of the release that turned exactly this rule into an example.
#[must_use]
pub fn example_since(rule: &Rule) -> Option<u16> {
    let (level, digests) = listed("example", &rule.name)?;
    digests.contains(&rule.digest()).then_some(level)
}

impl Released for Rule {
    const KIND: &str = "rule";

    fn name(&self) -> &str {
        &self.name
    }

    fn content(&self) -> String {
        self.text()
    }
}

impl Released for Policy {
    const KIND: &str = "policy";

    fn name(&self) -> &str {
        &self.name
    }

    /// Comments and spelling are no edits, so this describes the parsed policy.
    fn content(&self) -> String {
        let Policy { name: _, flags, rules, lots, ladder, quiet_ms, simulate } = self;
        let describe = |step: &EscalationStep| {
            let EscalationStep { lasts_ms, doubles, most_ms, approvals, factors, interval_ms, .. } = step;
            format!("{} {lasts_ms} {doubles} {most_ms} {approvals} {factors:?} {interval_ms}", step.name())
        };
        let steps = Vec::from_iter(ladder.iter().map(describe)).join(";");
        // The list of all kinds may grow.
        let selected = flags.iter().filter(|_| flags.len() < FlagKind::ALL.len());
        let flags = Vec::from_iter(selected.map(|kind| kind.as_str()));
        format!("{flags:?} {rules:?} {lots:?} {quiet_ms} {simulate} {steps}")
    }
}

/// The feature level and the digests in a line.
fn listed(kind: &str, name: &str) -> Option<(u16, &'static str)> {
    let start = format!("{kind} {name} ");
    let (level, digests) =
        RELEASED_DEFAULTS.lines().find_map(|line| line.strip_prefix(&start))?.split_once(' ')?;
    Some((level.parse().ok()?, digests))
}
