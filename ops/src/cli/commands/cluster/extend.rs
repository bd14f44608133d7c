//! `muster cluster extend`: creates the files for an additional node.

use super::{bundle, host_and_region, if_any, model_node, nats_host};
use crate::cli::shared::answer::fields;
use crate::cli::shared::options::Global;
use anyhow::Result;
use clap::Args;
use events::ids::RegionName;
use nodes_client::exit::usage;
use ops_install::cluster::{Extension, ExtensionFiles, HostReplacement, RegionAdditions, extend};
use ops_present::output::{joined, shell_word};
use ops_present::times::this_year;
use platform::entropy::OsEntropy;
use std::path::PathBuf;
use std::str::FromStr as _;

/// Create the files for an additional node, to add a region or replace a lost node
///
/// The command creates a certificate, a bootstrap file, and a configuration based on that of an existing
/// node. It requires `ca.key`, which must not be stored on any node.
///
/// Copy `nodes/<n>` and the shared files to the new host, start the node there, and add it to the cluster
/// with `muster member add nodes/<n>/node.toml --reason …`. The other nodes need no change and no restart.
#[derive(Args)]
pub(crate) struct ExtendArguments {
    /// Directory with the `ca.key`, `ca.pem` and `context.json` from `muster cluster init`
    #[arg(long, value_name = "DIR")]
    dir: PathBuf,
    /// Host at which peers and operators reach the node, and its region: HOST or HOST@REGION
    #[arg(long, value_name = "HOST[@REGION]")]
    host: String,
    /// Configuration file to use as a template [default: that of the first node in DIR/nodes]
    #[arg(long, value_name = "FILE")]
    like: Option<PathBuf>,
    /// ID of the new member, which must never have been used before [default: the next one]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    node: Option<u64>,
    /// Peer port [default: same as the other nodes, incremented for nodes on the same host]
    #[arg(long, value_name = "PORT")]
    peers_port: Option<u16>,
    /// API port [default: same as the other nodes, incremented for nodes on the same host]
    #[arg(long, value_name = "PORT")]
    api_port: Option<u16>,
    /// Also create the files for a nats-server: HOST or HOST@REGION; can be repeated
    #[arg(long, value_name = "HOST[@REGION]")]
    nats_host: Vec<String>,
    /// Round-trip time in milliseconds between a new region and another: REGION:REGION=MS; can be repeated
    #[arg(long, value_name = "A:B=MS", value_delimiter = ',')]
    round_trip: Vec<String>,
    /// Take the place of this lost node: its region and ports, and its host's nats-server, authorizer and console
    #[arg(long, value_name = "N", conflicts_with = "nats_host")]
    replaces: Option<u64>,
    /// Create a non-voting node (`member add --learner`), so that the timeouts of the other nodes do not
    /// change
    #[arg(long)]
    learner: bool,
}

pub(super) fn run(global: &Global, arguments: &ExtendArguments) -> Result<()> {
    let (host, region) = host_and_region(&arguments.host)?;
    let replaced = arguments.replaces.map(|node| HostReplacement::open(&arguments.dir, node)).transpose()?;
    let old = replaced.as_ref().map(|replaced| &replaced.old);
    let region = region.or_else(|| Some(old?.region.clone()));
    let like =
        model_node(&arguments.dir, arguments.like.as_deref().or_else(|| Some(&replaced.as_ref()?.template)))?;
    let home = region.clone().map_or_else(|| RegionName::from_str("home"), Ok);
    let home = home.map_err(|error| usage(format!("--host: {error}")))?;
    let nats_servers = arguments
        .nats_host
        .iter()
        .map(|text| nats_host("--nats-host", text, &home))
        .collect::<Result<_>>()?;
    let wanted = Extension {
        dir: &arguments.dir,
        like: &like,
        node: arguments.node,
        host: &host,
        region,
        peers_port: arguments.peers_port.or_else(|| Some(old?.peers.listen.port())),
        api_port: arguments.api_port.or_else(|| Some(old?.api.listen.port())),
        places: RegionAdditions { nats_servers, round_trips: arguments.round_trip.clone() },
        learner: arguments.learner,
    };
    let ExtensionFiles { config, nats_configs, changed, assumed_ms } =
        extend(&wanted, &OsEntropy, this_year())?;
    let moves_nats =
        replaced.as_ref().map_or(Ok(false), |it| it.finish(&arguments.dir, &config, this_year()))?;
    let step = |what: &str, files: &[PathBuf]| match files {
        [] => String::new(),
        _ => format!("{what}:\n  {}\n", joined(files.iter().map(|file| file.display()), "\n  ")),
    };
    let assumed =
        |ms| format!("No --round-trip was given for some pairs of regions: the timeouts assume {ms} ms\n");
    let (file, learner) = (shell_word(&config), if arguments.learner { " --learner" } else { "" });
    let text = [
        assumed_ms.map(assumed).unwrap_or_default(),
        step("First install the new configuration on these nodes, and restart them one at a time", &changed),
        step("Start or restart these NATS servers, each in its own directory (nats-server --config …)", &nats_configs),
        match bundle::install_hint(&arguments.dir, &arguments.dir) {
            Some(hint) => format!(
                "{hint} --only {host}\nStart it:\n  muster cluster bootstrap --dir {}\n",
                shell_word(&arguments.dir)
            ),
            None => format!("Start it:\n  muster node --config {file}\n"),
        },
        old.map(|old| format!("Remove the old node:\n  muster member remove {} --reason …\n", old.node)).unwrap_or_default(),
format!("Add it:\n  muster member add {file}{learner} --reason …\n"),
ops_install::cluster::deploy_hint(&arguments.dir).unwrap_or_default(),
String::from_iter(moves_nats.then_some("Point the old host name at the new host, or give the terminals the new one (docs/operate/new-address.md)")),
    ];
    let (nats_servers, changed) = (if_any(&nats_configs), if_any(&changed));
    global.answer(
        fields! { config, nats_servers, changed, assumed_round_trip_ms: assumed_ms },
        text.concat().trim_end(),
    )
}
