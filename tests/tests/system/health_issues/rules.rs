//! Generates the alert rules, and checks that they match the list of health issues and the guide.

use nodes_api::health_issues::{ALL, Alert, HealthIssue, Seen};
use serde_json::{Value, json};
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

const HEAD: &str = r#"# Alerts of one muster cluster, generated from nodes/api/src/health_issues/list.rs. The nodes detect health issues;
# these rules set each alert's delay and severity.
groups:
  - name: muster
    rules:
      - alert: MusterNotServed
        # Once for each cause, if the cluster has terminals.
        expr: max by (code, next_step) (muster_trouble_advice{code=~"UNREADY"}) and on () max(muster_node_ready) == 0 and on () sum(muster_devices) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "No node serves terminals: {{ $labels.code }}"
          next_step: "{{ $labels.next_step }}"
          runbook: "docs/troubles.md#{{ $labels.code | toLower }}"
      - alert: MusterNodeNotReady
        expr: muster_node_ready == 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} is not ready"
          next_step: "run `muster node health` to see the cause"
          runbook: docs/troubles.md#where-to-look
"#;

const RELEASED: &str = "NoLeader NodeAway NodeNotReady StateDiffers BreakerOpen HeartbeatsFell DevicesSilent VerdictsSlow \
    NatsRefusesLogin SecretsWithoutKey RolloutStalled DiskNearlyFull LogDamaged ArchiveFails WebhookWaits WebhooksDiffer";

fn rules_file() -> PathBuf {
    tests::root().join("ops/deploy/prometheus/muster.rules.yml")
}

fn expression(health_issue: &HealthIssue) -> String {
    let own = format!("muster_trouble{{code=\"{}\"}}", health_issue.code);
    match (health_issue.expression, health_issue.seen) {
        (Some(expression), _) => expression.to_owned(),
        (None, Seen::ByAllNodes) => format!("max({own}) == 1"),
        (None, Seen::ByNode | Seen::FromOutside) => format!("{own} == 1"),
    }
}

fn rule(health_issue: &HealthIssue) -> Option<String> {
    let (Alert { name, label, after }, expression) = (health_issue.alert?, expression(health_issue));
    let is_of_one = expression.starts_with("muster_") || expression.starts_with("up{");
    let at = if is_of_one { " at {{ $labels.instance }}" } else { "" };
    let (summary, next_step) =
        (json!(format!("{}{at}: {}", health_issue.code, health_issue.cause)), json!(health_issue.next_step));
    Some(format!(
        "      - alert: {name}
        expr: {expression}
        for: {after}
        labels: {{ severity: {label} }}
        annotations:
          summary: {summary}
          next_step: {next_step}
          runbook: {}
",
        health_issue.guide()
    ))
}

#[test]
fn the_alert_rules_match_the_health_issue_list_and_keep_the_released_names() {
    let unready: Vec<_> = ALL
        .iter()
        .filter(|health_issue| health_issue.unready.is_some())
        .map(|health_issue| health_issue.code)
        .collect();
    let rules = HEAD.replace("UNREADY", &unready.join("|"))
        + &ALL.iter().copied().filter_map(rule).collect::<String>();
    if std::env::var_os("MUSTER_WRITE_GOLDEN").is_some() {
        std::fs::write(rules_file(), &rules).unwrap();
    }
    assert!(
        std::fs::read_to_string(rules_file()).unwrap() == rules,
        "run this test with MUSTER_WRITE_GOLDEN=1"
    );
    for name in RELEASED.split_whitespace() {
        assert_eq!(rules.matches(&format!("- alert: Muster{name}\n")).count(), 1, "{name}");
    }
    for health_issue in ALL.iter().filter(|health_issue| health_issue.alert.is_none()) {
        assert!(
            health_issue.unready.is_some() || health_issue.seen == Seen::FromOutside,
            "{} rings nowhere",
            health_issue.code
        );
    }
}

