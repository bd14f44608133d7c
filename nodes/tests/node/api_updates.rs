//! Software update over the API: who may start a rollout with what, and how it is paused, resumed and aborted.

use crate::support::device::{Device, burned};
use crate::support::served::{Served, served, served_under};
use events::identity::key::SigningKey;
use events::ids::{DeviceId, LotId, RolloutId};
use events::limits::UPDATE_CHOSEN_MAX;
use events::time::Timestamp;
use nodes_api::{Base64, Cursor, DeviceGroups, Done, RefusalCode, UpdateDone, UpdateList};
use projector::view::{RolloutEnding, RolloutStatus, RolloutView};
use protocol::update::{Offer, UpdateScope};
use reqwest::StatusCode;
use serde_json::{Value, json};

async fn with_a_lot() -> (Served, LotId) {
    told_a_lot(served().await).await
}

async fn told_a_lot(served: Served) -> (Served, LotId) {
    served.members.core(1).proposer().propose_events(&Device::new().life_of_a_clone()[..6]).await.unwrap();
    let lots: Value = served.get("/v1/lots").await;
    let lot = lots["lots"][0]["lot"].as_str().unwrap().parse().unwrap();
    (served, lot)
}

fn key() -> SigningKey {
    SigningKey::from_bytes(&[3; 48]).unwrap()
}

