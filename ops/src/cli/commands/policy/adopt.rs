//! `muster policy check` and `adopt`: previews what new policies would change and which devices they would affect.

use super::{human_policies, human_policy, human_when};
use crate::cli::shared::adoption::{
    Fields, InForce, RuleChange, changes, confirmed, human_preview, on_honest_fleet, set_of,
};
use crate::cli::shared::lots;
use crate::cli::shared::options::{Global, Signature};
use crate::cli::shared::rule_files::read_policies;
use anyhow::{Context as _, Result, anyhow};
use clap::Args;
use events::time::Timestamp;
use events::vocabulary::shared::FlagKind;
use nodes_api::{AdoptPolicies, Done, PolicyReport, PolicyText, TryRules, endpoints};
use nodes_client::Api;
use nodes_client::exit::{CHECK_FAILED, answered, in_words};
use ops_present::honest_fleet::HonestFleet;
use ops_present::output::{Format, counted, joined, line};
use ops_present::rules::at;
use ops_present::times::past_time;
use ops_present::views::rules::steps_in_words;
use ops_simulation::Rules;
use projector::AdoptionPreview;
use projector::policy::{Policy, PolicyTargets};
use projector::rule::{BackTestReport, RuleSet, Status};
use serde::Serialize;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// Without `--since`, the back-test covers this much history, and the node gets the time limit below.
const HISTORY_MILLIS: u64 = 30 * 86_400_000;
const HISTORY_WITHIN: Duration = Duration::from_secs(10);

#[derive(Args)]
pub(crate) struct TestArguments {
    /// Skip the tests against history and the simulated legitimate fleet
    #[arg(long = "skip-tests")]
    blind: bool,
    /// Back-test from this time (7d, 2026-11-22), with no time limit [default: 30d, if a node can finish within 10
    /// seconds]
    #[arg(long, value_name = "TIME", value_parser = past_time, allow_hyphen_values = true, conflicts_with = "blind")]
    since: Option<Timestamp>,
}

#[derive(Args)]
pub(crate) struct AdoptArguments {
    /// Policy file (TOML), in the format that `muster policy show` prints
    file: PathBuf,
    #[command(flatten)]
    signature: Signature,
    /// Adopt the policies even if they would immediately exceed the circuit breaker's limit. The circuit breaker then
    /// holds the remaining steps
    #[arg(long)]
    beyond_breaker: bool,
    /// Do not prompt for confirmation
    #[arg(long)]
    yes: bool,
    /// Show the effect, and change nothing
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    test: TestArguments,
}

/// What a policy file would change, and its immediate effects.
#[derive(Default, Serialize)]
struct PolicyPlan {
    policies: Vec<Policy>,
    changes: Vec<RuleChange>,
    /// Flag kinds that have a policy now, but would no longer have one.
    unanswered: Vec<FlagKind>,
    /// Policies that have no effect yet, because every rule that they name is experimental.
    on_trial: Vec<String>,
    preview: AdoptionPreview,
    #[serde(skip_serializing_if = "Option::is_none")]
    back_test: Option<BackTestReport>,
    /// Why no node tested them.
    #[serde(skip_serializing_if = "Option::is_none")]
    not_tested: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    honest_fleet: Option<HonestFleet>,
    #[serde(skip_serializing_if = "Option::is_none")]
    adopted: Option<Done>,
}

pub(super) async fn check(global: &Global, file: &Path, offline: bool, test: &TestArguments) -> Result<()> {
    let (text, policies) = read_policies(file)?;
    if offline {
        let planned = PolicyPlan { policies, ..PolicyPlan::default() };
        return global.print(&planned, |planned| human_policies(&planned.policies));
    }
    let api = global.api().context("to check the file without a cluster, use --offline")?;
    let in_force = InForce::read(&api).await?;
    let mut planned = plan(&api, &in_force, file, text.clone()).await?;
    planned.test(&api, &in_force, text, test).await?;
    let too_much = planned.preview.devices > planned.preview.allowed;
    global.print(&planned, |planned| {
        // Leave out new policies, because the plan already prints them in full.
        let is_new = |policy: &&Policy| {
            planned.changes.iter().any(|change| change.change == "new" && change.name == policy.name)
        };
        let known: Vec<_> = planned.policies.iter().filter(|policy| !is_new(policy)).cloned().collect();
        let known = if known.is_empty() { String::new() } else { human_policies(&known) + "\n\n" };
        known + &human_plan(planned)
    })?;
    match too_much {
        true => Err(answered(
            CHECK_FAILED,
            "these policies would affect more devices at once than the circuit breaker allows",
        )),
        false => Ok(()),
    }
}

/// Compares a file of policies with those in force. Nothing is changed.
async fn plan(api: &Api, in_force: &InForce, file: &Path, text: String) -> Result<PolicyPlan> {
    let rules = set_of(&in_force.rules)?;
    refuse_idle(api, &rules, file, &text).await?;
    let PolicyReport { policies, preview } =
        api.look_up(endpoints::CHECK_POLICIES, &PolicyText { text }).await?;
    let before = in_force.policies.adopted.as_ref().map_or(&[][..], |adopted| &adopted.policies[..]);
    Ok(planned(before, policies, &rules, preview))
}

