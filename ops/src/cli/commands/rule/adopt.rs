//! `muster rule adopt`, `add` and `remove`: previews a change to the rules, tests it if needed, and adopts it.

use crate::cli::shared::adoption::{
    FieldChange, Fields, InForce, RuleChange, changes, confirmed, human_preview, on_honest_fleet, set_of,
};
use crate::cli::shared::back_test::{SignalOptions, back_test, back_test_from_state};
use crate::cli::shared::back_test_text::{fullest, human_report};
use crate::cli::shared::log_files::Files;
use crate::cli::shared::options::{Global, Signature};
use anyhow::Result;
use clap::Args;
use events::time::Timestamp;
use nodes_api::{
    AdoptRules, Done, RefusalCode, RuleReport, RuleStanding, RuleText, RulesInForce, TryRules, UNTESTED,
    endpoints,
};
use nodes_client::Api;
use nodes_client::exit::{in_words, refusal_of, refused};
use nodes_client::stderr::say;
use ops_present::exit_code::code_of;
use ops_present::honest_fleet::HonestFleet;
use ops_present::output::{Format, counted, joined, line, size};
use ops_present::times::past_time;
use ops_present::views::rules::{gaps, steps_in_words};
use ops_replay::{Moment, Span};
use ops_simulation::Rules;
use projector::rule::{Alteration, BackTestReport, Rule, RuleSet, Status, TrialRules, TrialStart};
use projector::view::FlagView;
use serde::Serialize;
use std::collections::BTreeMap;
use std::path::PathBuf;

/// How many flags are shown for a new rule.
const FOUND_SHOWN: usize = 3;
/// If more rules than this are only reworded, the preview lists just their names.
const REWORDED_SHOWN: usize = 3;

#[derive(Args)]
#[command(mut_arg("reason", |reason| reason.required(false).default_value("adopted")))]
pub(crate) struct AdoptionArguments {
    /// Skip the tests against history and the simulated legitimate fleet
    #[arg(long = "skip-tests")]
    blind: bool,
    /// Run the tests and show what would change, without adopting anything
    #[arg(long, conflicts_with = "blind")]
    dry_run: bool,
    /// Back-test against the log in this data directory instead of on a running node
    ///
    /// Use this if the fleet is too large to test on a node. The first test reads the entire log, and later tests take
    /// seconds. Repeat the option for the node's archive.
    #[arg(long, value_name = "DIR", conflicts_with = "blind")]
    data: Vec<PathBuf>,
    /// Cluster keyring, used with --data [default: the keyring in the context file]
    #[arg(long, value_name = "FILE", requires = "data")]
    keyring: Option<PathBuf>,
    /// Back-test only from this time (7d, 2026-11-22), starting from the cluster's state at that time. Older log
    /// segments are not needed [default: all history]
    #[arg(long, value_name = "TIME", value_parser = past_time, allow_hyphen_values = true, conflicts_with = "blind")]
    since: Option<Timestamp>,
    /// Do not prompt for confirmation
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    signature: Signature,
}

#[derive(Serialize)]
struct RulePlan {
    #[serde(skip_serializing_if = "Option::is_none")]
    back_test: Option<BackTestReport>,
    /// Why no node tested them.
    #[serde(skip_serializing_if = "Option::is_none")]
    not_tested: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    honest_fleet: Option<HonestFleet>,
    changes: Vec<RuleChange>,
    #[serde(flatten)]
    report: RuleReport,
    adopted: Option<Done>,
}

/// Adopts the result of applying `change` to the active set. Starts over if someone else adopts rules in the meantime.
pub(super) async fn adopt(
    global: &Global,
    how: &AdoptionArguments,
    change: impl Fn(RuleSet) -> Result<RuleSet>,
) -> Result<()> {
    let api = global.api()?;
    loop {
        let in_force = InForce::read(&api).await?;
        let set = change(set_of(&in_force.rules)?)?;
        let Some(said) = show_and_adopt(global, &api, &in_force, &set, how).await? else { continue };
        return global.print(&said, |said| match said.adopted {
            None => "nothing was adopted".to_owned(),
            Some(Done { index, duplicate: true, .. }) => {
                format!("these rules are already active (log index {index})")
            }
            Some(Done { index, .. }) => {
                format!("{} rules are active as of log index {index}", set.len())
            }
        });
    }
}

