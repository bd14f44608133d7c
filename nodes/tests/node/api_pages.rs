//! Tests pagination and filters.

use crate::snapshot::propose_lots;
use crate::support::factory::Factory;
use crate::support::served::{Served, served};
use events::ids::Slot;
use nodes_api::{BanPage, Cursor, DevicePage, Done, ImportReport, LotPage, OperationPage, Refusal};
use reqwest::StatusCode;
use serde_json::json;

async fn with_devices(count: u32) -> Served {
    let served = served().await;
    let manifest = Factory::new().manifest(&served.members.keyring().public(), 1..=count);
    let _: ImportReport = served.done("/v1/manifests", &manifest).await;
    served
}

#[tokio::test(flavor = "multi_thread")]
async fn pagination_returns_every_device_once() {
    let served = with_devices(7).await;
    let (mut slots, mut after) = (Vec::new(), String::new());
    loop {
        let page: DevicePage = served.get(&format!("/v1/devices?limit=3{after}")).await;
        assert!(page.devices.len() <= 3);
        slots.extend(page.devices.iter().map(|device| device.slot));
        match page.next {
            Some(Cursor(next)) => after = format!("&after={next}"),
            None => break,
        }
    }
    assert_eq!(slots, [0, 1, 2, 3, 4, 5, 6].map(Slot));
}

#[tokio::test(flavor = "multi_thread")]
async fn pagination_returns_every_lot_once_even_if_one_is_added_between_pages() {
    let served = served().await;
    propose_lots(&served.members, 1, 1..8).await;
    let first: LotPage = served.get("/v1/lots?limit=3").await;
    propose_lots(&served.members, 1, 0..1).await;
    let Cursor(next) = first.next.unwrap();
    let rest: LotPage = served.get(&format!("/v1/lots?limit=9&after={next}")).await;
    assert_eq!((first.lots.len(), rest.lots.len(), rest.next), (3, 4, None));
    assert!(first.lots.last().unwrap().lot < rest.lots[0].lot);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_ban_of_a_nats_user_is_found_among_any_number_of_bans() {
    let served = served().await;
    for source in ["eu.shop-1", "eu.shop-2", "us.shop-2"] {
        let ban = json!({ "by": "kim", "reason": "guesses codes" });
        let _: Done = served.done(&format!("/v1/sources/{source}/ban"), &ban).await;
    }
    for (query, found) in [
        ("limit=1", "eu.shop-1"),
        ("limit=1&source=us.shop-2", "us.shop-2"),
        ("source=shop-2", "eu.shop-2 us.shop-2"),
        ("source=eu.shop-3", ""),
    ] {
        let page: BanPage = served.get(&format!("/v1/bans?{query}")).await;
        let sources: Vec<_> = page.bans.iter().map(|ban| ban.source.to_string()).collect();
        assert_eq!(sources.join(" "), found, "{query}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn device_filters_combine_with_and() {
    let served = with_devices(3).await;
    let lots: LotPage = served.get("/v1/lots").await;
    let lot = lots.lots[0].lot;
    for (query, found) in [
        (format!("lot={lot}"), 3),
        (format!("lot={lot}&legitimacy=provisioned"), 3),
        (format!("lot={lot}&legitimacy=restricted"), 0),
        ("lot=lot_0000000".to_owned(), 0),
        ("rule=clone".to_owned(), 0),
        ("license=active".to_owned(), 0),
        ("source=shop-1".to_owned(), 0),
    ] {
        let page: DevicePage = served.get(&format!("/v1/devices?{query}")).await;
        assert_eq!(page.devices.len(), found, "{query}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cursor_of_another_query_and_a_forged_one_are_refused() {
    let served = with_devices(3).await;
    let page: DevicePage = served.get("/v1/devices?limit=1").await;
    let Cursor(next) = page.next.unwrap();
    for path in [
        format!("/v1/devices?limit=1&legitimacy=provisioned&after={next}"),
        format!("/v1/flags?after={next}"),
        "/v1/devices?after=AAAA".to_owned(),
        "/v1/devices?limit=1001".to_owned(),
    ] {
        let (status, body) = served.asked(crate::support::served::TOKEN, &path).await;
        assert_eq!(status, StatusCode::UNPROCESSABLE_ENTITY, "{path}");
        assert!(serde_json::from_str::<Refusal>(&body).is_ok(), "{body}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn new_commands_do_not_shift_the_pages_of_a_newest_first_list() {
    let served = with_devices(3).await;
    let page: DevicePage = served.get("/v1/devices").await;
    let order = async |at: usize| {
        let path = format!("/v1/devices/{}/operations", page.devices[at].device);
        let body = json!({ "kind": "restrict", "by": "kim", "reason": "stolen" });
        let (status, _) = served.post(&path, &body).await;
        assert_eq!(status, StatusCode::OK);
    };
    order(0).await;
    order(1).await;
    let latest: OperationPage = served.get("/v1/operations?limit=1").await;
    assert_eq!(latest.operations[0].device, page.devices[1].device);
    order(2).await;
    let Cursor(next) = latest.next.unwrap();
    let before: OperationPage = served.get(&format!("/v1/operations?limit=1&after={next}")).await;
    assert_eq!(before.operations[0].device, page.devices[0].device);
    assert_eq!(before.next, None);
}
