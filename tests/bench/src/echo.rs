//! Baseline (a): NATS request-reply through one nats-server to an echo process.

use super::Plan;
use super::plain_load::PlainLoad;
use super::servers::{connect, plain_server, spawn_self, tls};
use anyhow::{Context as _, Result};
use bytes::Bytes;
use futures::{FutureExt as _, StreamExt as _};
use ops_demo::children::Child;
use ops_demo::wait;
use protocol::envelope::heartbeat::HEARTBEAT_BYTES;
use std::path::Path;
use std::time::Duration;

const SUBJECT: &str = "echo";
const GROUP: &str = "echoes";

/// Returns the load, and the responder and server that must live as long as it.
pub async fn start(plan: &Plan, dir: &Path) -> Result<(PlainLoad, [Child; 2])> {
    let (tls, authority) = tls(plan, dir)?;
    let (url, server) = plain_server(&plan.nats_server, dir, &format!("max_pending: 67108864\n{tls}"))?;
    let (client, responder) = (connect(&url).await?, spawn_self("--respond", &url, dir)?);
    let answers = async || Ok(client.request(SUBJECT, Bytes::new()).await.ok());
    wait::answer("the echo's responder answers", Duration::from_secs(30), answers).await?;
    let is_echo = |answer: &[u8]| answer.len() == HEARTBEAT_BYTES;
    let load = PlainLoad::open(&url, authority.as_deref(), plan, SUBJECT, is_echo).await?;
    Ok((load, [responder, server]))
}

/// The responder's process: answers every request with its own bytes, until it is killed.
pub async fn respond(url: &str) -> Result<()> {
    let client = connect(url).await?;
    let mut requests = client.queue_subscribe(SUBJECT, GROUP.to_owned()).await.context("subscribing")?;
    while let Some(first) = requests.next().await {
        let mut next = Some(first);
        while let Some(message) = next {
            if let Some(reply) = message.reply {
                client.publish(reply, message.payload).await.context("answering")?;
            }
            next = requests.next().now_or_never().flatten();
        }
    }
    Ok(())
}
