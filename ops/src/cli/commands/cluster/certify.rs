//! `muster cluster certify`: renews a certificate that `muster cluster init` made.

use crate::cli::shared::answer::fields;
use crate::cli::shared::options::Global;
use anyhow::Result;
use clap::{ArgGroup, Args};
use events::ids::RegionName;
use ops_install::cluster::{
    instructions, renew_all, renew_authorities, renew_certificate, renew_nats_certificate,
};
use ops_present::output::joined;
use ops_present::times::this_year;
use std::path::PathBuf;

/// Issue a new certificate for a member, a region's nats-servers or the certificate authorities
///
/// Use this command before a certificate expires, or when a host changes. It requires `ca.key` or
/// `nats-ca.key`, which must not be stored on any node. In a member's certificate, peers verify the name
/// `node-<n>.<cluster>.muster`, and operators verify the host.
#[derive(Args)]
#[command(group(ArgGroup::new("whose").required(true).args(["node", "nats", "authorities", "all"])))]
pub(crate) struct CertifyArguments {
    /// Directory with the `ca.key`, `ca.pem` and `context.json` from `muster cluster init`
    #[arg(long, value_name = "DIR")]
    dir: PathBuf,
    /// Renew the CAs and the certificates of all nodes, nats-servers, and bundled authorizers and consoles, in DIR
    #[arg(long, conflicts_with_all = ["host", "out"])]
    all: bool,
    /// ID of the member; writes `node.pem` and `node.key`
    #[arg(long, value_name = "N", requires = "host", value_parser = clap::value_parser!(u64).range(1..))]
    node: Option<u64>,
    /// Host name or IP address at which operators reach the member
    #[arg(long, value_name = "HOST", conflicts_with_all = ["nats", "authorities"])]
    host: Option<String>,
    /// Region of the nats-servers; writes `tls.pem` and `tls.key` for the server names in DIR/cluster.toml
    #[arg(long, value_name = "REGION")]
    nats: Option<RegionName>,
    /// Write `ca.pem` and `nats-ca.pem` with a later expiration date. Their keys do not change, so every
    /// certificate that they signed remains valid
    #[arg(long)]
    authorities: bool,
    /// Directory for the new files; existing files are renamed to `.old`
    #[arg(long, value_name = "DIR", required_unless_present = "all")]
    out: Option<PathBuf>,
}

pub(super) fn run(global: &Global, arguments: &CertifyArguments) -> Result<()> {
    let CertifyArguments { dir, out, .. } = arguments;
    let Some(out) = out else {
        let install = renew_all(dir, this_year())?;
        return global.answer(
            fields! { install },
            format!("The certificates are renewed\n{}", instructions(dir, &install)).trim_end(),
        );
    };
    if let (Some(node), Some(host)) = (arguments.node, &arguments.host) {
        let (certificate, key) = renew_certificate(dir, node, host, out, this_year())?;
        let next = "Replace the node's old files with these two. The node uses them for each new connection";
        let text = format!("node {node}: {} and {}\n{next}", certificate.display(), key.display());
        return global.answer(fields! { node, certificate, key }, &text);
    }
    if let Some(region) = &arguments.nats {
        let (certificate, key) = renew_nats_certificate(dir, region, out, this_year())?;
        let next = "Install both files on each server, and reload the servers one at a time: a reload disconnects \
         that server's terminals";
        let text =
            format!("nats-servers of {region}: {} and {}\n{next}", certificate.display(), key.display());
        return global.answer(fields! { region, certificate, key }, &text);
    }
    let certificates = renew_authorities(dir, out, this_year())?;
    let files = joined(certificates.iter().map(|file| file.display()), " and ");
    let next =
        "Replace every copy of the old files. On nats-servers and terminals, nats-ca.pem is named ca.pem";
    global.answer(fields! { certificates }, &format!("{files}\n{next}"))
}
