//! `muster cluster bootstrap`: starts new nodes for the first time.

use crate::cli::shared::answer::fields;
use crate::cli::shared::options::Global;
use anyhow::Result;
use clap::Args;
use ops_install::cluster::{Bootstrapped, bootstrap};
use ops_present::output::{joined, shell_word};
use std::path::PathBuf;
use std::time::Duration;

/// Start new nodes for the first time, after their bundles are installed
///
/// The command sends each new node its bootstrap file, deletes the local copy, and waits until the cluster is
/// ready. It works once for each node: a node that has lost its data must be replaced or restored. If the
/// command is interrupted, run it again.
#[derive(Args)]
pub(crate) struct BootstrapArguments {
    /// Directory from `muster cluster init`
    #[arg(long, value_name = "DIR")]
    dir: PathBuf,
    /// How long to wait for the nodes to answer, and then to become ready
    #[arg(long, value_name = "SECONDS", default_value_t = 60, value_parser = ops_present::times::seconds::<u64>)]
    timeout: u64,
}

pub(crate) async fn run(
    global: &Global,
    BootstrapArguments { dir, timeout }: BootstrapArguments,
) -> Result<()> {
    let Bootstrapped { nodes, to_add } = bootstrap(&dir, Duration::from_secs(timeout)).await?;
    let context = shell_word(dir.join("context.json"));
    let mut lines = vec![match nodes.is_empty() {
        true => "No node was waiting for its bootstrap file".to_owned(),
        false => format!("Bootstrapped {}", joined(nodes.iter().map(|node| format!("node {node}")), ", ")),
    }];
    for node in &to_add {
        let config = shell_word(dir.join(format!("nodes/{node}/node.toml")));
        lines.push(format!("Add node {node}:\n  muster member add {config} --context {context} --reason …"));
    }
    lines.push(format!(
        "The cluster is ready. Back up {} now, and delete earlier copies of it",
        dir.display()
    ));
    global.answer(fields! { bootstrapped: nodes, to_add }, &lines.join("\n"))
}
