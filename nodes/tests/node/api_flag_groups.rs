//! A faulty app loops on many terminals: its rule is stopped alone, and one request settles it.

use crate::api_large_changes::{fleet, post};
use crate::support::device::{Device, activations};
use crate::support::in_time;
use crate::support::served::{Served, TOKEN, served, token_of, token_of_job};
use events::vocabulary::shared::Legitimacy;
use nodes_api::roles::{AccessRole, Job};
use nodes_api::{CasePage, DecidedFlagGroup, Done, FlagPage, HeldPage, Status};
use projector::Projector;
use projector::view::FlagGroups;
use serde_json::{Value, json};

const DECIDE: &str = "/v1/flag-groups/decide";
const RULE: &str = "service-flood-continues";

pub(crate) async fn until(served: &Served, what: &str, is_reached: impl Fn(&Projector) -> bool) {
    let projector = served.members.core(1).projector();
    in_time(what, projector.applied().wait_for(|_| projector.read(&is_reached))).await.unwrap();
}

pub(crate) fn restricted(projector: &Projector) -> u32 {
    projector.counts().legitimacy.get(&Legitimacy::Restricted).copied().unwrap_or(0)
}

fn restricted_now(served: &Served) -> u32 {
    served.members.core(1).projector().read(restricted)
}

/// Uses the two shipped flood rules, except that one report triggers them.
pub(crate) async fn faulty_app(count: u32) -> Served {
    let served = served().await;
    let devices = fleet(&served, count).await;
    served.members.core(1).proposer().propose_events(&activations(&devices)).await.unwrap();
    let rule = |(name, kind)| {
        format!(
            "[scenario.{name}]\nstatus = \"stable\"\non = \"service_rate_limited\"\ngroup_by = \"device\"\n\
                 capacity = 0\nleak_every = \"5m\"\nraises = \"{kind}\"\n"
        )
    };
    let rules = [("service-flood", "flood"), (RULE, "zombie")].map(rule).concat();
    let policies =
        "[policy.abuse]\nwhen = { flag = [\"clone\", \"zombie\"] }\nladder = [{ restrict = \"1h\" }]\n";
    for (path, text) in [("/v1/scenarios", rules.as_str()), ("/v1/policies", policies)] {
        let _: Done = served.done(path, &json!({ "text": text, "by": "kim", "reason": "a test" })).await;
    }
    for some in devices.chunks(100) {
        let violation =
            |device| json!({ "device": device, "limit": "requests", "amount": 5_000, "lease": 1 });
        let report = json!({ "instance": "edge", "window_seconds": 30, "violations": Vec::from_iter(some.iter().map(violation)) });
        let (status, answer) =
            post(&served, &token_of(AccessRole::Authorizer), "/v1/authorizer/usage", None, &report).await;
        assert_eq!(status, 200, "{answer}");
    }
    until(&served, "the held steps", |it| it.held_count() > 0 && restricted(it) + it.held_count() == count)
        .await;
    served
}

pub(crate) async fn request(served: &Served, decision: &str) -> Value {
    let FlagGroups { through, .. } = served.get("/v1/flag-groups").await;
    json!({ "rule": RULE, "through": through, "decision": decision, "by": "kim", "reason": "reviewed" })
}

