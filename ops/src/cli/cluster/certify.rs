//! `muster cluster certify`: renews a certificate that `muster cluster init` made.

use crate::cli::Global;
use crate::cli::answer::fields;
use anyhow::Result;
use clap::{ArgGroup, Args};
use control::cluster::{renew_authorities, renew_certificate, renew_nats_certificate};
use control::output::joined;
use control::times::this_year;
use events::ids::RegionName;
use std::path::PathBuf;

/// Create a new certificate for a member, for a region's nats-servers or for the authorities: before the old one ends,
/// or for another host
///
/// Needs `ca.key` or `nats-ca.key`, which must not be on any node. Peers check the name `node-<n>.<cluster>.muster` in a
/// member's certificate, operators the host.
#[derive(Args)]
#[command(group(ArgGroup::new("whose").required(true).args(["node", "nats", "authorities"])))]
pub(crate) struct CertifyArguments {
    /// Folder with `ca.key`, `ca.pem` and `context.json` of `muster cluster init`
    #[arg(long, value_name = "DIR")]
    dir: PathBuf,
    /// The member's id; writes `node.pem` and `node.key`
    #[arg(long, value_name = "N", requires = "host", value_parser = clap::value_parser!(u64).range(1..))]
    node: Option<u64>,
    /// Where operators reach the member: a host name or an address
    #[arg(long, value_name = "HOST", conflicts_with_all = ["nats", "authorities"])]
    host: Option<String>,
    /// The region of the nats-servers; writes `tls.pem` and `tls.key`, for their names in DIR/cluster.toml
    #[arg(long, value_name = "REGION")]
    nats: Option<RegionName>,
    /// Write `ca.pem` and `nats-ca.pem` with a later end. Their keys stay, so all that they signed stays valid
    #[arg(long)]
    authorities: bool,
    /// Folder for the new files; older ones in it are renamed to `.old`
    #[arg(long, value_name = "DIR")]
    out: PathBuf,
}

pub(super) fn run(global: &Global, arguments: &CertifyArguments) -> Result<()> {
    let CertifyArguments { dir, out, .. } = arguments;
    if let (Some(node), Some(host)) = (arguments.node, &arguments.host) {
        let (certificate, key) = renew_certificate(dir, node, host, out, this_year())?;
        let next = "Put both in the place of the node's old files. It uses them for each new connection";
        let text = format!("node {node}: {} and {}\n{next}", certificate.display(), key.display());
        return global.answer(fields! { node, certificate, key }, &text);
    }
    if let Some(region) = &arguments.nats {
        let (certificate, key) = renew_nats_certificate(dir, region, out, this_year())?;
        let next = "Give both to each server and reload it, one server after the other: a reload disconnects its terminals";
        let text =
            format!("nats-servers of {region}: {} and {}\n{next}", certificate.display(), key.display());
        return global.answer(fields! { region, certificate, key }, &text);
    }
    let certificates = renew_authorities(dir, out, this_year())?;
    let files = joined(certificates.iter().map(|file| file.display()), " and ");
    let next =
        "Replace every copy of the old files. At nats-servers and terminals, nats-ca.pem has the name ca.pem";
    global.answer(fields! { certificates }, &format!("{files}\n{next}"))
}
