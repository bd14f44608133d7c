//! Finds rules in force that harm legitimate customers. An upgrade replaces only those that nobody has edited.

use crate::apply::projector::Projector;
use crate::rules::policy::{EscalationStep, Policy};
use crate::rules::rule::{Rule, Status};
use crate::rules::signal::{Field, SignalKind};
use events::vocabulary::shared::{FlagKind, OperationKind};

impl Projector {
    /// One sentence for each such rule: what it does, and how to replace it.
    #[must_use]
    pub fn harmful_rules(&self) -> Vec<String> {
        let rules = self.rules().into_iter().flat_map(|set| set.iter());
        let rules = rules.filter(|rule| takes_cards_for_guesses(rule)).map(|rule| {
            format!(
                "rule {} counts voided and used codes as guesses. Add `except = {{ known = true }}` to it, or \
                 replace all rules, including your own, with `muster rule adopt --shipped`",
                rule.name
            )
        });
        let policies = self.state.index.reactions.policies.iter().flat_map(|policies| policies.iter());
        let policies = policies.filter(|policy| bans_for_guesses(policy)).map(|policy| {
            format!(
                "policy {} cuts off a whole connection for refused codes, so valid codes fail there too. Remove \
                 `code_bruteforce` from the policy; compare with `muster policy show --shipped`",
                policy.name
            )
        });
        rules.chain(policies).collect()
    }
}

/// Whether a rule counts existing codes as guesses. A rule that mentions `known` is assumed to count them on
/// purpose.
fn takes_cards_for_guesses(rule: &Rule) -> bool {
    rule.status == Status::Stable
        && (rule.on, rule.raises) == (SignalKind::CodeRefused, FlagKind::CodeBruteforce)
        && !rule.conditions.iter().chain(&rule.except).any(|(field, _)| *field == Field::Known)
}

/// A policy that names its rules, or requires approval, is assumed to be the operator's deliberate choice.
fn bans_for_guesses(policy: &Policy) -> bool {
    let bans = |rung: &EscalationStep| rung.kind == OperationKind::BanSource && rung.approvals == 0;
    !policy.simulate
        && policy.rules.is_none()
        && policy.flags.contains(&FlagKind::CodeBruteforce)
        && policy.ladder.iter().any(bans)
}