impl PolicyPlan {
    /// Tests the policies with the active rules. If history cannot be tested, the adoption can still proceed.
    async fn test(&mut self, api: &Api, in_force: &InForce, text: String, how: &TestArguments) -> Result<()> {
        if how.blind {
            return Ok(());
        }
        let rules = Rules { policies: Some(text), ..in_force.rules()? };
        let (honest_fleet, history) =
            tokio::join!(on_honest_fleet(rules.clone()), on_history(api, rules, how.since));
        self.honest_fleet = Some(honest_fleet?);
        match history {
            Ok(report) => self.back_test = Some(report),
            Err(error) => self.not_tested = Some(in_words(&error)),
        }
        Ok(())
    }
}

/// Applies the current rules to the whole range, because a policy is often written for a newly adopted rule.
async fn on_history(api: &Api, rules: Rules, since: Option<Timestamp>) -> Result<BackTestReport> {
    let lately = Timestamp::from_millis(ops_present::times::now().as_millis().saturating_sub(HISTORY_MILLIS));
    let text = (!rules.rules.is_empty()).then(|| rules.rules.text());
    let (api, asked) =
        (api.patient(), TryRules { since: since.or(Some(lately)), text, policies: rules.policies });
    let tested = api.post_once(endpoints::BACK_TEST, &asked);
    Ok(match since {
        Some(_) => tested.await?,
        None => tokio::time::timeout(HISTORY_WITHIN, tested).await.map_err(|_| {
            anyhow!(
                "the node needs more than {} s to test 30 days; pass --since to wait for the result",
                HISTORY_WITHIN.as_secs()
            )
        })??,
    })
}

fn planned(
    before: &[Policy],
    policies: Vec<Policy>,
    rules: &RuleSet,
    preview: AdoptionPreview,
) -> PolicyPlan {
    let changes = changes(&fields(before), &fields(&policies));
    let answers = |policies: &[Policy], kind: &FlagKind| {
        policies
            .iter()
            .any(|policy| !policy.simulate && policy.rules.is_none() && policy.flags.contains(kind))
    };
    let is_lost = |kind: &FlagKind| answers(before, kind) && !answers(&policies, kind);
    let unanswered = FlagKind::ALL.iter().copied().filter(is_lost).collect();
    let is_on_trial = |name: &String| rules.get(name).is_some_and(|rule| rule.status == Status::Experimental);
    let waits = |policy: &&Policy| {
        !policy.simulate && policy.rules.as_ref().is_some_and(|names| names.iter().all(is_on_trial))
    };
    let on_trial = policies.iter().filter(waits).map(|policy| policy.name.clone()).collect();
    PolicyPlan { policies, changes, unanswered, on_trial, preview, ..PolicyPlan::default() }
}

/// Refuses policies for rules or lots that do not exist, with file and line. Nodes refuse them, too.
async fn refuse_idle(api: &Api, rules: &RuleSet, file: &Path, text: &str) -> Result<()> {
    let rules = PolicyTargets::rules_of(rules);
    let lots = Some(lots::all(api).await?.lots.into_iter().map(|lot| lot.lot).collect());
    PolicyTargets { rules, lots }.check(text).map_err(|error| at(file, &error))
}

/// The policies by name, with their fields formatted for display.
fn fields(policies: &[Policy]) -> BTreeMap<String, Fields> {
    let fields = |policy: &Policy| {
        let steps = policy.ladder.iter().zip(1..);
        let steps = steps.map(|(rung, at)| (format!("step {at}"), rung.to_string()));
        let quiet = events::span::millis_in_words(policy.quiet_ms);
        let others = [("quiet", quiet), ("simulate", policy.simulate.to_string())];
        let when = [("when".to_owned(), human_when(policy))].into_iter();
        when.chain(steps).chain(others.map(|(field, value)| (field.to_owned(), value))).collect()
    };
    policies.iter().map(|policy| (policy.name.clone(), fields(policy))).collect()
}