async fn assert_stopped(served: &Served, is_stopped: bool) {
    let status: Status = served.get("/v1/status").await;
    assert_eq!(status.stopped_parts.iter().any(|part| part.rule.as_deref() == Some(RULE)), is_stopped);
    assert_eq!(json!(status.health_issues).to_string().contains("BREAKER_OPEN"), is_stopped);
    let metrics = served.asked(TOKEN, "/metrics").await.1;
    assert!(
        metrics
            .contains(&format!("\nmuster_rule_breaker_open{{rule=\"{RULE}\"}} {}\n", u8::from(is_stopped)))
    );
    assert!(metrics.contains("\nmuster_breaker_open 0\n"), "as in 0.3.0, a stop in one lot does not count");
    assert_eq!(served.get::<FlagGroups>("/v1/flag-groups").await.groups.len(), usize::from(is_stopped));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_faulty_app_on_500_terminals_is_one_group_that_an_analyst_reverses_while_a_clone_stays_restricted()
{
    let served = faulty_app(500).await;
    for event in Device::new().life_of_a_clone() {
        served.members.core(1).proposer().propose_events(&[event]).await.unwrap();
    }
    until(&served, "the clone's restriction", |it| restricted(it) == 11).await;
    assert_stopped(&served, true).await;
    let flags: FlagPage = served.get(&format!("/v1/flags?except_groups={RULE}")).await;
    let cases: CasePage = served.get(&format!("/v1/cases?except_groups={RULE}")).await;
    let held: HeldPage = served.get(&format!("/v1/operations/held?except_groups={RULE}")).await;
    assert_eq!((flags.flags.len(), cases.cases.len(), held.count), (1, 1, 0));

    let reversal = request(&served, "reversed").await;
    let analyst = token_of_job(Job::Analyst);
    for (field, value, status) in [
        ("rule", json!("typo"), 404),
        ("decision", json!("upheld"), 403),
        ("dry_run", json!(true), 202),
        ("through", json!(1), 200),
    ] {
        let mut other = reversal.clone();
        other[field] = value;
        assert_eq!(
            (post(&served, &analyst, DECIDE, None, &other).await.0, restricted_now(&served)),
            (status, 11)
        );
    }
    let mut indices = Vec::new();
    for expected in [(1_000, 10, 490), (0, 0, 0)] {
        let keyed =
            served.http.post(format!("{}{DECIDE}", served.url)).header("Idempotency-Key", "reversal-1");
        let answer = keyed.bearer_auth(&analyst).json(&reversal).send().await.unwrap();
        let DecidedFlagGroup { index, group, remaining } = answer.json().await.unwrap();
        assert_eq!(((group.flags.values().sum::<u32>(), group.cases, group.held), remaining), (expected, 0));
        indices.push(index);
    }
    assert_eq!((indices[0], restricted_now(&served)), (indices[1], 1));
    assert_eq!(served.get::<FlagPage>("/v1/flags?open=true").await.flags, flags.flags);
    assert_stopped(&served, false).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn upholding_a_group_is_one_bulk_change_that_needs_a_second_approver_and_can_be_undone() {
    let served = faulty_app(505).await;
    let before = served.get::<FlagGroups>("/v1/flag-groups").await.groups;
    let uphold = request(&served, "upheld").await;
    let operator = token_of_job(Job::Operator);
    assert_eq!(
        post(&served, &operator, &format!("{DECIDE}?dry_run=true"), None, &uphold).await.1["count"],
        495
    );
    let (_, asked) = post(&served, &operator, DECIDE, None, &uphold).await;
    assert_eq!((&asked["reason"], &asked["impact"]["count"]), (&json!("needs_number"), &json!(495)));
    for _ in 0..2 {
        assert_eq!(
            post(&served, &operator, DECIDE, Some(495), &uphold).await.1["reason"],
            "needs_second_person"
        );
    }
    assert_eq!(served.get::<FlagGroups>("/v1/flag-groups").await.groups, before);

    let changes: Value = served.get("/v1/large-changes").await;
    let [change] = &changes["large_changes"].as_array().unwrap()[..] else { panic!("{changes}") };
    let path = |action| format!("/v1/large-changes/{}/{action}", change["id"]);
    let seen = json!({ "reason": "seen" });
    for (job, status) in [(Job::Analyst, 403), (Job::Operator, 409), (Job::Admin, 200)] {
        assert_eq!(post(&served, &token_of_job(job), &path("confirm"), Some(495), &seen).await.0, status);
    }
    until(&served, "the released steps", |it| restricted(it) == 505).await;
    assert_stopped(&served, false).await;
    assert!(served.get::<CasePage>("/v1/cases?limit=1000").await.cases.iter().all(|case| case.confirmed));

    assert_eq!(post(&served, &operator, &path("undo"), None, &seen).await.0, 200);
    assert_eq!(restricted_now(&served), 10);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_decision_can_have_more_events_than_a_log_entry() {
    let served = faulty_app(1_100).await;
    let decided: DecidedFlagGroup = served.done(DECIDE, &request(&served, "upheld").await).await;
    assert_eq!((decided.group.subjects, decided.remaining), (1_100, 0));
    until(&served, "the released steps", |it| restricted(it) == 1_100).await;
}