/// Returns `None` if the active rules changed in the meantime.
async fn show_and_adopt(
    global: &Global,
    api: &Api,
    in_force: &InForce,
    set: &RuleSet,
    how: &AdoptionArguments,
) -> Result<Option<RulePlan>> {
    let known = &in_force.rules;
    let (before, text) = (set_of(known)?, set.text());
    let report = api.look_up(endpoints::CHECK_RULES, &RuleText { text: text.clone() }).await?;
    let ((back_test, not_tested), honest_fleet) = match needs_test(&before, set, how) {
        Some(must) => {
            let honest_fleet = on_honest_fleet(Rules { rules: set.clone(), ..in_force.rules()? });
            let (honest_fleet, history) = tokio::try_join!(honest_fleet, test(global, api, set, how, must))?;
            (history, Some(honest_fleet))
        }
        None => ((None, None), None),
    };
    let changes = changes(&fields(&before), &fields(set));
    let said = RulePlan { back_test, not_tested, honest_fleet, changes, report, adopted: None };
    let is_json = global.format() == Format::Json;
    if !is_json {
        if let Some(report) = said.back_test.as_ref().filter(|_| how.dry_run) {
            line(&human_report(report))?;
        }
        line(&human_plan(&said, known, set, how))?;
    }
    if how.dry_run || !(how.yes || how.blind || is_json || said.changes.is_empty() || confirmed()?) {
        return Ok(Some(said));
    }
    let Signature { by, reason } = how.signature.clone();
    let request = AdoptRules { text, by, reason };
    let adopted = in_force.replace(api, endpoints::ADOPT_RULES, &request, in_force.rules_since()).await?;
    Ok(adopted.map(|done| RulePlan { adopted: Some(done), ..said }))
}

/// `None` if a back-test would show nothing new; otherwise, whether one is required. A rule that is removed,
/// demoted or less sensitive needs none. For a rule that is or was experimental it is optional: either no policy
/// acts on it yet, or its real flags are better evidence.
fn needs_test(before: &RuleSet, set: &RuleSet, how: &AdoptionArguments) -> Option<bool> {
    if how.blind {
        return None;
    }
    let altered =
        set.iter().filter_map(|now| Some((now, Alteration::between(before.get(&now.name), Some(now))?)));
    let more = altered.filter(|(_, alteration)| alteration.may_do_more());
    let must = more.map(|(now, alteration)| alteration.is_untried() && now.status == Status::Stable).max();
    must.or_else(|| (how.dry_run || how.since.is_some() || !how.data.is_empty()).then_some(false))
}

/// Returns the back-test report, or the reason why no node could run the test. This can be slow, because the node reads
/// its entire log.
async fn test(
    global: &Global,
    api: &Api,
    set: &RuleSet,
    how: &AdoptionArguments,
    must: bool,
) -> Result<(Option<BackTestReport>, Option<String>)> {
    if !how.data.is_empty() {
        let since = how.since.map(TrialStart::Time);
        let instead = TrialRules { rules: Some(set.clone()), since, ..TrialRules::default() };
        let files = Files::of(how.data.clone(), how.keyring.clone());
        let report = match how.since.map(Moment::Time) {
            Some(since) => back_test_from_state(global, &files, instead, Span { since, until: Moment::END })?,
            None => back_test(global, &files, &SignalOptions::default(), instead, Moment::END)?,
        };
        return Ok((Some(report), None));
    }
    let asked = TryRules { since: how.since, text: Some(set.text()), policies: None };
    // Send the request only once, so that only one node reads its entire log.
    let error = match api.patient().post_once(endpoints::BACK_TEST, &asked).await {
        Ok(report) => return Ok((Some(report), None)),
        Err(error) => error,
    };
    let refusal = refusal_of(&error);
    match refusal {
        Some(RefusalCode::Declined | RefusalCode::TimedOut) if !must => Ok((None, Some(in_words(&error)))),
        Some(RefusalCode::TimedOut) => {
            Err(refused(code_of(&error), refusal, format!("{}\n{UNTESTED}", in_words(&error))))
        }
        _ => Err(error),
    }
}