/// A request that starts the rollout of this version.
pub(crate) fn create(lot: LotId, firmware: u32) -> Value {
    let offer = Offer {
        rollout: RolloutId::from_bytes([firmware as u8; 16]),
        scope: UpdateScope::Lots(vec![lot]),
        firmware,
        floor: 1,
        not_after: Timestamp::from_millis(u64::MAX),
        size: 5,
        digest: [1; 48],
        kind: "rauc".into(),
        urls: vec!["https://updates.example/2".into()],
    };
    let base64 = |bytes: Vec<u8>| serde_json::to_value(Base64(bytes)).unwrap();
    json!({
        "offer": base64(offer.sign(&key()).unwrap().encode()),
        "update_key": base64(key().public().as_bytes().to_vec()),
        "rules": {
            "phases": [{ "permille": 10, "seconds": 60 }, { "permille": 1000, "seconds": 0 }],
            "success_permille": 800, "failure_permille": 50, "sample_min": 20, "per_minute_max": 100,
        },
        "by": "kim", "reason": "fix",
    })
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rollout_is_started_paused_resumed_and_aborted_and_each_is_done_once() {
    let (served, lot) = with_a_lot().await;
    let started: UpdateDone = served.done("/v1/updates", &create(lot, 2)).await;
    assert!(!started.duplicate);
    let again: UpdateDone = served.done("/v1/updates", &create(lot, 2)).await;
    assert!(again.duplicate);
    let path = format!("/v1/updates/{}", started.rollout);
    let why = json!({ "reason": "look" });
    let paused: UpdateDone = served.done(&format!("{path}/pause"), &why).await;
    let paused = paused.update.unwrap();
    assert_eq!((paused.standing, paused.by.as_str()), (RolloutStatus::Paused, "admin admin"));
    let resumed: UpdateDone = served.done(&format!("{path}/resume"), &why).await;
    assert_eq!(resumed.update.unwrap().standing, RolloutStatus::Running);
    let aborted: UpdateDone = served.done(&format!("{path}/abort"), &why).await;
    assert!(!aborted.duplicate);
    let view: RolloutView = served.get(&path).await;
    assert_eq!(view.standing, RolloutStatus::Ended(RolloutEnding::Aborted));
    assert_eq!((view.firmware, view.rules.phases.len(), view.offered), (2, 2, 0));
    let (status, refusal) = served.refused(&format!("{path}/resume"), &why).await;
    assert_eq!((status, refusal.code), (StatusCode::CONFLICT, RefusalCode::Declined));
    let list: UpdateList = served.get("/v1/updates").await;
    assert_eq!(list.updates, [view]);
}

#[tokio::test(flavor = "multi_thread")]
async fn no_rollout_starts_if_unsigned_wrongly_signed_for_no_lot_or_out_of_range() {
    let (served, lot) = with_a_lot().await;
    let mut other_key = create(lot, 2);
    let stranger = SigningKey::from_bytes(&[4; 48]).unwrap().public().as_bytes().to_vec();
    other_key["update_key"] = serde_json::to_value(Base64(stranger)).unwrap();
    let mut garbage = create(lot, 2);
    garbage["offer"] = "AAAA".into();
    let mut unknown_field = create(lot, 2);
    unknown_field["colour"] = 1.into();
    for body in [other_key, garbage, unknown_field] {
        let (status, refusal) = served.refused("/v1/updates", &body).await;
        assert_eq!((status, refusal.code), (StatusCode::UNPROCESSABLE_ENTITY, RefusalCode::Malformed));
    }
    let mut no_phase = create(lot, 2);
    no_phase["rules"]["phases"] = json!([]);
    for body in [no_phase, create(LotId::from_bytes([0xee; 4]), 2)] {
        let (status, refusal) = served.refused("/v1/updates", &body).await;
        assert_eq!((status, refusal.code), (StatusCode::CONFLICT, RefusalCode::Declined));
    }
    let list: UpdateList = served.get("/v1/updates").await;
    assert_eq!(list.updates, []);
    let nobody = RolloutId::from_bytes([9; 16]);
    let (status, refusal) =
        served.refused(&format!("/v1/updates/{nobody}/pause"), &json!({ "reason": "look" })).await;
    assert_eq!((status, refusal.code), (StatusCode::CONFLICT, RefusalCode::Declined));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_offer_with_an_unknown_key_is_refused_if_the_node_has_a_list_of_update_keys() {
    let pinned = |seed: u8| SigningKey::from_bytes(&[seed; 48]).unwrap().public();
    let (served, lot) =
        told_a_lot(served_under(1, |config| config.update_keys = vec![pinned(5)]).await).await;
    let (status, refusal) = served.refused("/v1/updates", &create(lot, 2)).await;
    assert_eq!((status, refusal.code), (StatusCode::CONFLICT, RefusalCode::Declined));
    assert!(refusal.what_to_do.contains("`update_keys`"), "{refusal:?}");
    let keys = vec![pinned(5), key().public()];
    let (served, lot) = told_a_lot(served_under(1, |config| config.update_keys = keys).await).await;
    let started: UpdateDone = served.done("/v1/updates", &create(lot, 2)).await;
    assert_eq!(started.warning, None);
}

#[tokio::test(flavor = "multi_thread")]
async fn without_a_list_of_update_keys_the_answer_warns_that_the_key_was_not_checked() {
    let (served, lot) = with_a_lot().await;
    let started: UpdateDone = served.done("/v1/updates", &create(lot, 2)).await;
    assert!(started.warning.unwrap().contains("`update_keys`"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_version_older_than_the_active_rollout_is_declined_with_advice() {
    let (served, lot) = with_a_lot().await;
    let _started: UpdateDone = served.done("/v1/updates", &create(lot, 3)).await;
    let (_, refusal) = served.refused("/v1/updates", &create(lot, 2)).await;
    assert!(refusal.message.contains("abort it first"), "{refusal:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn thousands_of_devices_join_a_group_atomically_and_a_rollout_begins_with_them() {
    let (served, lot) = with_a_lot().await;
    let (devices, events) = burned(3_000);
    served.members.core(1).proposer().propose_events(&events).await.unwrap();
    let join = |devices: &[DeviceId]| json!({ "joined": devices, "reason": "the pilot shops" });
    let unknown = DeviceId::from_bytes([7; 16]);
    let (status, refusal) =
        served.refused("/v1/groups/pilot", &join(&[&devices[..], &[unknown]].concat())).await;
    assert_eq!((status, refusal.code), (StatusCode::CONFLICT, RefusalCode::Declined));
    assert!(refusal.message.contains(&format!("1 of 3001 devices are unknown: {unknown}")), "{refusal:?}");
    assert_eq!(served.get::<DeviceGroups>("/v1/groups").await.groups, []);

    let _: Done = served.done("/v1/groups/pilot", &join(&devices)).await;
    assert_eq!(served.get::<DeviceGroups>("/v1/groups").await.groups[0].devices.len(), devices.len());
    let mut begin = create(lot, 2);
    begin["plan"] = json!({ "first_group": "pilot", "first_seconds": 60 });
    let started: UpdateDone = served.done("/v1/updates", &begin).await;
    let first = started.update.unwrap().plan.unwrap().first.unwrap();
    assert_eq!((first.devices.len(), first.group.as_deref()), (devices.len(), Some("pilot")));

    let too_many: Vec<_> =
        (0..=UPDATE_CHOSEN_MAX as u128).map(|n| DeviceId::from_bytes(n.to_le_bytes())).collect();
    let (status, refusal) = served.refused("/v1/groups/pilot", &join(&too_many)).await;
    assert_eq!((status, refusal.code), (StatusCode::UNPROCESSABLE_ENTITY, RefusalCode::Malformed));
    assert!(refusal.message.contains("10000"), "{refusal:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn groups_are_paginated_by_name_and_list_a_bounded_number_of_devices() {
    let (served, _) = with_a_lot().await;
    let (devices, events) = burned(3_000);
    served.members.core(1).proposer().propose_events(&events).await.unwrap();
    let join = async |group: &str| {
        let joined = json!({ "joined": devices, "reason": "the pilot shops" });
        let _: Done = served.done(&format!("/v1/groups/{group}"), &joined).await;
    };
    let asked = async |query: &str| {
        let page: DeviceGroups = served.get(&format!("/v1/groups?{query}")).await;
        let names: Vec<_> = page.groups.iter().map(|group| group.group.clone()).collect();
        (names.join(" "), page)
    };
    for group in ["b", "c", "d", "e", "f"] {
        join(group).await;
    }
    let (names, first) = asked("").await;
    assert_eq!(names, "b c d e", "12,000 devices are enough for a page");
    join("a").await;
    let Cursor(next) = first.next.unwrap();
    let (names, last) = asked(&format!("after={next}")).await;
    assert_eq!((names.as_str(), last.next), ("f", None), "a group that is new meanwhile shifts no page");

    let (names, counted) = asked("devices=false").await;
    assert_eq!((names.as_str(), counted.next), ("a b c d e f", None));
    assert!(counted.groups.iter().all(|group| group.count == 3_000 && group.devices.is_empty()));
    let (names, one) = asked("group=c").await;
    assert_eq!((names.as_str(), one.groups[0].devices.len()), ("c", 3_000));
}

#[tokio::test(flavor = "multi_thread")]
async fn first_wave_devices_that_the_offer_does_not_cover_are_named_in_the_refusal() {
    let (served, _) = with_a_lot().await;
    let other = crate::support::members::lot_created(2);
    served.members.core(1).proposer().propose_events(&[other]).await.unwrap();
    let (devices, events) = burned(1);
    served.members.core(1).proposer().propose_events(&events).await.unwrap();
    let mut begin = create(crate::support::members::lot(2), 2);
    begin["plan"] = json!({ "first_devices": devices, "first_seconds": 60 });
    let (_, refusal) = served.refused("/v1/updates", &begin).await;
    assert!(refusal.message.contains(&devices[0].to_string()), "{refusal:?}");
}
