//! `muster backup replace`: creates the files for replacement nodes, onto which the operator then restores a backup.

use crate::cli::commands::cluster::{bundle, even, host_and_region, model_node};
use crate::cli::shared::answer::fields;
use crate::cli::shared::options::Global;
use anyhow::Result;
use clap::Args;
use ops_install::cluster::{CertificateRequest, Replacement, replace};
use ops_install::host::NODE_DIR;
use ops_present::output::shell_word;
use ops_present::times::this_year;
use platform::entropy::OsEntropy;
use std::path::{Path, PathBuf};

/// Create the files for new nodes that replace all members of a lost cluster
///
/// You can use any number of new hosts. The cluster keeps its ID, keys, credentials and NATS servers. The
/// nodes get new IDs, new certificates, and a configuration based on that of an old node. They can start only
/// after `muster backup restore --until latest`. DIR is not modified. See docs/operate/recovery.md.
///
/// If the nodes' certificates come from your own CA, the command writes keys and certificate signing requests
/// instead of certificates.
#[derive(Args)]
pub(crate) struct ReplaceArguments {
    /// Your copy of the directory that `muster cluster init` created, including `ca.key` unless you use your own CA
    #[arg(long, value_name = "DIR")]
    dir: PathBuf,
    /// Directory to create; use it instead of DIR from now on
    #[arg(long, value_name = "NEW")]
    out: PathBuf,
    /// Host at which peers and operators reach a node, and its region: HOST or HOST@REGION; once per node
    #[arg(long, value_name = "HOST[@REGION]", required = true)]
    host: Vec<String>,
    /// Configuration file to use as a template [default: that of the first node in DIR/nodes]
    #[arg(long, value_name = "FILE")]
    like: Option<PathBuf>,
    /// Peer port of the first node; incremented for further nodes on the same host [default: same as the old
    /// nodes]
    #[arg(long, value_name = "PORT")]
    peers_port: Option<u16>,
    /// API port of the first node; incremented for further nodes on the same host [default: same as the old
    /// nodes]
    #[arg(long, value_name = "PORT")]
    api_port: Option<u16>,
}

pub(super) fn run(global: &Global, arguments: &ReplaceArguments) -> Result<()> {
    let wanted = Replacement {
        dir: &arguments.dir,
        out: &arguments.out,
        like: &model_node(&arguments.dir, arguments.like.as_deref())?,
        hosts: arguments.host.iter().map(|text| host_and_region(text)).collect::<Result<_>>()?,
        peers_port: arguments.peers_port,
        api_port: arguments.api_port,
    };
    let (created, context) = (replace(&wanted, &OsEntropy, this_year())?, arguments.out.join("context.json"));
    let nodes = Vec::from_iter(created.iter().map(|node| node.config.clone()));
    let certificate_requests = Vec::from_iter(created.iter().flat_map(|node| &node.certificate_requests));
    let mut lines = Vec::from_iter(even(nodes.len()));
    for node in &created {
        lines.push(format!("{}: peers {}, API {}", node.config.display(), node.peers_address, node.api_url));
    }
    if !certificate_requests.is_empty() {
        lines.push(
            "The cluster uses your own CA. Have it sign these requests before you restore (docs/operate/certificates.md):"
                .to_owned(),
        );
    }
    for CertificateRequest { request, certificate, names } in &certificate_requests {
        lines.push(format!(
            "  {} for {}; save as {}",
            request.display(),
            names.join(" and "),
            certificate.display()
        ));
    }
    let (install, dir_on_host, start) = match bundle::install_hint(&arguments.dir, &arguments.out) {
        Some(hint) => {
            (hint + "\nRestore each node on its host", Path::new(NODE_DIR), "The nodes then start. Check")
        }
        None => (
            "Copy each node's directory and the shared files to its host, and restore it there".to_owned(),
            arguments.out.as_path(),
            "Then start all nodes, and check",
        ),
    };
    let restore = |config: &PathBuf| {
        let config =
            config.strip_prefix(&arguments.out).map_or_else(|_| config.clone(), |own| dir_on_host.join(own));
        format!("  muster backup restore --config {} --from BACKUPS --until latest", shell_word(config))
    };
    lines.push(install + ":");
    lines.extend(nodes.iter().map(restore));
    lines.push(format!("{start} their status:\n  muster status --context {}", shell_word(&context)));
    global.answer(fields! { nodes, context, certificate_requests }, &lines.join("\n"))
}
