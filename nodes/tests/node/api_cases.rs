//! Tests policies and cases over the API, with a leader that issues the commands that they require.

use crate::api_tokens::{create, secret};
use crate::support::device::Device;
use crate::support::in_time;
use crate::support::served::{Served, TOKEN, served, token_of};
use events::ids::DeviceId;
use events::vocabulary::shared::{Legitimacy, OperationKind};
use nodes_api::roles::AccessRole;
use nodes_api::{
    CaseDetail, CasePage, DecidedCases, DeviceDetail, DeviceHistory, Done, FlagDetail, HeldPage,
    HeldStepsAnswer, Policies, PolicyReport, RefusalCode, Status,
};
use projector::view::FlagSubject;
use reqwest::StatusCode;
use serde_json::{Value, json};

fn policies(ladder: &str) -> Value {
    let text = format!("[policy.clone]\nwhen = {{ flag = \"clone\" }}\nladder = [{ladder}]\n");
    json!({ "text": text, "by": "kim", "reason": "a test" })
}

/// Adopts escalation steps, and returns a device that was flagged as cloned.
async fn convicted(served: &Served, ladder: &str) -> DeviceId {
    let adopted: Done = served.done("/v1/policies", &policies(ladder)).await;
    assert!(!adopted.duplicate);
    let device = Device::for_a_year();
    let proposer = served.members.core(1).proposer();
    for event in device.life_of_a_clone() {
        proposer.propose_events(&[event]).await.unwrap();
    }
    device.id()
}

async fn case_of(served: &Served, device: DeviceId) -> CaseDetail {
    let mut applied = served.members.core(1).projector().applied();
    in_time("the case", async {
        loop {
            let page: CasePage = served.get(&format!("/v1/cases?device={device}")).await;
            if let Some(case) = page.cases.first() {
                return served.get(&format!("/v1/cases/{}", case.case)).await;
            }
            applied.changed().await.unwrap();
        }
    })
    .await
}

