//! Starts and connects to the baseline servers that muster is compared with.

use super::Plan;
use anyhow::{Context as _, Result, bail};
use async_nats::{Client, ConnectOptions};
use ops_demo::children::{Child, spawn};
use ops_demo::cluster::nats::{Certified, certify, spawn_server};
use ops_demo::ports;
use serde_json::Value;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf, absolute};
use std::process::Command;

/// A nats-server without users, with these settings. Returns its URL, too.
pub fn plain_server(binary: &Path, dir: &Path, settings: &str) -> Result<(String, Child)> {
    let address = ports::free(1)?[0];
    Ok((
        format!("nats://{address}"),
        spawn_server(binary, dir, &format!("listen: \"{address}\"\n{settings}\n"))?,
    ))
}

/// With `plan.gate`, terminals reach every system over TLS. Returns the server settings and the CA certificate file.
/// Other clients may connect without TLS, unlike muster's nodes.
pub fn tls(plan: &Plan, dir: &Path) -> Result<(String, Option<PathBuf>)> {
    if !plan.gate {
        return Ok((String::new(), None));
    }
    let Certified { authority, server } =
        certify(&absolute(dir)?, (Ipv4Addr::LOCALHOST, 0).into(), u32::MAX)?;
    let (certificate, key) = (server.certificate.display(), server.key.display());
    let settings = format!(
        "tls {{ cert_file: \"{certificate}\", key_file: \"{key}\", timeout: 5 }}\nallow_non_tls: true\n"
    );
    Ok((settings, Some(authority)))
}

/// Connects a terminal of the load generator; with `authority` over TLS, and with small buffers, since there are thousands.
pub async fn connect_terminal(
    options: ConnectOptions,
    url: &str,
    authority: Option<&Path>,
) -> Result<Client> {
    let options = match authority {
        Some(file) => {
            options.add_root_certificates(file.to_owned()).require_tls(true).read_buffer_capacity(1024)
        }
        None => options,
    };
    options.retry_on_initial_connect().connect(url).await.with_context(|| format!("connecting to {url}"))
}

/// Runs this program once more, as a client of the server at `url`.
pub fn spawn_self(flag: &str, url: &str, dir: &Path) -> Result<Child> {
    ops_present::dirs::create_dir(dir)?;
    let mut command = Command::new(std::env::current_exe().context("finding this program")?);
    command.args([flag, url]);
    spawn(&format!("muster-bench {flag}"), command, &dir.join("client.log"))
}

pub async fn connect(url: &str) -> Result<Client> {
    let options = ConnectOptions::new().retry_on_initial_connect().max_reconnects(None);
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
