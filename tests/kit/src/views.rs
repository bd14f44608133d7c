//! Example views, for tests of the command line and the console.

use events::ids::{DeviceId, FlagId};
use projector::CaseView;

/// A case with an active restriction. `changes` overrides some of its fields.
pub fn example_case(changes: serde_json::Value) -> CaseView {
    let device = DeviceId::from_bytes([1; 16]);
    let mut case = serde_json::json!({
        "case": "100-072", "standing": "in_force", "about": { "type": "device", "id": device }, "device": device,
        "label": "SN 0070-11", "reference": "order 4711", "flag": FlagId::from_bytes([2; 8]), "rule_name": "clone",
        "reason": "Another terminal uses the identity of this one.", "evidence": [812, 815], "step": "restrict",
        "effect": "the device takes software updates and does nothing else", "policy": "clone", "opened": 816,
        "opened_at": 1_790_000_000_000_u64, "until": 1_790_086_400_000_u64, "ended_at": 0,
        "way_back": "ask for the proof of purchase, then `muster case decide --reverse`", "asks": null,
        "advice": [{ "action": "reverse_after_review", "case": "100-072" }], "decision": null,
    });
    for (name, value) in changes.as_object().into_iter().flatten() {
        case[name] = value.clone();
    }
    serde_json::from_value(case).expect("a case")
}

/// A flag whose rule has counted one signal with this description.
pub fn flag_with_observation<FlagDetail: serde::de::DeserializeOwned>(description: &str) -> FlagDetail {
    let at = 1_790_000_000_000_u64;
    serde_json::from_value(serde_json::json!({
        "flag": {
            "id": FlagId::from_bytes([2; 8]), "rule_name": "gifts", "about": { "type": "reseller", "id": "shop" },
            "raised": 9, "raised_at": at, "evidence": [9], "count": 1, "cleared": null,
            "found": {
                "scenario": "gifts", "version": 1, "reports_only": false, "says": "", "members": [], "honest": [],
                "gave_way": 0, "observations": [{ "index": 9, "at": at, "count": 1, "description": description }],
            },
        },
        "right": null, "says": null, "devices": [], "case": null, "ladders": [],
    }))
    .expect("a flag")
}
