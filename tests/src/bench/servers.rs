//! Starts and asks the servers with which muster is compared.

use anyhow::{Context as _, Result, bail};
use async_nats::Client;
use serde_json::Value;
use std::path::Path;
use std::process::Command;
use testbed::children::{Child, spawn};
use testbed::cluster::nats::spawn_server;
use testbed::ports;

/// A nats-server without users, with these settings. Returns its URL, too.
pub fn plain_server(binary: &Path, dir: &Path, settings: &str) -> Result<(String, Child)> {
    let address = ports::free(1)?[0];
    Ok((
        format!("nats://{address}"),
        spawn_server(binary, dir, &format!("listen: \"{address}\"\n{settings}\n"))?,
    ))
}

/// Runs this program once more, as a client of the server at `url`.
pub fn spawn_self(flag: &str, url: &str, dir: &Path) -> Result<Child> {
    control::files::create_dir(dir)?;
    let mut command = Command::new(std::env::current_exe().context("finding this program")?);
    command.args([flag, url]);
    spawn(&format!("muster-bench {flag}"), command, &dir.join("client.log"))
}

pub async fn connect(url: &str) -> Result<Client> {
    let options = async_nats::ConnectOptions::new().retry_on_initial_connect().max_reconnects(None);
    let client = options.connect(url).await.with_context(|| format!("connecting to {url}"))?;
    client.flush().await.with_context(|| format!("connecting to {url}"))?;
    Ok(client)
}

pub async fn ask_jetstream(client: &Client, what: &str, body: String) -> Result<Value> {
    let answer = client.request(format!("$JS.API.{what}"), body.into()).await;
    let answer = answer.with_context(|| format!("asking JetStream for {what}"))?;
    let answer: Value = serde_json::from_slice(&answer.payload).context("JetStream's answer")?;
    match answer.get("error") {
        Some(error) => bail!("JetStream refused {what}: {error}"),
        None => Ok(answer),
    }
}

/// Whether this is JetStream's acknowledgement of a message.
pub fn is_stored(answer: &[u8]) -> bool {
    answer.starts_with(b"{\"stream\":")
}
