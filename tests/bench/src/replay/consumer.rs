//! The replay baseline: the heartbeats are in a JetStream stream, and a consumer builds a projection from them.
//!
//! It uses one server, one replica, file storage, and a pull consumer that prefetches batches and sends no
//! acknowledgements. The projection stores the most important fields per device. This is the fastest setup for a
//! JetStream client, and it does less than muster's projector.

use super::super::load::{Pace, Request, WORKERS, open, send};
use super::super::servers::{ask_jetstream, connect, is_stored, plain_server};
use super::ReplayPlan;
use anyhow::{Context as _, Result, ensure};
use async_nats::{Client, Subject};
use bytes::Bytes;
use events::batch::{HeartbeatRow, access, split_stamp};
use events::log::record::EntryBody;
use futures::StreamExt as _;
use nodes_storage::log_reader::History;
use ops_replay::{open_log, read_keyring};
use serde_json::json;
use std::collections::HashMap;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tests_lab::generated::GeneratedLog;

const STREAM: &str = "HISTORY";
const SUBJECT: &str = "history";
const ANSWERS: &str = "history.answers";
/// Messages per request. Two requests are open at any time.
const BATCH: usize = 8192;
/// The size of a device ID plus the fields of a heartbeat row.
const MESSAGE_BYTES: usize = 36;

/// The consumer's state for one device.
#[derive(Default)]
struct Device {
    sequence: u32,
    heartbeats: u64,
    last_heard: u64,
}

/// Measures how many heartbeats per second a consumer applies.
pub(super) async fn measure(plan: &ReplayPlan, log: &GeneratedLog, dir: &Path) -> Result<f64> {
    let settings = format!("jetstream {{ store_dir: \"{}\" }}", std::path::absolute(dir)?.display());
    let (url, _server) = plain_server(&plan.nats_server, dir, &settings)?;
    let client = connect(&url).await?;
    let stream = json!({ "name": STREAM, "subjects": [SUBJECT], "storage": "file", "num_replicas": 1 });
    ask_jetstream(&client, &format!("STREAM.CREATE.{STREAM}"), stream.to_string()).await?;
    let published = publish(&url, messages(log, plan.messages)?).await?;

    let consumer = json!({
        "stream_name": STREAM,
        "config": { "deliver_policy": "all", "ack_policy": "none", "inactive_threshold": 60_000_000_000_u64 },
    });
    let created = ask_jetstream(&client, &format!("CONSUMER.CREATE.{STREAM}"), consumer.to_string()).await?;
    let name = created["name"].as_str().context("the consumer has no name")?;
    consume(&client, name, published).await
}

/// The first heartbeats of the log, each as one message.
fn messages(log: &GeneratedLog, count: usize) -> Result<Vec<Bytes>> {
    let (keyring, mut messages) = (read_keyring(&log.keyring)?, Vec::with_capacity(count));
    for history in open_log(&log.data, &keyring)? {
        let History::Entry(held) = history? else { continue };
        let EntryBody::Batch(payload) = &held.entry.body else { continue };
        let (stamp, batch) = split_stamp(payload)?;
        messages.extend(access(batch)?.heartbeats.rows().map(|row| message(&row, stamp.as_millis())));
        if messages.len() >= count {
            break;
        }
    }
    messages.truncate(count);
    Ok(messages)
}

fn message(row: &HeartbeatRow, stamp: u64) -> Bytes {
    let mut bytes = Vec::with_capacity(MESSAGE_BYTES);
    bytes.extend_from_slice(&(u128::from(row.slot.0) * 0x9e37_79b9_7f4a_7c15_f39c_0c16).to_le_bytes());
    bytes.extend_from_slice(&row.sequence.0.to_le_bytes());
    bytes.extend_from_slice(&stamp.to_le_bytes());
    bytes.extend_from_slice(&row.digest.to_le_bytes());
    bytes.extend_from_slice(&row.seen_low.to_le_bytes());
    bytes.into()
}

async fn publish(url: &str, messages: Vec<Bytes>) -> Result<usize> {
    let mut workers = open(WORKERS, |_, _| connect(url), |worker, _| format!("{ANSWERS}.{worker}.*")).await?;
    let mut lists = vec![Arc::default(); WORKERS];
    let subject = Subject::from(SUBJECT);
    let share = messages.len().div_ceil(WORKERS).max(1);
    for (worker, part) in messages.chunks(share).enumerate() {
        let request = |(at, payload): (usize, &Bytes)| Request {
            over: 0,
            subject: subject.clone(),
            reply: Subject::from(format!("{ANSWERS}.{worker}.{at}")),
            payload: payload.clone(),
        };
        lists[worker] = Arc::new(part.iter().enumerate().map(request).collect::<Vec<_>>());
    }
    let run = send(&mut workers, &lists, Pace::Window(4096, Duration::from_mins(10))).await?;
    let stored = run.results.iter().flat_map(|sent| &sent.answers).flatten();
    let stored = stored.filter(|answer| is_stored(&answer.payload)).count();
    ensure!(stored == messages.len(), "JetStream stored {stored} of {} messages", messages.len());
    Ok(stored)
}

async fn consume(client: &Client, consumer: &str, count: usize) -> Result<f64> {
    let inbox = client.new_inbox();
    let mut messages = client.subscribe(inbox.clone()).await.context("subscribing")?;
    let next = format!("$JS.API.CONSUMER.MSG.NEXT.{STREAM}.{consumer}");
    let more = Bytes::from(json!({ "batch": BATCH }).to_string());
    let mut devices: HashMap<[u8; 16], Device> = HashMap::new();
    let (mut folded, mut asked) = (0, 0);
    let began = Instant::now();
    while folded < count {
        while asked < count && asked < folded + 2 * BATCH {
            client
                .publish_with_reply(next.clone(), inbox.clone(), more.clone())
                .await
                .context("asking for more")?;
            asked += BATCH;
        }
        let message = tokio::time::timeout(Duration::from_secs(30), messages.next()).await;
        let message = message.context("JetStream delivers no more")?.context("the connection was closed")?;
        if fold(&mut devices, &message.payload) {
            folded += 1;
        }
    }
    let seconds = began.elapsed().as_secs_f64();
    let heard: u64 = devices.values().map(|device| device.heartbeats).sum();
    ensure!(heard == count as u64, "{heard} of {count} heartbeats were folded");
    Ok(count as f64 / seconds)
}

/// False if the message is not a heartbeat but the server's status of a batch.
fn fold(devices: &mut HashMap<[u8; 16], Device>, message: &[u8]) -> bool {
    let Some((id, rest)) = message.split_first_chunk::<16>().filter(|_| message.len() == MESSAGE_BYTES)
    else {
        return false;
    };
    let number =
        |at: usize| rest.get(at..at + 4).and_then(|four| four.try_into().ok()).map_or(0, u32::from_le_bytes);
    let device = devices.entry(*id).or_default();
    device.sequence = device.sequence.max(number(0));
    device.last_heard = device.last_heard.max(u64::from(number(4)) | u64::from(number(8)) << 32);
    device.heartbeats += 1;
    true
}