/// The rules by name, with their fields as they are written.
fn fields(set: &RuleSet) -> BTreeMap<String, Fields> {
    let fields = |rule: &Rule| {
        let text = rule.text();
        let fields = text.lines().filter_map(|line| line.split_once(" = "));
        fields.map(|(field, value)| (field.to_owned(), value.to_owned())).collect()
    };
    set.iter().map(|rule| (rule.name.clone(), fields(rule))).collect()
}

/// Whether the field is text for people, which does not affect detection.
fn is_wording(change: &FieldChange) -> bool {
    matches!(change.field.as_str(), "title" | "summary" | "says" | "tell_customer" | "honest")
}

/// The changes to show in full, changed behavior first, and the names of the remaining, reworded rules.
fn by_importance(changes: &[RuleChange]) -> (Vec<RuleChange>, Vec<String>) {
    let is_reworded = |change: &RuleChange| !change.fields.is_empty() && change.fields.iter().all(is_wording);
    let (mut reworded, mut detailed): (Vec<_>, Vec<_>) = changes.iter().cloned().partition(is_reworded);
    detailed.sort_by_key(|change| change.change == "new");
    detailed.iter_mut().for_each(|change| change.fields.sort_by_key(is_wording));
    if reworded.len() <= REWORDED_SHOWN {
        detailed.append(&mut reworded);
    }
    (detailed, reworded.into_iter().map(|change| change.name).collect())
}

/// Names the rules of `set` that were not replaced by their version in `offered`, with the differences in behavior.
pub(super) fn report_kept(set: &RuleSet, offered: &RuleSet) {
    for mut kept in changes(&fields(set), &fields(&set.with(offered))) {
        kept.fields.retain(|field| !is_wording(field));
        let skipped =
            if kept.fields.is_empty() { "other wording".to_owned() } else { joined(&kept.fields, "; ") };
        say(&format!("muster: keeping the tuned rule {}; not applied: {skipped}", kept.name));
    }
}

/// Everything that an operator needs to decide whether to adopt the set.
fn human_plan(said: &RulePlan, known: &RulesInForce, set: &RuleSet, how: &AdoptionArguments) -> String {
    let RulePlan { back_test, not_tested, honest_fleet, changes, report, .. } = said;
    let mut text = String::new();
    let (detailed, reworded) = by_importance(changes);
    for change in &detailed {
        text.push_str(&human_change(change, set.get(&change.name), known, said));
    }
    if !reworded.is_empty() {
        let names = reworded.join(", ");
        text.push_str(&format!("{} rules are only reworded (--json shows how): {names}\n", reworded.len()));
    }
    let same = set.len() - changes.iter().filter(|change| set.get(&change.name).is_some()).count();
    if same > 0 {
        text.push_str(&format!("{same} rules are unchanged\n"));
    }
    for policy in &report.idle_policies {
        text.push_str(&format!(
            "policy {policy} names no rule of this set, so it will not respond to new flags\n"
        ));
    }
    if let Some(tested @ BackTestReport { from, until, .. }) = back_test {
        let steps = steps_in_words(tested);
        let hint = if how.dry_run { "" } else { " (--dry-run adds the full report)" };
        text.push_str(&format!("tested on history from {from} to {until}{hint}\n{steps}\n"));
    }
    if let Some(why) = not_tested {
        text.push_str(&format!("not tested on history: {why}\n"));
    }
    if let Some(fleet) = honest_fleet {
        let is_changed = |rule: &str| changes.iter().any(|change| change.name == rule);
        text.push_str(&format!("\n{}", fleet.in_words(is_changed)));
    }
    if !report.preview.steps.is_empty() {
        text.push_str(&format!("\n{}", human_preview(&report.preview, "at the next signal")));
    }
    text
}

