//! `muster cluster replace`: creates the files of new nodes, which a backup is then restored to.

use super::{even, host_and_region, model_node};
use crate::cli::Global;
use crate::cli::answer::fields;
use anyhow::Result;
use clap::Args;
use control::cluster::{Replacement, replace};
use control::output::shell_word;
use control::times::this_year;
use nodes::entropy::OsEntropy;
use std::path::PathBuf;

/// Create the files of new nodes that replace all members of a lost cluster, on any number of other hosts
///
/// The cluster keeps its id, keys, logins and NATS servers. The nodes get new ids, certificates, and a configuration like that
/// of an old node. They start only after `muster cluster restore --until latest`. DIR is not changed. See docs/recovery.md.
#[derive(Args)]
pub(crate) struct ReplaceArguments {
    /// Your copy of the folder of `muster cluster init`, with `ca.key`
    #[arg(long, value_name = "DIR")]
    dir: PathBuf,
    /// The folder to create, which takes the place of DIR from now on
    #[arg(long, value_name = "NEW")]
    out: PathBuf,
    /// Host under which peers and operators reach a node, and its region: HOST or HOST@REGION; once per node
    #[arg(long, value_name = "HOST[@REGION]", required = true)]
    host: Vec<String>,
    /// Configuration to copy from [default: that of the first node in DIR/nodes]
    #[arg(long, value_name = "FILE")]
    like: Option<PathBuf>,
    /// Peers' port of the first node; nodes on the same host count up from it [default: as the old nodes]
    #[arg(long, value_name = "PORT")]
    peers_port: Option<u16>,
    /// API port of the first node; nodes on the same host count up from it [default: as the old nodes]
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
    let (nodes, context) = (replace(&wanted, &OsEntropy, this_year())?, arguments.out.join("context.json"));
    let mut lines = Vec::from_iter(even(nodes.len()));
    lines.push("Copy each node's folder with the shared files to its host, and restore it there:".to_owned());
    let restore = |config: &PathBuf| {
        format!("  muster cluster restore --config {} --from BACKUPS --until latest", shell_word(config))
    };
    lines.extend(nodes.iter().map(restore));
    lines.push(format!(
        "Then start all nodes, and look at them:\n  muster cluster status --context {}",
        shell_word(&context)
    ));
    global.answer(fields! { nodes, context }, &lines.join("\n"))
}
