//! Converts flags to OCSF Detection Findings (class 2004) for a SIEM, with one JSON object per change to a flag.
//!
//! | Information | Field |
//! |---|---|
//! | Rule | `finding_info.analytic`: the rule and its version, or the flag kind for a protocol check |
//! | Priority | `is_alert`, `severity_id`; an experimental rule has neither, and has `analytic.state_id` 3 |
//! | Participants | `resources`: the subject has the role Target, and all others have the role Related |
//! | The API's `rule_name` and `about` | `unmapped` |
//! | Deduplication | `metadata.uid`, `metadata.sequence` (the log index) |

use events::ids::{ClusterId, LogIndex};
use events::time::Timestamp;
use events::vocabulary::shared::FlagKind;
use projector::view::{FlagDecision, FlagSubject, FlagView, RuleFinding};
use serde_json::{Value, json};

/// The OCSF schema version: the first in which a rule can be experimental and a resource has a role.
const SCHEMA: &str = "1.6.0";
const FINDINGS: u32 = 2;
const DETECTION_FINDING: u32 = 2004;
const MEDIUM: (u32, &str) = (3, "Medium");
const ROLE_TARGET: (u32, &str) = (1, "Target");
const ROLE_RELATED: (u32, &str) = (4, "Related");
/// Kinds of subjects that can be recognized from their names.
const KINDS_IN_NAMES: [&str; 7] = ["device", "lot", "station", "address", "record", "batch", "code"];

/// A change to a flag.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Activity {
    Create,
    /// An operator confirmed the flag as a true positive.
    Confirm,
    Close,
}

/// A Detection Finding, and when it happened.
pub struct FindingEvent {
    pub index: LogIndex,
    pub at: Timestamp,
    pub finding: Value,
}

/// All changes to a flag, in log order. `right` is whether an operator judged it a true positive, or `None` if nobody
/// reviewed it.
#[must_use]
pub fn detection_findings(cluster: ClusterId, flag: &FlagView, right: Option<bool>) -> Vec<FindingEvent> {
    let event_of = |activity, judged: Option<&FlagDecision>| {
        let (index, at) = judged.map_or((flag.raised, flag.raised_at), |judged| (judged.index, judged.stamp));
        FindingEvent { index, at, finding: finding((cluster, flag, right), activity, (index, at), judged) }
    };
    let mut event = vec![event_of(Activity::Create, None)];
    event.extend(flag.confirmed.as_deref().map(|judged| event_of(Activity::Confirm, Some(judged))));
    event.extend(flag.cleared.as_ref().map(|judged| event_of(Activity::Close, Some(judged))));
    event.sort_by_key(|event| event.index);
    event
}

fn finding(
    (cluster, flag, right): (ClusterId, &FlagView, Option<bool>),
    activity: Activity,
    (index, at): (LogIndex, Timestamp),
    judged: Option<&FlagDecision>,
) -> Value {
    let (activity_id, activity_name) = match activity {
        Activity::Create => (1, "Create"),
        Activity::Confirm => (2, "Update"),
        Activity::Close => (3, "Close"),
    };
    let (status, status_name) = match activity {
        Activity::Create => (1, "New"),
        Activity::Confirm if flag.cleared.as_ref().is_none_or(|cleared| cleared.index > index) => {
            (2, "In Progress")
        }
        Activity::Close if right == Some(false) => (3, "Suppressed"),
        Activity::Confirm | Activity::Close => (4, "Resolved"),
    };
    let on_trial = flag.reports_only();
    let (severity, severity_name) =
        if on_trial { (1, "Informational") } else { flag.raises.map_or(MEDIUM, severity) };
    let says = flag.says().unwrap_or_else(|| flag.reason().to_owned());
    let mut finding = json!({
        "activity_id": activity_id,
        "activity_name": activity_name,
        "category_uid": FINDINGS,
        "category_name": "Findings",
        "class_uid": DETECTION_FINDING,
        "class_name": "Detection Finding",
        "type_uid": DETECTION_FINDING * 100 + activity_id,
        "type_name": format!("Detection Finding: {activity_name}"),
        "time": at.as_millis(),
        "severity_id": severity,
        "severity": severity_name,
        "status_id": status,
        "status": status_name,
        "is_alert": activity != Activity::Close && !on_trial,
        "message": says,
        "count": flag.count,
        "finding_info": {
            "uid": flag.id.to_string(),
            "title": format!("{} on {}", flag.rule(), flag.subject),
            "desc": described(&says, flag.found.as_deref()),
            "created_time": flag.raised_at.as_millis(),
            "modified_time": at.as_millis(),
            "analytic": analytic(flag),
        },
        "resources": resources(flag),
        "evidences": [{ "data": { "log_indices": flag.evidence } }],
        "unmapped": { "rule_name": flag.rule(), "about": flag.subject },
        "metadata": {
            "version": SCHEMA,
            "product": { "name": "muster", "vendor_name": "muster", "version": env!("CARGO_PKG_VERSION") },
            "log_name": cluster.to_string(),
            "sequence": index,
            "uid": format!("{}/{activity_id}", flag.id),
        },
    });
    if let Some(judged) = judged {
        finding["status_detail"] = json!(format!("{}: {}", judged.by, judged.reason));
    }
    finding
}

