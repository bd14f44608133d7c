//! The preview that an operator sees before adopting rules: which rules change, and which devices they would affect
//! immediately.

use anyhow::Result;
use events::ids::LogIndex;
use nodes_api::endpoint::Endpoint;
use nodes_api::{Done, Policies, RulesInForce, endpoints};
use nodes_client::Api;
use nodes_client::stderr::say;
use ops_present::honest_fleet::HonestFleet;
use ops_present::output::{Table, agrees};
use ops_present::views::rules::adopted_at;
use ops_simulation::Rules;
use projector::rule::RuleSet;
use projector::view::FlagSubject;
use projector::{AdoptionPreview, NextStep, StepStart};
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};
use std::io::IsTerminal as _;

/// How many subjects the text output lists per step; `--json` has more.
const NAMED: usize = 3;

/// The active rules and policies. A preview depends on both.
pub(crate) struct InForce {
    pub policies: Policies,
    pub rules: RulesInForce,
}

impl InForce {
    pub(crate) async fn read(api: &Api) -> Result<Self> {
        Ok(InForce { policies: api.get(endpoints::POLICIES).await?, rules: api.get(endpoints::RULES).await? })
    }

    pub(crate) fn rules(&self) -> Result<Rules> {
        let policies = self.policies.adopted.as_ref().map(|adopted| adopted.text.clone());
        Ok(Rules { rules: set_of(&self.rules)?, policies })
    }

    pub(crate) fn policies_since(&self) -> LogIndex {
        self.policies.adopted.as_ref().map_or(0, |adopted| adopted.index)
    }

    pub(crate) fn rules_since(&self) -> LogIndex {
        adopted_at(&self.rules)
    }

    /// Posts an adoption that replaces the rules adopted at `since`. Returns `None` if someone else adopted rules
    /// after these were read. The preview is then stale and must be shown again.
    pub(crate) async fn replace<B: Serialize>(
        &self,
        api: &Api,
        endpoint: Endpoint<(), B, Done>,
        request: &B,
        since: LogIndex,
    ) -> Result<Option<Done>> {
        let is_changed = || async {
            let now = InForce::read(api).await?;
            let policies = now.policies.adopted.filter(|adopted| adopted.index > self.policies_since());
            let rules = now.rules.adopted.filter(|adopted| adopted.index > self.rules_since());
            let policies = policies.map(|adopted| ("policies", adopted.by));
            let Some((rules, by)) = policies.or(rules.map(|adopted| ("rules", adopted.by))) else {
                return Ok(false);
            };
            say(&format!(
                "{by} adopted other {rules} in the meantime. Nothing was changed; an updated preview follows\n"
            ));
            Ok(true)
        };
        api.post_unless_changed(endpoint, request, since, is_changed).await
    }
}

/// The rules in force; empty before the first adoption.
pub(crate) fn set_of(known: &RulesInForce) -> Result<RuleSet> {
    let text = known.adopted.as_ref().map_or("", |adopted| adopted.text.as_str());
    Ok(RuleSet::read_adopted(text)?)
}

/// The fields of one rule, in display order.
pub(crate) type Fields = Vec<(String, String)>;

/// A field of a rule that differs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(crate) struct FieldChange {
    pub field: String,
    pub was: Option<String>,
    pub now: Option<String>,
}

/// A rule that is new, removed or different.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(crate) struct RuleChange {
    pub name: String,
    pub change: &'static str,
    pub fields: Vec<FieldChange>,
}

/// Compares two sets of rules by name, and each rule by its fields.
pub(crate) fn changes(was: &BTreeMap<String, Fields>, now: &BTreeMap<String, Fields>) -> Vec<RuleChange> {
    let names: BTreeSet<_> = was.keys().chain(now.keys()).collect();
    let change = |name: &String| {
        let (change, fields) = match (was.get(name), now.get(name)) {
            (None, _) => ("new", Vec::new()),
            (_, None) => ("removed", Vec::new()),
            (Some(was), Some(now)) if was == now => return None,
            (Some(was), Some(now)) => ("changed", field_changes(was, now)),
        };
        Some(RuleChange { name: name.clone(), change, fields })
    };
    names.into_iter().filter_map(change).collect()
}

fn field_changes(was: &Fields, now: &Fields) -> Vec<FieldChange> {
    let value = |fields: &Fields, field: &String| {
        fields.iter().find(|(name, _)| name == field).map(|(_, value)| value.clone())
    };
    let gone = was.iter().filter(|(field, _)| value(now, field).is_none());
    let fields = now.iter().chain(gone).map(|(field, _)| field);
    let change =
        |field: &String| FieldChange { field: field.clone(), was: value(was, field), now: value(now, field) };
    fields.map(change).filter(|change| change.was != change.now).collect()
}

