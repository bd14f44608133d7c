//! The nats-server of the development cluster: finds the binary, starts it, and waits until it is ready.

use crate::children::{Child, spawn};
use anyhow::{Context, Result, bail};
pub use control::nats::{Permissions, User};
use control::nats::{config_text, server_command};
use nodes::gate::GatePublic;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// Older servers have known authorization bypasses.
const OLDEST: (u32, u32, u32) = (2, 12, 7);
const READY_WITHIN: Duration = Duration::from_secs(60);

/// A running server; killed when dropped.
pub struct NatsServer {
    pub address: SocketAddr,
    _child: Child,
}

impl NatsServer {
    /// The URL with a user's credentials, for configuration files and clients.
    #[must_use]
    pub fn url(&self) -> String {
        format!("nats://{}", self.address)
    }
}

/// Starts a server with these users and waits until it accepts one of them.
pub async fn start(
    binary: &Path,
    dir: &Path,
    address: SocketAddr,
    region: &str,
    users: &[User],
) -> Result<NatsServer> {
    start_with_gate(binary, dir, address, region, users, None).await
}

/// As [`start`]; with `gate` the server asks the nodes about everybody else.
pub async fn start_with_gate(
    binary: &Path,
    dir: &Path,
    address: SocketAddr,
    region: &str,
    users: &[User],
    gate: Option<&GatePublic>,
) -> Result<NatsServer> {
    std::fs::create_dir_all(dir).with_context(|| format!("creating {}", dir.display()))?;
    let config = dir.join("nats.conf");
    let text = config_text(&address.to_string(), region, users, None, gate);
    control::files::write_secret(&config, text.as_bytes())?;
    let mut child = spawn("nats-server", server_command(binary, &config), &dir.join("nats.log"))?;
    let first = users.first().context("a nats-server needs at least one user")?;
    wait_until_ready(address, first, &mut child).await?;
    Ok(NatsServer { address, _child: child })
}

async fn wait_until_ready(address: SocketAddr, user: &User, child: &mut Child) -> Result<()> {
    let deadline = Instant::now() + READY_WITHIN;
    loop {
        let options =
            async_nats::ConnectOptions::with_user_and_password(user.name.clone(), user.password.clone());
        match options.connect(format!("nats://{address}")).await {
            Ok(_) => return Ok(()),
            Err(error) if Instant::now() > deadline => {
                bail!(
                    "nats-server on {address} is not ready after {READY_WITHIN:?}: {error}; see {}{}",
                    child.log(),
                    crate::load::note()
                );
            }
            Err(_) => child.still_running()?,
        }
        tokio::time::sleep(Duration::from_millis(25)).await;
    }
}

/// No server that is new enough was found.
#[derive(Debug, thiserror::Error)]
#[error(
    "a nats-server >= {major}.{minor}.{patch} is needed ({found}); install one, put it on PATH, or name it with \
     MUSTER_NATS_SERVER", major = OLDEST.0, minor = OLDEST.1, patch = OLDEST.2
)]
pub struct NoServer {
    found: String,
}

/// The binary to run: `MUSTER_NATS_SERVER`, then `.local/nats-server` below `root`, then PATH, then the one that an earlier
/// run fetched; new enough or refused.
pub fn find_binary(root: &Path) -> Result<PathBuf, NoServer> {
    let named = std::env::var_os("MUSTER_NATS_SERVER").filter(|name| !name.is_empty()).map(PathBuf::from);
    let mut unfit: Vec<String> = named.iter().filter_map(|named| absent(named)).collect();
    let fetched = Some(root.join(".local/nats-server"));
    let on_path = crate::programs::on_path("nats-server");
    let candidates =
        named.into_iter().chain(fetched).chain(on_path).chain(crate::programs::kept_nats_server());
    for candidate in candidates.filter(|path| path.is_file()) {
        match version_of(&candidate) {
            Some(version) if version >= OLDEST => return Ok(candidate),
            Some((major, minor, patch)) => {
                unfit.push(format!("{} is {major}.{minor}.{patch}", candidate.display()))
            }
            None => unfit.push(format!("{} does not print its version", candidate.display())),
        }
    }
    Err(NoServer { found: if unfit.is_empty() { "found none".to_owned() } else { unfit.join(", ") } })
}

/// What is wrong with a path that somebody gave and that leads to no program.
fn absent(named: &Path) -> Option<String> {
    (!named.is_file()).then(|| format!("MUSTER_NATS_SERVER names {}, where no file is", named.display()))
}

fn version_of(binary: &Path) -> Option<(u32, u32, u32)> {
    let output = std::process::Command::new(binary).arg("--version").output().ok()?;
    parse_version(&String::from_utf8_lossy(&output.stdout))
}

fn parse_version(text: &str) -> Option<(u32, u32, u32)> {
    let numbers = text.trim().rsplit('v').next()?;
    let mut parts = numbers.split(['.', '-']).map(str::parse::<u32>);
    Some((parts.next()?.ok()?, parts.next()?.ok()?, parts.next()?.ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_server_that_was_named_and_is_not_there_is_told_by_its_path() {
        assert!(absent(Path::new("/nowhere/nats-server")).unwrap().contains("/nowhere/nats-server"));
        assert_eq!(absent(Path::new("/bin/sh")), None);
    }

    #[test]
    fn versions_are_read_as_the_server_prints_them() {
        assert_eq!(parse_version("nats-server: v2.15.1\n"), Some((2, 15, 1)));
        assert_eq!(parse_version("nats-server: v2.12.7-RC.1"), Some((2, 12, 7)));
        assert_eq!(parse_version("garbage"), None);
    }
}
