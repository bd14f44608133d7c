//! Starts the nats-server of a local cluster.

use crate::children::{Child, spawn};
use crate::wait;
use anyhow::{Context as _, Result};
use async_nats::{Client, ConnectOptions};
use events::ids::ClusterId;
use nodes::auth_callout::CalloutPublicKeys;
use nodes_client::files::{write_public, write_secret};
use ops_install::cluster::certificates::Authority;
pub use ops_install::nats::{Permissions, User};
use ops_install::nats::{ServerTls, config_text, server_command};
use ops_present::dirs::create_dir;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

const READY_WITHIN: Duration = Duration::from_mins(1);

/// A running server; killed when dropped.
pub struct NatsServer {
    pub address: SocketAddr,
    /// The CA certificate file, or `None` without TLS.
    pub authority: Option<PathBuf>,
    child: Child,
}

impl NatsServer {
    /// Makes the server read its configuration file again.
    pub fn reload(&self) {
        self.child.signal(libc::SIGHUP);
    }

    #[must_use]
    pub fn url(&self) -> String {
        format!("nats://{}", self.address)
    }
}

/// A server certificate and its CA certificate file.
pub struct Certified {
    pub authority: PathBuf,
    pub server: ServerTls,
}

/// Creates a new CA and writes a server certificate to `dir`, as `muster cluster init` does.
pub fn certify(dir: &Path, address: SocketAddr, logins_per_second: u32) -> Result<Certified> {
    let authority =
        Authority::generate_for_nats(ClusterId::from_bytes([0; 16]), ops_present::times::this_year())?;
    let own = authority.certify_host("nats".to_owned(), vec![address.ip().to_string()])?;
    let [ca, certificate, key] = ["ca.pem", "tls.pem", "tls.key"].map(|name| dir.join(name));
    create_dir(dir)?;
    write_public(&ca, authority.own().certificate.as_bytes())?;
    write_public(&certificate, own.certificate.as_bytes())?;
    write_secret(&key, own.key.as_bytes())?;
    Ok(Certified {
        authority: ca,
        server: ServerTls { certificate, key, logins_per_second: Some(logins_per_second) },
    })
}

/// Starts a server with these users, and waits until the first one can log in. `gate` enables auth callout for all
/// other users.
pub async fn start(
    binary: &Path,
    dir: &Path,
    address: SocketAddr,
    users: &[User],
    gate: Option<&CalloutPublicKeys>,
) -> Result<NatsServer> {
    start_with_tls(binary, dir, address, users, None, gate).await
}

/// Like [`start`]. With a certificate, the server accepts only TLS connections.
pub async fn start_with_tls(
    binary: &Path,
    dir: &Path,
    address: SocketAddr,
    users: &[User],
    tls: Option<Certified>,
    gate: Option<&CalloutPublicKeys>,
) -> Result<NatsServer> {
    let (authority, tls) = tls.map(|tls| (tls.authority, tls.server)).unzip();
    let mut child = spawn_server(
        binary,
        dir,
        &config_text(&address.to_string(), super::REGION, users, tls.as_ref(), gate, None),
    )?;
    let (url, first) = (format!("nats://{address}"), users.first().context("a nats-server needs a user")?);
    let what = format!("nats-server on {address} accepts {}; see {}", first.name, child.log());
    wait::answer(&what, READY_WITHIN, async || {
        child.still_running()?;
        let options = authority.iter().cloned().fold(login(first), ConnectOptions::add_root_certificates);
        Ok(options.connect(&url).await.ok())
    })
    .await?;
    Ok(NatsServer { address, authority, child })
}

/// Runs a server with this configuration, which is stored in `dir` beside its log.
pub fn spawn_server(binary: &Path, dir: &Path, config: &str) -> Result<Child> {
    create_dir(dir)?;
    let file = dir.join("nats.conf");
    write_secret(&file, config.as_bytes())?;
    spawn("nats-server", server_command(binary, &file), &dir.join("nats.log"))
}

/// Connects as one of the server's users.
pub async fn connect(url: &str, user: &User) -> Result<Client> {
    login(user).connect(url).await.with_context(|| format!("connecting to NATS as {}", user.name))
}

fn login(user: &User) -> ConnectOptions {
    ConnectOptions::with_user_and_password(user.name.clone(), user.password.clone())
}
