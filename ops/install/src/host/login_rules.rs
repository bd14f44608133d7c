//! Checks that a host can load the nftables rules against login floods.

use super::service::Service;
use super::step::output_of;
use crate::cluster::bundle::Bundle;
use crate::nats::LOGIN_RULES_FILE;
use anyhow::Result;
use nodes_client::exit::usage;
use std::path::Path;
use std::process::Command;

const NFT: &str = "usr/sbin/nft";

/// Refuses a bundle whose NATS server would run without its rules. It changes nothing, and needs nothing installed.
pub fn require_nftables(bundle: &Bundle, root: Option<&Path>) -> Result<()> {
    let rules = bundle.nats.as_ref().and_then(|nats| nats.files.get(Path::new(LOGIN_RULES_FILE)));
    let Some(rules) = rules.filter(|_| !are_turned_off(root)) else { return Ok(()) };
    let nft = root.unwrap_or(Path::new("/")).join(NFT);
    if !nft.exists() {
        return Err(usage(format!(
            "nothing was installed: {} is missing, and NATS needs it against login floods. Install the package nftables",
            nft.display()
        )));
    }
    // Only root may ask the kernel, and an image will run on another one.
    if root.is_some() || !rustix::process::geteuid().is_root() {
        return Ok(());
    }
    let checked = output_of(Command::new(nft).args(["--check", "--", &String::from_utf8_lossy(&rules.0)]));
    checked.map(drop).map_err(|error| {
        usage(format!(
            "nothing was installed: the kernel rejects the rules against login floods ({}). See \"Login floods\" in \
             docs/operate/nats.md",
            error.to_string().lines().next().unwrap_or_default()
        ))
    })
}

/// Whether the operator has masked the unit that loads the rules.
pub(super) fn are_turned_off(root: Option<&Path>) -> bool {
    let unit = root.unwrap_or(Path::new("/")).join("etc/systemd/system").join(Service::LoginRules.unit());
    unit.read_link().is_ok_and(|target| target == Path::new("/dev/null"))
}