/// Describes the detection, and what else could look like it.
fn described(says: &str, found: Option<&RuleFinding>) -> String {
    let honest = found.map(|found| found.honest.join("; ")).unwrap_or_default();
    if honest.is_empty() { says.to_owned() } else { format!("{says}. Possible legitimate causes: {honest}") }
}

/// The rule that raised the flag. A protocol check is named after the flag kind.
fn analytic(flag: &FlagView) -> Value {
    let name = &flag.rule_name;
    let (version, category) =
        flag.found.as_ref().map_or((1, "protocol"), |found| (found.version, "scenario"));
    let (state, state_name) = if flag.reports_only() { (3, "Experimental") } else { (1, "Active") };
    json!({
        "type_id": 1,
        "type": "Rule",
        "name": name,
        "uid": name,
        "version": version.to_string(),
        "category": category,
        "state_id": state,
        "state": state_name,
    })
}

/// The subject, and all other participants.
fn resources(flag: &FlagView) -> Vec<Value> {
    let resource = |what: Option<&str>, name: &str, (role, role_name): (u32, &str)| {
        let mut resource = json!({ "uid": name, "role_id": role, "role": role_name });
        if let Some(what) = what {
            resource["type"] = json!(what);
        }
        resource
    };
    let subject = flag.subject.name();
    let members = flag.found.iter().flat_map(|found| &found.members).map(|member| member.who.as_str());
    let others =
        members.filter(|who| *who != subject).map(|who| resource(kind_in_name(who), who, ROLE_RELATED));
    std::iter::once(resource(Some(flag.subject.what()), &subject, ROLE_TARGET)).chain(others).collect()
}

/// The kind of a participant, if its name reveals it.
fn kind_in_name(who: &str) -> Option<&'static str> {
    KINDS_IN_NAMES.into_iter().find(|what| format!("{what} {who}").parse::<FlagSubject>().is_ok())
}