/// Formats as `capacity 5 → 9`.
impl std::fmt::Display for FieldChange {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let word = |value: &Option<String>| value.clone().unwrap_or_else(|| "none".to_owned());
        write!(f, "{} {} → {}", projector::standard_name(&self.field), word(&self.was), word(&self.now))
    }
}

/// Describes which steps would begin `when`, for how many devices, and how many of those have a license.
pub(crate) fn human_preview(preview: &AdoptionPreview, when: &str) -> String {
    let AdoptionPreview { devices, licensed, allowed, steps, .. } = preview;
    let mut table = Table::with_head(&["policy", when, "count", "with a license", "examples"]);
    for NextStep { policy, step, how, count, licensed, subjects, .. } in steps {
        let step = match how {
            StepStart::Taken => step.to_string(),
            StepStart::Asked => format!("request approval for {step}"),
            StepStart::Simulated => format!("{step}, simulated"),
            StepStart::LeftToPeople => format!("notify operators: the agent does not support {step}"),
        };
        let named: Vec<_> = subjects.iter().take(NAMED).map(FlagSubject::name).collect();
        table.row([policy.clone(), step, count.to_string(), licensed.to_string(), named.join(", ")]);
    }
    let steps = if steps.is_empty() { String::new() } else { format!("{table}\n") };
    let loses = match devices {
        0 => format!("no device would lose service {when}\n"),
        _ => format!(
            "devices and sources that would lose service {when}: {devices}, of which {licensed} have a license; the circuit \
             breaker currently allows {allowed}\n"
        ),
    };
    steps + &loses
}

/// Runs these rules against the simulated legitimate fleet, and tells an interactive user why the command is waiting.
pub(crate) async fn on_honest_fleet(rules: Rules) -> Result<HonestFleet> {
    if std::io::stderr().is_terminal() {
        say("testing the rules against history and a simulated legitimate fleet; --skip-tests skips this");
    }
    HonestFleet::judged_by(rules).await
}

/// Prompts the user to confirm the previewed adoption.
pub(crate) fn confirmed() -> Result<bool> {
    agrees("Adopt these rules?")
}

#[cfg(test)]
mod tests {
    use super::*;
    use events::ids::DeviceId;
    use events::vocabulary::shared::OperationKind;
    use ops_present::output::joined;

    fn rule(fields: &[(&str, &str)]) -> Fields {
        fields.iter().map(|(field, value)| ((*field).to_owned(), (*value).to_owned())).collect()
    }

    #[test]
    fn a_changed_rule_names_only_the_fields_that_differ() {
        let was = BTreeMap::from([
            ("a".to_owned(), rule(&[("capacity", "5"), ("distinct", "device"), ("on", "fork")])),
            ("b".to_owned(), rule(&[("on", "fork")])),
            ("gone".to_owned(), rule(&[("on", "fork")])),
        ]);
        let mut now = was.clone();
        now.remove("gone");
        now.insert("a".to_owned(), rule(&[("capacity", "9"), ("on", "fork")]));
        now.insert("new".to_owned(), rule(&[("on", "fork")]));
        let said: Vec<_> = changes(&was, &now)
            .iter()
            .map(|change| (change.name.clone(), change.change, joined(&change.fields, "; ")))
            .collect();
        let expected = [
            ("a", "changed", "capacity 5 → 9; distinct device → none"),
            ("gone", "removed", ""),
            ("new", "new", ""),
        ];
        assert_eq!(said, expected.map(|(name, change, fields)| (name.into(), change, fields.into())));
    }

    #[test]
    fn the_last_line_says_how_many_would_lose_something_and_how_many_of_them_pay() {
        let subjects = (1..=5).map(|n| FlagSubject::Device(DeviceId::from_bytes([n; 16]))).collect();
        let step = NextStep {
            policy: "clone".into(),
            step: OperationKind::Restrict,
            how: StepStart::Taken,
            count: 5,
            licensed: 4,
            subjects,
        };
        let preview = AdoptionPreview {
            devices: 5,
            licensed: 4,
            allowed: 10,
            steps: vec![step],
            ..AdoptionPreview::default()
        };
        let text = human_preview(&preview, "immediately");
        assert_eq!(
            text.lines().last(),
            Some(
                "devices and sources that would lose service immediately: 5, of which 4 have a license; the circuit breaker currently allows 10"
            )
        );
        assert_eq!(text.matches("dev_").count(), NAMED, "{text}");
        assert!(
            human_preview(&AdoptionPreview::default(), "immediately")
                .contains("no device would lose service")
        );
    }
}
