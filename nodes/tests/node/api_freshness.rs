//! A node that is cut off or behind says that its answers are old.

use crate::support::in_time;
use crate::support::members::lot_created;
use crate::support::served::{Served, TOKEN, served_among};
use nodes_api::{BanPage, Done, READ_HEADER, STATE_AGE_HEADER};
use openraft::async_runtime::watch::WatchReceiver;
use platform::clock::{Clock, SystemClock};
use reqwest::{Response, StatusCode};
use serde_json::json;

async fn get(served: &Served, path: &str, read: &str) -> Response {
    let request = served.http.get(format!("{}{path}", served.url)).bearer_auth(TOKEN);
    request.header(READ_HEADER, read).send().await.unwrap()
}

async fn is_old(served: &Served, read: &str) -> bool {
    let answer = get(served, "/v1/lots", read).await;
    assert_eq!(answer.status(), StatusCode::OK, "old state is better than none");
    answer.headers().contains_key(STATE_AGE_HEADER)
}

async fn until_current(served: &Served) {
    in_time("a current answer", async {
        while is_old(served, "current").await || is_old(served, "any").await {}
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_partitioned_node_marks_responses_stale_ends_its_streams_and_shortens_no_ban() {
    let served = served_among(3, |_| {}).await;
    until_current(&served).await;
    let mut stream = get(&served, "/v1/events", "any").await;
    assert_eq!(stream.status(), StatusCode::OK);

    served.members.board.cut_off(1);
    assert!(is_old(&served, "current").await, "from the first moment on");
    in_time("the end of the stream", async { while stream.chunk().await.unwrap().is_some() {} }).await;
    assert!(is_old(&served, "any").await);
    assert_eq!(get(&served, "/v1/events", "any").await.status(), StatusCode::SERVICE_UNAVAILABLE);
    let unknown = get(&served, "/v1/devices/nobody", "any").await;
    let age: u64 = unknown.headers()[STATE_AGE_HEADER].to_str().unwrap().parse().unwrap();
    assert!((3..600).contains(&age), "a refusal is marked, too: {age}");

    let asked = SystemClock::new().now();
    let ban = json!({ "by": "kim", "reason": "a flood", "for_seconds": 3_600 });
    let ban = served.done::<Done>("/v1/sources/eu.shop-7/ban", &ban);
    let heal = async {
        // The ban is under way when the node refuses this stream.
        get(&served, "/v1/events", "any").await;
        served.members.board.heal();
    };
    tokio::join!(ban, heal);
    until_current(&served).await;
    let bans: BanPage = served.get("/v1/bans").await;
    assert!(bans.bans[0].until >= asked.plus_millis(3_599_000), "the hour began at an old time: {bans:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_missing_one_confirmed_change_is_stale_although_it_reaches_its_peers() {
    let served = served_among(3, |_| {}).await;
    if served.members.leader().await == 1 {
        served.members.core(1).raft().trigger().transfer_leader(2).await.unwrap();
    }
    let mut led = served.members.core(1).raft().metrics();
    let elsewhere = led.wait_until(|metrics| metrics.current_leader.is_some_and(|leader| leader != 1));
    in_time("another leads", elsewhere).await.unwrap();
    served.members.board.withhold(1);
    let leader = served.members.leader().await;
    served.members.core(leader).proposer().propose_events(&[lot_created(1)]).await.unwrap();
    assert!(is_old(&served, "current").await);
    served.members.board.heal();
    until_current(&served).await;
}