/// The severity's number and name.
const fn severity(kind: FlagKind) -> (u32, &'static str) {
    match kind {
        FlagKind::Clone | FlagKind::LotLeak | FlagKind::Simulator => (4, "High"),
        FlagKind::Replay
        | FlagKind::Forgery
        | FlagKind::Flood
        | FlagKind::Zombie
        | FlagKind::CodeBruteforce
        | FlagKind::CodeReuse
        | FlagKind::ImpossibleTravel
        | FlagKind::Rollback
        | FlagKind::Tamper
        | FlagKind::Downgrade => MEDIUM,
        FlagKind::Silence => (2, "Low"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use events::ids::{DeviceId, FlagId};

    const CLUSTER: ClusterId = ClusterId::from_bytes([3; 16]);

    fn flag() -> FlagView {
        serde_json::from_value(json!({
            "id": FlagId::from_bytes([1; 8]),
            "rule_name": "clone",
            "raises": "clone",
            "about": { "type": "device", "id": DeviceId::from_bytes([2; 16]) },
            "raised": 12,
            "raised_at": Timestamp::from_millis(1_790_000_000_000),
            "evidence": [9, 12],
            "count": 2,
            "cleared": null,
        }))
        .unwrap()
    }

    /// A flag that a rule raised on a shop, with one participating device.
    fn of_rule(reports_only: bool) -> FlagView {
        let found = json!({
            "scenario": "card-farm",
            "version": 3,
            "reports_only": reports_only,
            "says": "{count} terminals behind {source}",
            "members": [{ "who": DeviceId::from_bytes([7; 16]), "index": 11 }],
            "honest": ["a hotel"],
            "gave_way": 0,
        });
        let (subject, found) =
            (FlagSubject::Source("eu.shop-7".parse().unwrap()), serde_json::from_value(found).unwrap());
        FlagView {
            rule_name: "card-farm".into(),
            raises: Some(FlagKind::Simulator),
            subject,
            found: Some(found),
            ..flag()
        }
    }

    fn judged(index: LogIndex) -> FlagDecision {
        let stamp = Timestamp::from_millis(1_790_000_000_000 + index);
        FlagDecision { index, stamp, by: "kim".into(), reason: "receipt".into() }
    }

    fn only(flag: &FlagView) -> Value {
        let [event] = &detection_findings(CLUSTER, flag, None)[..] else { panic!("it is open") };
        event.finding.clone()
    }

    /// The required fields of a Detection Finding, and the relations between their values.
    #[test]
    fn a_finding_has_the_fields_that_the_schema_demands() {
        let open = only(&flag());
        for required in
            ["activity_id", "category_uid", "class_uid", "finding_info", "metadata", "severity_id", "time"]
        {
            assert!(!open[required].is_null(), "{required}");
        }
        assert_eq!((&open["type_uid"], &open["time"]), (&json!(200_401), &json!(1_790_000_000_000_u64)));
        assert_eq!(open["resources"][0]["type"], "device");
        assert_eq!(open["evidences"][0]["data"]["log_indices"], json!([9, 12]));
        assert_eq!((&open["severity"], &open["is_alert"]), (&json!("High"), &json!(true)));
        assert_eq!(open["finding_info"]["analytic"]["category"], "protocol");
        assert!(
            !open["metadata"]["version"].is_null() && !open["metadata"]["product"]["vendor_name"].is_null()
        );
    }

    #[test]
    fn a_finding_names_the_rule_its_description_and_all_participants() {
        let event = only(&of_rule(false));
        let analytic = &event["finding_info"]["analytic"];
        assert_eq!((&analytic["name"], &analytic["version"]), (&json!("card-farm"), &json!("3")));
        assert_eq!(event["message"], "2 terminals behind eu.shop-7");
        assert_eq!(
            event["finding_info"]["desc"],
            "2 terminals behind eu.shop-7. Possible legitimate causes: a hotel"
        );
        let resources = event["resources"].as_array().unwrap();
        let who: Vec<_> = resources.iter().map(|one| (&one["type"], &one["role"])).collect();
        assert_eq!(who, [(&json!("source"), &json!("Target")), (&json!("device"), &json!("Related"))]);
    }

    #[test]
    fn an_experimental_rule_raises_no_alert() {
        let (trial, stable) = (only(&of_rule(true)), only(&of_rule(false)));
        let seen = |event: &Value| {
            let state = event["finding_info"]["analytic"]["state"].clone();
            (event["severity"].clone(), event["is_alert"].clone(), state)
        };
        assert_eq!(seen(&trial), (json!("Informational"), json!(false), json!("Experimental")));
        assert_eq!(seen(&stable), (json!("High"), json!(true), json!("Active")));
    }

    #[test]
    fn each_status_change_of_a_finding_is_emitted_once_in_log_order() {
        let flag = FlagView { confirmed: Some(Box::new(judged(20))), cleared: Some(judged(30)), ..flag() };
        let event = detection_findings(CLUSTER, &flag, Some(true));
        let seen: Vec<_> = event
            .iter()
            .map(|event| {
                assert_eq!(event.finding["finding_info"]["uid"], flag.id.to_string());
                assert_eq!(event.finding["metadata"]["sequence"], event.index);
                (event.index, event.finding["type_uid"].clone(), event.finding["status"].clone())
            })
            .collect();
        assert_eq!(
            seen,
            [
                (12, json!(200_401), json!("New")),
                (20, json!(200_402), json!("In Progress")),
                (30, json!(200_403), json!("Resolved"))
            ]
        );
        let wrong = detection_findings(CLUSTER, &FlagView { confirmed: None, ..flag }, Some(false));
        assert_eq!(wrong[1].finding["status"], "Suppressed", "closed, since it was wrong");
        assert_eq!(wrong[1].finding["is_alert"], false);
    }
}