/// Describes one rule: what changed, what it detects, and the resulting actions.
fn human_change(
    RuleChange { name, change, fields }: &RuleChange,
    now: Option<&Rule>,
    known: &RulesInForce,
    said: &RulePlan,
) -> String {
    let mut text = format!("{change:<8} {name}");
    if let Some(now) = now {
        let answered = said.report.answered_by.get(name).filter(|policies| !policies.is_empty());
        let follows = match answered {
            Some(policies) => format!("matches policy {}", policies.join(", ")),
            None => "no policy responds".to_owned(),
        };
        let raises = if now.has_own_flags { String::new() } else { format!(" raises {},", now.raises) };
        text.push_str(&format!(": {},{raises} {follows}", now.status.as_str()));
    }
    let mut more = |what: String| text.push_str(&format!("\n         {what}"));
    fields.iter().for_each(|field| more(field.to_string()));
    let unknown = said.report.unknown_names.get(name).map(Vec::as_slice).unwrap_or_default();
    unknown.iter().for_each(|who| more(format!("unknown        {who}")));
    let tested = said.back_test.iter().flat_map(|test| &test.rules).find(|hits| hits.rule == *name);
    if let Some(full) = said.report.bytes_when_full.get(name).filter(|bytes| **bytes > 0) {
        let used =
            tested.map_or_else(String::new, |hits| format!("{} on history, ", size(hits.memory.bytes)));
        more(format!("memory         {used}about {} if every bucket is full", size(*full)));
    }
    tested.into_iter().flat_map(gaps).for_each(|gap| more(format!("on history     {gap}")));
    if let Some(hits) = tested.filter(|hits| hits.raised == 0) {
        more(match hits.counted.signals {
            0 => "on history     no flags: no matching signals".to_owned(),
            signals => {
                format!(
                    "on history     no flags: {}; fullest bucket {}",
                    counted(signals, "signal"),
                    fullest(hits)
                )
            }
        });
    }
    if let Some(hits) = tested.filter(|hits| hits.raised > 0) {
        more(format!(
            "on history     flags: {}, {:.1} per day; devices: {}, with a license: {}",
            hits.raised, hits.per_day, hits.devices, hits.licensed
        ));
        let is_new = |flag: &&FlagView| flag.found.as_ref().is_some_and(|found| found.rule == *name);
        let test = said.back_test.iter().flat_map(|test| &test.gained).filter(is_new);
        test.take(FOUND_SHOWN).for_each(|flag| {
            let says = flag.says().unwrap_or_else(|| flag.subject.to_string());
            more(format!("               {}: {says}", flag.raised_at));
        });
    }
    let so_far = known.rules.iter().find(|so_far| so_far.name == *name && so_far.raised > 0);
    if let Some(RuleStanding { raised, open, devices, licensed, confirmed, cleared, answered_by, .. }) =
        so_far
    {
        more(format!("in 30 days     flags: {raised}, confirmed: {confirmed}, false positives: {cleared}"));
        more(format!("open now       flags: {open}; devices: {devices}, with a license: {licensed}"));
        let goes_on = *open > 0 && !answered_by.is_empty();
        if goes_on && now.is_none_or(|now| now.status == Status::Experimental) {
            more(format!(
                "policies keep acting on open flags until they are closed: `muster flag list --rule {name}`"
            ));
        }
    }
    text + "\n"
}

#[cfg(test)]
mod tests {
    use super::*;
    use events::vocabulary::shared::FlagKind;
    use projector::AdoptionPreview;

    const RULE: &str = "on = \"code_refused\"\ngroup_by = \"source\"\ncapacity = 5\nleak_every = \"2h\"\n\
                        raises = \"code_bruteforce\"\n";

    fn set(rules: &[(&str, &str)]) -> RuleSet {
        let rule =
            |(name, status): &(&str, &str)| format!("[scenario.{name}]\nstatus = \"{status}\"\n{RULE}");
        RuleSet::read(&rules.iter().map(rule).collect::<String>()).unwrap()
    }

    fn how() -> AdoptionArguments {
        AdoptionArguments {
            since: None,
            blind: false,
            dry_run: false,
            data: Vec::new(),
            keyring: None,
            yes: true,
            signature: Signature { reason: "a test".into(), by: "kim".into() },
        }
    }

