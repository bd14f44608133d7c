//! Starts the nats-server of a local cluster.

use crate::children::{Child, spawn};
use crate::wait;
use anyhow::{Context as _, Result};
use async_nats::{Client, ConnectOptions};
pub use control::nats::{Permissions, User};
use control::nats::{config_text, server_command};
use nodes::gate::GatePublic;
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

const READY_WITHIN: Duration = Duration::from_secs(60);

/// A running server; killed when dropped.
pub struct NatsServer {
    pub address: SocketAddr,
    _child: Child,
}

impl NatsServer {
    #[must_use]
    pub fn url(&self) -> String {
        format!("nats://{}", self.address)
    }
}

/// Starts a server with these users and waits until it accepts the first. With `gate` it asks the nodes about everybody
/// else.
pub async fn start(
    binary: &Path,
    dir: &Path,
    address: SocketAddr,
    users: &[User],
    gate: Option<&GatePublic>,
) -> Result<NatsServer> {
    let mut child =
        spawn_server(binary, dir, &config_text(&address.to_string(), super::REGION, users, None, gate))?;
    let (url, first) = (format!("nats://{address}"), users.first().context("a nats-server needs a user")?);
    let what = format!("nats-server on {address} accepts {}; see {}", first.name, child.log());
    wait::answer(&what, READY_WITHIN, async || {
        child.still_running()?;
        Ok(connect(&url, first).await.ok())
    })
    .await?;
    Ok(NatsServer { address, _child: child })
}

/// Runs a server with this configuration, which is stored in `dir` beside its log.
pub fn spawn_server(binary: &Path, dir: &Path, config: &str) -> Result<Child> {
    control::files::create_dir(dir)?;
    let file = dir.join("nats.conf");
    control::files::write_secret(&file, config.as_bytes())?;
    spawn("nats-server", server_command(binary, &file), &dir.join("nats.log"))
}

/// Connects as one of the server's users.
pub async fn connect(url: &str, user: &User) -> Result<Client> {
    let options = ConnectOptions::with_user_and_password(user.name.clone(), user.password.clone());
    options.connect(url).await.with_context(|| format!("connecting to NATS as {}", user.name))
}
