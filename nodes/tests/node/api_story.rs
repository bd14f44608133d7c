//! Tests device history over the API: the part kept in memory, and the full history read from the log.

use crate::support::device::Device;
use crate::support::served::{Served, TOKEN, served, served_with};
use axum::http::StatusCode;
use events::ids::DeviceId;
use events::time::Timestamp;
use events::vocabulary::operation::Cause;
use events::vocabulary::shared::OperationKind;
use events::vocabulary::{Event, OperationOrdered};
use nodes_api::{DeviceHistory, Refusal, RefusalCode};

/// More than a state keeps of one device.
const ORDERS: usize = 100;

/// A device with many notify commands from operators, `at_once` per log entry.
async fn looked_at_often(served: &Served, at_once: usize) -> DeviceId {
    let device = Device::new();
    let notify = |time: usize| -> Event {
        let cause = Cause::Operator { name: "kim".to_owned(), reason: format!("time {time}") };
        let (kind, expires) = (OperationKind::Notify, Timestamp::ZERO);
        OperationOrdered { kind, device: device.id(), cause, expires }.into()
    };
    let proposer = served.members.core(1).proposer();
    proposer.propose_events(&device.life()).await.unwrap();
    for events in (1..=ORDERS).map(notify).collect::<Vec<_>>().chunks(at_once) {
        proposer.propose_events(events).await.unwrap();
    }
    device.id()
}

fn orders(story: &DeviceHistory) -> usize {
    story.lines.iter().filter(|line| line.what.contains("notify ordered")).count()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_keeps_part_of_a_long_device_history_in_memory_and_reads_the_log_for_all_of_it() {
    let served = served().await;
    let device = looked_at_often(&served, 10).await;
    let kept: DeviceHistory = served.get(&format!("/v1/devices/{device}/story")).await;
    assert!(kept.lines.iter().any(|line| line.left_out.is_some()) && orders(&kept) < ORDERS);
    let whole: DeviceHistory = served.get(&format!("/v1/devices/{device}/story/whole")).await;
    assert_eq!(orders(&whole), ORDERS);
    assert!(!whole.lines.iter().any(|line| line.left_out.is_some()));
    assert_eq!(whole.summary, kept.summary);
    let told = kept.lines.iter().filter(|line| line.left_out.is_none());
    assert!(told.into_iter().all(|line| whole.lines.contains(line)), "{whole:#?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn history_lines_of_one_entry_beyond_the_limit_are_replaced_by_a_count() {
    let served = served().await;
    let device = looked_at_often(&served, ORDERS).await;
    let whole: DeviceHistory = served.get(&format!("/v1/devices/{device}/story/whole")).await;
    // Each was ordered and obeyed.
    let missing = 2 * (ORDERS - orders(&whole));
    assert!(missing > 0);
    let says = format!("({missing} more lines of this entry)");
    assert!(whole.lines.iter().any(|line| line.what == says), "{says}: {whole:#?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_with_too_many_devices_refuses_a_full_history_and_suggests_the_offline_command() {
    let served = served_with(|api| api.limits.whole_story_devices = 0).await;
    let device = looked_at_often(&served, ORDERS).await;
    let (status, text) = served.asked(TOKEN, &format!("/v1/devices/{device}/story/whole")).await;
    let refusal: Refusal = serde_json::from_str(&text).unwrap();
    assert_eq!((status, refusal.code), (StatusCode::CONFLICT, RefusalCode::Declined));
    assert!(refusal.what_to_do.contains("--data"), "{refusal:?}");
}