async fn say(served: &Served, token: &str, path: &str) -> StatusCode {
    let body = json!({ "by": "whoever", "reason": "seen" });
    served
        .http
        .post(format!("{}{path}", served.url))
        .bearer_auth(token)
        .json(&body)
        .send()
        .await
        .unwrap()
        .status()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restriction_has_a_case_number_that_support_looks_up_and_a_decision_restores_the_rights() {
    let served = served().await;
    let device = convicted(&served, "{ restrict = \"24h\" }").await;
    let CaseDetail { case, legitimacy, ladders, .. } = case_of(&served, device).await;
    assert_eq!((legitimacy, case.policy.as_deref()), (Some(Legitimacy::Restricted), Some("clone")));
    assert!(ladders[0].next.contains("it ends at"), "{ladders:?}");
    let story: DeviceHistory = served.get(&format!("/v1/devices/{device}/story")).await;
    assert_eq!((&story.cases[0], &story.ladders), (&case, &ladders));

    let support = token_of(AccessRole::Support);
    let path = format!("/v1/cases/{}", case.case);
    assert_eq!(served.asked(&support, &path).await.0, StatusCode::OK);
    let found = served.asked(&support, &format!("/v1/search?words={}", case.case)).await;
    assert!(found.0 == StatusCode::OK && found.1.contains(&device.to_string()), "{found:?}");
    assert_eq!(served.asked(&support, &format!("/v1/devices/{device}")).await.0, StatusCode::OK);
    assert_eq!(served.asked(&support, "/v1/devices").await.0, StatusCode::FORBIDDEN);
    let misheard = served.asked(&support, "/v1/cases/100-000").await;
    assert!(misheard.0.is_client_error() && misheard.1.contains("wrong digit"), "{misheard:?}");

    let decision = json!({ "cases": [case.case], "decision": "reversed", "by": "kim", "reason": "receipt" });
    let decided: DecidedCases = served.done("/v1/cases/decide", &decision).await;
    assert!(decided.cases[0].done.as_ref().is_some_and(|done| !done.duplicate), "{decided:?}");
    let detail: DeviceDetail = served.get(&format!("/v1/devices/{device}")).await;
    assert_eq!((detail.summary.legitimacy, detail.summary.flags.len()), (Legitimacy::Legitimate, 0));

    let otherwise =
        json!({ "cases": [case.case], "decision": "upheld", "by": "kim", "reason": "no receipt" });
    let refused: DecidedCases = served.done("/v1/cases/decide", &otherwise).await;
    let why = refused.cases[0].refused.as_deref().unwrap();
    assert!(why.ends_with("restrict the device again, run `muster device restrict`"), "{why}");
}

#[tokio::test(flavor = "multi_thread")]
async fn two_spellings_of_a_name_are_one_approver() {
    let served = served().await;
    let device = convicted(&served, "{ revoke = \"ask\", approvals = 2 }").await;
    let approve = format!("{}/v1/cases/{}/approve", served.url, case_of(&served, device).await.case.case);
    for person in ["Kim operator", "kim operator"] {
        let request = served
            .http
            .post(&approve)
            .bearer_auth(token_of(AccessRole::Console))
            .header(nodes_api::PERSON_HEADER, person);
        request
            .json(&json!({ "by": "kim", "reason": "seen" }))
            .send()
            .await
            .unwrap()
            .error_for_status()
            .unwrap();
    }
    assert_eq!(case_of(&served, device).await.case.asks.unwrap().given.len(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_two_person_step_needs_two_callers_regardless_of_the_names_they_submit() {
    let served = served().await;
    let device = convicted(&served, "{ revoke = \"ask\", approvals = 2 }").await;
    let case = case_of(&served, device).await.case.case;
    let approve = format!("/v1/cases/{case}/approve");
    assert_eq!(say(&served, TOKEN, &approve).await, StatusCode::OK);
    assert_eq!(say(&served, TOKEN, &approve).await, StatusCode::OK, "again, and counted once");
    assert_eq!(create(&served, TOKEN, "deputy", json!({ "role": "operator" })).await.0, 200);
    assert_eq!(say(&served, &secret("deputy"), &approve).await, StatusCode::OK, "counted as its creator");
    let asks = case_of(&served, device).await.case.asks.unwrap();
    assert_eq!((asks.given.len(), asks.settled), (1, false));
    assert_eq!(say(&served, &token_of(AccessRole::Operator), &approve).await, StatusCode::OK);
    let mut applied = served.members.core(1).projector().applied();
    in_time("the revocation", async {
        while case_of(&served, device).await.legitimacy != Some(Legitimacy::Revoked) {
            applied.changed().await.unwrap();
        }
    })
    .await;
    assert_eq!(say(&served, TOKEN, &approve).await, StatusCode::CONFLICT, "nobody is asked any more");
}

#[tokio::test(flavor = "multi_thread")]
async fn policies_are_validated_before_adoption_and_errors_name_the_line() {
    let served = served().await;
    let before: Policies = served.get("/v1/policies").await;
    assert!(before.adopted.is_none());
    let wrong =
        json!({ "text": "[policy.clone]\nwhen = { flag = \"clone\" }\nladder = [{ restrict = 24 }]" });
    let (status, refusal) = served.refused("/v1/policies/check", &wrong).await;
    assert_eq!((status, refusal.code), (StatusCode::UNPROCESSABLE_ENTITY, RefusalCode::Malformed));
    assert!(refusal.message.contains("line 3"), "{refusal:?}");
    let shipped = json!({ "text": projector::policy::SHIPPED });
    let report: PolicyReport = served.done("/v1/policies/check", &shipped).await;
    assert!(report.policies.len() >= 3 && report.preview.devices == 0);
    let nothing = json!({ "text": "", "by": "kim", "reason": "none" });
    assert_eq!(served.refused("/v1/policies", &nothing).await.1.code, RefusalCode::Malformed);
    let _: Done = served.done("/v1/policies", &policies("{ notify = true }")).await;
    let after: Policies = served.get("/v1/policies").await;
    assert_eq!(after.adopted.unwrap().by, "admin admin, for kim");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_step_held_by_the_circuit_breaker_is_listed_and_released_or_dropped_by_its_flag() {
    let served = served().await;
    let why = json!({ "by": "kim", "reason": "what is this?" });
    let _: Done = served.done("/v1/breaker/trip", &why).await;
    let device = convicted(&served, "{ restrict = \"24h\" }").await;
    let held: HeldPage = served.get("/v1/operations/held?policy=clone&rule=clone").await;
    assert_eq!((held.count, held.next), (1, None));
    let step = &held.steps[0];
    assert_eq!(step.subject, FlagSubject::Device(device));
    assert_eq!(served.get::<HeldPage>("/v1/operations/held?rule=replay").await.steps, []);
    assert_eq!(served.get::<HeldPage>("/v1/operations/held?rule=clone").await.steps, held.steps);
    assert_eq!(step.rule_name, "clone");
    let status: Status = served.get("/v1/status").await;
    assert_eq!((status.held_steps, status.breaker.tripped), (1, true));

    let detail: FlagDetail = served.get(&format!("/v1/flags/{}", step.flag)).await;
    assert_eq!((detail.devices[0].device, detail.says), (device, None));
    let hits = &detail.steps[0];
    assert_eq!((hits.step, hits.taken, &hits.devices[..]), (OperationKind::Restrict, false, &[device][..]));
    assert_eq!(detail.members[0].who, device.to_string());
    assert!(detail.members.len() > 1, "who else speaks in its name: {:?}", detail.members);
    let _: Done = served.done(&format!("/v1/flags/{}/confirm", step.flag), &why).await;
    let answer = json!({ "flags": [step.flag, step.flag], "by": "kim", "reason": "sold on a market" });
    let mut of_another = answer.clone();
    of_another["policy"] = "tamper".into();
    let refused: HeldStepsAnswer = served.done("/v1/operations/held/release", &of_another).await;
    assert_eq!(
        (refused.done.len(), refused.refused[0].flag),
        (0, step.flag),
        "its step is of another policy"
    );
    let released: HeldStepsAnswer = served.done("/v1/operations/held/release", &answer).await;
    assert_eq!((released.done.as_slice(), released.refused.as_slice()), (&[step.flag][..], &[][..]));
    assert_eq!(case_of(&served, device).await.case.step, Some(OperationKind::Restrict));
    for way in ["release", "drop"] {
        let late: HeldStepsAnswer = served.done(&format!("/v1/operations/held/{way}"), &answer).await;
        assert!(
            late.done.is_empty() && late.refused[0].why.contains("no circuit breaker is holding"),
            "{way}: {late:?}"
        );
    }
    let detail: FlagDetail = served.get(&format!("/v1/flags/{}", step.flag)).await;
    assert_eq!((detail.flag.cleared, detail.right), (None, Some(true)), "what is in force is not dropped");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dropped_step_does_not_run_and_its_flag_counts_as_a_false_positive_until_confirmed() {
    let served = served().await;
    let why = json!({ "by": "kim", "reason": "a demonstration" });
    let _: Done = served.done("/v1/breaker/trip", &why).await;
    let device = convicted(&served, "{ restrict = \"24h\" }").await;
    let flag = served.get::<HeldPage>("/v1/operations/held").await.steps[0].flag;
    let answer = json!({ "flags": [flag], "by": "kim", "reason": "a demonstration" });
    let dropped: HeldStepsAnswer = served.done("/v1/operations/held/drop", &answer).await;
    assert_eq!((dropped.done.as_slice(), dropped.refused.as_slice()), (&[flag][..], &[][..]));
    assert_eq!(served.get::<HeldPage>("/v1/operations/held").await.count, 0);
    let detail: DeviceDetail = served.get(&format!("/v1/devices/{device}")).await;
    assert_ne!(detail.summary.legitimacy, Legitimacy::Restricted);
    let right = async || served.get::<FlagDetail>(&format!("/v1/flags/{flag}")).await.right;
    assert_eq!(right().await, Some(false));
    let _: Done = served.done(&format!("/v1/flags/{flag}/confirm"), &why).await;
    assert_eq!(right().await, Some(true));
}
