//! The run's network namespace. It has only a loopback interface, so neither the load nor the nftables rules can reach
//! anything else.

use crate::regions::succeed;
use anyhow::{Context as _, Result, anyhow};
use std::collections::BTreeMap;
use std::marker::PhantomData;
use std::net::{IpAddr, Ipv4Addr};
use std::path::Path;
use std::process::Command;

pub const NATS_PORT: u16 = 4222;
pub const CARRIER: IpAddr = IpAddr::V4(Ipv4Addr::new(127, 250, 0, 1));

/// Proof that this thread is in the namespace. The threads and processes that it starts are in it too.
pub struct Network(PhantomData<*const ()>);

/// An address in a /24 network of its own.
pub fn home_address(terminal: usize) -> IpAddr {
    Ipv4Addr::from_bits(0x7f01_0001 + ((terminal as u32) << 8)).into()
}

/// Runs `work` on a thread in a new namespace.
#[allow(unsafe_code, reason = "unshare(2) has no safe form in the libraries at hand")]
pub fn isolated<T: Send>(work: impl FnOnce(&Network) -> Result<T> + Send) -> Result<T> {
    let inside = || {
        // SAFETY: a plain system call that changes only the network namespace of this thread.
        if unsafe { libc::unshare(libc::CLONE_NEWNET) } != 0 {
            return Err(std::io::Error::last_os_error())
                .context("creating a network namespace, which needs root");
        }
        succeed(Command::new("ip").args(["link", "set", "lo", "up"]))?;
        succeed(Command::new("nft").args(["list", "tables"])).context("this benchmark needs nftables")?;
        work(&Network(PhantomData))
    };
    std::thread::scope(|scope| scope.spawn(inside).join()).map_err(|_| anyhow!("the benchmark panicked"))?
}

impl Network {
    pub fn load_rules(&self, file: &Path) -> Result<()> {
        succeed(Command::new("nft").arg("-f").arg(file))
    }

    pub fn remove_rules(&self) -> Result<()> {
        succeed(Command::new("nft").args(["delete", "table", "inet", "muster"]))
    }

    /// The nats-server's established connections, by client address.
    pub fn nats_connections(&self) -> Result<BTreeMap<IpAddr, usize>> {
        let filter = format!("sport = :{NATS_PORT}");
        let output = Command::new("ss")
            .args(["-Htn", "state", "established", &filter])
            .output()
            .context("running ss")?;
        let mut counts = BTreeMap::new();
        for line in String::from_utf8_lossy(&output.stdout).lines() {
            let peer: std::net::SocketAddr = line.split_whitespace().last().unwrap_or_default().parse()?;
            *counts.entry(peer.ip().to_canonical()).or_default() += 1;
        }
        anyhow::ensure!(
            !counts.is_empty(),
            "ss lists no connection: {}",
            String::from_utf8_lossy(&output.stderr)
        );
        Ok(counts)
    }
}
