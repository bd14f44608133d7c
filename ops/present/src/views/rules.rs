//! The detection rules (rules) in force.

use crate::output::{counted, joined};
use anyhow::Result;
use events::ids::LogIndex;
use nodes_api::{RuleStanding, RulesInForce, endpoints};
use nodes_client::Api;
use nodes_client::exit::catch_refusal;
use projector::rule::RuleHits;
use projector::rule::{BackTestReport, Reactions};

/// Why a back-test may show fewer flags than the rule should raise.
#[must_use]
pub fn gaps(hits: &RuleHits) -> Vec<String> {
    let all = hits.counted.candidates;
    let mut gaps = Vec::from_iter(hits.counted.missing.iter().map(|(fact, lacking)| match *lacking == all {
        true => format!("not tested: the history has no `{fact}` in any of its {all} signals"),
        false => format!("partly tested: {lacking} of {all} signals have no `{fact}`"),
    }));
    let evicted = hits.memory.evicted;
    gaps.extend((evicted > 0).then(|| format!("out of slots: {evicted} buckets were evicted")));
    gaps
}

/// Why a rule cannot raise a flag on this cluster.
#[must_use]
pub fn why_inactive(rule: &RuleStanding) -> Option<String> {
    let source = match &rule.missing_facts[..] {
        [] => return None,
        facts if facts.iter().any(|fact| fact == "address") => "enable the NATS auth callout",
        [fact] if fact == "network" => "list the providers' ASNs in `[networks]` of `node.toml`",
        _ => "add MMDB files to `networks.databases` in `node.toml`",
    };
    Some(format!("cannot fire without `{}`: {source}", joined(&rule.missing_facts, "` and `")))
}

/// The status of a rule, or `inactive` if it cannot raise a flag.
#[must_use]
pub fn shown_status(rule: &RuleStanding) -> &'static str {
    if rule.missing_facts.is_empty() { rule.status.as_str() } else { "inactive" }
}

/// A user who may not read the rules gets none.
pub async fn in_force(api: &Api) -> Result<RulesInForce> {
    let none = RulesInForce { adopted: None, rules: Vec::new(), proven: Vec::new(), allowed: Vec::new() };
    Ok(catch_refusal(api.get(endpoints::RULES).await)?.unwrap_or(none))
}

/// The log index of the last adoption.
#[must_use]
pub fn adopted_at(known: &RulesInForce) -> LogIndex {
    known.adopted.as_ref().map_or(0, |adopted| adopted.index)
}

/// One sentence on the additional devices that the backtested rules would have affected.
#[must_use]
pub fn steps_in_words(tested: &BackTestReport) -> String {
    let Reactions { steps, paying, banned, held_most, .. } = &tested.reactions;
    let steps = steps.iter().filter(|(_, devices)| devices.more > 0);
    let mut more: Vec<_> =
        steps.map(|(step, devices)| format!("{step} for {}", counted(devices.more, "more device"))).collect();
    more.extend((banned.more > 0).then(|| format!("a ban for {}", counted(banned.more, "more source"))));
    more.extend(
        (*held_most > 0).then(|| format!("the circuit breaker holds up to {}", counted(*held_most, "step"))),
    );
    match more.is_empty() {
        true => "back-test: no additional devices would have been affected".to_owned(),
        false => format!(
            "back-test: {}; {} more licensed devices would have been affected",
            joined(more, ", "),
            paying.more
        ),
    }
}