#[test]
fn the_guide_has_a_section_for_each_health_issue_and_no_others() {
    let guide = std::fs::read_to_string(tests::root().join("docs/troubles.md")).unwrap();
    let is_code = |heading: &&str| heading.chars().all(|sign| sign.is_ascii_uppercase() || sign == '_');
    let mut sections: Vec<_> =
        guide.lines().filter_map(|line| line.strip_prefix("### ")).filter(is_code).collect();
    let mut codes: Vec<_> = ALL.iter().map(|health_issue| health_issue.code).collect();
    sections.sort_unstable();
    codes.sort_unstable();
    assert_eq!(sections, codes);
    for health_issue in ALL.iter() {
        let section = guide.split(&format!("\n### {}\n", health_issue.code)).nth(1).unwrap();
        let section = section.split("\n### ").next().unwrap().to_lowercase();
        let alert = health_issue.alert.map(|alert| alert.name);
        for word in [health_issue.severity.as_str()].into_iter().chain(alert) {
            assert!(
                section.contains(&word.to_lowercase()),
                "the section of {} does not say {word}",
                health_issue.code
            );
        }
        assert!(
            !health_issue.cause.is_empty() && !health_issue.next_step.is_empty(),
            "{}",
            health_issue.code
        );
    }
}

/// None without promtool.
fn promtool(cases: &Path) -> Option<Output> {
    let said = Command::new("promtool").args(["test", "rules"]).arg(cases).output();
    said.inspect_err(|_| {
        testkit::skip("there is no promtool, so no alert rule was tried (Debian: prometheus)")
    })
    .ok()
}

fn run(tests: Vec<Value>) -> Option<Output> {
    let file = tempfile::NamedTempFile::new().unwrap();
    let cases = json!({"rule_files": [rules_file()], "evaluation_interval": "20m", "tests": tests});
    std::fs::write(&file, cases.to_string()).unwrap();
    promtool(file.path())
}

fn text(said: &Output) -> String {
    String::from_utf8_lossy(&[&said.stdout[..], &said.stderr].concat()).into_owned()
}

/// Names and severities of the alerts that fire when these series have had these values for two hours. None without promtool.
pub fn firing(series: &[(String, String)]) -> Option<Vec<(String, String)>> {
    let rules = std::fs::read_to_string(rules_file()).unwrap();
    let read = series.iter().filter(|(name, _)| rules.contains(name.split('{').next().unwrap()));
    let input: Vec<_> =
        read.map(|(name, value)| json!({"series": name, "values": format!("{value}+0x6")})).collect();
    // The test file expects no alerts, so promtool prints those that fire.
    let none =
        json!({"expr": "count by (alertname, severity) (ALERTS{alertstate=\"firing\"})", "eval_time": "2h"});
    let said = run(vec![json!({"interval": "20m", "input_series": input, "promql_expr_test": [none]})])?;
    let text = text(&said);
    assert!(said.status.success() || text.contains("got:"), "{text}");
    let alert = |labels: &str| {
        let values: Vec<_> = labels.split('"').collect();
        (values[0].to_owned(), values[2].to_owned())
    };
    Some(text.split("{alertname=\"").skip(1).map(alert).collect())
}

#[test]
fn each_alert_fires_while_its_health_issue_lasts_and_then_resolves() {
    let case = |health_issue: &&HealthIssue| {
        let name = health_issue.alert.filter(|_| expression(health_issue).contains(health_issue.code))?.name;
        let expr = format!("count(ALERTS{{alertname=\"{name}\", alertstate=\"firing\"}}) or vector(0)");
        let at = |(time, count)| json!({"expr": expr, "eval_time": time, "exp_samples": [{"labels": "{}", "value": count}]});
        Some(json!({
            "name": health_issue.code,
            "interval": "20m",
            "input_series": [{"series": format!("muster_trouble{{code=\"{}\"}}", health_issue.code), "values": "0 1 1 1 1 1 1 0"}],
            "promql_expr_test": ([("0m", 0), ("120m", 1), ("140m", 0)].map(at)),
        }))
    };
    let cases: Vec<_> = ALL.iter().filter_map(case).collect();
    assert!(cases.len() > 20);
    let written = tests::root().join("tests/tests/system/health_issues/alerts.yml");
    for said in [run(cases), promtool(&written)].iter().flatten() {
        assert!(said.status.success(), "{}", text(said));
    }
}

#[test]
fn the_alerts_of_the_authorizer_fire_for_their_causes_only() {
    if let Some(said) =
        promtool(&tests::root().join("tests/tests/system/health_issues/authorizer_alerts.yml"))
    {
        assert!(said.status.success(), "{}", text(&said));
    }
}