fn human_plan(planned: &PolicyPlan) -> String {
    let PolicyPlan { policies, changes, unanswered, on_trial, preview, .. } = planned;
    let mut text = String::new();
    for RuleChange { name, change, fields } in changes {
        let fields: Vec<_> = fields.iter().map(|field| format!("\n         {field}")).collect();
        let new = policies.iter().find(|policy| *change == "new" && policy.name == *name);
        let what = new.map_or_else(|| name.clone(), |policy| human_policy(policy).replace('\n', "\n       "));
        text.push_str(&format!("{change:<8} {what}{}\n", fields.concat()));
    }
    let is_changed = |policy: &&Policy| changes.iter().any(|change| change.name == policy.name);
    let same = policies.len() - policies.iter().filter(is_changed).count();
    if same > 0 {
        text.push_str(&format!("{same} policies are unchanged\n"));
    }
    if !unanswered.is_empty() {
        text.push_str(&format!(
            "these flags would no longer be handled by any policy: {}\n",
            joined(unanswered, ", ")
        ));
    }
    for name in on_trial {
        text.push_str(&format!(
            "policy {name} does nothing yet: its rule is experimental. Mark the rule as stable, or set \
             simulate = true in the policy to count what it would do\n"
        ));
    }
    if let Some(tested @ BackTestReport { from, signals, .. }) = &planned.back_test {
        text.push_str(&format!(
            "tested on history since {from}, which has {}\n{}\n",
            counted(*signals, "signal"),
            steps_in_words(tested)
        ));
    }
    if let Some(why) = &planned.not_tested {
        text.push_str(&format!("not tested on history: {why}\n"));
    }
    if let Some(fleet) = &planned.honest_fleet {
        text.push_str(&format!("\n{}", fleet.in_words(|_| false)));
    }
    format!("{text}\n{}", human_preview(preview, "immediately")).trim_end().to_owned()
}

pub(super) async fn adopt(global: &Global, arguments: AdoptArguments) -> Result<()> {
    let AdoptArguments { file, signature: Signature { reason, by }, beyond_breaker, yes, dry_run, test } =
        arguments;
    if dry_run {
        return check(global, &file, false, &test).await;
    }
    let (api, (text, _)) = (global.api()?, read_policies(&file)?);
    let request = AdoptPolicies { text, by, reason, beyond_breaker };
    let is_json = global.format() == Format::Json;
    let planned = loop {
        let in_force = InForce::read(&api).await?;
        let mut planned = plan(&api, &in_force, &file, request.text.clone()).await?;
        // Removing policies may be urgent, so it skips the tests.
        if planned.changes.iter().any(|change| change.change != "removed") {
            planned.test(&api, &in_force, request.text.clone(), &test).await?;
        }
        if !is_json {
            line(&format!("{}\n", human_plan(&planned)))?;
        }
        // The cluster rejects an adoption that exceeds the circuit breaker's limit, so there is no need to prompt.
        let is_refused = planned.preview.devices > planned.preview.allowed && !beyond_breaker;
        if !(yes || is_json || is_refused || planned.changes.is_empty() || confirmed()?) {
            break planned;
        }
        let adopted =
            in_force.replace(&api, endpoints::ADOPT_POLICIES, &request, in_force.policies_since()).await?;
        if adopted.is_some() {
            break PolicyPlan { adopted, ..planned };
        }
    };
    global.print(&planned, |planned| match planned.adopted {
        None => "nothing was adopted".to_owned(),
        Some(Done { duplicate: true, .. }) => "these policies are already active".to_owned(),
        Some(Done { index, .. }) => {
            format!("{} policies are active as of log index {index}", planned.policies.len())
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use projector::policy;

    const CLONE: &str = "[policy.clone]\nwhen = { flag = \"clone\" }\nladder = [{ restrict = \"24h\" }]\n";
    const NOISE: &str =
        "[policy.noise]\nwhen = { flag = [\"flood\", \"replay\"] }\nladder = [{ notify = true }]\n";

    #[test]
    fn a_plan_lists_changed_steps_and_flags_that_no_policy_handles_any_more() {
        let before = policy::read(&[CLONE, NOISE].concat()).unwrap();
        let now = policy::read(&CLONE.replace("24h", "48h")).unwrap();
        let text = human_plan(&planned(&before, now, &RuleSet::default(), AdoptionPreview::default()));
        for says in [
            "changed  clone\n         step 1 restrict for 1 day → restrict for 2 days\n",
            "removed  noise\n",
            "these flags would no longer be handled by any policy: replay, flood\n",
            "no device would lose service immediately",
        ] {
            assert!(text.contains(says), "{says}\n{text}");
        }
    }

    #[test]
    fn a_policy_for_one_rule_handles_no_other_flag_and_none_while_the_rule_is_experimental() {
        let rule = "on = \"fork\"\ngroup_by = \"device\"\ncapacity = 5\nleak_every = \"2h\"\nraises = \"simulator\"\n";
        let rules = format!("[scenario.tried]\n{rule}[scenario.armed]\nstatus = \"stable\"\n{rule}");
        let rules = RuleSet::read(&rules).unwrap();
        let before = policy::read(CLONE).unwrap();
        let own = |name: &str, simulate: bool| {
            let text = format!(
                "[policy.own]\nwhen = {{ scenario = \"{name}\" }}\nladder = [{{ restrict = \"1d\" }}]\nsimulate = {simulate}\n"
            );
            human_plan(&planned(&before, policy::read(&text).unwrap(), &rules, AdoptionPreview::default()))
        };
        assert!(
            own("armed", false).contains("these flags would no longer be handled by any policy: clone\n")
        );
        for (name, simulate, waits) in
            [("tried", false, true), ("tried", true, false), ("armed", false, false)]
        {
            let text = own(name, simulate);
            assert_eq!(text.contains("policy own does nothing yet"), waits, "{name}, {simulate}: {text}");
        }
    }
}