    #[test]
    fn a_back_test_is_required_only_for_an_untried_stable_rule() {
        let before = set(&[("a", "stable"), ("b", "experimental")]);
        for (what, rules, needed) in [
            ("a rule is removed", &[("b", "experimental")][..], None),
            ("a rule is demoted", &[("a", "experimental"), ("b", "experimental")], None),
            ("a rule was on trial", &[("a", "stable"), ("b", "stable")], Some(false)),
            (
                "a new rule is on trial",
                &[("a", "stable"), ("b", "experimental"), ("c", "experimental")],
                Some(false),
            ),
            ("a new rule is stable", &[("a", "stable"), ("b", "experimental"), ("c", "stable")], Some(true)),
        ] {
            assert_eq!(needs_test(&before, &set(rules), &how()), needed, "{what}");
            assert_eq!(needs_test(&before, &set(rules), &AdoptionArguments { blind: true, ..how() }), None);
        }
        let asked = AdoptionArguments { dry_run: true, ..how() };
        assert_eq!(needs_test(&before, &set(&[("a", "stable")]), &asked), Some(false), "somebody wants one");
    }

    #[test]
    fn the_preview_puts_changed_behavior_before_new_and_reworded_rules() {
        let before = set(&["b", "c", "d", "e", "z"].map(|name| (name, "stable")));
        let edit = |old: &Rule| {
            Rule { says: "reworded".into(), capacity: if old.name == "z" { 9 } else { 5 }, ..old.clone() }
                .text()
        };
        let now = RuleSet::read(&before.iter().map(edit).collect::<String>())
            .unwrap()
            .with(&set(&[("a", "stable")]));
        let (detailed, reworded) = by_importance(&changes(&fields(&before), &fields(&now)));
        assert_eq!(Vec::from_iter(detailed.iter().map(|change| change.name.as_str())), ["z", "a"]);
        assert_eq!(detailed[0].fields[0].field, "capacity");
        assert_eq!(reworded, ["b", "c", "d", "e"]);
    }

    #[test]
    fn demoting_a_noisy_rule_warns_that_its_open_flags_still_trigger_actions() {
        let (before, now) = (set(&[("a", "stable"), ("b", "stable")]), set(&[("a", "experimental")]));
        let standing = |name: &str| RuleStanding {
            memory: Default::default(),
            missing_facts: Vec::new(),
            name: name.into(),
            title: String::new(),
            summary: String::new(),
            version: 1,
            status: Status::Stable,
            raises: FlagKind::CodeBruteforce,
            says: String::new(),
            raised: 40,
            raised_per_day: 1.3,
            last: None,
            open: 30,
            devices: 25,
            licensed: 20,
            confirmed: 1,
            cleared: 9,
            answered_by: vec!["noisy-source".into()],
            precision: Some(0.1),
        };
        let rules = vec![standing("a"), standing("b")];
        let known = RulesInForce { adopted: None, rules, proven: Vec::new(), allowed: Vec::new() };
        let report = RuleReport {
            bytes_when_full: BTreeMap::new(),
            answered_by: [("a".to_owned(), Vec::new())].into(),
            idle_policies: vec!["own".into()],
            unknown_names: [("a".to_owned(), vec!["the cluster knows no reseller conrer-shop".to_owned()])]
                .into(),
            preview: AdoptionPreview::default(),
        };
        let changes = changes(&fields(&before), &fields(&now));
        let said = RulePlan {
            back_test: None,
            not_tested: None,
            honest_fleet: None,
            changes,
            report,
            adopted: None,
        };
        let text = human_plan(&said, &known, &now, &how());
        for says in [
            "changed  a: experimental, raises code_bruteforce, no policy responds\n",
            "         status \"stable\" → \"experimental\"\n",
            "         unknown        the cluster knows no reseller conrer-shop\n",
            "removed  b\n         in 30 days     flags: 40, confirmed: 1, false positives: 9\n",
            "open now       flags: 30; devices: 25, with a license: 20\n",
            "`muster flag list --rule a`",
            "policy own names no rule of this set",
        ] {
            assert!(text.contains(says), "{says}\n{text}");
        }
    }
}
